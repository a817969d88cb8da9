"""Packets of MQTT, for clients that need control of each byte, and mosquitto's publisher for the others."""

from typing import IO

from pylab.checks import expect
from pylab.machines import Machine
from pylab.spaces import Network

PORT = 1883
CONNECT, CONNACK, PUBLISH, PUBACK, SUBSCRIBE = 0x10, 0x20, 0x30, 0x40, 0x82
# Flags of PUBLISH.
RETAIN, QOS_1 = 1, 2


def broker(room: str, port: int = PORT) -> list[str]:
    """The options that make a node a broker."""
    return ["--mqtt", f"127.0.0.1:{port}", "--mqtt-room", room]


def string(text: str) -> bytes:
    return len(text.encode()).to_bytes(2) + text.encode()


def packet(first: int, *parts: bytes | str) -> bytes:
    """A string gets its length."""
    body = b"".join(string(part) if isinstance(part, str) else part for part in parts)
    head, length = [first], len(body)
    while length > 0x7F:
        length, low = divmod(length, 0x80)
        head.append(low | 0x80)
    return bytes([*head, length]) + body


def hello(name: str, is_clean: bool = True, keep_alive: int = 0) -> bytes:
    """The CONNECT of MQTT 3.1.1."""
    return packet(CONNECT, "MQTT", bytes([4, 2 * is_clean]), keep_alive.to_bytes(2), name)


def receive(stream: IO[bytes]) -> tuple[int, bytes]:
    """The first byte of the next packet, and its body."""
    first, length = stream.read(1), 0
    for shift in range(0, 28, 7):
        expect(byte := stream.read(1), "the broker closed the connection")
        length |= (byte[0] & 0x7F) << shift
        if byte[0] < 0x80:
            break
    return first[0], stream.read(length)


def publish(machine: Machine[Network], topic: str, payload: bytes, *options: str) -> bool:
    words = ["mosquitto_pub", "-h", "127.0.0.1", "-q", "1", "-t", topic, "-s", *options]
    return machine.attempt(*words, data=payload) is not None
