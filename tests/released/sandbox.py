"""A machine of its own for a few nodes: no way out, free ports, fixed paths, and no process that outlasts it."""

import copy
import functools
import json
import os
import socket
import subprocess
import sys
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from pylab import nodes
from pylab.checks import Failed, until
from pylab.nodes import QUIET

# Seconds that nothing needs, however busy the machine is. Only a check that fails waits so long.
PATIENCE = 60

# In memory, and the same on every machine, since stored state has absolute paths.
FOLDER = Path("/run/released")


def start(*arguments: str) -> subprocess.CompletedProcess[str]:
    """Runs this script again in new namespaces, where it must call `enter`."""
    unshare = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    unshare += ["--map-root-user"] * (os.geteuid() != 0)
    command = [
        "timeout",
        "--verbose",
        "--signal=KILL",
        str(5 * PATIENCE),
        *unshare,
        sys.executable,
        os.path.abspath(sys.argv[0]),
        *arguments,
    ]
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)


def enter() -> None:
    if os.getpid() != 1:
        sys.exit("this is only for the namespaces that the script makes itself")
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    shell("mount -t tmpfs -o size=2g tmpfs /run && ip link set lo up")
    FOLDER.mkdir()
    os.chdir(FOLDER)


def ends_of_logs() -> list[str]:
    return [
        f"  {log.name}: {line}" for log in sorted(FOLDER.glob("*.log")) for line in log.read_text().splitlines()[-5:]
    ]


def order(release: str) -> tuple[int, ...]:
    return tuple(map(int, release.split(".")))


def shell(script: str) -> None:
    subprocess.run(["sh", "-ec", script], check=True)


def mount_small_disk(folder: str) -> None:
    """Creates a folder on a disk of its own. A history on so small a disk gets small pages, and so a small file."""
    shell(f"mkdir {folder} && mount -t tmpfs -o size=200m,mode=700 tmpfs {folder}")


def connect(port: int, host: str = "127.0.0.1") -> socket.socket:
    """Connects to a port as soon as it is open."""

    def attempt() -> socket.socket | None:
        try:
            return socket.create_connection((host, port), PATIENCE)
        except ConnectionRefusedError:
            return None

    return until(f"port {port}", attempt)


class Warren:
    """The program under test. `release` is the one whose abilities are asked for."""

    def __init__(self, path: str, release: str) -> None:
        self.path, self.release = path, order(release)
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(FOLDER)}

    def with_variables(self, **variables: str) -> "Warren":
        """Returns the same program with further environment variables."""
        other = copy.copy(self)
        other.environment = self.environment | variables
        return other

    def set_clock(self, seconds: int) -> None:
        """Sets the time of day for the processes that start from now on. The times of files stay as they are."""
        folder = Path("/usr/lib")
        libraries = [*folder.glob("*/faketime/libfaketimeMT.so.1"), *folder.glob("faketime/*MT.so.1")]
        if not libraries:
            raise Failed("libfaketime is not installed (Debian: faketime)")
        offset = f"{seconds - int(time.time()):+d}"
        self.environment |= {"LD_PRELOAD": str(libraries[0]), "FAKETIME": offset}
        self.environment |= {"DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}

    def with_clock(self, seconds: int) -> "Warren":
        """Returns the same program with another time of day, in seconds since 1970."""
        other = self.with_variables()
        other.set_clock(seconds)
        return other

    def spawn(self, *words: str, host: str = "", **streams: Any) -> subprocess.Popen[bytes]:
        inside = ["ip", "netns", "exec", host] if host else []
        return subprocess.Popen([*inside, self.path, *words], env=self.environment, **streams)

    def run(self, *words: str, given: str = "", host: str = "") -> subprocess.CompletedProcess[str]:
        pipe = subprocess.PIPE
        process = self.spawn(*words, host=host, stdin=pipe, stdout=pipe, stderr=pipe)
        try:
            output, errors = process.communicate(given.encode(), PATIENCE)
        except subprocess.TimeoutExpired:
            raise Failed(f"`warren {' '.join(words)}` does not end") from None
        return subprocess.CompletedProcess(words, process.returncode, output.decode(), errors.decode())

    def peer_id(self, name: str) -> str:
        """That of the node with this name, whose key is made if it has none."""
        return str(json.loads(self.run("id", "--json", "--state-dir", name).stdout)["peerId"])


def control(name: str) -> nodes.Control:
    return nodes.Control(f"the control socket of {name}", f"{name}.sock")


class Node(nodes.Node):
    """A node with the state directory NAME, the control socket NAME.sock and the log NAME.log."""

    def __init__(self, warren: Warren, name: str, *options: str, subcommand: str = "run", host: str = "") -> None:
        words = [subcommand, *QUIET, "--json", "--state-dir", str(FOLDER / name), "--control", f"{name}.sock"]
        log = Path(f"{name}.log")
        log.unlink(missing_ok=True)
        super().__init__(name, functools.partial(warren.spawn, *words, *options, host=host), log)

    def crash(self) -> None:
        """Ends the node without letting it store anything more."""
        self.process.kill()
        self.process.wait(PATIENCE)

    def meets(self, other: "Node", room: str) -> None:
        """Waits until each knows the other as a member, by name, and forwards to it."""
        for node, peer in (self, other.id), (other, self.id):
            until(f"{node.name} to have a neighbour in {room}", lambda node=node, peer=peer: node._has(room, peer))

    def _has(self, name: str, peer: str) -> bool:
        rooms = [room for room in self.ok("rooms")["rooms"] if room["room"] == name and room["mesh"]]
        return any(member["peerId"] == peer and "nick" in member for room in rooms for member in room["members"])


def stop_all(*running: Node) -> None:
    """Stops nodes at the same time, since each may wait a moment for its peers."""
    for node in running:
        node.process.terminate()
    for node in running:
        node.process.wait(PATIENCE)


def at(port: int) -> str:
    return f"/ip4/127.0.0.1/tcp/{port}"


def pair(warren: Warren, ada: Iterable[str] = (), bob: Iterable[str] = ()) -> tuple[Node, Node]:
    """Two nodes in the room `den`, at the ports 4101 and 4102, each with further options."""
    first = Node(warren, "ada", "--nick", "ada", "--room", "den", "--listen", at(4101), *ada)
    second = Node(warren, "bob", "--nick", "bob", "--room", "den", "--listen", at(4102), *bob)
    connect(4101).close()
    second.ok("connect", addr=f"{at(4101)}/p2p/{first.id}")
    first.meets(second, "den")
    return first, second
