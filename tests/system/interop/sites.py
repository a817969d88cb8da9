"""Machines with public addresses around one router, and warren on them. No packet leaves these namespaces."""

import contextlib
import itertools
import json
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

from internet import Failed, Space, expect
from programs import Machine, results_folder, until

ROOM = "den"
PORT = 4001
CARRIERS = {"tcp": f"tcp/{PORT}", "quic": f"udp/{PORT}/quic-v1", "ws": f"tcp/{PORT}/ws"}
# What takes a few seconds on an idle machine.
PATIENCE = 90


class Site(Machine):
    """A machine. go-libp2p does not take the networks for documentation as public, so it has an ordinary address."""

    def __init__(self, folder: Path, ip: str) -> None:
        super().__init__(Space(), folder)
        self.ip, self.name = ip, folder.name

    def at(self, carrier: str = "tcp") -> str:
        return f"/ip4/{self.ip}/{CARRIERS[carrier]}"

    def close_ports(self) -> None:
        chain = 'chain input { type filter hook input priority 0; iifname "eth0" ct state new drop; }'
        self.space.nft(f"table ip firewall {{\n{chain}\n}}\n")


class World(contextlib.ExitStack):
    def __init__(self, folder: Path, warren: str) -> None:
        super().__init__()
        self.folder, self.warren = folder, warren
        self.router, self.numbers = Space(), itertools.count(1)
        self.router.forward()
        self.router.ip("link set lo up", "link add name home up type bridge mcast_snooping 0")

    def site(self, name: str, is_at_home: bool = False) -> Site:
        """A machine in a public network of its own, or in the one local network."""
        number = next(self.numbers)
        network = "192.168.1" if is_at_home else f"44.{number}.0"
        site = self.enter_context(Site(self.folder / name, f"{network}.{number + 1}"))
        self.router.ip(f"link add name to{number} up type veth peer name eth0 netns {site.space.path}")
        self.router.ip(f"link set to{number} master home" if is_at_home else f"addr add {network}.1/24 dev to{number}")
        site.space.ip("link set lo up", f"addr add {site.ip}/24 dev eth0", "link set eth0 up")
        site.space.ip(f"route add default via {network}.1")
        return site

    def separate(self, one: Site, other: Site) -> None:
        """No packet passes between them, so that no hole is punched."""
        both = f"{{ {one.ip}, {other.ip} }}"
        chain = f"chain forward {{ type filter hook forward priority 0; ip saddr {both} ip daddr {both} drop; }}"
        self.router.nft(f"table ip apart {{\n{chain}\n}}\n")

    def node(self, name: str, *options: str) -> "Node":
        site = self.site(name)
        return Node(site, self.warren, "run", "--room", ROOM, "--listen", site.at(), *options)


class Node:
    """A warren."""

    def __init__(self, site: Site, warren: str, *words: str) -> None:
        self.site, self.ids = site, itertools.count()
        self.answers: dict[int, dict[str, Any]] = {}
        self.heard: list[str] = []
        command = [*site.space.prefix, warren, *words, "--json", "--no-portmap"]
        with (site.folder / "warren.log").open("ab") as log:
            pipes: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": log}
            self.program = subprocess.Popen(command, env=site.environment, cwd=site.folder, **pipes)
        site.callback(self.program.wait)
        site.callback(self.program.kill)
        threading.Thread(target=self.read, daemon=True).start()
        self.peer: str = self.ask("whoami")["peerId"]

    def read(self) -> None:
        for line in self.program.stdout or []:
            if (event := json.loads(line))["event"] == "message":
                self.heard.append(event["text"])
            elif "id" in event:
                self.answers[event["id"]] = event

    def send(self, command: str, **fields: object) -> None:
        assert self.program.stdin
        expect(self.program.poll() is None, f"{self.site.name} has ended: {self.site.lines('warren')[-1:]}")
        self.program.stdin.write(json.dumps({"cmd": command, **fields}).encode() + b"\n")
        self.program.stdin.flush()

    def ask(self, command: str, **fields: object) -> dict[str, Any]:
        self.send(command, id=(number := next(self.ids)), **fields)
        return until(f"{self.site.name} answers {command}", lambda: self.answers.pop(number, None), PATIENCE, 0.01)

    def at(self, carrier: str = "tcp") -> str:
        return f"{self.site.at(carrier)}/p2p/{self.peer}"

    def peers(self) -> dict[str, dict[str, Any]]:
        return {peer["peerId"]: peer for peer in self.ask("peers").get("peers", [])}

    def say(self, text: str) -> None:
        self.send("send", room=ROOM, text=text)


def play(scenes: dict[str, Callable[[World], str]], only: list[str], warren: str, out: Path | None) -> int:
    """Plays each scene whose name begins with one of `only` in a world of its own, and returns the exit code."""
    if os.geteuid() != 0:
        print("skipped: only root can make network namespaces")
        return 0
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    chosen = [name for name in scenes if not only or name.startswith(tuple(only))]
    if not chosen:
        sys.exit(f"no scene begins with {' or '.join(only)}; there are: {' '.join(scenes)}")
    failures = 0
    with results_folder(out) as folder:
        for name in chosen:
            try:
                with World(folder / name, os.path.abspath(warren)) as world:
                    print(f"ok     {name:<18}{scenes[name](world)}", flush=True)
            except Failed as failure:
                print(f"FAILED {name:<18}{failure}", flush=True)
                failures += 1
    return int(failures > 0)
