"""The nodes of the mode `homes`, each with a plug and a clock."""

import abc
import contextlib
import shlex
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

import samples
from drives import Drive
from followers import Follower
from ledger import Reader
from phone import ROOMS
from pylab import checks
from pylab.checks import Failed, expect, until
from pylab.machines import Machine, kill
from pylab.spaces import Space
from router.box import SHELL_PORT, Box
from town import Town

# The chat of both rooms, and the data of `warren pub` at members and at leaves.
CHANNELS = [*ROOMS, "readings", "temperatures"]
ORDERS = ["orders"]
FAKETIME = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)


class Resident(abc.ABC):
    node: Follower
    rooms: Sequence[str] = ROOMS
    channels = CHANNELS

    def __init__(self, lab: Town, name: str, is_old: bool) -> None:
        self.lab, self.name, self.is_old = lab, name, is_old
        # What a release loses as a reader is only shown. After the upgrade, the node is owed every line.
        self.reader = lab.ledger.reader(f"{name} old", ROOMS, ()) if is_old else lab.ledger.reader(name, self.channels)
        self.is_up = False
        # Seconds by which its clock is ahead.
        self.offset = 0.0
        # From this time on, the node has seen the latest change of its clock.
        self.clock_settled = 0.0

    @abc.abstractmethod
    def connect(self, reader: Reader) -> Follower: ...

    @abc.abstractmethod
    def pull_cable(self) -> None:
        """No packet of the node reaches a peer, until `boot`."""

    @abc.abstractmethod
    def pull_plug(self) -> None: ...

    @abc.abstractmethod
    def boot(self) -> None: ...

    @abc.abstractmethod
    def set_clock(self, offset: float) -> None: ...

    @abc.abstractmethod
    def pub(self, *words: str) -> None:
        """Fails unless `warren pub` exits with 0."""

    @abc.abstractmethod
    def sample(self) -> samples.Row: ...

    def attend(self, node: Follower) -> None:
        """The node has started. It shows its rooms from the first line on."""
        expect(getattr(self, "node", node).id == node.id, f"{self.name} has another peer ID")
        node.takes_unordered = True
        if self.is_old:
            node.followed = None
        else:
            node.follow(*self.rooms)
        self.node, self.is_up = node, True

    @contextlib.contextmanager
    def unless_off(self) -> Iterator[None]:
        """Ignores a failure if the story has stopped the node meanwhile."""
        was_up, node = self.is_up, self.node
        try:
            yield
        except (Failed, OSError):
            if was_up and self.is_up and self.node is node:
                raise


class Computer(Resident):
    """A native node. `options` are for each start."""

    first_room = "garden"

    def __init__(self, lab: Town, machine: Machine[Space], *options: str) -> None:
        super().__init__(lab, machine.name, machine.warren != lab.warren)
        self.machine, self.drive = machine, Drive(machine)
        self.options = ["--history", str(machine.state / "history"), *options]
        self.control = ["--control", str(machine.folder / "control")]
        self.set_clock(0)

    def start(self, *options: str) -> Follower:
        clock = [f"LD_PRELOAD={FAKETIME}", "FAKETIME_TIMESTAMP_FILE=offset", "FAKETIME_CACHE_DURATION=1"]
        clock += ["FAKETIME_DONT_FAKE_MONOTONIC=1", "NO_FAKE_STAT=1"]
        words = [*self.options, *options]
        node, self.program = self.lab.start(self.machine, self.reader, *words, room=self.first_room, variables=clock)
        maps = Path(f"/proc/{self.program.pid}/maps").read_text()
        expect("libfaketime" in maps, f"'{self.machine.warren}' is static, so the lab cannot set its clock")
        return node

    def move_in(self, *invitations: str) -> None:
        self.attend(self.start(*(word for invitation in invitations for word in ("--room", invitation))))

    def upgrade(self) -> None:
        self.is_up, self.reader.until = False, time.monotonic()
        self.program.terminate()
        code = self.program.wait(checks.patience)
        self.lab.check(code == 0, f"{self.name} has stopped with {code}")
        self.machine.warren, self.is_old = self.lab.warren, False
        self.reader = self.lab.ledger.reader(self.name, CHANNELS)
        self.move_in("family")

    def connect(self, reader: Reader) -> Follower:
        return self.lab.attach(self.machine, self.machine.folder / "control", reader)

    def pull_cable(self) -> None:
        self.machine.space.drop("output", 'oifname "eth0"')

    def pull_plug(self) -> None:
        self.is_up = False
        kill(self.program)
        until(f"the last events of {self.name}", lambda: self.node.has_ended)
        self.drive.lose_power()

    def boot(self) -> None:
        self.machine.space.mend()
        self.move_in("family")

    def set_clock(self, offset: float) -> None:
        new = self.machine.folder / "offset.new"
        new.write_text(f"{offset:+.0f}\n")
        new.replace(new.with_suffix(""))
        # libfaketime keeps the former offset for up to two seconds.
        self.clock_settled = time.monotonic() + 2
        self.offset = offset

    def pub(self, *words: str) -> None:
        self.machine.run(self.machine.warren, "pub", *self.control, *words)

    def sample(self) -> samples.Row:
        return samples.sample(self.node, self.program, self.machine.state)


class Leaf(Computer):
    """A leaf of the room `family`. It reads only what is sent to all leaves."""

    rooms = ("family",)
    channels = ORDERS

    def __init__(self, lab: Town, machine: Machine[Space], invitation: str) -> None:
        super().__init__(lab, machine)
        self.first_room = invitation

    def boot(self) -> None:
        self.machine.space.mend()
        self.move_in()


class Router(Resident):
    """OpenWrt's service in qemu, with its state on the flash and its history on a stick."""

    HISTORY = "/mnt/ext4/history"

    def __init__(self, lab: Town, box: Box) -> None:
        super().__init__(lab, box.host.name, is_old=False)
        self.box = box

    def move_in(self, invitation: str) -> None:
        hosts = self.lab.dht.options(False)[1::2]
        self.box.serve(nick=self.name, room=["garden", invitation], history=self.HISTORY, mainline_node=hosts)
        self.attend(self.connect(self.reader))

    def connect(self, reader: Reader) -> Follower:
        return self.lab.attach(self.box.host, self.box.control(), reader)

    def pull_cable(self) -> None:
        chain = f"chain out {{ type filter hook output priority 0; tcp sport {SHELL_PORT} accept; drop; }}"
        self.box.sh(f"nft 'table inet cable {{ {chain}; }}'")

    def pull_plug(self) -> None:
        self.is_up = False
        self.box.pull_plug()
        until(f"the last events of {self.name}", lambda: self.node.has_ended)

    def boot(self) -> None:
        self.offset = -time.time()
        self.box.boot()
        self.box.find_node()
        self.attend(self.connect(self.reader))

    def set_clock(self, offset: float) -> None:
        if offset:
            self.box.sh(f"date -s @{time.time() + offset:.0f}")
        else:
            self.box.set_clock()
        self.offset = offset

    def pub(self, *words: str) -> None:
        self.box.sh(shlex.join(["warren", "pub", *words]))

    def sample(self) -> samples.Row:
        script = f"ls /proc/{self.box.pid}/fd | wc -l; ls -lR /etc/warren {self.HISTORY} | awk '/^-/ {{ print $5 }}'"
        descriptors, *sizes = map(int, self.box.sh(f"exec 2>/dev/null; {script}").split())
        return samples.figures(self.node.ok("stats"), 1024 * self.box.memory().node, descriptors, sizes)
