"""The homes of the mode `homes`."""

import functools
import re
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from followers import Follower
from ledger import Reader
from pylab import checks
from pylab.machines import Machine
from pylab.mainline import Dht
from pylab.script import ROOT
from pylab.spaces import Lan, Process, Socket, Space
from world import World

# Between two lines of an author in a room, in seconds.
PAUSE = 6
# No log may have these. The rooms hide them, since messages find another path.
ALARMS = re.compile(r"the same key|panicked|\[ERROR|\.damaged|Main process exited|crash loop|is left out")


class Town(World):
    def __init__(self, folder: Path, warren: str, seconds: float, dht: Dht) -> None:
        super().__init__(folder, warren, seconds)
        self.nodes: list[Follower] = []
        # Each brings a reader up to date that is told nothing unasked.
        self.looks: list[Callable[[], object]] = []
        self.dht = dht
        # The network of each home.
        self.lans: dict[str, Lan] = {}

    def attach(self, machine: Machine[Space], control: Path | Socket, reader: Reader) -> Follower:
        self.nodes.append(node := Follower(machine.name, control, machine.folder / "events", reader))
        return node

    def start(
        self,
        machine: Machine[Space],
        reader: Reader,
        *options: str,
        room: str = "garden",
        variables: Sequence[str] = (),
    ) -> tuple[Follower, Process]:
        machine.environment["WARREN_PAGE"] = str(ROOT / "browser/peer.html")
        control = machine.folder / "control"
        words = ["run", "--no-stdin", "--log-format", "timed", "--nick", machine.name, "--room", room]
        program = machine.spawn("node", "env", *variables, machine.warren, *words, "--control", control, *options)
        return self.attach(machine, control, reader), program

    def line(self, node: Follower, room: str) -> None:
        self.ledger.write(room, node.name, lambda text: node.insist("send", room=room, text=text))

    def letter(self, author: Follower, name: str, peer: str) -> None:
        self.ledger.write(f"{name}'s inbox", author.name, lambda text: author.ok("direct", peerId=peer, text=text))

    def inbox(self, name: str) -> Callable[[Follower], None]:
        """A function that reads the letters that a node has got."""
        reader = self.ledger.reader(name, [f"{name}'s inbox"])
        return lambda node: reader.read_anew([m["text"] for m in node.mail() if m["state"] in ("read", "unread")])

    def talk(self, node: Follower, *rooms: str) -> None:
        for room in rooms:
            self.repeat(f"{node.name} talks in {room}", PAUSE, functools.partial(self.line, node, room))

    def progress(self) -> None:
        """Says early what the report may complain of. The laptop may be away, so this is no verdict."""
        before = time.monotonic() - checks.patience
        late = [f"{r.name} {len(lines)}, as {lines[0]!r}" for r in self.ledger.readers if (lines := r.missing(before))]
        self.say(f"{sum(map(len, list(self.ledger.lines.values()))):,} lines; overdue: {'; '.join(late) or 'none'}")

    def read_logs(self) -> None:
        for log in sorted([*self.folder.glob("*/node.log"), *self.folder.glob("*/console.log")]):
            alarms = [line for line in log.read_text(errors="replace").splitlines() if ALARMS.search(line)]
            self.check(not alarms, f"the log of {log.parent.name} has: {alarms[:3]}")
