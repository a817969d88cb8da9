"""Everything at once, in three homes with no relay and nothing but a mainline DHT between them.

  home    NAT               today                                   packages of 0.1   of 0.2
  flat    port-restricted   ada, Home Assistant, ssh, a phone       porch (apk)       hall (opkg)
  cabin   random ports      pi, zigbee2mqtt, a camera, sshd         shed (apt)        barn (apk)
  office  plain masquerade  desk                                    gate (opkg)       nas (apt)

All talk in the public room `garden`, and all but 0.1 in the private room `family`. Pictures, files, letters and MQTT
go between them. A laptop travels, and guests come and go. At half time the package managers upgrade the services, which
have to keep their keys, rooms, histories, mail and configuration. The run fails if anything is lost, doubled or out of
order at a node of today. opkg and apk take part only where openwrt/tests/root finds OpenWrt's file systems.

The packages of the releases are made once by their own scripts, in $WARREN_CACHE. Needs root on x86_64, nftables,
systemd-nspawn, debootstrap, npm, micromamba, Chromium with its driver, OpenSSH and mosquitto's clients; prints
"skipped: ..." without them. warren must be a static build; without --warren, cross/build makes it.
"""

import argparse
import platform
import shutil
from pathlib import Path
from typing import NamedTuple

import packages
import uses
from followers import Follower
from phone import ROOMS, WEB_PORT, CameraPhone, albums
from pylab import house, mqtt, script
from pylab.checks import expect
from pylab.machines import Machine
from pylab.spaces import Space
from systems import Debian, OpenWrt
from town import Town
from upgrades import Packaged, WithState

NEEDED = ["systemd-nspawn", "npm", "micromamba", "chromedriver", "chromium", "ssh", "sshd", "mosquitto_pub"]
# Name, home, package manager and version. Each of 0.2 needs a neighbour of its own to write letters to.
SERVICES = [
    ("shed", "cabin", "apt", "0.1"),
    ("nas", "office", "apt", "0.2"),
    ("gate", "office", "opkg", "0.1"),
    ("hall", "flat", "opkg", "0.2"),
    ("porch", "flat", "apk", "0.1"),
    ("barn", "cabin", "apk", "0.2"),
]


class Supplies(NamedTuple):
    # By package manager.
    roots: dict[str, Path]
    # By version or "today", and by package manager.
    packages: dict[str, dict[str, Path]]
    house: Path


def residents(lab: Town) -> tuple[list[Machine[Space]], list[Follower]]:
    flat, cabin, office = machines = [
        lab.machine(name, home.host) for name, home in zip(("ada", "pi", "desk"), lab.homes.values(), strict=True)
    ]

    def start(machine: Machine[Space], *options: str) -> Follower:
        reader, history = lab.ledger.reader(machine.name, ROOMS), str(machine.state / "history")
        node, process = lab.start(machine, reader, *lab.dht.options(False), "--history", history, *options)
        lab.samples.watch(node, process, machine.state)
        return node

    broker = mqtt.broker("homes")
    ada = start(flat, *broker, "--web", f"0.0.0.0:{WEB_PORT}")
    (cabin.folder / "inbox").mkdir()
    rights = ["--allow-forward", f"22 from {ada.id}", "--accept-files", f"from room family to {cabin.folder}/inbox"]
    pi = start(cabin, *broker, *rights, "--room", ada.invite("family"), "--room", ada.invite("homes"))
    desk = start(office, "--room", ada.invite("family"))
    for node in ada, pi, desk:
        node.follow(*ROOMS)
        lab.talk(node, *ROOMS)
    for room in ROOMS:
        ada.meet(room, pi, desk)
    pi.meet("homes", ada)
    return machines, [ada, pi, desk]


