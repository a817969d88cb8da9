"""The flags, codes and properties in the broker's packets. Section numbers are those of the MQTT 5 standard."""

import io
from collections.abc import Iterator
from pathlib import Path

from facts import Facts
from pylab.mqtt import CONNACK, QOS_1, packet, receive, string
from sandbox import Node, Warren, at, connect
from scenes.mqtt import CONNECT, NAMES, PUBLISH, PUBREL, RETAIN, SUBSCRIBE, UNSUBSCRIBE, write_users
from scenes.mqtt_sessions import BROKER, CLEAN, USER

PUBREC, PUBCOMP, SUBACK, UNSUBACK, DISCONNECT = 0x50, 0x70, 0x90, 0xB0, 0xE0
QOS_2 = 4
PACKET_ID = b"\0\7"
# Bytes of the properties that are numbers (2.2.2.2). A user property has two strings, and each other property one.
WIDTHS = dict.fromkeys(b"\x01\x0b\x24\x25\x28\x29\x2a", 1) | dict.fromkeys(b"\x13\x21\x22\x23", 2)
WIDTHS |= dict.fromkeys(b"\x02\x11\x27", 4)
USER_PROPERTY = 0x26
# Properties whose values are no promise: the expiry of a message, an assigned identifier, a reason in words, the size
# of the largest packet, and whether there are shared subscriptions.
VARYING = {0x02, 0x12, 0x1F, 0x27, 0x2A}


def read_string(stream: io.BytesIO) -> str:
    return stream.read(int.from_bytes(stream.read(2))).decode()


def read_properties(body: io.BytesIO) -> Iterator[str]:
    """Reads less than 128 bytes. Each property is a fact of its own, so a later release may add some."""
    stream = io.BytesIO(body.read(int.from_bytes(body.read(1))))
    while key := int.from_bytes(stream.read(1)):
        value = str(int.from_bytes(stream.read(WIDTHS[key]))) if key in WIDTHS else read_string(stream)
        if key == USER_PROPERTY:
            value += f"={read_string(stream)}"
        yield f"property {key:#04x}" + f"={value}" * (key not in VARYING)


class Wire:
    """A connection that notes each packet that it receives, under the name of a case."""

    def __init__(self, facts: Facts, level: int) -> None:
        self.facts, self.level, self.socket = facts, level, connect(1883)
        self.input = self.socket.makefile("rb")
        # The packet identifier of the latest PUBLISH from the broker.
        self.delivery_id = b""

    def connect(self, case: str, name: str, flags: int = CLEAN | USER, properties: bytes = b"") -> "Wire":
        login = ["ada", "secret"] if flags & USER else []
        self.ask(case, CONNECT, "MQTT", bytes([self.level, flags, 0, 0]), self.block(properties), name, *login)
        return self

    def publish(self, case: str, topic: str, flags: int = QOS_1, text: bytes = b"x", properties: bytes = b"") -> None:
        self.ask(case, PUBLISH | flags, topic, PACKET_ID, self.block(properties), text)

    def subscribe(self, case: str, topic: str, options: int = 0, properties: bytes = b"") -> None:
        self.ask(case, SUBSCRIBE, PACKET_ID, self.block(properties), topic, bytes([options]))

    def ask(self, case: str, first: int, *parts: bytes | str) -> None:
        self.socket.sendall(packet(first, *parts))
        self.note(case)

    def note(self, case: str) -> None:
        details = self.describe(*receive(self.input)) if self.input.peek(1) else ["closed"]
        self.facts.note(f"MQTT level {self.level}, {case}", *details)

    def block(self, properties: bytes = b"") -> bytes:
        return bytes([len(properties)]) + properties if self.level == 5 else b""

    def describe(self, first: int, data: bytes) -> Iterator[str]:
        kind, body = first & 0xF0, io.BytesIO(data)
        yield (NAMES | {PUBREL >> 4: "PUBREL", DISCONNECT >> 4: "DISCONNECT"})[kind >> 4]
        if kind == PUBLISH:
            yield f"topic={read_string(body)} dup={first >> 3 & 1} qos={first >> 1 & 3} retain={first & RETAIN}"
            self.delivery_id = body.read(2) if first & (QOS_1 | QOS_2) else b""
        elif kind == CONNACK:
            yield f"session={body.read(1)[0]}"
        elif kind != DISCONNECT:
            is_same = body.read(2) == (self.delivery_id if first == PUBREL else PACKET_ID)
            yield f"flags={first & 0x0F} id={'same' if is_same else 'other'}"
        if kind not in (PUBLISH, SUBACK, UNSUBACK):
            # A missing code means success (3.4.2.1).
            yield f"code={int.from_bytes(body.read(1)):#04x}"
        if self.level == 5:
            yield from read_properties(body)
        if kind == PUBLISH:
            yield f"payload={body.read().decode()!r}"
        elif kind in (SUBACK, UNSUBACK):
            yield f"codes=[{' '.join(f'{code:#04x}' for code in body.read())}]"


