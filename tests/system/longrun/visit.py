"""The calm part of the mode `homes`: services, a laptop and guests join the residents, and use everything at once."""

import time

import uses
from followers import Follower
from packages import Supplies
from phone import Camera, Phone, albums
from pylab.house import HomeAssistant, Zigbee
from residents import Computer
from systems import Debian, OpenWrt
from town import Town
from upgrades import Packaged, WithState

# Name, home, package manager and kind. Each with state needs a neighbour of its own to write letters to.
SERVICES = [
    ("well", "cabin", "apt", Packaged),
    ("till", "office", "apt", WithState),
    ("gate", "office", "opkg", Packaged),
    ("hall", "flat", "opkg", WithState),
    ("porch", "flat", "apk", Packaged),
    ("barn", "cabin", "apk", WithState),
]


class Visit(Town):
    """Its machines and chores end with it, since they are promised more than a power cut allows."""

    def __init__(self, town: Town, seconds: float, hosts: list[Computer], phone: Phone) -> None:
        """`hosts` has one resident of each home."""
        super().__init__(town.folder, town.warren, seconds, town.dht)
        self.ledger, self.faults, self.lans = town.ledger, town.faults, town.lans
        self.hosts, self.phone, self.nodes = hosts, phone, [host.node for host in hosts]
        self.earlier_readers = len(self.ledger.readers)
        # The home of each.
        self.services: dict[Packaged, str] = {}

    def arrive(self, supplies: Supplies, hass: HomeAssistant, zigbee: Zigbee, seed: int) -> None:
        (flat, cabin, _), (ada, pi, desk) = [host.machine for host in self.hosts], self.nodes
        for node in ada, pi, desk:
            node.takes_unordered = False
            self.callback(setattr, node, "takes_unordered", True)
        self.install(supplies, dict(zip(self.lans, (ada, pi, desk), strict=True)))
        self.say("the services of the previous release run")
        uses.sensors(self, flat, cabin)
        uses.ssh(self, flat, cabin, pi)
        uses.files(self, flat, cabin.folder / "inbox", pi)
        uses.laptop(self, ada, seed)
        uses.guests(self, seed)
        uses.house(self, cabin, hass, zigbee)
        Camera(self, self.phone, pi)
        albums(self, ["ada", "pi", "desk", "laptop"])
        self.repeat("the books", self.seconds / 12, self.progress)
        self.callback(self.is_over.set)
        self.open()

    def install(self, supplies: Supplies, neighbours: dict[str, Follower]) -> None:
        for name, home, manager, kind in SERVICES:
            if root := supplies.roots.get(manager):
                machine = self.machine(name, self.lans[home].host())
                system = Debian(machine, root) if manager == "apt" else OpenWrt(machine, manager, root)
                service = kind(self, system, neighbours[home], supplies.packages["older"][manager])
                if isinstance(service, WithState):
                    service.furnish(neighbours["flat"].invite("family"))
                self.services[service] = home

    def stay(self, supplies: Supplies) -> None:
        """The package managers upgrade the services at half time."""
        time.sleep(self.seconds / 2)
        for service, home in self.services.items():
            service.upgrade(supplies.packages["today"][service.system.manager])
            if isinstance(service, WithState):
                service.admit(self.lans[home])
                albums(self, [service.name])
        # Even if the upgrades were slow.
        time.sleep(max(self.seconds / 4, self.seconds - self.now()))
        self.fall_silent()

    def judge(self) -> None:
        readers = self.ledger.readers
        # The residents talk on.
        for reader in readers[self.earlier_readers :]:
            reader.until = min(reader.until, time.monotonic())
        self.settle([reader for reader in readers if reader.judged], look=lambda: [look() for look in self.looks])
        for node in *(host.node for host in self.hosts), *(service.node for service in self.services):
            stats = node.ok("stats")
            self.check(not stats["circuits"], f"{node.name} relays")
            self.say(f"{node.name} has {stats['connections']} connections, {stats['historyBytes']:,} bytes of history")
        for node in self.nodes:
            self.check(not (node.gaps and node.reader.judged), f"{node.name} has reported {node.gaps[:3]}")
        self.check(not self.phone.reader.late, f"the phone shows out of order: {self.phone.reader.late[:5]}")
