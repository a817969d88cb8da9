"""The driver of nodes of any version: JSON lines on the standard streams, or on the control socket."""

import base64
import collections
import itertools
import json
import socket
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from subprocess import PIPE
from typing import IO, Any, Self

from pylab import checks
from pylab.checks import Failed, beside, expect, until
from pylab.machines import Machine, kill
from pylab.spaces import Network, Process

Json = dict[str, Any]
Hear = Callable[[Json], object]

# Of a large value, in one command.
PART_BYTES = 48 * 1024
# Of a line, in a trace.
TRACED_BYTES = 600
# The options that keep a node on loopback from sending anything to the local network.
QUIET = ["--no-mdns", "--no-portmap"]


class Lines:
    """One end of the JSON lines, for any number of threads. Events stay until a wait takes them.

    With `hear`, that function gets all events and answers, and only answers stay. All lines are added to `trace`.
    """

    # Whether a wait also discards the events before the one that it takes. Then waits assert an order.
    is_ordered = False

    def __init__(
        self, name: str, source: IO[bytes], sink: IO[bytes], hear: Hear | None = None, trace: Path | None = None
    ) -> None:
        self.name, self.source, self.sink, self.hear = name, source, sink, hear
        self.trace = trace.open("ab", buffering=0) if trace else None
        self.events: list[Json] = []
        # How often it has shown each text, and each kind of event.
        self.heard: collections.Counter[str] = collections.Counter()
        self.counts: collections.Counter[str] = collections.Counter()
        self.ids, self.writing, self.changed = itertools.count(1), threading.Lock(), threading.Condition()
        # `garbage` is a line that is no event, which ends the reading.
        self.has_ended, self.garbage = False, b""
        self.listen()

    def write(self, line: str) -> None:
        self.note(b"< " + line.encode())
        try:
            with self.writing:
                self.sink.write(line.encode() + b"\n")
                self.sink.flush()
        except (OSError, ValueError):
            raise Failed(f"{self.name} does not read commands; {self.last_words()}") from None

    def tell(self, cmd: str, **fields: object) -> None:
        """Gives a command, and does not wait for the answer."""
        self.write(json.dumps({"cmd": cmd, **fields}))

    def answer(self, cmd: str, **fields: object) -> Json:
        self.tell(cmd, id=(number := next(self.ids)), **fields)
        return self.wait(f"an answer to {cmd}", lambda event: event.get("id") == number)

    def does(self, cmd: str, **fields: object) -> bool:
        return self.answer(cmd, **fields)["event"] == "ok"

    def ok(self, cmd: str, **fields: object) -> Json:
        return self.insist(cmd, (), **fields)

    def insist(self, cmd: str, passing: Sequence[str] = ("no_peers", "closed"), /, **fields: object) -> Json:
        """Repeats a command while its error is one that passes: by default, that the node has met nobody yet."""

        def attempt() -> Json | None:
            if (answer := self.answer(cmd, **fields))["event"] == "ok":
                return answer
            expect(answer.get("error") in passing, f"{self.name} refused {cmd}: {answer}")
            return None

        return until(f"{self.name} takes {cmd}", attempt, pause=0.2)

    def wait(self, what: str, fits: Callable[[Json], object] = bool) -> Json:
        """Takes the first event that fits."""
        with self.changed:
            self.block(lambda: self.has_ended or any(map(fits, self.events)))
            for at, event in enumerate(self.events):
                if fits(event):
                    del self.events[0 if self.is_ordered else at : at + 1]
                    return event
        raise Failed(f"{self.name} did not report {what}; {self.last_words()}")

    def event(self, kind: str, /, **fields: object) -> Json:
        wanted = {"event": kind, **fields}
        return self.wait(json.dumps(wanted), lambda event: all(event.get(key) == wanted[key] for key in wanted))

    def find(self, kind: str, /, **fields: object) -> list[Json]:
        """The events so far that fit. They stay."""
        return [event for event in self.events[:] if {"event": kind, **fields}.items() <= event.items()]

    def peers(self) -> dict[str, Json]:
        return {peer["peerId"]: peer for peer in self.ok("peers")["peers"]}

    def rooms(self) -> dict[str, Json]:
        return {room["room"]: room for room in self.ok("rooms")["rooms"]}

    def members(self, room: str) -> dict[str, Json]:
        return {member["peerId"]: member for member in self.rooms().get(room, {}).get("members", [])}

    def invite(self, room: str) -> str:
        """To a private room, which it founds if needed."""
        return self.ok("invite", room=room, role="member")["invitation"]

    def attach(self, room: str, name: str, media_type: str, data: bytes) -> None:
        self.ok("send_large", room=room, subject="attachment", name=name, mediaType=media_type, size=len(data))
        for at in range(0, len(data), PART_BYTES):
            self.ok("append", bytes=base64.b64encode(data[at : at + PART_BYTES]).decode())

    def content(self, large: Json) -> bytes:
        """The value that an event `large` refers to."""
        data, where = b"", {"room": large["room"], "reference": large["reference"]}
        while len(data) < large["size"]:
            data += base64.b64decode(self.ok("read", offset=len(data), **where)["bytes"])
        return data

    def last_words(self) -> str:
        state = f"it printed {self.garbage!r}; " if self.garbage else "it has ended; " * self.has_ended
        return f"{state}its last events: {str(self.events[-4:])[:1500]}"

    def listen(self) -> None:
        """Has each line passed to `take`. In virtual time, this and `block` are replaced."""

        def read() -> None:
            try:
                with self.source:
                    all(map(self.take, self.source))
            finally:
                with self.changed:
                    self.has_ended = True
                    self.changed.notify_all()

        beside(read)

    def block(self, is_done: Callable[[], bool]) -> None:
        self.changed.wait_for(is_done, checks.patience)

    def take(self, line: bytes) -> bool:
        """Tells whether the line is an event. A node that is killed may leave half a line."""
        self.note(line)
        try:
            kind = (event := json.loads(line))["event"]
        except (ValueError, KeyError, TypeError):
            self.garbage = line
            return False
        if self.hear:
            self.hear(event)
        self.counts[kind] += 1
        if kind == "message":
            self.heard[event.get("text", "")] += 1
        if not self.hear or "id" in event or kind == "started":
            with self.changed:
                self.events.append(event)
                self.changed.notify_all()
        return True

    def note(self, line: bytes) -> None:
        if self.trace:
            self.trace.write(b"%.3f %b\n" % (time.time(), line[:TRACED_BYTES].rstrip()))


