"""Three homes go through upgrades, visitors, pulled plugs and wrong clocks. Nothing acknowledged is lost.

  home    NAT                    nodes                             beside them
  flat    port-restricted        ada, nas (upgraded)               Home Assistant, the member page, two leaves of ada
  cabin   random ports           pi (upgraded), shed (upgraded)    zigbee2mqtt
  office  the router in qemu     router, desk

They have no relay, and meet in the lab's mainline DHT. README.md beside this file says what happens to them, what is
judged, and what the run needs.
"""

import argparse
import functools
import itertools
import os
import random
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import drives
import errands
import packages
from clock import DAY, HOUR
from crowd import Crowd
from ledger import Reader
from phone import ROOMS, WEB_PORT
from pylab import house, mqtt, script
from pylab.checks import expect, soon
from pylab.internet import Internet
from pylab.machines import LISTEN
from pylab.mainline import Dht
from pylab.spaces import Space
from residents import FAKETIME, Computer, Leaf, Resident, Router
from router import box, firmware
from router.boards import BOARDS
from samples import LEAK_PERCENT, Level
from town import Town
from visit import Visit

NEEDED = ["npm", "micromamba", "chromedriver", "chromium", "mosquitto_pub", "ssh", "sshd", "systemd-nspawn"]
DEVICES = 20
# In seconds. The last one counts as a clock that is not set.
OFFSETS = [3 * HOUR, -3 * HOUR, 400 * DAY, -20 * DAY, -3650 * DAY]
# The least and the most seconds for which a plug is out, a clock is wrong, and nothing happens.
SPELL = (20, 60)
SAMPLE_SECONDS = 30
# In a shorter run, bounded tables are still filling.
LEVEL_SECONDS = 150 * 60
# A hole punch from behind a NAT with random ports opens 256 sockets, and one runs at a time. The rest is for the
# connections that are made meanwhile.
PUNCH_DESCRIPTORS = 256 + 32
LEVELS = {
    "heap_less_history": Level(ceiling=LEAK_PERCENT),
    "descriptors": Level(slack=1, burst=PUNCH_DESCRIPTORS),
    "files": Level(is_peak=True, slack=1),
}

Mishap = Callable[[], None]


