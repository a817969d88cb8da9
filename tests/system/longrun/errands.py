"""What the residents of the mode `homes` write and read. Only what was acknowledged enters the ledger."""

import functools
import itertools
import threading
import time
from collections.abc import Callable, Sequence
from subprocess import PIPE

from clock import DAY
from ledger import Reader
from phone import ROOMS, Phone
from pylab import mqtt
from pylab.checks import beside, expect, until
from pylab.house import LAMP, HomeAssistant, Zigbee
from residents import Computer, Leaf, Resident
from town import Town

# Between two rounds of a resident, in seconds.
PAUSE = 15
# Retained topics, which are written in turn.
TOPICS = 24
SUBSCRIBE = ["mosquitto_sub", "-h", "127.0.0.1", "-q", "1"]
# The page has moved by the time of the frame after the next.
SCROLL = """const log = document.querySelector('#log');
log.scrollTop = arguments[0] * log.scrollHeight;
return new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(() => setTimeout(done, 300))))"""


class Errands:
    """A resident chats in both rooms, publishes a reading, writes to the others in turn, and reads its inbox."""

    def __init__(self, lab: Town, resident: Resident, residents: Sequence[Resident], phone: Phone) -> None:
        self.lab, self.resident, self.phone, self.lock = lab, resident, phone, threading.Lock()
        self.friends = itertools.cycle(other for other in residents if other is not resident)
        self.inbox = lab.inbox(resident.name)
        self.kinds: list[Callable[[], None]] = [self.chat, self.publish, self.write_letter]
        if isinstance(resident, Computer) and "--mqtt" in resident.options:
            self.kinds.append(lambda: lab.ledger.write("mqtt", resident.name, lambda text: publish(resident, text)))
        lab.repeat(f"the errands of {resident.name}", PAUSE, lambda: self.run(*self.kinds, self.read_mail))
        lab.looks.append(lambda: self.run(self.read_mail))

    def run(self, *kinds: Callable[[], None]) -> None:
        for kind in kinds:
            if self.resident.is_up:
                with self.lock, self.resident.unless_off():
                    kind()

    def chat(self) -> None:
        resident = self.resident

        def note_clock(text: str) -> None:
            if resident.offset or time.monotonic() < resident.clock_settled:
                self.phone.reader.misdated.add(text)

        def send(text: str) -> None:
            # docs/design/clocks.md: browsers go by timestamps.
            if abs(resident.offset) > DAY:
                self.phone.reader.excused.add(text)
            note_clock(text)
            resident.node.insist("send", room=room, text=text, queue=True)
            note_clock(text)

        for room in ROOMS:
            self.lab.ledger.write(room, resident.name, send)

    def publish(self) -> None:
        resident = self.resident
        self.lab.ledger.write("readings", resident.name, lambda text: resident.pub("--queue", "family/readings", text))

    def write_letter(self) -> None:
        friend = next(self.friends)
        self.lab.letter(self.resident.node, friend.name, friend.node.id)

    def read_mail(self) -> None:
        self.inbox(self.resident.node)


class Readings:
    """A resident publishes in one subject: a leaf to the members, or a member to all leaves."""

    def __init__(self, lab: Town, resident: Resident) -> None:
        self.lab, self.resident, self.lock = lab, resident, threading.Lock()
        level, self.channel = (resident.name, "temperatures") if isinstance(resident, Leaf) else ("all", "orders")
        self.subject = f"family/{level}/{self.channel}"
        lab.repeat(f"the {self.channel} of {resident.name}", PAUSE, self.write)

    def write(self) -> None:
        resident = self.resident
        if resident.is_up:
            with self.lock, resident.unless_off():
                send = functools.partial(resident.pub, "--queue", self.subject)
                self.lab.ledger.write(self.channel, resident.name, send)


def publish(broker: Computer, text: str, topic: str = "sensors", *options: str) -> None:
    expect(mqtt.publish(broker.machine, topic, text.encode(), *options), f"{broker.name} sends no PUBACK")


def keep_reading(lab: Town, computer: Computer, reader: Reader, *words: str) -> None:
    """Gives the lines of a program to a reader, and starts the program again when it has ended with its node."""
    has_ended = threading.Event()
    lab.callback(has_ended.set)

    def read() -> None:
        while not has_ended.wait(1):
            if computer.is_up:
                for line in computer.machine.spawn("readers", *words, stdout=PIPE).stdout or []:
                    reader.read(line.decode().strip())

    beside(read)