def control_socket(path: str | Path) -> socket.socket:
    """Connects as soon as it is there."""
    client = socket.socket(socket.AF_UNIX)
    client.settimeout(checks.patience)
    until(f"the control socket '{path}'", lambda: client.connect_ex(str(path)) == 0)
    return client


class Control(Lines):
    """A connection to a control socket, by its path or by a socket that leads there."""

    def __init__(
        self, name: str, path: str | Path | socket.socket, hear: Hear | None = None, trace: Path | None = None
    ) -> None:
        client = path if isinstance(path, socket.socket) else control_socket(path)
        client.settimeout(None)
        super().__init__(name, client.makefile("rb"), client.makefile("wb"), hear, trace)


class Node(Lines):
    """A process that speaks JSON lines. `launch` starts it with the streams that it is given."""

    # Only if it comes from `start`.
    machine: Machine[Network]

    def __init__(
        self, name: str, launch: Callable[..., Process], log: Path, hear: Hear | None = None, trace: Path | None = None
    ) -> None:
        with log.open("ab") as errors:
            self.process, self.log = launch(stdin=PIPE, stdout=PIPE, stderr=errors), log
        assert self.process.stdin and self.process.stdout
        super().__init__(name, self.process.stdout, self.process.stdin, hear, trace)
        try:
            self.started = self.event("started")
        except Failed:
            kill(self.process)
            raise
        self.id: str = self.started["peerId"]

    @classmethod
    def start(
        cls,
        machine: Machine[Network],
        *options: str | Path,
        mode: str = "run",
        hear: Hear | None = None,
        emulator: Sequence[str] = (),
    ) -> Self:
        """The machine's warren, under the machine's name. A node without `hear` leaves a trace in events.log."""
        words = [*emulator, machine.warren, mode, "--json", "--nick", machine.name, *options]
        trace = None if hear else machine.log("events")
        node = cls(machine.name, lambda **streams: machine.popen(*words, **streams), machine.log("node"), hear, trace)
        node.machine = machine
        # It listens by the time it answers.
        node.ok("whoami")
        return node

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def at(self, carrier: str = "tcp") -> str:
        return f"{self.machine.at(carrier)}/p2p/{self.id}"

    def stop(self) -> int:
        self.process.terminate()
        return self.process.wait(checks.patience)

    def last_words(self) -> str:
        lines = self.log.read_text(errors="replace").splitlines()[-4:]
        return f"{super().last_words()}; exit code {self.process.poll()}; the end of its log: {lines}"


def ignore(_: Json) -> None:
    """As `hear`, for a node with too many events to keep."""