class Homes(Town):
    def __init__(self, folder: Path, arguments: argparse.Namespace, supplies: packages.Supplies) -> None:
        super().__init__(folder, arguments.warren, 60 * arguments.minutes, Dht(Internet()))
        self.arguments, self.chance = arguments, random.Random(arguments.seed)
        self.supplies = supplies
        self.offsets = itertools.cycle(self.chance.sample(OFFSETS, len(OFFSETS)))
        # Overdue lines, for which the run does not wait a second time.
        self.reported: set[str] = set()

    def move_in(self) -> None:
        """The previous release founds the room `family`."""
        arguments, dht = self.arguments, self.dht.options(False)
        flat, cabin = (self.dht.home(kind, is_recorded=False) for kind in ("port-restricted", "random"))
        office, line = box.online(self, arguments, "full", self.dht.internet)
        line.unreachable |= self.dht.dead
        office.pc.space.ip(f"route add default via {box.ADDRESS}")
        office.lan.gateway = box.ADDRESS
        self.lans = {"flat": flat.lan, "cabin": cabin.lan, "office": office.lan}
        office.boot()
        office.set_clock()

        def computer(name: str, space: Space, warren: str | None, *options: str) -> Computer:
            return Computer(self, self.machine(name, space, warren), *options)

        broker = [*dht, *mqtt.broker("homes")]
        # Its ports are fixed, because leaves dial the addresses in their invitation.
        self.ada = ada = computer("ada", flat.host, None, *broker, *LISTEN, "--web", f"0.0.0.0:{WEB_PORT}")
        self.nas = nas = computer("nas", flat.lan.host(), arguments.older, *dht)
        self.pi = pi = computer("pi", cabin.host, arguments.older, *broker)
        self.shed = shed = computer("shed", cabin.lan.host(), arguments.older, *dht)
        self.desk = desk = computer("desk", office.pc.space, None, *broker)
        self.router = router = Router(self, office)
        self.residents: list[Resident] = [ada, nas, pi, shed, desk, router]
        # These run through the second half, in which their memory is judged.
        self.lasting: list[Resident] = [ada, pi, desk, router]
        nas.move_in()
        ada.move_in(nas.node.ok("invite", room="family", role="owner")["invitation"])
        ada.node.meet("family", nas.node)
        (inbox := pi.machine.folder / "inbox").mkdir()
        pi.options += ["--allow-forward", f"22 from {ada.node.id}", "--accept-files", f"from room family to {inbox}"]
        for guest in pi, desk, shed, router:
            guest.move_in(*map(ada.node.invite, ["family", "homes"] if guest in (pi, desk) else ["family"]))
        for room in ROOMS:
            ada.node.meet(room, *(resident.node for resident in self.residents[1:]))
        ada.node.meet("homes", pi.node, desk.node)

    def enrol_leaves(self) -> None:
        ada, flat = self.ada, self.lans["flat"]
        invitation = ada.machine.run(self.warren, "invite", *ada.control, "--leaf", "family").strip()
        self.leaves = [Leaf(self, self.machine(name, flat.host()), invitation) for name in ("attic", "cellar")]
        for leaf in self.leaves:
            leaf.move_in()
            # This waits for the hub. A leaf is owed no line from before its enrolment.
            leaf.pub("--wait", "60", f"family/{leaf.name}/state", f"{leaf.name} is enrolled")
        self.lasting.append(self.leaves[0])
        self.readings = {one: errands.Readings(self, one) for one in [*self.leaves, ada, self.desk]}

    def furnish(self) -> None:
        brokers, programs = [self.ada, self.pi, self.desk], house.installed()
        for broker in brokers:
            errands.session(self, broker)
        errands.cursor(self, self.ada)
        self.hass = house.HomeAssistant(self.ada.machine, programs)
        self.zigbee = house.Zigbee(self.pi.machine, programs, DEVICES)
        errands.switch_lamp(self.hass, self.zigbee)
        self.phone = phone = errands.ScrollingPhone(self, self.ada.node.invite("family"))
        self.errands = {one: errands.Errands(self, one, self.residents, phone) for one in self.residents}
        self.retained = errands.Retained(self, brokers)
        self.repeat("the samples", SAMPLE_SECONDS, self.sample)

    def sample(self) -> None:
        for resident in self.lasting:
            if resident.is_up and not resident.is_old:
                with resident.unless_off():
                    self.samples.add(self.now(), resident.name, 0, resident.sample())

    def pause(self) -> None:
        time.sleep(self.chance.uniform(*SPELL))

    def upgrade(self) -> None:
        for computer in self.chance.sample([self.nas, self.pi, self.shed], 3):
            time.sleep(max(self.seconds / 36, errands.PAUSE))
            self.say(f"{computer.name} is upgraded")
            computer.upgrade()
            errands.cursor(self, computer)

    def host_visitors(self) -> None:
        with Visit(self, max(60, self.seconds / 24), [self.ada, self.pi, self.desk], self.phone) as visit:
            visit.arrive(self.supplies, self.hass, self.zigbee, self.arguments.seed)
            visit.stay(self.supplies)
            visit.judge()
        self.say("the visitors have left")

    def last_words(self, resident: Resident) -> list[Callable[[], None]]:
        kinds: list[Callable[[], None]] = [self.readings[resident].write] if resident in self.readings else []
        if own := self.errands.get(resident):
            kinds.extend(functools.partial(own.run, kind) for kind in own.kinds)
        kinds.extend(functools.partial(self.retained.write_at, one) for one in self.retained.brokers if one is resident)
        return kinds

    def cut(self, *residents: Resident) -> None:
        """Each loses its power right after acknowledgements of which no other node has heard."""
        for resident in residents:
            kinds = self.last_words(resident)
            self.say(f"{resident.name} loses its power")
            resident.pull_cable()
            for kind in self.chance.sample(kinds, len(kinds)):
                self.attempt("last words", kind)
            resident.pull_plug()
        self.pause()
        for resident in residents:
            if isinstance(resident, Computer) and self.chance.random() < 0.5:
                resident.set_clock(next(self.offsets))
            resident.boot()
            self.say(f"{resident.name} is back, and its clock is off by {resident.offset / HOUR:+,.0f} h")
        self.correct_clocks()

    def mislead(self, resident: Resident) -> None:
        resident.set_clock(next(self.offsets))
        self.say(f"the clock of {resident.name} jumps by {resident.offset / HOUR:+,.0f} h")
        self.correct_clocks()

    def correct_clocks(self) -> None:
        for resident in [*self.residents, *self.leaves]:
            if resident.offset:
                self.pause()
                resident.set_clock(0)
                self.say(f"the clock of {resident.name} is right")

    def mishaps(self) -> Iterator[Mishap]:
        """The first six happen even in the shortest run."""
        cut, mislead = (functools.partial(functools.partial, mishap) for mishap in (self.cut, self.mislead))
        homes = [cut(self.pi, self.shed), cut(self.ada, self.nas, *self.leaves), cut(self.router)]
        always = [cut(self.nas), cut(self.shed), cut(self.leaves[1]), *map(mislead, [*self.residents, *self.leaves])]
        early = [*homes, cut(self.ada), cut(self.pi)]
        yield self.upgrade
        yield self.host_visitors
        yield from self.chance.sample([*homes, mislead(self.chance.choice(self.residents))], 4)
        while self.now() < self.seconds:
            # The last restart of a lasting node has to be over at half time.
            yield self.chance.choice(always + 3 * early if self.now() < 0.42 * self.seconds else always)

    def recover(self) -> None:
        """All has to arrive before the next mishap, whose restart could hide that something was stuck."""
        began, readers = time.monotonic(), [reader for reader in self.ledger.readers if reader.judged]
        self.attempt("the lamp", lambda: errands.switch_lamp(self.hass, self.zigbee))

        def overdue() -> dict[Reader, list[str]]:
            lacks = {one: [text for text in one.missing(began) if text not in self.reported] for one in readers}
            return {reader: texts for reader, texts in lacks.items() if texts}

        if soon(lambda: not overdue(), self.arguments.patience, pause=3):
            self.say(f"all has arrived after {time.monotonic() - began:.0f} s")
            return
        for reader, texts in overdue().items():
            self.check(False, f"after {time.monotonic() - began:.0f} s, {reader.name} lacks {len(texts)}: {texts[:4]}")
            self.reported.update(texts)

    def audit(self) -> None:
        """Each node still has every line, also its own, and also those that it has shown before."""
        for resident in [*self.residents, *self.leaves]:
            reader = self.ledger.reader(f"history of {resident.name}", resident.channels, ["lost", "doubled"])
            resident.connect(reader).follow(*resident.rooms)

    def story(self) -> None:
        self.move_in()
        self.say("the homes have met")
        self.enrol_leaves()
        self.furnish()
        self.say(f"all are there; the run takes at least {self.seconds / 60:g} minutes")
        crowd = self.enter_context(Crowd(self.folder / "crowd", self.arguments.static, self.seconds))
        crowd.start()
        self.open()
        for mishap in self.mishaps():
            mishap()
            self.recover()
            time.sleep(self.seconds / 120)
        self.fall_silent()
        self.audit()
        readers = [reader for reader in self.ledger.readers if reader.judged]
        self.settle(readers, self.arguments.patience, lambda: [look() for look in self.looks])
        for node in self.nodes:
            # A crash may have lost lines that were never acknowledged, so a gap without a count is right.
            gaps = [gap for gap in node.gaps if node.reader.judged and not gap.get("unknown")]
            self.check(not gaps, f"{node.name} has reported {gaps[:3]}")
        is_long = self.seconds >= LEVEL_SECONDS
        if not is_long:
            print(f"skipped: whether memory is level, which needs {LEVEL_SECONDS // 60} minutes")
        self.faults += self.samples.growth(LEVELS if is_long else {})
        self.faults += self.samples.excess("resident_less_history", idle="resident", computers=("ada", "pi", "desk"))
        self.say("the crowd:")
        self.faults += [f"in the crowd, {fault}" for fault in crowd.play(lambda: crowd.judge(is_long))]


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--minutes", type=float, default=150, help="after which no mishap begins (default: 150)")
    parser.add_argument("--seed", type=int, default=1, help="of the mishaps and the visitors (default: 1)")
    parser.add_argument("--patience", type=float, default=300, help="seconds for all to arrive (default: 300)")
    parser.add_argument("--machine", choices=BOARDS, default="arm", help="the router (default: arm)")
    programs = {"full": "the router's bundle `full`", "older": "the previous release"}
    programs["static"] = "a static `full` for x86_64, for the packages and the crowd"
    for name, text in programs.items():
        parser.add_argument(f"--{name}", type=script.program, metavar="PATH", help=f"{text} (default: it is built)")


def release() -> str:
    said = subprocess.check_output([script.ROOT / "tests/system/interop/older"], text=True).strip()
    if said.startswith("skipped: "):
        raise script.Skipped(said.removeprefix("skipped: "))
    return said


def run(arguments: argparse.Namespace, folder: Path) -> list[str]:
    expect(arguments.minutes >= 1, "--minutes must be at least 1")
    script.need_namespaces(BOARDS[arguments.machine].qemu, *NEEDED, *firmware.TOOLS)
    if not FAKETIME:
        raise script.Skipped("wrong clocks need libfaketime")
    subprocess.run([script.ROOT / "browser/build"], check=True)
    supplies = packages.supplies()
    arguments.static = arguments.static or packages.build()
    drives.keep_mounts_private()
    # The service's user has to read the firmware.
    os.umask(0o022)
    for name in "warren", "static", "older":
        # A copy, which no other build replaces during the run.
        setattr(arguments, name, shutil.copy(getattr(arguments, name) or release(), f"{folder}/{name}"))
    supplies.packages["today"] = packages.of_today(Path(arguments.static), folder / "packages", list(supplies.roots))
    lab = Homes(folder, arguments, supplies)
    lab.play(lab.story)
    lab.read_logs()
    return lab.faults
