"""Services that a release's package has installed, and that the package manager upgrades."""

import contextlib
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from followers import Follower
from pylab.checks import until
from pylab.spaces import Lan
from systems import System
from town import PAUSE, Town

# A peer that never comes.
ABSENT = "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN"


class Packaged:
    """A service that has a key, a configuration and public rooms. It finds its neighbour by mDNS."""

    def __init__(self, lab: Town, system: System, neighbour: Follower, package: Path) -> None:
        self.lab, self.system, self.name, self.neighbour = lab, system, system.name, neighbour
        self.lock = threading.Lock()
        system.install(package)
        self.configure()
        system.run(system.START)
        # Only this version is judged, so the losses of the release are only shown.
        reader = lab.ledger.reader(f"{self.name} {system.version()}", self.rooms, judged=())
        self.node = lab.attach(system.machine, system.control, reader)
        self.node.followed = None
        self.node.meet("garden", neighbour)
        lab.repeat(f"{self.name} talks", 2 * PAUSE, self.talk)

    @property
    def rooms(self) -> list[str]:
        return ["garden"]

    def configure(self) -> None:
        self.system.run(self.system.ALLOW_PUBLIC_ROOMS)
        self.system.configure("nick", self.name)
        self.system.configure("room", "garden")

    def talk(self) -> None:
        with self.lock:
            for room in self.rooms:
                self.lab.line(self.node, room)

    def belongings(self) -> dict[str, Any]:
        """What has to be the same after the upgrade."""
        status, system = self.node.ok("whoami"), self.system
        return {
            "peer ID": status["peerId"],
            "nickname": status["nick"],
            "rooms": {name: bool(room.get("private")) for name, room in self.node.rooms().items()},
            "key and configuration": system.run(f"sha256sum {system.STATE}/identity.key {system.CONFIGURATION}"),
            "start at boot": system.run(system.IS_ENABLED),
        }

    def compare(self, what: str, had: Any, has: Any) -> None:
        if isinstance(had, dict):
            what, had, has = f"{what} ({len(had):,})", set(had.items()), set(has.items())
            changes = f"{len(had - has)} gone, as {list(had - has)[:3]}; new: {list(has - had)[:3]}"
        else:
            changes = f"{had!r} is now {has!r}"
        self.lab.check(had, f"{self.name} had no {what}")
        self.lab.check(has == had, f"the upgrade has changed the {what} of {self.name}: {changes}")
        if has == had:
            self.lab.say(f"  kept: {what}")

    @contextlib.contextmanager
    def apart(self) -> Iterator[None]:
        """It is upgraded while it is connected."""
        yield

    def upgrade(self, package: Path) -> None:
        lab, system, old = self.lab, self.system, self.node.reader
        with self.lock:
            old.until = time.monotonic()
            lab.settle([old, self.neighbour.reader], 60)
            with self.apart():
                before, version = self.belongings(), system.version()
                system.install(package)
                until(f"{self.name} runs the new program", system.runs_the_installed, pause=1)
                reader = lab.ledger.reader(f"{self.name} upgraded", self.rooms)
                self.node = lab.attach(system.machine, system.control, reader)
                after = self.belongings()
            lab.say(f"{system.manager} has upgraded {self.name} from {version} to {system.version()}")
            for what, had in before.items():
                self.compare(what, had, after[what])
            self.node.follow(*self.rooms)
            # A node without a disk that spoke before it had fetched its earlier lines would make them `unordered`.
            lab.settle([reader], 60)


class WithState(Packaged):
    """A service that is in `family`, owns an attic, stores histories and a retained value, and has mail."""

    @property
    def attic(self) -> str:
        return f"{self.name}-attic"

    @property
    def rooms(self) -> list[str]:
        return ["garden", "family", self.attic]

    def configure(self) -> None:
        super().configure()
        self.system.store_history()

    def furnish(self, invitation: str) -> None:
        lab, node, neighbour = self.lab, self.node, self.neighbour
        node.ok("join", room=invitation)
        self.invitation = node.invite(self.attic)
        neighbour.ok("join", room=self.invitation)
        neighbour.reader.channels = [*neighbour.reader.channels, self.attic]
        neighbour.follow(self.attic)
        # Without their invitations, so that these rooms need the stored keys.
        for room in self.rooms[1:]:
            self.system.configure("room", room)
        self.system.run(self.system.RELOAD)
        for room in self.rooms:
            node.meet(room, neighbour)
        node.insist("send", room=self.attic, subject="boxes/count", text="12", retain=True)
        node.ok("mute", peerId=ABSENT)
        # The neighbour reads its own inbox as one of its errands.
        self.read_own = lab.inbox(self.name)
        lab.talk(neighbour, self.attic)
        lab.repeat("letters", 5 * PAUSE, self.correspond)
        lab.looks.append(self.read_mail)

    def correspond(self) -> None:
        # Also while the service is upgraded.
        self.lab.letter(self.neighbour, self.name, self.node.id)
        with self.lock:
            self.lab.letter(self.node, self.neighbour.name, self.neighbour.id)
            self.read_mail()

    def read_mail(self) -> None:
        self.read_own(self.node)

    def belongings(self) -> dict[str, Any]:
        node = self.node
        retained = node.ok("history", room=self.attic, subject="boxes/count", retained=True)["messages"]
        return super().belongings() | {
            **{f"history of {room}": node.history(room) for room in self.rooms},
            "retained values": {value["subject"]: value["text"] for value in retained},
            "mail": {
                letter["messageId"]: (letter["peerId"], letter["text"], letter["state"])
                for letter in node.mail(peek=True)
            },
            "muted peers": {peer["peerId"]: True for peer in node.ok("muted")["muted"]},
        }

    @contextlib.contextmanager
    def apart(self) -> Iterator[None]:
        """Without a network, all that the node has after the upgrade comes from its disk."""
        self.system.machine.space.drop("input", 'iifname "eth0"')
        self.system.machine.space.drop("output", 'oifname "eth0"')
        try:
            # This one waits in the outbox.
            self.lab.letter(self.node, self.neighbour.name, self.neighbour.id)
            yield
        finally:
            self.system.machine.space.mend()

    def admit(self, lan: Lan) -> None:
        """An invitation from before the upgrade lets a newcomer into the room that the upgraded node owns."""
        lab = self.lab
        lab.check(self.node.rooms()[self.attic].get("role") == "owner", f"{self.name} no longer owns its room")
        name = f"{self.name}-newcomer"
        reader = lab.ledger.reader(name, [self.attic])
        newcomer, _ = lab.start(lab.machine(name, lan.host()), reader, "--room", self.invitation)
        newcomer.follow(self.attic)
        lab.talk(newcomer, self.attic)
