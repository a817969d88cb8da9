"""A machine of its own for a few nodes: no way out, free ports, fixed paths, and no process that outlasts it."""

import json
import os
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable
from itertools import count
from pathlib import Path
from typing import IO, Any, TypeVar

Json = dict[str, Any]
Found = TypeVar("Found")

# Seconds that nothing needs, however busy the machine is. Only a check that fails waits so long.
PATIENCE = 60

# In memory, and the same on every machine, since stored state has absolute paths.
FOLDER = Path("/run/released")
QUIET = ["--no-mdns", "--no-portmap"]


class Failure(Exception):
    """What was waited for did not happen."""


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


def until(what: str, look: Callable[[], Found | None]) -> Found:
    """Polls for a state that no event reports."""
    deadline = time.monotonic() + PATIENCE
    while not (found := look()):
        if time.monotonic() > deadline:
            raise Failure(f"waited in vain for {what}")
        time.sleep(0.05)
    return found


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

    def spawn(self, *words: str, host: str = "", **streams: Any) -> subprocess.Popen[bytes]:
        inside = ["ip", "netns", "exec", host] if host else []
        return subprocess.Popen([*inside, self.path, *words], env=self.environment, **streams)

    def run(self, *words: str, given: str = "", host: str = "") -> subprocess.CompletedProcess[str]:
        pipe = subprocess.PIPE
        process = self.spawn(*words, host=host, stdin=pipe, stdout=pipe, stderr=pipe)
        try:
            output, errors = process.communicate(given.encode(), PATIENCE)
        except subprocess.TimeoutExpired:
            raise Failure(f"`warren {' '.join(words)}` does not end") from None
        return subprocess.CompletedProcess(words, process.returncode, output.decode(), errors.decode())

    def peer_id(self, name: str) -> str:
        """That of the node with this name, whose key is made if it has none."""
        return str(json.loads(self.run("id", "--json", "--state-dir", name).stdout)["peerId"])


class Lines:
    """One end of the JSON lines. Events stay until a wait takes them, so their order does not matter."""

    def __init__(self, name: str, lines: Iterable[bytes], sink: IO[bytes]) -> None:
        self.name, self.sink, self.ids = name, sink, count(1)
        self.events: list[Json] = []
        self.has_ended, self.changed = False, threading.Condition()
        threading.Thread(target=self._read, args=[lines], daemon=True).start()

    def write(self, line: str) -> None:
        self.sink.write(line.encode() + b"\n")
        self.sink.flush()

    def wait(self, what: str, fits: Callable[[Json], object]) -> Json:
        with self.changed:
            self.changed.wait_for(lambda: self.has_ended or any(map(fits, self.events)), PATIENCE)
            if not (event := next(filter(fits, self.events), None)):
                raise Failure(f"{self.name} did not report {what}; its last lines: {str(self.events[-4:])[:1500]}")
            self.events.remove(event)
            return event

    def event(self, kind: str, /, **fields: object) -> Json:
        wanted = {"event": kind, **fields}
        return self.wait(json.dumps(wanted), lambda event: all(event.get(key) == wanted[key] for key in wanted))

    def answer(self, cmd: str, **fields: object) -> Json:
        number = next(self.ids)
        self.write(json.dumps({"cmd": cmd, "id": number, **fields}))
        return self.wait(f"an answer to {cmd}", lambda event: event.get("id") == number)

    def ok(self, cmd: str, **fields: object) -> Json:
        answer = self.answer(cmd, **fields)
        if answer["event"] != "ok":
            raise Failure(f"{self.name} refused {cmd}: {answer}")
        return answer

    def _read(self, lines: Iterable[bytes]) -> None:
        try:
            for line in lines:
                with self.changed:
                    self.events.append(json.loads(line))
                    self.changed.notify_all()
        finally:
            with self.changed:
                self.has_ended = True
                self.changed.notify_all()


def control_socket(name: str) -> socket.socket:
    client = socket.socket(socket.AF_UNIX)
    client.settimeout(PATIENCE)
    until(f"the control socket of {name}", lambda: client.connect_ex(f"{name}.sock") == 0)
    return client


def control(name: str) -> Lines:
    client = control_socket(name)
    client.settimeout(None)
    return Lines(f"the control socket of {name}", client.makefile("rb"), client.makefile("wb"))


class Node(Lines):
    """A node with the state directory NAME, the control socket NAME.sock and the log NAME.log."""

    def __init__(self, warren: Warren, name: str, *options: str, subcommand: str = "run", host: str = "") -> None:
        words = [subcommand, *QUIET, "--json", "--state-dir", str(FOLDER / name), "--control", f"{name}.sock"]
        self.log = Path(f"{name}.log")
        with self.log.open("wb") as log:
            pipe = subprocess.PIPE
            self.process = warren.spawn(*words, *options, host=host, stdin=pipe, stdout=pipe, stderr=log)
        assert self.process.stdin and self.process.stdout
        super().__init__(name, self.process.stdout, self.process.stdin)
        self.started = self.event("started")
        self.id: str = self.started["peerId"]

    def meets(self, other: "Node", room: str) -> None:
        """Waits until each knows the other as a member, by name, and forwards to it."""
        for node, peer in (self, other.id), (other, self.id):
            until(f"{node.name} to have a neighbour in {room}", lambda node=node, peer=peer: node._has(room, peer))

    def stop(self) -> int:
        self.process.terminate()
        return self.process.wait(PATIENCE)

    def _has(self, name: str, peer: str) -> bool:
        rooms = [room for room in self.ok("rooms")["rooms"] if room["room"] == name and room["mesh"]]
        return any(member["peerId"] == peer and "nick" in member for room in rooms for member in room["members"])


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
