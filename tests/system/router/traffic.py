"""The loads of the scene `load`. Each offers its amount in a round, or a multiple, and waits when it is made to."""

import base64
import collections
import contextlib
import hashlib
import itertools
import os
import socket
import threading
import time
from collections.abc import Callable, Iterator
from typing import IO, NamedTuple

from box import ADDRESS, Box
from pylab import mqtt
from pylab.checks import Failed, beside, expect, until
from pylab.machines import CARRIERS, Lab
from pylab.nodes import PART_BYTES, QUIET, Json, Node
from pylab.spaces import Socket

ROOM = "home"
ROUND_SECONDS = 60
# For each round: how many, and of how many bytes.
# Each load alone fills what docs/reference/limits.md gives it on a router.
RETAINED, RETAINED_BYTES = 650, 3600
LINES, LINE_BYTES = 900, (100, 1000, 14_000)
QUEUED, QUEUED_BYTES = 560, 15_000
VALUES, VALUE_BYTES = 10, 500_000
FILES, FILE_BYTES = 2, 500_000
SESSIONS, DOWNLOADS = 4, 6
# A reader takes so much in a second, and begins another download after two rounds. Every third one stalls instead.
READ_BYTES = 32_768
SERVER_PORT, FORWARDED_PORT = 80, 8080
USER, PASSWORD = "sensor", "secret"
# The stick to which the member on each carrier sends files.
INBOXES = {"tcp": "/mnt/ext4", "quic": "/mnt/vfat"}
# What `Traffic.done` counts: whatever has passed the router.
KINDS = ["mqtt"] + [
    f"{kind}/{carrier}" for kind in "retained lines values downloads files-in files-out".split() for carrier in INBOXES
]


