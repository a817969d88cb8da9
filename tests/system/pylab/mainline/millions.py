"""A model of a mainline DHT with eight million nodes, at the lab's Internet. One socket answers for all of them.

The first BITS bits of an ID are a *seat*, and half of all seats are taken. All about a node follows from its seat, so
only the nodes that an answer names are ever made. It checks no signatures, which libtorrent does in the small DHT.
"""

import collections
import functools
import hashlib
import heapq
import random
import select
import socket
import struct
import time
from dataclasses import dataclass
from typing import Any, NamedTuple

from pylab.checks import beside
from pylab.internet import DELAY, Internet
from pylab.mainline import PORT, Dht, decode, encode
from pylab.spaces import Space

BITS, ID_BITS, K = 24, 160, 8
# All addresses are in 48.0.0.0/4, which has no way out of the lab.
NETWORK = 48 << 24
# The bits of an address that BEP 42 binds an ID to.
BOUND_BITS = 0x030F3FFF
IP_PKTINFO, SO_RCVBUFFORCE = 8, 33
# A line fails when its home first asks a node that shares so many bits with the target: halfway.
HALFWAY = 12


@dataclass(frozen=True)
class Traits:
    """Shares of nodes, unless a comment says otherwise."""

    dead: float = 0.5
    # Of the live ones: these ignore a get, as Transmission's do, and these answer it without a token.
    deaf: float = 0.15
    tokenless: float = 0.1
    bound: float = 0.6
    # The neighbours that a node knows, and the nodes that one home cannot reach.
    known: float = 0.85
    hidden: float = 0.05
    # Nodes that name a crawler as their neighbour. It answers with an ID beside the target, and names its like.
    fooled: float = 0
    # Of queries.
    lost: float = 0.05
    # The median in seconds. It is log-normal, and never below that of the lab's Internet.
    round_trip: float = 0.175


class Peer(NamedTuple):
    id: int
    ip: bytes
    kind: str
    round_trip: float = 0


def lot(*about: object) -> float:
    """From 0 to 1, and the same each time."""
    return int.from_bytes(hashlib.sha1(repr(about).encode()).digest()[:4]) / 2**32


def crc_prefix(word: int) -> int:
    """The first 21 bits of the CRC-32C of four bytes."""
    crc = int.from_bytes(word.to_bytes(4), "little") ^ 0xFFFFFFFF
    for _ in range(32):
        crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return (crc ^ 0xFFFFFFFF) >> 11


@functools.cache
def halves() -> tuple[list[tuple[int, int]], dict[int, int]]:
    """What each upper and each lower half of BEP 42's word adds to the CRC."""
    uppers = [word << 16 for word in range(1 << 16) if not word & ~(0xE000 | BOUND_BITS >> 16)]
    zero = crc_prefix(0)
    return [(crc_prefix(word), word) for word in uppers], {crc_prefix(word) ^ zero: word for word in range(1 << 14)}


def word_for(prefix: int) -> int | None:
    """Three bits of an ID and the bound bits of an address, for which BEP 42 demands this prefix."""
    uppers, lowers = halves()
    return next((word | lowers[crc ^ prefix] for crc, word in uppers if crc ^ prefix in lowers), None)


def compact(peers: list[Peer]) -> bytes:
    return b"".join(peer.id.to_bytes(20) + peer.ip + PORT.to_bytes(2) for peer in peers)


