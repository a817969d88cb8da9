"""The lab's mainline DHT, and nodes that lie."""

import collections
import hashlib
import itertools
import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import Any

from pylab.checks import expect
from pylab.homes import Home
from pylab.internet import Internet, Packet, packed
from pylab.script import CACHE
from pylab.spaces import Space

HERE = Path(__file__).resolve().parent

PORT = 6881
# The dead are nodes of libtorrent that answer other nodes and no home, as those behind a NAT do. So they stay known.
LIBTORRENT, DEAD, JS, WITHOUT_BEP44 = 56, 30, 14, 6
# libtorrent ignores an address for five minutes that sends it so many packets in so many seconds.
BAN_PACKETS, BAN_SECONDS = 50, 10


def encode(value: Any) -> bytes:
    if isinstance(value, int):
        return b"i%de" % value
    if isinstance(value, bytes):
        return b"%d:%s" % (len(value), value)
    return b"d" + b"".join(encode(key.encode()) + encode(value[key]) for key in sorted(value)) + b"e"


def decode(data: bytes, at: int = 0) -> tuple[Any, int]:
    """The bencoded value at a position, and where it ends."""
    kind = data[at : at + 1]
    if kind == b"i":
        end = data.index(b"e", at)
        return int(data[at + 1 : end]), end + 1
    if kind in (b"l", b"d"):
        items, at = [], at + 1
        while data[at : at + 1] != b"e":
            item, at = decode(data, at)
            items.append(item)
        return items if kind == b"l" else dict(zip(map(bytes.decode, items[::2]), items[1::2], strict=True)), at + 1
    start = data.index(b":", at) + 1
    end = start + int(data[at : start - 1])
    return data[start:end], end


def query(name: bytes, **arguments: bytes) -> bytes:
    return encode({"t": b"ab", "y": b"q", "q": name, "ro": 1, "a": {"id": os.urandom(20), **arguments}})


