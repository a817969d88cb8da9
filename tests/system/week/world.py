"""Machines around one router, warren on them, and the sockets of its clients. No packet leaves these namespaces."""

import collections
import contextlib
import ctypes
import fcntl
import itertools
import json
import os
import shutil
import socket
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from clock import MINUTE, Clock, Failed

Json = dict[str, Any]
Hear = Callable[[Json], None]

CLONE_NEWNET = 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)
GATEWAY = "169.254.0.1"
FIREWALL = 'table ip wall { chain in { type filter hook input priority 0; iifname "wan" ct state new drop; }; }'
# Virtual seconds for what a node does at once.
PATIENCE = 2 * MINUTE


def own_space() -> int:
    return os.open("/proc/self/ns/net", os.O_RDONLY)


def ip(*lines: str) -> None:
    subprocess.run(["ip", "-batch", "-"], input="\n".join(lines), text=True, check=True)


def new_space() -> int:
    """Moves this process into an empty network."""
    if LIBC.unshare(CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "cannot make a network namespace")
    ip("link set lo up")
    return own_space()


class World(contextlib.ExitStack):
    """This process is on the router, which also has the bridge of one home."""

    def __init__(self, folder: Path, warren: str) -> None:
        super().__init__()
        self.folder, self.warren, self.numbers = folder, warren, itertools.count(1)
        self.space = new_space()
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        ip(f"addr add {GATEWAY}/32 dev lo", "link add name home up type bridge mcast_snooping 0")
        self.clock = Clock(folder)
        self.callback(self.clock.kill_all)

    def enter(self, space: int) -> None:
        if LIBC.setns(space, CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "cannot enter a network namespace")


class Machine:
    """It has a /16 of the Internet to take its addresses from, and a cable to the home."""

    def __init__(self, world: World, has_firewall: bool = False) -> None:
        self.world, self.number, self.moves = world, next(world.numbers), itertools.count()
        self.space = new_space()
        # A new IPv6 address needs a real second, which is hours here.
        Path("/proc/sys/net/ipv6/conf/default/disable_ipv6").write_text("1")
        if has_firewall:
            subprocess.run(["nft", "-f", "-"], input=FIREWALL, text=True, check=True)
        world.enter(world.space)
        far, net, lan = f"netns /proc/{os.getpid()}/fd/{self.space}", f"net{self.number}", f"lan{self.number}"
        ip(
            f"link add name {net} up type veth peer name wan {far}",
            f"link add name {lan} up master home type veth peer name lan {far}",
            f"route add 44.{self.number}.0.0/16 via 44.{self.number}.0.1 dev {net} onlink",
        )
        with self.entered():
            ip("link set wan up", "link set lan up", f"route add local 44.{self.number}.0.1 dev lo")
        self.ip = ""

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Sockets and programs that are made meanwhile stay on this machine."""
        self.world.enter(self.space)
        try:
            yield
        finally:
            self.world.enter(self.world.space)

    def move(self, is_at_home: bool = False) -> "Machine":
        """Takes addresses that nobody has had. The old ones answer no more."""
        move = next(self.moves)
        self.ip = f"44.{self.number}.{1 + move % 250}.{2 + move // 250}"
        lines = ["addr flush dev wan", "addr flush dev lan", f"addr add {self.ip}/32 dev wan"]
        lines.append(f"route replace default via {GATEWAY} dev wan onlink")
        if is_at_home:
            lines.append(f"addr add 10.{self.number}.{move // 250}.{1 + move % 250}/8 dev lan")
        with self.entered():
            ip(*lines)
        return self

    def socket(self, kind: int = socket.SOCK_STREAM) -> socket.socket:
        with self.entered():
            return socket.socket(socket.AF_INET, kind)


class Client:
    """A connection to a port of a machine's loopback."""

    def __init__(self, machine: Machine, port: int, kind: int = socket.SOCK_STREAM) -> None:
        self.clock, self.socket, self.received, self.is_closed = machine.world.clock, machine.socket(kind), b"", False
        if kind == socket.SOCK_STREAM:
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.connect(("127.0.0.1", port))
        self.clock.watch(self.socket.fileno(), self.read)

    def read(self) -> None:
        with contextlib.suppress(ConnectionError):
            if data := self.socket.recv(1 << 16):
                self.received += data
                return
        self.close()

    def exchange(self, request: bytes, size: int) -> bytes:
        """The answer has fewer bytes if the connection ends, or stays silent."""
        self.received = b""
        if not self.is_closed:
            self.socket.sendall(request)
        self.clock.wait(PATIENCE, lambda: self.is_closed or len(self.received) >= size)
        return self.received

    def close(self) -> None:
        self.clock.forget(self.socket.fileno())
        self.socket.close()
        self.is_closed = True