class Traffic:
    """Two members on the WAN, which share no transport and so hear each other only through the router.

    The PC on the LAN has the MQTT clients, and the server of the downloads.
    """

    def __init__(self, lab: Lab, box: Box) -> None:
        self.box, self.times, self.over = box, 0, threading.Event()
        self.done: collections.Counter[str] = collections.Counter()
        self.errors: dict[str, str] = {}
        # The latest large value that each member has heard of, until a client of the router reads that.
        self.announced: dict[str, Json] = {}
        self.members = {carrier: self.member(lab, carrier) for carrier in INBOXES}
        invitation = self.members["tcp"].invite(ROOM)
        box.write("/etc/mqtt-users", password_line())
        self.server = f"{box.pc.space.address}:{SERVER_PORT}"
        self.options: dict[str, str | list[str]] = {
            "room": [invitation],
            "bootstrap": [node.at(carrier) for carrier, node in self.members.items()],
            "allow_forward": [f"{self.server} from room {ROOM}"],
            "accept_files": [f"from {node.id} to {INBOXES[carrier]}" for carrier, node in self.members.items()],
            "mqtt": f"{ADDRESS}:{mqtt.PORT}",
            "mqtt_room": ROOM,
            "mqtt_users": "/etc/mqtt-users",
        }

    def member(self, lab: Lab, carrier: str) -> Node:
        def hear(event: Json) -> None:
            if event["event"] == "data":
                self.done[f"{event['subject'].split('/')[0]}/{carrier}"] += 1
            elif event["event"] == "large":
                self.announced[carrier] = event
            elif event["event"] == "file" and event["state"] == "done":
                self.done[f"files-{'in' if event['name'] == 'upload' else 'out'}/{carrier}"] += 1

        machine = lab.machine(carrier, self.box.wan.host())
        # With the default of 4 MB, it would take minutes until the router notices that a reader stalls.
        machine.space.set({"ipv4/tcp_wmem": "4096 16384 262144"})
        options = [f"--{carrier}-only", "--listen", f"/ip4/0.0.0.0/{CARRIERS[carrier]}", "--no-discovery", *QUIET]
        return Node.start(machine, *options, "--keep-bytes", "32M", "--accept-files", f"from room {ROOM}", hear=hear)

    def meet(self, router: str) -> None:
        self.router = router
        self.members["quic"].ok("join", room=self.members["tcp"].invite(ROOM))
        nodes = self.members.values()
        for machine in (node.machine for node in nodes):
            machine.spawn("forward", machine.warren, "forward", str(FORWARDED_PORT), f"{router}:{self.server}")
        until("all three are in the room", lambda: all(len(node.members(ROOM)) >= 2 for node in nodes), pause=1)
        self.box.sh(f"head -c {FILE_BYTES} /dev/urandom >/mnt/ext4/download")
        beside(self.serve_downloads, self.box.pc.enter_context(self.box.pc.space.listen(SERVER_PORT, "0.0.0.0")))
        until("the owner has listed the newcomer, which gives it rights", lambda: self.may_download("quic"), pause=1)

    def may_download(self, carrier: str) -> bool:
        with contextlib.suppress(OSError), self.members[carrier].machine.space.connect(FORWARDED_PORT) as reader:
            return bool(reader.recv(1))
        return False

    def offer(self, times: int) -> None:
        """Starts the loads, or raises them."""
        before, self.times = self.times, times
        for number in range(before * DOWNLOADS, times * DOWNLOADS):
            self.keep_up(self.download, list(INBOXES)[number % 2], number % 3 == 0)
        if not before:
            self.sessions = 0
            self.keep_up(self.queue)
            loads = [self.retain, self.talk, self.send_values, self.fetch_values, self.send_files, self.fetch_files]
            for load, carrier in itertools.product(loads, INBOXES):
                self.keep_up(load, carrier)

    def keep_up(self, load: Callable[..., None], *arguments: object) -> None:
        """A router under pressure may refuse. Its users then try again."""

        def repeat() -> None:
            while not self.over.is_set():
                try:
                    load(*arguments)
                except (Failed, OSError) as error:
                    self.errors[load.__name__] = str(error)[:200]
                    self.over.wait(2)

        beside(repeat)

    def paced(self, count: int) -> Iterator[int]:
        """Yields `count` numbers in a round, or a multiple, and then the same ones. It makes up for 1 s of delay."""
        due, numbers = time.monotonic(), itertools.count()
        while not self.over.wait(due - time.monotonic()):
            yield next(numbers) % (count * self.times)
            due = max(due + ROUND_SECONDS / count / self.times, time.monotonic() - 1)

    def retain(self, carrier: str) -> None:
        for number in self.paced(RETAINED // 2):
            subject = f"retained/{carrier}/{number}"
            self.members[carrier].ok("send", room=ROOM, subject=subject, bytes=noise(RETAINED_BYTES), retain=True)

    def talk(self, carrier: str) -> None:
        for _, size in zip(self.paced(LINES // 2), itertools.cycle(LINE_BYTES)):
            self.members[carrier].ok("send", room=ROOM, subject="lines", bytes=noise(size))

    def send_values(self, carrier: str) -> None:
        node = self.members[carrier]
        for number in self.paced(VALUES // 2):
            node.ok("send_large", room=ROOM, subject=f"values/{carrier}/{number}", size=VALUE_BYTES, retain=True)
            for offset in range(0, VALUE_BYTES, PART_BYTES):
                node.ok("append", bytes=noise(min(PART_BYTES, VALUE_BYTES - offset)))

    def fetch_values(self, carrier: str) -> None:
        """Once retained values fill its budget, a router fetches a further one only for a client of its own."""
        while not self.over.wait(1):
            if large := self.announced.pop(carrier, None):
                with self.client(f"reader-{carrier}") as reader:
                    reader.subscribe(large["subject"])
                    reader.gets(large["subject"])
                self.done[f"values/{carrier}"] += 1

    def send_files(self, carrier: str) -> None:
        file = self.members[carrier].machine.folder / "upload"
        if not file.exists():
            file.write_bytes(os.urandom(FILE_BYTES))
        for _ in self.paced(FILES // 2):
            self.members[carrier].ok("send_file", peerId=self.router, path=str(file))

    def fetch_files(self, carrier: str) -> None:
        """One at a time, since each takes a command on the router."""
        for _ in self.paced(FILES // 2):
            before = self.done[f"files-out/{carrier}"]
            self.box.sh(f"warren send-file --no-wait {self.members[carrier].id} /mnt/ext4/download")
            while self.done[f"files-out/{carrier}"] == before and not self.over.wait(1):
                pass

    def serve_downloads(self, listener: Socket) -> None:
        def pour(client: Socket) -> None:
            with client:
                while True:
                    client.sendall(bytes(READ_BYTES))

        while True:
            beside(pour, listener.accept()[0])

    def download(self, carrier: str, stalls: bool) -> None:
        with self.members[carrier].machine.space.socket() as reader:
            reader.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2 * READ_BYTES)
            reader.connect(("127.0.0.1", FORWARDED_PORT))
            for _ in range(2 * ROUND_SECONDS):
                if self.over.wait(1):
                    return
                if not stalls:
                    expect(data := reader.recv(READ_BYTES), "a download was cut")
                    self.done[f"downloads/{carrier}"] += len(data) // 1000

    def queue(self) -> None:
        """Leaves sessions behind, and publishes for each in turn."""
        with self.client("publisher") as broker:
            for number in self.paced(QUEUED):
                if self.sessions < SESSIONS * self.times:
                    with self.client(f"absent{self.sessions}", is_clean=False) as absent:
                        absent.subscribe(f"queue/{self.sessions}")
                    self.sessions += 1
                broker.publish(f"queue/{number % self.sessions}", os.urandom(QUEUED_BYTES))
                self.done["mqtt"] += 1

    @contextlib.contextmanager
    def client(self, name: str, is_clean: bool = True) -> Iterator["Client"]:
        with self.box.pc.space.connect(mqtt.PORT, ADDRESS) as sink, sink.makefile("rb") as source:
            sink.sendall(mqtt.packet(mqtt.CONNECT, "MQTT", bytes([4, 0xC0 | 2 * is_clean, 0, 0]), name, USER, PASSWORD))
            expect((answer := mqtt.receive(source))[1][1] == 0, f"the broker refuses {name}: {answer}")
            yield Client(source, sink)


class Client(NamedTuple):
    """A connection to the router's broker. All is at QoS 1."""

    source: IO[bytes]
    sink: Socket

    def subscribe(self, topic: str) -> None:
        self.sink.sendall(mqtt.packet(mqtt.SUBSCRIBE, b"\0\1", topic, b"\1"))
        expect(mqtt.receive(self.source)[1] == b"\0\1\1", f"the broker refuses a subscription to {topic}")

    def publish(self, topic: str, payload: bytes) -> None:
        self.sink.sendall(mqtt.packet(mqtt.PUBLISH | mqtt.QOS_1, topic, b"\0\1", payload))
        expect(mqtt.receive(self.source)[0] == mqtt.PUBACK, f"the broker does not acknowledge {topic}")

    def gets(self, topic: str) -> None:
        expect(mqtt.receive(self.source)[1][2:].startswith(topic.encode()), f"the next packet is not of {topic}")


def noise(size: int) -> str:
    """Bytes that jffs2 cannot compress, in base64."""
    return base64.b64encode(os.urandom(size)).decode()


def password_line() -> str:
    """As mosquitto_passwd writes it."""
    salt = noise(12)
    digest = hashlib.pbkdf2_hmac("sha512", PASSWORD.encode(), base64.b64decode(salt), 101)
    return f"{USER}:$7$101${salt}${base64.b64encode(digest).decode()}"
