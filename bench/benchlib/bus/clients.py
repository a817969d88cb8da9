"""The clients of `bus`, which speak the protocols of warren, NATS and zenoh on plain sockets.

They use no client library, so they cost as little as Python allows: one write for each message, and one regular
expression that finds the payloads in what they read.
"""

import itertools
import json
import os
import re
import socket
import struct
from collections.abc import Callable

from pylab.checks import Failed, expect
from pylab.nodes import Json
from pylab.spaces import Socket

from benchlib.sites import CLIENT_PORT, Site

WIDTH = 128
REQUEST, REPLY = b"Q", b"R"
PADDING = b"x" * (WIDTH - 15)
PAYLOAD = re.compile(rb"@([QR])(\d{12})%b!" % PADDING)
READ_BYTES = 1 << 16
# A message that takes longer counts as lost.
LOST_SECONDS = 10


def payload(kind: bytes, number: int) -> bytes:
    return b"@%b%012d%b!" % (kind, number, PADDING)


def limit_waits(connection: Socket) -> None:
    """Makes a long wait raise BlockingIOError. Python's own timeout would add a poll to each read and write."""
    connection.setblocking(True)
    for option in (socket.SO_RCVTIMEO, socket.SO_SNDTIMEO):
        connection.setsockopt(socket.SOL_SOCKET, option, struct.pack("ll", LOST_SECONDS, 0))


class Control:
    """A connection to the control socket of a site's node."""

    def __init__(self, site: Site) -> None:
        self.socket, self.rest = Socket(socket.AF_UNIX), b""
        limit_waits(self.socket)
        self.socket.connect(f"{site.folder}/warren/control")

    def close(self) -> None:
        self.socket.close()

    def tell(self, command: Json) -> None:
        try:
            self.socket.sendall(json.dumps(command).encode() + b"\n")
        except BrokenPipeError:
            # The node has refused this client. The next read gives the cause.
            pass

    def events(self) -> list[Json]:
        """Reads once, and returns the events that are complete."""
        try:
            data = self.socket.recv(READ_BYTES)
        except BlockingIOError:
            raise Failed(f"the node says nothing for {LOST_SECONDS} s") from None
        if not data:
            raise ConnectionError("the node has closed a client's connection")
        *lines, self.rest = (self.rest + data).split(b"\n")
        return [json.loads(line) for line in lines]

    def answer(self, command: Json) -> Json:
        """The `ok` or `error` for a command. Other events are dropped meanwhile."""
        self.tell(command)
        while True:
            for event in self.events():
                if event["event"] in ("ok", "error"):
                    return event

    def demand(self, command: Json) -> None:
        answer = self.answer(command)
        expect(answer["event"] == "ok", f"the node answers {json.dumps(command)} with {json.dumps(answer)}")


class Client:
    """Publishes to one subject and reads another. `frame` makes the bytes that publish a payload."""

    def __init__(self, connection: Socket, frame: Callable[[bytes], bytes]) -> None:
        self.socket, self.frame, self.rest = connection, frame, b""
        limit_waits(connection)

    def send(self, kind: bytes, number: int) -> None:
        self.socket.sendall(self.frame(payload(kind, number)))

    def read(self) -> list[tuple[bytes, int]]:
        """Reads once, and returns the kind and number of each payload. BlockingIOError means that nothing came."""
        data = self.socket.recv(READ_BYTES)
        if not data:
            raise ConnectionError("the server has closed a client's connection")
        data = self.rest + data
        # Enough for the start of a payload, but too little for a whole one, which would be found twice.
        self.rest = data[1 - WIDTH :]
        return [(kind, int(number)) for kind, number in PAYLOAD.findall(data)]


def nats(site: Site, writes: bytes, reads: bytes) -> Client:
    connection = site.enter_context(site.space.connect(CLIENT_PORT))
    connection.sendall(b'CONNECT {"verbose":false}\r\nSUB %b 1\r\n' % reads)
    head = b"PUB %b %d\r\n" % (writes, WIDTH)
    return Client(connection, lambda data: head + data + b"\r\n")


def zenoh_batch(messages: bytes) -> bytes:
    return len(messages).to_bytes(2, "little") + messages


def zenoh_open(connection: Socket) -> None:
    """Opens a session in version 9 of zenoh's wire protocol. Its integers have seven bits a byte, the lowest first."""

    def exchange(message: bytes) -> bytes:
        connection.sendall(zenoh_batch(message))
        length = int.from_bytes(connection.recv(2, socket.MSG_WAITALL), "little")
        expect(length, "the router refuses the session: it may no longer speak version 9 of the protocol")
        return connection.recv(length, socket.MSG_WAITALL)

    limit_waits(connection)
    # InitSyn: the version, the role of a client, and an ID of 16 bytes.
    ack = exchange(b"\x01\x09\xf2" + os.urandom(15) + b"\x01")
    # InitAck: three bytes, the router's ID, perhaps three bytes of sizes, and a cookie with its length before it.
    id_length, has_sizes = (ack[2] >> 4) + 1, ack[0] & 0x40
    cookie = ack[3 + id_length + (3 if has_sizes else 0) :]
    end = 1 + cookie[0] if cookie[0] < 128 else 2 + (cookie[0] & 127 | cookie[1] << 7)
    # OpenSyn: a lease of 100 s, the first frame's number, and the cookie.
    exchange(b"\x42\x64\x00" + cookie[:end])


def zenoh(site: Site, writes: bytes, reads: bytes) -> Client:
    connection = site.enter_context(site.space.connect(CLIENT_PORT))
    zenoh_open(connection)
    numbers = itertools.count()

    def frame(message: bytes) -> bytes:
        """A reliable frame, whose number always takes four bytes."""
        number = next(numbers)
        head = (0x25, number & 127 | 128, number >> 7 & 127 | 128, number >> 14 & 127 | 128, number >> 21)
        return zenoh_batch(bytes(head) + message)

    # Declare: subscriber 1, to a key that is written out.
    connection.sendall(frame(b"\x1e\x22\x01\x00%c%b" % (len(reads), reads)))
    # Push to a key that is written out, with a Put and the payload's length.
    put = b"\x3d\x00%c%b\x01%c%c" % (len(writes), writes, WIDTH & 127 | 128, WIDTH >> 7)
    return Client(connection, lambda data: frame(put + data))
