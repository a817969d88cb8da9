"""The actions of `table` for which MQTT and NATS have no stock program, on plain sockets. See `ways`."""

import itertools
import socket
import sys
import time

from pylab import mqtt
from pylab.checks import expect

from benchlib.sites import CLIENT_PORT
from benchlib.table.client import ACTION, TARGET, announce, await_start, leave, lines, show

# Messages that may lack their acknowledgement, as in the JSON client.
WINDOW = 128
# Between the requests that find out whether the service's subscription has reached this site.
PROBE_SECONDS = 0.05


def connect(port: int) -> socket.socket:
    connection = socket.create_connection(("127.0.0.1", port))
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def retain() -> None:
    broker = connect(mqtt.PORT)
    answers = broker.makefile("rb")
    broker.sendall(mqtt.hello("table"))
    mqtt.receive(answers)
    await_start()
    numbered = enumerate(lines())
    first = mqtt.PUBLISH | mqtt.QOS_1 | mqtt.RETAIN
    while window := list(itertools.islice(numbered, WINDOW)):
        packets = [mqtt.packet(first, f"{TARGET}/{at}", (at % WINDOW + 1).to_bytes(2), line) for at, line in window]
        broker.sendall(b"".join(packets))
        for _ in window:
            expect(mqtt.receive(answers)[0] == mqtt.PUBACK, "the broker does not acknowledge")


class Nats:
    def __init__(self, subject: bytes) -> None:
        self.socket = connect(CLIENT_PORT)
        self.source = self.socket.makefile("rb")
        options = b'{"verbose":false,"headers":true,"no_responders":true}'
        self.socket.sendall(b"CONNECT %b\r\nSUB %b 1\r\n" % (options, subject))

    def publish(self, subjects: bytes, payload: bytes) -> None:
        self.socket.sendall(b"PUB %b %d\r\n%b\r\n" % (subjects, len(payload), payload))

    def receive(self) -> bytes:
        """The next payload. If a request has no responder, that is the server's status."""
        for line in self.source:
            if line.startswith(b"PING"):
                self.socket.sendall(b"PONG\r\n")
            elif line.startswith((b"MSG", b"HMSG")):
                return self.source.read(int(line.split()[-1]) + 2)[:-2]
        sys.exit("the server has closed the connection")

    def request(self, payload: bytes) -> bytes:
        self.publish(b"echo responses", payload)
        return self.receive()


def serve() -> None:
    server = Nats(b"echo")
    announce()
    while True:
        server.publish(b"responses", server.receive())


def request() -> None:
    server = Nats(b"responses")
    while server.request(b"probe") != b"probe":
        time.sleep(PROBE_SECONDS)
    await_start()
    for line in lines():
        show(server.request(line))


{"retain": retain, "serve": serve, "request": request}[ACTION]()
leave()