def installed() -> Path:
    """A folder in the cache with both implementations. Other versions get another folder."""
    lists = ["requirements.txt", "package.json", "package-lock.json"]
    digest = hashlib.sha256(b"".join((HERE / name).read_bytes() for name in lists) + sys.version.encode())
    folder = CACHE / f"mainline-{digest.hexdigest()[:12]}"
    if not folder.exists():
        CACHE.mkdir(parents=True, exist_ok=True)
        fresh = Path(tempfile.mkdtemp(dir=CACHE))
        for name in lists:
            shutil.copy(HERE / name, fresh)
        subprocess.run([sys.executable, "-m", "venv", fresh], check=True)
        pip = [str(fresh / "bin/python3"), "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
        subprocess.run([*pip, "--requirement=requirements.txt"], cwd=fresh, check=True)
        npm = ["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"]
        subprocess.run(npm, cwd=fresh, check=True, stdout=subprocess.DEVNULL)
        fresh.rename(folder)
    return folder


class Dht:
    """Its programs end with this process, when their input does."""

    def __init__(self, internet: Internet) -> None:
        self.internet = internet
        self.live, dead, js = (internet.servers(count) for count in (LIBTORRENT, DEAD, JS))
        everybody = [ip for server in self.live + dead for ip in server] + [v4 for v4, _ in js]
        self.addresses = {packed(ip) for ip in everybody}
        self.dead = {packed(ip) for server in dead for ip in server}
        # One of a node's first hosts does not answer either.
        self.hosts = [dead[0], *self.live[:2]]
        folder = installed()
        plan = {"port": PORT, "all": everybody, "withoutBep44": WITHOUT_BEP44}
        self.programs = [
            self.start([folder / "bin/python3", HERE / "libtorrent_nodes.py"], {**plan, "own": self.live + dead}),
            self.start(["node", HERE / "js_nodes.mjs", folder], {**plan, "own": js}),
        ]
        self.dead_share = self.settle()
        self.verify_ban()

    def start(self, command: list[str | Path], plan: dict[str, Any]) -> subprocess.Popen[bytes]:
        program = self.internet.backbone.popen(*command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        assert program.stdin and program.stdout
        program.stdin.write(json.dumps(plan).encode() + b"\n")
        expect(program.stdout.readline(), f"{command[1]} does not start")
        return program

    def home(self, kind: str, is_recorded: bool = True) -> Home:
        """A home whose NAT is examined, and which gets no answer from the dead nodes."""
        home = Home(self.internet, kind, is_recorded)
        home.verify()
        home.line.unreachable |= self.dead
        return home

    def options(self, has_ipv6: bool) -> list[str]:
        hosts = [v4 for v4, _ in self.hosts] + [f"[{v6}]" for _, v6 in self.hosts if has_ipv6]
        return [word for host in hosts for word in ("--mainline-node", f"{host}:{PORT}")]

    def settle(self) -> float:
        """Introduces the nodes until each names eight others in each family. Returns the share of the dead in that."""
        for _ in range(10):
            for program in self.programs:
                assert program.stdin
                program.stdin.write(b"meet\n")
            time.sleep(2)
            named = [ip for version in (0, 1) for ip in self.named(version)]
            if len(named) >= 2 * 8 * LIBTORRENT:
                return sum(ip in self.dead for ip in named) / len(named)
        sys.exit("the nodes of the lab's DHT do not learn of each other")

    def named(self, version: int) -> list[bytes]:
        field, size = (("nodes", 26), ("nodes6", 38))[version]
        with self.internet.backbone.udp(self.internet.servers(1)[0][version]) as asker:
            for server in self.live:
                asker.sendto(query(b"find_node", target=os.urandom(20)), (server[version], PORT))
            nodes = b"".join(answer.get("r", {}).get(field, b"") for answer in answers(asker))
        return [nodes[at + 20 : at + size - 2] for at in range(0, len(nodes), size)]

    def verify_ban(self) -> None:
        """`busiest` tells a ban only if libtorrent's limit is the one that is written above."""
        with self.internet.backbone.udp(self.internet.servers(1)[0][0]) as asker:
            for _ in range(BAN_PACKETS + 10):
                asker.sendto(query(b"ping"), (self.live[-1][0], PORT))
            count = len(answers(asker))
        expect(count == BAN_PACKETS - 1, f"libtorrent answered {count} packets in a row, not {BAN_PACKETS - 1}")

    def busiest(self, sent: list[Packet]) -> int:
        """The most packets that one node got within BAN_SECONDS."""
        most = 0
        recent: dict[bytes, collections.deque[float]] = collections.defaultdict(collections.deque)
        for packet in sent:
            if packet.to in self.addresses:
                times = recent[packet.to]
                times.append(packet.time)
                while times[0] < packet.time - BAN_SECONDS:
                    times.popleft()
                most = max(most, len(times))
        return most


def answers(asker: socket.socket) -> list[Any]:
    """What arrives until there is a pause."""
    found = []
    try:
        while True:
            message = decode(asker.recv(2048))[0]
            found += [message] if message["y"] == b"r" else []
            asker.settimeout(0.7)
    except TimeoutError:
        return found


class Liars:
    """Nodes that lie, in the place of some nodes of libtorrent and with their IDs, for the homes that take `detours`.

    They tell one lie about values after another, and name a third host: as nodes next to the target, and as the
    asker's address.
    """

    LIES = ("stale", "forged", "oversized", "huge", "nested", "cut")

    def __init__(self, dht: Dht) -> None:
        internet, space = dht.internet, Space()
        line = internet.connect(space, is_recorded=False)
        # One of the hosts is among them.
        addresses = [v4 for v4, _ in dht.live[1 : 1 + LIBTORRENT // 5]]
        space.ip(*(f"addr add {ip} dev wan" for ip in addresses), "route add default dev wan")
        self.detours = {packed(ip): line for ip in addresses}
        # The third host's network, in which nothing answers.
        self.third = packed(internet.networks()[0] + "0")[:3]
        self.first_records: dict[bytes, dict[str, Any]] = {}
        self.told: collections.Counter[str] = collections.Counter()
        self.lies, self.ports = itertools.cycle(self.LIES), itertools.cycle(range(2000, 60000))
        with internet.backbone.udp(internet.servers(1)[0][0]) as asker:
            for ip in addresses:
                asker.sendto(query(b"ping"), (ip, PORT))
                while (answer := decode(asker.recv(2048))[0])["y"] != b"r":
                    pass
                threading.Thread(target=self.serve, args=(space.udp(ip, PORT), answer["r"]["id"]), daemon=True).start()

    def serve(self, server: socket.socket, node_id: bytes) -> None:
        server.settimeout(None)
        while True:
            data, asker = server.recvfrom(2048)
            server.sendto(self.answer(decode(data)[0], node_id), asker)

    def victim(self) -> bytes:
        port = next(self.ports)
        return self.third + bytes([1 + port % 250]) + port.to_bytes(2)

    def answer(self, message: dict[str, Any], node_id: bytes) -> bytes:
        asked = message["a"]
        target = asked.get("target") or hashlib.sha1(asked.get("k", b"") + asked.get("salt", b"")).digest()
        if message["q"] == b"put":
            self.first_records.setdefault(target, {name: asked[name] for name in ("k", "seq", "sig", "v")})
        nodes = b"".join(target[:3] + os.urandom(17) + self.victim() for _ in range(8))
        body: dict[str, Any] = {"id": node_id, "token": b"any", "nodes": nodes}
        # A forgery needs the key of a record, so there is none until a liar has seen the record.
        record = self.first_records.get(target) if message["q"] == b"get" else None
        lie = next(self.lies) if record else ""
        if record:
            size = {"oversized": 1001, "huge": 60_000}.get(lie, len(record["v"]))
            body |= record if lie == "stale" else {**record, "seq": 2**63 - 1, "v": os.urandom(size)}
            self.told[lie] += 1
        answer = encode({"t": message["t"], "y": b"r", "r": body, "ip": self.victim()})
        broken = {"nested": b"d1:a" + b"l" * 200 + b"e" * 200 + answer[1:], "cut": answer[:-20]}
        return broken.get(lie, answer)