def session(lab: Town, broker: Computer) -> None:
    """A persistent session of MQTT. QoS 1 allows a message to come twice."""
    reader = lab.ledger.reader(f"session at {broker.name}", ["mqtt"], ["lost"])
    words = [*SUBSCRIBE, "-c", "-i", "books", "-t", "sensors"]
    until(f"a session at {broker.name}", lambda: broker.machine.attempt(*words, "-E") is not None, pause=1)
    keep_reading(lab, broker, reader, *words)


def cursor(lab: Town, computer: Computer) -> None:
    """`sub --cursor`, which may repeat lines after a power cut."""
    reader = lab.ledger.reader(f"cursor at {computer.name}", ["readings"], ["lost"])
    words = ["sub", *computer.control, "family/readings", "--since", "1d", "--cursor", "cursor"]
    keep_reading(lab, computer, reader, lab.warren, *words)


class Retained:
    """The brokers replace each other's retained values, each only once new subscribers at all brokers have got it."""

    def __init__(self, lab: Town, brokers: list[Computer]) -> None:
        self.lab, self.brokers, self.topics = lab, brokers, itertools.cycle(range(TOPICS))
        self.readers = [lab.ledger.reader(f"subscribers at {one.name}", ["retained"], ["lost"]) for one in brokers]
        # By topic. A topic has no value here while its latest write is not acknowledged.
        self.values: dict[int, str] = {}
        self.used: set[int] = set()
        self.writes, self.lock = [0] * TOPICS, threading.Lock()
        lab.repeat("retained values", PAUSE, self.step)
        lab.looks.append(self.look)

    def step(self) -> None:
        if self.used:
            self.look()
        for broker in self.brokers:
            self.write_at(broker)

    def write_at(self, broker: Computer) -> None:
        def is_due(topic: int) -> bool:
            is_read = topic not in self.values or all(self.values[topic] in reader.ever for reader in self.readers)
            return is_read and self.brokers[(topic + self.writes[topic]) % len(self.brokers)] is broker

        with self.lock, broker.unless_off():
            if not broker.is_up or (topic := next(filter(is_due, itertools.islice(self.topics, TOPICS)), None)) is None:
                return

            def send(text: str) -> None:
                self.used.add(topic)
                self.values.pop(topic, None)
                publish(broker, text, f"values/{topic}", "-r")
                self.values[topic] = text
                self.writes[topic] += 1

            self.lab.ledger.write("retained", broker.name, send)

    def look(self) -> None:
        """A present value that a broker had, and has no longer, counts as lost again."""
        for broker, reader in zip(self.brokers, self.readers, strict=True):
            with self.lock:
                words = [*SUBSCRIBE, "-t", "values/#", "--retained-only", "-C", str(len(self.used)), "-W", "10"]
                texts = broker.machine.spawn("values", *words, stdout=PIPE).communicate()[0].decode().splitlines()
                reader.ever = (reader.ever - set(self.values.values())) | set(texts)


class ScrollingPhone(Phone):
    """The page puts a late line at its place, so its user scrolls back for lines that are overdue."""

    def __init__(self, lab: Town, invitation: str) -> None:
        super().__init__(lab, invitation)
        self.next_search = dict.fromkeys(ROOMS, 0.0)

    def open(self, room: str) -> None:
        super().open(room)
        now, shown = time.monotonic(), None
        if now < self.next_search[room]:
            return
        self.next_search[room] = now + 4 * PAUSE
        while any(room in text for text in self.reader.missing(now - 2 * PAUSE)) and shown != self.reader.shown:
            shown = self.reader.shown
            self.page.run(SCROLL, 0)
            self.reader.read_anew(self.page.texts())


def switch_lamp(hass: HomeAssistant, zigbee: Zigbee) -> None:
    """Its commands have QoS 0, so the user presses again."""
    until("Home Assistant has all entities", lambda: hass.has_all_of(zigbee), pause=3)
    wanted = "off" if hass.state(LAMP) == "on" else "on"
    until("Home Assistant switches the lamp", lambda: hass.switch(wanted), pause=3)