class Node:
    """A warren with a new key. `hear` gets its events."""

    def __init__(self, machine: Machine, name: str, words: list[str], hear: Hear, log: str = "warn") -> None:
        self.machine, self.name, self.hear, self.clock = machine, name, hear, machine.world.clock
        self.folder, self.log = machine.world.folder / name, machine.world.folder / f"{name}.log"
        self.folder.mkdir()
        self.answers: dict[int, Json] = {}
        self.events: collections.Counter[str] = collections.Counter()
        self.ids, self.unread = itertools.count(), b""
        options = ["--json", "--nick", name, "--no-portmap", "--control", "off", "--state-dir", str(self.folder)]
        environment = {"HOME": str(self.folder), "RUST_LOG": ",".join([log, os.environ.get("RUST_LOG", "")])}
        with machine.entered():
            command = [machine.world.warren, *words, *options, "--log-format", "timed"]
            self.program = self.clock.spawn(command, environment, self.log)
        assert self.program.stdin and self.program.stdout
        self.input, self.output = self.program.stdin, self.program.stdout
        # No command may block this process, without which the node does not read.
        fcntl.fcntl(self.input, fcntl.F_SETPIPE_SZ, 1 << 20)
        self.clock.watch(self.output.fileno(), self.read)
        self.peer: str = self.must("whoami")["peerId"]

    def read(self) -> None:
        data = self.output.read(1 << 16)
        if not data:
            self.clock.forget(self.output.fileno())
        *lines, self.unread = (self.unread + data).split(b"\n")
        for event in map(json.loads, lines):
            if "id" in event:
                self.answers[event["id"]] = event
            else:
                self.events[event["event"]] += 1
                self.hear(event)

    def has_ended(self) -> bool:
        return self.program.returncode is not None

    def ask(self, command: str, **fields: object) -> Json:
        number = next(self.ids)
        with contextlib.suppress(BrokenPipeError):
            self.input.write(json.dumps({"cmd": command, "id": number, **fields}).encode() + b"\n")
        self.clock.wait(PATIENCE, lambda: number in self.answers or self.has_ended())
        if number not in self.answers:
            raise Failed(f"{self.name} does not answer {command}; its log ends: {self.log.read_text()[-500:]}")
        return self.answers.pop(number)

    def does(self, command: str, **fields: object) -> bool:
        answer = self.ask(command, **fields)
        if answer["event"] != "ok":
            self.hear(answer)
        return answer["event"] == "ok"

    def must(self, command: str, **fields: object) -> Json:
        if (answer := self.ask(command, **fields))["event"] != "ok":
            raise Failed(f"{self.name} answers {command} with {answer}")
        return answer

    def stop(self) -> None:
        self.input.close()
        if not self.clock.wait(PATIENCE, self.has_ended):
            raise Failed(f"{self.name} does not stop")

    def remove(self) -> None:
        self.clock.kill(self.program)
        self.clock.forget(self.output.fileno())
        self.input.close()
        self.output.close()
        shutil.rmtree(self.folder)
        self.log.unlink()
