"""A hub and its leaves, their readings, and the count of lost and doubled lines."""

import contextlib
import json
import resource
import signal
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from subprocess import PIPE
from typing import IO

from pylab import checks
from pylab.checks import beside, expect, until
from pylab.machines import LISTEN, Machine
from pylab.nodes import Node, ignore
from pylab.spaces import Network

ROOM = "plant"
READING_SECONDS = 10
# Subject and text.
Line = tuple[str, str]


class Device:
    """A node with a history on disk. After `follow`, a `sub --cursor` runs whenever the node does."""

    def __init__(self, machine: Machine[Network], *options: str) -> None:
        self.machine, self.name, self.options, self.follows = machine, machine.name, options, ""
        # What `sub` has printed. A gap has the subject "$gap", and its number of lines, or 0 if that is unknown.
        self.received: list[Line] = []
        self.start()

    def start(self) -> None:
        self.node = Node.start(self.machine, "--remember", *self.options, hear=ignore)
        if self.follows:
            self.follow(self.follows)

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        self.node.process.send_signal(how)
        code = self.node.process.wait(checks.patience)
        expect(code == (0 if how == signal.SIGTERM else -how), f"{self.name} has failed; {self.node.last_words()}")
        if self.follows:
            self.sub.terminate()
            until(f"sub ends at {self.name}", lambda: not self.reader.is_alive())

    def send(self, line: Line) -> None:
        self.node.ok("send", room=ROOM, subject=line[0], text=line[1], queue=True)

    def run(self, *words: str, data: bytes = b"") -> str:
        return self.machine.run(self.machine.warren, *words, data=data)

    def follow(self, subjects: str) -> None:
        # With --control, `sub` never becomes a node of its own.
        words = ["sub", f"{ROOM}/{subjects}", "--json", "--control", "warren/control", "--cursor", "cursor"]
        self.sub = self.machine.spawn("sub", self.machine.warren, *words, "--since", "1d", stdout=PIPE)
        self.follows, self.reader = subjects, beside(self.read, self.sub.stdout)

    def read(self, output: IO[bytes]) -> None:
        with output:
            for event in map(json.loads, output):
                is_gap = event["event"] == "gap"
                self.received.append(("$gap", str(event["count"])) if is_gap else (event["subject"], event.get("text")))


class Hub(Device):
    """The founder of the room. Leaves reach it at the IP address `public`."""

    def __init__(self, machine: Machine[Network], public: str, *options: str, follows: str = "+/temp") -> None:
        external = [word.replace("--listen", "--external").replace("0.0.0.0", public) for word in LISTEN]
        super().__init__(machine, *LISTEN, *external, "--no-public-rooms", "--fleet", f"room {ROOM}", *options)
        self.for_members = self.node.invite(ROOM)
        self.for_leaves = self.run("invite", "--leaf", "--as", "sensor", ROOM).strip()
        self.follow(follows)

    def leaves_online(self) -> int:
        devices = self.node.ok("members", room=ROOM)["devices"]
        return sum(1 for device in devices if device["role"] == "leaf" and device.get("online"))


class Readings:
    """The readings of a fleet. Each is a serial number of four bytes."""

    def __init__(self) -> None:
        self.sent: list[Line] = []
        self.counts = Counter[str]()
        self.takers: list[Callable[[], None]] = []

    def add(self, name: str, send: Callable[[Line], None]) -> None:
        self.takers.append(partial(self.take, name, send))

    def take(self, name: str, send: Callable[[Line], None]) -> None:
        self.counts[name] += 1
        send(line := self.line(name, self.counts[name]))
        self.sent.append(line)

    @staticmethod
    def line(name: str, number: int) -> Line:
        return f"{name}/temp", f"{number:04}"


@contextlib.contextmanager
def repeating(tasks: Sequence[Callable[[], None]], seconds: float = READING_SECONDS) -> Iterator[None]:
    """Meanwhile, each task runs once in so many seconds. The tasks are spread evenly over that time."""
    is_over, began = threading.Event(), time.monotonic()

    def repeat(index: int) -> None:
        due = began + seconds * index / len(tasks)
        while not is_over.wait(due - time.monotonic()):
            tasks[index]()
            due += seconds

    with ThreadPoolExecutor(len(tasks)) as pool:
        try:
            results = pool.map(repeat, range(len(tasks)))
            yield
        finally:
            is_over.set()
        list(results)


def lost(sent: Sequence[Line], received: Sequence[Line]) -> list[Line]:
    return sorted(set(sent) - set(received))


def surplus(sent: Sequence[Line], received: Sequence[Line]) -> list[Line]:
    """Doubled lines, gaps, and lines that were not sent to this reader."""
    return list((Counter(received) - Counter(sent)).elements())


def allow_many_files() -> None:
    """Each device takes several descriptors of the script."""
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