def mqtt_wire(warren: Warren, facts: Facts) -> None:
    write_users()
    Path("acl").write_text("user ada\ntopic readwrite #\ntopic deny secret/#\n")
    Node(warren, "ada", "--listen", at(0), *BROKER, "--mqtt-users", "users", "--mqtt-acl", "acl")
    Wire(facts, 6).connect("connect", "future")
    for level in 4, 5:
        refusals(facts, level)
        deliveries(facts, level)
        resumption(facts, level)
    options_of_5(facts)


def refusals(facts: Facts, level: int) -> None:
    Wire(facts, level).connect("connect without a user", "stranger", CLEAN)
    Wire(facts, level).connect("connect without an identifier", "")
    Wire(facts, level).connect("resume without an identifier", "", USER)
    first, second = (Wire(facts, level).connect("connect", "twin") for _ in range(2))
    first.note("connection that is taken over")
    second.ask("release of an unknown message", PUBREL, PACKET_ID)
    second.ask("unsubscribe without a subscription", UNSUBSCRIBE, PACKET_ID, second.block(), "nothing")
    for topic in "secret/a", "a/#/b":
        Wire(facts, level).connect("connect", "refused").subscribe(f"subscribe to {topic}", topic)
    for topic in "secret/a", "unheard", "a/+":
        for qos in 1, 2:
            Wire(facts, level).connect("connect", "refused").publish(f"QoS {qos} to {topic}", topic, qos << 1)


def deliveries(facts: Facts, level: int) -> None:
    writer, reader = (Wire(facts, level).connect("connect", name) for name in ("writer", "reader"))
    for qos in range(3):
        reader.subscribe(f"subscribe at QoS {qos}", f"qos/{qos}", qos)
        writer.publish("publish at QoS 2", f"qos/{qos}", QOS_2)
        writer.ask("release", PUBREL, PACKET_ID)
        reader.note(f"delivery at QoS {qos}")
    reader.ask("receipt of a delivery", PUBREC, reader.delivery_id)
    reader.socket.sendall(packet(PUBCOMP, reader.delivery_id))
    reader.subscribe("subscribe at QoS 1", "kept", 1)
    writer.publish("publish", "kept", QOS_1 | RETAIN)
    reader.note("retained value, live")
    reader.subscribe("subscribe at QoS 1", "kept", 1)
    reader.note("retained value, at a subscription")
    writer.publish("publish", "kept", QOS_1 | RETAIN, b"")
    reader.note("deletion of a retained value")
    reader.ask("unsubscribe", UNSUBSCRIBE, PACKET_ID, reader.block(), "kept")


def resumption(facts: Facts, level: int) -> None:
    name, for_ever = f"sleeper{level}", b"\x11\xff\xff\xff\xff"
    reader = Wire(facts, level).connect("new persistent session", name, USER, for_ever)
    reader.subscribe("subscribe at QoS 1", name, 1)
    Wire(facts, level).connect("connect", "writer").publish("publish", name)
    reader.note("first delivery")
    Wire(facts, level).connect("resumed session", name, USER, for_ever).note("unacknowledged delivery")
    Wire(facts, level).connect("clean start over a session", name)


def options_of_5(facts: Facts) -> None:
    no_local, as_published, no_retained = 0x04, 0x08, 0x20
    writer, reader = (Wire(facts, 5).connect("connect", name) for name in ("writer", "reader"))
    writer.publish("publish without a reader", "five", QOS_1 | RETAIN, b"old")
    reader.subscribe("subscribe with options", "five", no_local | as_published | no_retained, b"\x0b\x09")
    reader.publish("publish with No Local", "five", text=b"own")
    # Format, expiry, content type, response topic, correlation data and a user property (3.3.2.3).
    properties = b"\x01\x01\x02\0\0\x10\0\x03" + string("text/plain") + b"\x08" + string("answers")
    properties += b"\x09" + string("42") + b"\x26" + string("unit") + string("C")
    writer.publish("publish", "five", QOS_1 | RETAIN, b"new", properties)
    reader.note("first delivery with options")
