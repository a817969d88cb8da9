"""Services that a release's package has installed, and that apt upgrades."""

import contextlib
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from debian import CONFIGURATION, Debian
from homes import Home
from lab import PAUSE, Lab
from nodes import Node

# A peer that never comes.
ABSENT = "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN"
UNPLUGGED = """table inet unplugged {
    chain input { type filter hook input priority 0; iifname "eth0" drop; }
    chain output { type filter hook output priority 0; oifname "eth0" drop; }
}"""


class Packaged:
    """A service of 0.1, which has a key, a configuration and public rooms. It finds its neighbour by mDNS."""

    rooms = ["garden"]

    def __init__(self, lab: Lab, name: str, home: Home, neighbour: Node, tree: Path, package: Path) -> None:
        self.lab, self.name, self.neighbour = lab, name, neighbour
        self.machine = lab.machine(name, home.another_host())
        self.debian, self.lock = Debian(self.machine, tree), threading.Lock()
        self.debian.install(package)
        self.debian.configure(f"nick {name}", "room garden", "verbose")
        self.debian.run("systemctl enable --now warren")
        # A release numbers no lines and promises no order, so its losses are only shown.
        reader = lab.ledger.reader(f"{name} {self.debian.version()}", self.rooms, is_judged=False)
        self.node = lab.attach(self.machine, self.debian.control, reader)
        self.node.followed = None
        self.node.meet("garden", neighbour)
        lab.repeat(f"{name} talks", PAUSE, self.talk)

    def talk(self) -> None:
        with self.lock:
            for room in self.rooms:
                self.lab.line(self.node, room)

    def belongings(self) -> dict[str, Any]:
        """What has to be the same after the upgrade."""
        status = self.node.ask("whoami")
        return {
            "peer ID": status["peerId"],
            "nickname": status["nick"],
            "rooms": {name: bool(room.get("private")) for name, room in self.node.rooms().items()},
            "key and configuration": self.debian.run(f"sha256sum /var/lib/warren/identity.key {CONFIGURATION}"),
            "start at boot": self.debian.run("systemctl is-enabled warren"),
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
        lab, debian, old = self.lab, self.debian, self.node.reader
        with self.lock:
            old.until = time.monotonic()
            lab.settle([old, self.neighbour.reader], 60)
            with self.apart():
                before, version, pid = self.belongings(), debian.version(), debian.pid()
                debian.install(package)
                lab.check(debian.pid() != pid, f"the upgrade has not restarted the service of {self.name}")
                debian.run(f"cmp /proc/{debian.pid()}/exe /usr/bin/warren")
                reader = lab.ledger.reader(f"{self.name} upgraded", self.rooms)
                self.node = lab.attach(self.machine, debian.control, reader)
                after = self.belongings()
            lab.say(f"apt has upgraded {self.name} from {version} to {debian.version()}")
            for what, had in before.items():
                self.compare(what, had, after[what])
            self.node.follow(*self.rooms)


class WithState(Packaged):
    """A service of 0.2. It is in `family`, owns `attic`, stores histories and a retained value, and has mail."""

    rooms = ["garden", "family", "attic"]

    def furnish(self, invitation: str) -> None:
        lab, node, neighbour = self.lab, self.node, self.neighbour
        node.ask("join", room=invitation)
        self.invitation = node.invite("attic")
        neighbour.ask("join", room=self.invitation)
        neighbour.reader.channels = [*neighbour.reader.channels, "attic"]
        neighbour.follow("attic")
        # Without their invitations, so that these rooms need the stored keys.
        self.debian.configure("room family", "room attic")
        self.debian.run("systemctl reload warren")
        for room in self.rooms:
            node.meet(room, neighbour)
        node.insist("send", room="attic", subject="boxes/count", text="12", retain=True)
        node.ask("mute", peerId=ABSENT)
        self.read_own, self.read_neighbours = lab.inbox(self.name), lab.inbox(neighbour.name)
        lab.talk(neighbour, "attic")
        lab.repeat("letters", 5 * PAUSE, self.correspond)
        lab.looks.append(self.read_mail)

    def correspond(self) -> None:
        # Also while the service is upgraded.
        self.lab.letter(self.neighbour, self.name, self.node.peer)
        with self.lock:
            self.lab.letter(self.node, self.neighbour.name, self.neighbour.peer)
            self.read_mail()

    def read_mail(self) -> None:
        self.read_own(self.node)
        self.read_neighbours(self.neighbour)

    def belongings(self) -> dict[str, Any]:
        node = self.node
        retained = node.ask("history", room="attic", subject="boxes/count", retained=True)["messages"]
        return super().belongings() | {
            **{f"history of {room}": node.history(room) for room in self.rooms},
            "retained values": {value["subject"]: value["text"] for value in retained},
            "mail": {
                letter["messageId"]: (letter["peerId"], letter["text"], letter["state"])
                for letter in node.mail(peek=True)
            },
            "muted peers": {peer["peerId"]: True for peer in node.ask("muted")["muted"]},
        }

    @contextlib.contextmanager
    def apart(self) -> Iterator[None]:
        """Without a network, all that the node has after the upgrade comes from its disk."""
        self.machine.space.nft(UNPLUGGED)
        try:
            # This one waits in the outbox.
            self.lab.letter(self.node, self.neighbour.name, self.neighbour.peer)
            yield
        finally:
            self.machine.space.nft("delete table inet unplugged")

    def admit(self, home: Home) -> None:
        """An invitation of 0.2 lets a newcomer into the room that the upgraded node owns."""
        lab = self.lab
        lab.check(self.node.rooms()["attic"].get("role") == "owner", f"{self.name} no longer owns its room")
        reader = lab.ledger.reader("newcomer", ["attic"])
        newcomer, _ = lab.start(lab.machine("newcomer", home.another_host()), reader, "--room", self.invitation)
        newcomer.follow("attic")
        lab.talk(newcomer, "attic")
