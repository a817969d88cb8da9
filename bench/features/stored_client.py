"""stored_client.py jetstream|mqtt WIDTH COUNT prints so many stored messages of this width. With a count of 0 it
publishes standard input instead, and ends when each line is acknowledged.

`stored` times it, so it imports little and works on whole buffers.
"""

import socket
import sys
from collections.abc import Callable

# Lines that are written at once, and that may lack their acknowledgement: as many as in `warren pub`.
BATCH = 512
WINDOW = 5 * BATCH


class Server:
    def __init__(self, port: int, hello: bytes) -> None:
        self.socket, self.rest = socket.create_connection(("127.0.0.1", port), 120), b""
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.sendall(hello)

    def read(self) -> bytes:
        return self.rest + (self.socket.recv(1 << 18) or sys.exit("the server has closed the connection"))

    def lines(self) -> bytes:
        """Whole lines of NATS."""
        lines, _, self.rest = self.read().rpartition(b"\r\n")
        if b"PING" in lines:
            self.socket.sendall(b"PONG\r\n")
        if b'"error"' in lines or b"-ERR" in lines:
            sys.exit(lines[-500:].decode())
        return lines

    def packets(self, size: int) -> list[bytes]:
        """Whole packets of MQTT, which all have one size."""
        data = self.read()
        end = len(data) - len(data) % size
        self.rest = data[end:]
        return [data[at : at + size] for at in range(0, end, size)]

    def publish(self, frame: Callable[[int, bytes], bytes], acknowledged: Callable[[], int]) -> None:
        lines, done = sys.stdin.buffer.read().splitlines(), 0
        for at in range(0, len(lines), BATCH):
            while at + BATCH - done > WINDOW:
                done += acknowledged()
            self.socket.sendall(b"".join(map(frame, range(at, at + BATCH), lines[at : at + BATCH])))
        while done < len(lines):
            done += acknowledged()


def show(payloads: list[bytes]) -> int:
    sys.stdout.buffer.write(b"\n".join([*payloads, b""]))
    return len(payloads)


def jetstream(width: int, count: int) -> None:
    server = Server(4222, b'CONNECT {"verbose":false}\r\nSUB %b 1\r\n' % (b"reader" if count else b"acks"))
    if not count:
        head = b"PUB log acks %d\r\n" % width
        server.publish(lambda _, line: head + line + b"\r\n", lambda: server.lines().count(b'"seq"'))
        return
    for kind, body in (
        (b"STREAM", b'{"name":"log","subjects":["log"],"storage":"file"}'),
        (b"CONSUMER", b'{"stream_name":"log","config":{"deliver_subject":"reader","ack_policy":"none"}}'),
    ):
        server.socket.sendall(b"PUB $JS.API.%b.CREATE.log reader %d\r\n%b\r\n" % (kind, len(body), body))
        while b"create_response" not in server.lines():
            pass
    while count > 0:
        count -= show([line for line in server.lines().split(b"\r\n") if len(line) == width])


def mqtt(width: int, count: int) -> None:
    """QoS 1 in lasting sessions. The length of a PUBLISH takes two bytes."""
    server = Server(1883, b"\x10\x0d\0\x04MQTT\x04\0\0\0\0\x01" + (b"r" if count else b"w"))
    server.packets(4)
    head = bytes([0x32, (width + 7) % 128 | 128, (width + 7) // 128]) + b"\0\x03log"
    if not count:
        server.publish(lambda at, line: head + (at % 65535 + 1).to_bytes(2) + line, lambda: len(server.packets(4)))
        return
    server.socket.sendall(b"\x82\x08\0\x01\0\x03log\x01")
    server.packets(5)
    while count > 0:
        packets = server.packets(len(head) + 2 + width)
        server.socket.sendall(b"".join(b"\x40\x02" + packet[len(head) : -width] for packet in packets))
        count -= show([packet[-width:] for packet in packets])


{"jetstream": jetstream, "mqtt": mqtt}[sys.argv[1]](*map(int, sys.argv[2:]))