def install(lab: Town, supplies: Supplies, neighbours: dict[str, Follower]) -> dict[Packaged, str]:
    """Returns the services, and the home of each."""
    services = {}
    for name, home, manager, version in SERVICES:
        if root := supplies.roots.get(manager):
            machine = lab.machine(name, lab.homes[home].lan.host())
            system = Debian(machine, root) if manager == "apt" else OpenWrt(machine, manager, root)
            kind = Packaged if version == "0.1" else WithState
            service = kind(lab, system, neighbours[home], supplies.packages[version][manager])
            if isinstance(service, WithState):
                service.furnish(neighbours["flat"].invite("family"))
            services[service] = home
    return services


def story(lab: Town, supplies: Supplies, seed: int) -> None:
    (flat, cabin, _), (ada, pi, desk) = residents(lab)
    lab.say("the homes have met")
    services = install(lab, supplies, dict(zip(lab.homes, (ada, pi, desk), strict=True)))
    lab.say("the services of 0.1 and 0.2 run")
    uses.sensors(lab, flat, cabin)
    uses.ssh(lab, flat, cabin, pi)
    uses.files(lab, flat, cabin.folder / "inbox", pi)
    uses.laptop(lab, ada, seed)
    uses.guests(lab, seed)
    uses.house(lab, flat, cabin, supplies.house)
    CameraPhone(lab, ada.invite("family"), pi)
    albums(lab, ["ada", "pi", "desk", "laptop"])
    lab.repeat("the books", lab.seconds / 12, lab.progress)
    lab.say(f"all are there; the run takes {lab.seconds / 60:g} minutes")
    lab.open()

    lab.sample_until(lab.seconds / 2)
    for service, home in services.items():
        service.upgrade(supplies.packages["today"][service.system.manager])
        if isinstance(service, WithState):
            service.admit(lab.homes[home])
            albums(lab, [service.name])
    # Even if the upgrades were slow.
    lab.sample_until(max(lab.now() + lab.seconds / 4, lab.seconds))
    lab.fall_silent()
    lab.say("all are silent")
    lab.settle([reader for reader in lab.ledger.readers if reader.judged], look=lambda: [f() for f in lab.looks])
    for node in ada, pi, desk, *(service.node for service in services):
        stats = node.ok("stats")
        lab.check(not stats["circuits"], f"{node.name} relays")
        lab.say(f"{node.name} has {stats['connections']} connections, and {stats['historyBytes']:,} bytes of history")
    for node in lab.nodes:
        lab.check(not (node.gaps and node.reader.judged), f"{node.name} has reported {node.gaps[:3]}")


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.set_defaults(warren=None)
    parser.add_argument("--minutes", type=float, default=60, help="at least 1 (default: 60)")
    parser.add_argument("--seed", type=int, default=1, help="of the laptop's and the guests' ways")


def skipped(lacking: str) -> script.Skipped:
    return script.Skipped(f"everything together, which needs {lacking}")


def run(arguments: argparse.Namespace, folder: Path) -> list[str]:
    expect(arguments.minutes >= 1, "--minutes must be at least 1")
    script.need_namespaces(*NEEDED)
    if platform.machine() != "x86_64":
        raise skipped("x86_64")
    roots = packages.roots()
    if "apt" not in roots:
        raise skipped("a Debian to boot")
    if "opkg" not in roots:
        print("skipped: the upgrades by opkg and apk, which need OpenWrt's file systems", flush=True)
    made = {}
    for version, commit in packages.RELEASES.items():
        if not (of_release := packages.of_release(commit, list(roots))):
            raise skipped(f"the commit {commit} of {version}")
        made[version] = of_release
    # A copy, which no other build replaces during the run.
    warren = Path(shutil.copy(arguments.warren or packages.build(), folder / "warren"))
    made["today"] = packages.of_today(warren, folder / "packages", list(roots))
    supplies, lab = Supplies(roots, made, house.installed()), Town(folder, warren, 60 * arguments.minutes)
    lab.play(lambda: story(lab, supplies, arguments.seed))
    lab.read_logs()
    return lab.faults
