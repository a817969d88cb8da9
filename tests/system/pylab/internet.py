"""An Internet that delays and records packets.

    home ── gateway ──┐            ┌── backbone: the DHT, each node at an address of its own
                      ├── thread ──┤
    home ── gateway ──┘            └── any other address: recorded and lost

The thread reads and writes TUN devices. It delays each packet, takes HOPS from its TTL, and records what homes send.
"""

import collections
import fcntl
import itertools
import os
import select
import socket
import struct
import threading
import time
from typing import NamedTuple

from pylab.spaces import Space, family

# Routers between two gateways.
HOPS = 6
# The default delay each way, in seconds.
DELAY = 0.05

TUNSETIFF, IFF_TUN_NO_PI = 0x400454CA, 0x1001


def packed(ip: str) -> bytes:
    return socket.inet_pton(family(ip), ip)


class Packet(NamedTuple):
    """What a home sent. Only UDP has a port and a payload; that of a fragmented datagram is cut."""

    time: float
    to: bytes
    port: int
    payload: bytes
    size: int


class Line:
    """The interface `wan` of a namespace."""

    def __init__(self, space: Space, is_recorded: bool) -> None:
        self.fd = space.call(lambda: os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK))
        fcntl.ioctl(self.fd, TUNSETIFF, struct.pack("16sH22x", b"wan", IFF_TUN_NO_PI))
        space.ip("link set wan txqueuelen 10000 up")
        self.is_recorded = is_recorded
        self.sent: list[Packet] = []
        # Of IP packets, both ways.
        self.bytes = 0
        # Where its packets are lost.
        self.unreachable: set[bytes] = set()
        # Addresses at which it reaches another machine than everybody else does.
        self.detours: dict[bytes, Line] = {}


def with_ttl(packet: bytes, ttl: int) -> bytes:
    if packet[0] >> 4 == 6:
        return packet[:7] + bytes([ttl]) + packet[8:]
    # RFC 1141.
    checksum = int.from_bytes(packet[10:12]) + ((packet[8] - ttl) << 8)
    checksum = (checksum & 0xFFFF) + (checksum >> 16)
    return packet[:8] + bytes([ttl, packet[9]]) + checksum.to_bytes(2) + packet[12:]


class Internet:
    def __init__(self, delay: float = DELAY) -> None:
        self.delay = delay
        self.lines: dict[int, Line] = {}
        self.routes: dict[bytes, Line] = {}
        self.under_way: collections.deque[tuple[float, Line, bytes]] = collections.deque()
        self.lock, self.poll = threading.Lock(), select.epoll()
        self.numbers = itertools.count(1)
        self.backbone = Space()
        self.backbone.forward()
        self.trunk = self.connect(self.backbone, is_recorded=False)
        self.servers(1)
        # The servers towards which a NAT is examined.
        self.reflectors = self.servers(3)
        self.backbone.ip("route add default dev wan", "route add ::/0 dev wan")
        threading.Thread(target=self.carry, daemon=True).start()

    def networks(self) -> tuple[str, str]:
        """An IPv4 /24 and an IPv6 /48 that nobody has had, each without the end of an address."""
        number = next(self.numbers)
        return f"{12 + number % 4}.{number // 4 % 256}.{number // 1024}.", f"2001:db8:{number:x}:"

    def servers(self, count: int) -> list[tuple[str, str]]:
        """New addresses of the backbone, one of each family for each server."""
        servers = [(f"{v4}1", f"{v6}:1") for v4, v6 in (self.networks() for _ in range(count))]
        self.backbone.ip(*(f"addr add {ip} dev wan {'nodad' * (':' in ip)}" for server in servers for ip in server))
        self.routes.update({packed(ip): self.trunk for server in servers for ip in server})
        return servers

    def connect(self, space: Space, is_recorded: bool = True) -> Line:
        line = Line(space, is_recorded)
        self.lines[line.fd] = line
        self.poll.register(line.fd, select.EPOLLIN)
        return line

    def disconnect(self, line: Line) -> None:
        with self.lock:
            self.poll.unregister(line.fd)
            os.close(self.lines.pop(line.fd).fd)
            line.fd = -1

    def carry(self) -> None:
        while True:
            ready = self.poll.poll(max(0, self.under_way[0][0] - time.monotonic()) if self.under_way else -1)
            with self.lock:
                for fd, _ in ready:
                    if fd in self.lines:
                        self.drain(self.lines[fd])
                while self.under_way and self.under_way[0][0] <= time.monotonic():
                    _, line, packet = self.under_way.popleft()
                    if line.fd >= 0:
                        line.bytes += len(packet)
                        os.write(line.fd, packet)

    def drain(self, line: Line) -> None:
        for _ in range(64):
            try:
                self.take(line, os.read(line.fd, 2048))
            except BlockingIOError:
                return

    def take(self, line: Line, packet: bytes) -> None:
        now = time.monotonic()
        if packet[0] >> 4 == 6:
            to, ttl, udp = packet[24:40], packet[7], packet[40:] if packet[6] == socket.IPPROTO_UDP else b""
        else:
            to, ttl, udp = packet[16:20], packet[8], packet[20:] if packet[9] == socket.IPPROTO_UDP else b""
        if len(to) == 16 and to[0] == 0xFF:
            return
        line.bytes += len(packet)
        if ttl <= HOPS:
            # The backbone's kernel answers as a router does: time exceeded. It would accept a packet for itself.
            if self.routes.get(to) is not self.trunk:
                self.under_way.append((now + self.delay, self.trunk, with_ttl(packet, 1)))
            return
        if line.is_recorded:
            line.sent.append(Packet(now, to, int.from_bytes(udp[2:4]), udp[8:], len(packet)))
        if to in self.routes and to not in line.unreachable:
            destination = line.detours.get(to, self.routes[to])
            self.under_way.append((now + self.delay, destination, with_ttl(packet, ttl - HOPS)))
