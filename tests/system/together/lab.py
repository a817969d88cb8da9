"""The homes of a run, its threads and its faults."""

import contextlib
import functools
import re
import subprocess
import threading
import time
import traceback
from collections.abc import Callable
from pathlib import Path

from dht import Dht
from homes import Home
from internet import Failed, Internet, Space
from ledger import Ledger, Reader
from nodes import Node
from packages import ROOT
from programs import PATIENCE, Machine, until

KINDS = {"flat": "port-restricted", "cabin": "random", "office": "masquerade"}
# Between two lines of an author in a room, in seconds.
PAUSE = 6
# No log may have these. The rooms hide them, since messages find another path.
ALARMS = re.compile(r"the same key|panicked|\[ERROR|\.damaged|Main process exited|crash loop|is left out")


class Lab(contextlib.ExitStack):
    def __init__(self, warren: Path, out: Path, seconds: float) -> None:
        super().__init__()
        self.warren, self.out, self.seconds = warren, out, seconds
        self.ledger, self.began = Ledger(), time.monotonic()
        self.is_open, self.is_over = threading.Event(), threading.Event()
        self.faults: list[str] = []
        self.threads: list[threading.Thread] = []
        self.nodes: list[Node] = []
        # Each brings a reader up to date that is told nothing unasked.
        self.looks: list[Callable[[], object]] = []
        internet = Internet()
        reflectors = internet.servers(3)
        self.dht = Dht(internet)
        self.homes = {name: Home(internet, kind, has_switch=True) for name, kind in KINDS.items()}
        for home in self.homes.values():
            home.verify(reflectors)
            home.line.unreachable |= self.dht.dead
            home.line.is_recorded = False

    def say(self, text: str) -> None:
        minutes, seconds = divmod(round(time.monotonic() - self.began), 60)
        print(f"{time.strftime('%H:%M:%S', time.gmtime())} {minutes:3}:{seconds:02}  {text}", flush=True)

    def check(self, condition: object, fault: str) -> None:
        """A fault does not end the run."""
        if not condition:
            self.faults.append(fault)
            self.say(f"FAULT {fault}")

    def machine(self, name: str, space: Space) -> Machine:
        machine = self.enter_context(Machine(space, self.out / name))
        machine.environment["WARREN_PAGE"] = str(ROOT / "browser/peer.html")
        return machine

    def attach(self, machine: Machine, control: Path, reader: Reader) -> Node:
        self.nodes.append(node := Node(machine.folder.name, control, machine.folder / "events", reader))
        return node

    def start(self, machine: Machine, reader: Reader, *options: str) -> tuple[Node, subprocess.Popen[bytes]]:
        control = machine.folder / "control"
        words = ["run", "--no-stdin", "--log-format", "timed", "--nick", machine.folder.name, "--room", "garden"]
        program = machine.spawn("node", self.warren, *words, "--control", control, *options)
        return self.attach(machine, control, reader), program

    def line(self, node: Node, room: str) -> None:
        self.ledger.write(room, node.name, lambda text: node.insist("send", room=room, text=text))

    def letter(self, author: Node, name: str, peer: str) -> None:
        self.ledger.write(f"{name}'s inbox", author.name, lambda text: author.ask("direct", peerId=peer, text=text))

    def inbox(self, name: str) -> Callable[[Node], None]:
        """A function that reads the letters that a node has got."""
        reader = self.ledger.reader(name, [f"{name}'s inbox"])
        return lambda node: reader.read_anew([m["text"] for m in node.mail() if m["state"] in ("read", "unread")])

    def talk(self, node: Node, *rooms: str) -> None:
        for room in rooms:
            self.repeat(f"{node.name} talks in {room}", PAUSE, functools.partial(self.line, node, room))

    def attempt(self, what: str, step: Callable[[], object]) -> None:
        try:
            step()
        except Exception as error:
            self.check(False, f"{what}: {error if isinstance(error, Failed) else traceback.format_exc()}")

    def repeat(self, what: str, pause: float, step: Callable[[], object]) -> None:
        """Takes a step again and again in a thread, from when all are there until the run is over."""

        def run() -> None:
            self.is_open.wait()
            while not self.is_over.is_set():
                self.attempt(what, step)
                self.is_over.wait(max(pause, 1))

        self.threads.append(threading.Thread(target=run, daemon=True))
        self.threads[-1].start()

    def settle(self, readers: list[Reader], seconds: float = PATIENCE, look: Callable[[], object] = list) -> None:
        """Waits until they have all that was said so far. The report names what does not come."""
        now = time.monotonic()

        def is_settled() -> bool:
            look()
            return not any(reader.missing(now) for reader in readers)

        with contextlib.suppress(Failed):
            until("all lines", is_settled, seconds, 1)

    def progress(self) -> None:
        """Says early what the report may complain of. The laptop may be away, so this is no verdict."""
        before = time.monotonic() - PATIENCE
        late = [f"{r.name} {len(lines)}, as {lines[0]!r}" for r in self.ledger.readers if (lines := r.missing(before))]
        self.say(f"{sum(map(len, list(self.ledger.lines.values()))):,} lines; overdue: {'; '.join(late) or 'none'}")

    def read_logs(self) -> None:
        for log in sorted(self.out.glob("*/node.log")):
            alarms = [line for line in log.read_text(errors="replace").splitlines() if ALARMS.search(line)]
            self.check(not alarms, f"the log of {log.parent.name} has: {alarms[:3]}")