class Millions(Dht):
    """It has IPv4 only."""

    def __init__(self, internet: Internet, traits: Traits) -> None:
        self.internet, self.traits, self.dead, self.addresses = internet, traits, set(), set()
        space = Space()
        self.line = internet.connect(space, is_recorded=False)
        space.ip("addr add 48.0.0.1 dev wan", "route add local 48.0.0.0/4 dev lo", "route add default dev wan")
        self.peers: dict[bytes, Peer] = {}
        self.seats: dict[int, Peer | None] = {}
        self.neighbours: dict[int, list[Peer]] = {}
        self.items: dict[tuple[bytes, int], dict[str, Any]] = {}
        # By a home's address: for how many seconds its line is going to fail, and until when it has failed.
        self.gaps: dict[str, float] = {}
        self.failed: dict[str, float] = {}
        kinds = enumerate(["dead", "host", "host", "host"], 1)
        hosts = [self.add(Peer(number << 156, bytes([48, 0, number, 1]), kind)) for number, kind in kinds]
        self.hosts = [(socket.inet_ntoa(host.ip), "") for host in hosts]
        self.crawlers = [self.add(Peer(0, bytes([49, *divmod(number, 256), 1]), "crawler")) for number in range(500)]
        self.socket = space.udp("0.0.0.0", PORT)
        self.socket.setsockopt(socket.IPPROTO_IP, IP_PKTINFO, 1)
        self.socket.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 1 << 22)
        halves()
        beside(self.serve)

    def add(self, peer: Peer) -> Peer:
        self.peers[peer.ip], self.internet.routes[peer.ip] = peer, self.line
        self.addresses.add(peer.ip)
        return peer

    def at(self, seat: int) -> Peer | None:
        if seat not in self.seats:
            peer = self.make(seat) if lot(seat) < 0.5 else None
            self.seats[seat] = self.add(peer) if peer and peer.ip not in self.peers else None
        return self.seats[seat]

    def make(self, seat: int) -> Peer:
        dice, traits = random.Random(seat), self.traits
        node_id, ip = seat << ID_BITS - BITS | dice.getrandbits(ID_BITS - BITS), NETWORK | dice.getrandbits(28)
        if dice.random() < traits.bound and (word := word_for(seat >> BITS - 21)) is not None:
            node_id, ip = node_id >> 3 << 3 | word >> 29, ip & ~BOUND_BITS | word & BOUND_BITS
        shares = [traits.deaf, traits.tokenless, 1 - traits.deaf - traits.tokenless]
        kind = "dead" if dice.random() < traits.dead else dice.choices(["deaf", "tokenless", "full"], shares)[0]
        return Peer(node_id, ip.to_bytes(4), kind, traits.round_trip * dice.lognormvariate(0, 0.9))

    def some(self, dice: random.Random, seat: int, free: int) -> list[Peer]:
        """K nodes whose seats differ from this one in the last `free` bits only."""
        found: set[Peer] = set()
        while len(found) < K:
            found |= {peer} if (peer := self.at(seat >> free << free | dice.getrandbits(free))) else set()
        return list(found)

    def around(self, seat: int) -> list[Peer]:
        """The buckets of a node that may not be full: those of the 64 seats around it."""
        if seat not in self.neighbours:
            dice, buckets = random.Random(-seat), collections.defaultdict[int, list[Peer]](list)
            for distance in dice.sample(range(1, 64), 63):
                if dice.random() < self.traits.known and (peer := self.at(seat ^ distance)):
                    buckets[distance.bit_length()].append(peer)
            self.neighbours[seat] = [peer for bucket in buckets.values() for peer in bucket[:K]]
        return self.neighbours[seat]

    def closest(self, peer: Peer, target: int) -> list[Peer]:
        seat, wanted = peer.id >> ID_BITS - BITS, target >> ID_BITS - BITS
        free = (seat ^ wanted).bit_length() - 1
        known = self.around(seat) if free < 6 else self.some(random.Random(peer.id + free), wanted, free)
        if lot("fooled", seat) < self.traits.fooled:
            known = [*known, self.crawlers[seat % len(self.crawlers)]._replace(id=peer.id ^ 0xFF)]
        return sorted(known, key=lambda other: other.id ^ target)[:K]

    def body(self, peer: Peer, method: bytes, asked: dict[str, Any]) -> dict[str, Any] | None:
        """Of a response. Without an ID it stands for an error."""
        target = int.from_bytes(asked["target"])
        if peer.kind == "dead" or (peer.kind == "deaf" and method != b"find_node"):
            return None
        if peer.kind == "crawler":
            crawlers = [peer, *random.Random(peer.ip).sample(self.crawlers, K)]
            own, *others = (one._replace(id=target ^ int.from_bytes(one.ip)) for one in crawlers)
            return {"id": own.id.to_bytes(20), "token": b"any", "nodes": compact(others)}
        body, item = {"id": peer.id.to_bytes(20)}, self.items.get((peer.ip, target), {"seq": -1})
        if method == b"put":
            if asked["seq"] > item["seq"]:
                self.items[peer.ip, target] = {name: asked[name] for name in ("k", "seq", "sig", "v")}
            return body if asked["seq"] >= item["seq"] else {}
        named = self.some(random.Random(), 0, BITS) if peer.kind == "host" else self.closest(peer, target)
        body["nodes"] = compact(named)
        if peer.kind == "full" and method == b"get":
            body["token"] = b"any"
            if "v" in item:
                body |= item if item["seq"] > asked.get("seq", -1) else {"seq": item["seq"]}
        return body

    def answer(self, peer: Peer, message: dict[str, Any], home: str, port: int) -> bytes | None:
        distance = peer.id ^ int.from_bytes(message["a"]["target"])
        if home in self.gaps and distance.bit_length() <= ID_BITS - HALFWAY:
            self.failed[home] = time.monotonic() + self.gaps.pop(home)
        is_lost = time.monotonic() < self.failed.get(home, 0) or random.random() < self.traits.lost
        if is_lost or lot(peer.ip, home) < self.traits.hidden:
            return None
        if (body := self.body(peer, message["q"], message["a"])) is None:
            return None
        if not body:
            return b"d1:eli302e3:olde1:t%b1:y1:ee" % encode(message["t"])
        seen = {"ip": socket.inet_aton(home) + port.to_bytes(2)} if peer.kind in ("full", "host") else {}
        return encode({"t": message["t"], "y": b"r", "r": body, **seen})

    def serve(self) -> None:
        waiting: list[tuple[float, bytes, bytes, tuple[str, int]]] = []
        while True:
            if select.select([self.socket], [], [], max(0, waiting[0][0] - time.monotonic()) if waiting else None)[0]:
                data, [(_, _, info)], _, asker = self.socket.recvmsg(2048, socket.CMSG_SPACE(12))
                peer = self.peers[info[8:]]
                if data.startswith(b"d1:a") and (answer := self.answer(peer, decode(data)[0], *asker)):
                    heapq.heappush(waiting, (time.monotonic() + peer.round_trip - 2 * DELAY, answer, peer.ip, asker))
            while waiting and waiting[0][0] <= time.monotonic():
                _, due, ip, to = heapq.heappop(waiting)
                self.socket.sendmsg([due], [(socket.IPPROTO_IP, IP_PKTINFO, struct.pack("4x4s4x", ip))], 0, to)
