"""What people do between the flat and the cabin, and who comes and goes."""

import itertools
import os
import random
import signal
import subprocess
import time
from pathlib import Path

from followers import Follower
from pylab.checks import beside, until
from pylab.house import LAMP, HomeAssistant, Zigbee
from pylab.machines import Machine, kill
from pylab.servers import sshd
from pylab.spaces import Process, Space
from town import PAUSE, Town

FILE_BYTES, SNAPSHOT_BYTES = 2_000_000, 200_000


def piped(machine: Machine[Space], *words: str | Path) -> Process:
    return machine.spawn("pipes", *words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)


def stream(lab: Town, name: str, channel: str, source: Process, sink: Process) -> None:
    """Writes lines to one program, and expects them from another."""
    reader = lab.ledger.reader(name, [channel])
    for program in source, sink:
        lab.callback(kill, program)

    def send(text: str) -> None:
        assert source.stdin
        source.stdin.write(text.encode() + b"\n")

    def read() -> None:
        for line in sink.stdout or []:
            reader.read(line.decode().strip())

    def has_begun() -> bool:
        send(f"hello {next(lab.ledger.numbers)}")
        return bool(reader.ever)

    beside(read)
    # Only what is said after a subscription is owed.
    until(f"a first line of {channel}", has_begun, pause=1)
    lab.repeat(channel, 2, lambda: lab.ledger.write(channel, "pipe", send))


def sensors(lab: Town, flat: Machine[Space], cabin: Machine[Space]) -> None:
    for topic, here, there in [("cabin/warmth", cabin, flat), ("flat/switch", flat, cabin)]:
        options = ["-h", "127.0.0.1", "-q", "1", "-t", topic]
        sensor = piped(here, "mosquitto_pub", *options, "-l")
        stream(lab, "mosquitto_sub", topic, sensor, piped(there, "mosquitto_sub", *options))


def house(lab: Town, cabin: Machine[Space], hass: HomeAssistant, zigbee: Zigbee) -> None:
    """Home Assistant in the flat switches a lamp in the cabin, and shows the snapshots of a camera there."""
    hass.add_camera(cabin)
    until("Home Assistant has all entities", lambda: hass.has_all_of(zigbee), pause=2)
    lamp, snapshots = lab.ledger.reader("zigbee2mqtt", ["lamp"]), lab.ledger.reader("Home Assistant", ["camera"])

    def switch(text: str) -> None:
        """The lamp's state changes only when zigbee2mqtt says so."""
        wanted, before = "off" if hass.state(LAMP) == "on" else "on", zigbee.switched()
        hass.ask(f"api/services/light/turn_{wanted}", {"entity_id": LAMP})
        until("the lamp is switched", lambda: hass.state(LAMP) == wanted, pause=0.5)
        lab.is_over.wait(2 * PAUSE)
        for _ in range(zigbee.switched() - before):
            lamp.read(text)

    def snap(text: str) -> None:
        hass.show_snapshot(cabin, SNAPSHOT_BYTES)
        snapshots.read(text)
        until("Home Assistant still has all entities", lambda: hass.has_all_of(zigbee), pause=2)

    lab.repeat("the lamp", 1, lambda: lab.ledger.write("lamp", "hass", switch))
    lab.repeat("the camera", lab.seconds / 24, lambda: lab.ledger.write("camera", "door", snap))


def ssh(lab: Town, flat: Machine[Space], cabin: Machine[Space], pi: Follower) -> None:
    """One session lasts the whole run, and there is another login each minute."""
    login = [lab.warren, "ssh", "--control", str(flat.folder / "control"), pi.id, *sshd(cabin), "cat"]
    session = piped(flat, *login)
    stream(lab, "ssh", "one session", session, session)
    reader = lab.ledger.reader("ssh", ["logins"])

    def echo(text: str) -> None:
        reader.read(flat.run(*login, data=text.encode()))

    lab.repeat("a login", 60, lambda: lab.ledger.write("logins", "ada", echo))


def files(lab: Town, flat: Machine[Space], inbox: Path, pi: Follower) -> None:
    reader = lab.ledger.reader("pi", ["files"])

    def send(name: str) -> None:
        original = flat.folder / name
        original.write_bytes(os.urandom(FILE_BYTES))
        flat.run(lab.warren, "send-file", "--control", flat.folder / "control", pi.id, original)
        for copy in inbox.glob("ada*"):
            if copy.read_bytes() == original.read_bytes():
                reader.read(name)
            copy.unlink()
        original.unlink()

    lab.repeat("a file", lab.seconds / 24, lambda: lab.ledger.write("files", "ada", send))


def stay(lab: Town, node: Follower, rooms: list[str], seconds: float) -> None:
    """Talks for a while, and then waits until a neighbour has it all."""
    for _ in range(1 + int(seconds / PAUSE)):
        for room in rooms:
            lab.line(node, room)
        if lab.is_over.wait(PAUSE):
            break
    for room in rooms:
        node.insist("confirm", room=room)


def laptop(lab: Town, ada: Follower, seed: int) -> None:
    """It goes from home to home, is killed or stopped before each journey, and gets letters from ada meanwhile."""
    chance, rooms, longest = random.Random(seed), ["garden", "family"], min(180, lab.seconds / 8)
    seats = {name: lan.host() for name, lan in lab.lans.items()}
    machine, reader = lab.machine("laptop", seats["flat"]), lab.ledger.reader("laptop", rooms)
    options = [*lab.dht.options(False), "--history", str(machine.folder / "history"), "--room"]
    node, program = lab.start(machine, reader, *options, ada.invite("family"))
    node.follow(*rooms)
    node.meet("family", ada)
    signals, read_mail = itertools.cycle([signal.SIGKILL, signal.SIGTERM]), lab.inbox("laptop")

    def travel() -> None:
        nonlocal node, program
        stay(lab, node, rooms, chance.uniform(0.3, 1) * longest)
        read_mail(node)
        if lab.is_over.is_set():
            return
        program.send_signal(next(signals))
        program.wait()
        until("the laptop's last events", lambda: node.has_ended)
        lab.letter(ada, "laptop", node.id)
        lab.is_over.wait(chance.uniform(0, 1) * longest)
        home = chance.choice(list(seats))
        lab.say(f"the laptop is in the {home}")
        machine.space = seats[home]
        node, program = lab.start(machine, reader, *options, "family")
        node.follow(*rooms)

    lab.repeat("the laptop", 1, travel)
    lab.looks.append(lambda: read_mail(node))


def guests(lab: Town, seed: int) -> None:
    """Each has a new key, finds the public room by mDNS, reads its whole history, talks, and goes."""
    chance, numbers, longest = random.Random(seed), itertools.count(1), min(180, lab.seconds / 8)
    seats = [lan.host() for lan in lab.lans.values()]

    def visit() -> None:
        name = f"guest{next(numbers)}"
        reader = lab.ledger.reader(name, ["garden"])
        guest, program = lab.start(lab.machine(name, chance.choice(seats)), reader)
        try:
            guest.follow("garden")
            stay(lab, guest, ["garden"], chance.uniform(0.1, 0.6) * longest)
        finally:
            reader.until = time.monotonic()
            lab.settle([reader])
            program.terminate()

    lab.repeat("guests", longest, visit)
