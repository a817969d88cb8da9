"""The crowd beside the homes: three nodes stay, and thousands of members pass, each with a new key and address.

    relay    `warren relay`, a member of the public room and a server of the DHT
    router   the budgets of a 64 MB router, a history on disk and an MQTT broker; it owns a private room
    laptop   changes its address; chats, sends files, and uses a forwarded port

A guest speaks, stays until the router has shown its line, and leaves; every second one is killed. A third of them use
TCP. Most remember 10 s, which spares the machine their catching up. Some also write to the router, or join the private
room, send a file, and are removed. MQTT clients come with new names, and half of them abandon a session.
"""

import collections
import functools
import itertools
import os
import shutil
import subprocess
import time
from pathlib import Path

from pylab import mqtt
from pylab.checks import Failed, beside, expect, soon, until
from pylab.machines import LISTEN, Machine
from pylab.nodes import Json, Node, ignore
from pylab.servers import serve
from pylab.spaces import Host
from samples import LEAK_PERCENT, Level
from world import World

GUESTS_AT_ONCE = 32
# 10,800 in a whole run, which fill the tables of the nodes.
GUESTS_A_SECOND = 1.2
# Files are level only when they are full. The history reaches this size in the first half.
KEEP_DISK = "8M"
# One of so many guests joins the private room, whose list of 128 removed members is then full in the third quarter.
PRIVATE_EVERY = 50
ECHO_PORT, FORWARDED_PORT = 7000, 7001
# A journal grows and is then rewritten, at times less often than once a quarter, so files are judged by their peaks.
LEVELS = {
    "heap_less_history": Level(ceiling=LEAK_PERCENT),
    "descriptors": Level(slack=1),
    "files": Level(is_peak=True, slack=1),
    "disk": Level(is_peak=True, ceiling=LEAK_PERCENT),
}


class Crowd(World):
    """It has its own network and ledger, because its small histories drop lines, which no node in a home may."""

    level = "warn"

    def __init__(self, folder: Path, warren: str, seconds: float) -> None:
        super().__init__(folder, warren, seconds)
        self.members, self.guests = round(seconds * GUESTS_A_SECOND), itertools.count()
        self.failures: collections.Counter[str] = collections.Counter()
        self.reader = self.ledger.reader("router", ["den"], ("lost", "doubled"))

    def begin(self) -> None:
        relay, router, laptop = map(self.site, ("relay", "router", "laptop"))
        common = ["--room", "den", "--keep-bytes", "4M", *LISTEN]
        self.relay = Node.start(relay, *common, mode="relay", hear=ignore)
        common += ["--bootstrap", self.relay.at("quic")]
        self.inbox = self.folder / "inbox"
        self.inbox.mkdir()
        (self.folder / "photo").write_bytes(os.urandom(300_000))
        serving = ["--history", str(router.state / "rooms"), "--keep-disk", KEEP_DISK]
        serving += ["--allow-forward", f"{ECHO_PORT} from room family"]
        serving += ["--accept-files", f"from room family to {self.inbox}", *mqtt.broker("family")]
        self.router = Node.start(router, *common, *serving, hear=self.hear)
        using = ["--room", self.router.invite("family"), "--forward", f"{FORWARDED_PORT} {self.router.id}:{ECHO_PORT}"]
        self.laptop = Node.start(laptop, *common, *using, hear=ignore)
        serve(router, ECHO_PORT)
        self.nodes = [self.router, self.relay, self.laptop]
        for node in self.nodes:
            self.samples.watch(node, node.process, node.machine.state)
        self.greet(self.laptop)
        self.repeat("lines", 0.2, lambda: self.ledger.write("den", "laptop", self.chat))
        self.repeat("tunnels", 2, self.tunnel, after=2)
        self.repeat("MQTT clients", 1, self.use_broker)
        self.repeat("files", 10, lambda: self.send_file(self.laptop), after=10)
        self.repeat("changes of address", 60, laptop.space.move, after=60)

    def hear(self, event: Json) -> None:
        if event["event"] == "message":
            self.reader.read(event["text"].rstrip("."))

    def greet(self, member: Node) -> None:
        text = f"{member.name} is home"
        until("the room opens", lambda: member.does("send", room="family", text=text), 60, 0.5)
        until(text, lambda: text in self.router.heard, 60, 0.5)

    def host_guests(self, host: Host) -> None:
        for number in self.guests:
            if self.is_over.wait(number * self.seconds / self.members - self.now()):
                return
            host.move()
            self.attempt("guests", functools.partial(self.visit, host, number))

    def visit(self, host: Host, number: int) -> None:
        home, text = self.folder / f"guest{number}", f"hello from {number}"
        door = (self.relay, self.router)[number % 5 == 0].at("quic" if number % 3 else "tcp")
        words = ["--room", "den", "--bootstrap", door, "--publish", text, "--control", "off"]
        words += ["--tcp-only"] * (number % 3 == 0) + ["--keep", "10s"] * (number % 500 != 1)
        try:
            with Machine(host, home, self.warren, self.level) as machine:
                guest = Node.start(machine, *words, hear=ignore)
                until(text, lambda: text in self.router.heard, 20, 0.5)
                if number % 20 == 7:
                    self.attempt("direct messages", lambda: self.write(guest))
                if number % PRIVATE_EVERY == 0:
                    self.attempt("private members", lambda: self.join(guest))
                if number % 2:
                    guest.process.terminate()
                    guest.process.wait(20)
        finally:
            shutil.rmtree(home)

    def write(self, guest: Node) -> None:
        guest.ok("direct", peerId=self.router.id, text="are you there?")
        until("a direct message", lambda: self.router.ok("inbox", peerId=guest.id)["messages"], 20, 0.5)

    def join(self, guest: Node) -> None:
        guest.ok("join", room=self.router.invite("family"))
        try:
            self.greet(guest)
            self.send_file(guest)
        finally:
            self.router.answer("remove", room="family", peerId=guest.id)

    def send_file(self, sender: Node) -> None:
        copy = sender.machine.folder / f"photo-{time.monotonic_ns()}"
        copy.hardlink_to(self.folder / "photo")
        sender.ok("send_file", peerId=self.router.id, path=str(copy))
        soon((self.inbox / copy.name).exists, 60, 0.5)
        expect((self.inbox / copy.name).exists(), f"a file did not arrive: {sender.ok('files')['files'][-1:]}")
        (self.inbox / copy.name).unlink()
        copy.unlink()

    def chat(self, text: str) -> None:
        self.laptop.ok("send", room="den", text=f"{text:.<400}")

    def tunnel(self) -> None:
        with self.laptop.machine.space.connect(FORWARDED_PORT, seconds=60) as end:
            data = os.urandom(50_000)
            end.sendall(data)
            expect(end.makefile("rb").read(len(data)) == data, "the tunnel changed the data")

    def use_broker(self) -> None:
        number = self.counts["MQTT clients"]
        with self.router.machine.space.connect(mqtt.PORT, seconds=20) as client:
            client.sendall(
                mqtt.hello(f"client{number}", is_clean=number % 2 == 1, keep_alive=60)
                + mqtt.packet(mqtt.SUBSCRIBE, b"\0\1", f"lamp/{number % 100}/#", b"\1")
                + mqtt.packet(mqtt.PUBLISH | mqtt.QOS_1 | mqtt.RETAIN, f"sensor/{number % 100}", b"\0\2%d" % number)
            )
            expect(client.makefile("rb").read(13)[9:10] == b"\x40", "the broker did not acknowledge")

    def fail(self, what: str, error: Exception) -> None:
        """A few of each chore may fail, since the laptop moves and the machine is busy."""
        if what == "the run" or not isinstance(error, Failed | OSError | subprocess.SubprocessError):
            return super().fail(what, error)
        self.failures[what] += 1
        self.say(f"one of the {what} has failed: {error}")

    def start(self) -> None:
        self.begin()
        hosts = [Host(self.internet) for _ in range(GUESTS_AT_ONCE)]
        self.open()
        self.callback(self.fall_silent)
        self.threads += [beside(self.host_guests, host) for host in hosts]
        self.sampler = beside(self.attempt, "the run", self.watch)

    def watch(self) -> None:
        self.sample_until(self.seconds)
        self.fall_silent()
        self.settle([self.reader], 60)

    def judge(self, is_long: bool) -> None:
        self.sampler.join()
        print(", ".join(f"{count:,} {name}" for name, count in sorted(self.counts.items())))
        self.faults += self.samples.growth(LEVELS if is_long else {})
        self.faults += self.samples.excess("resident_less_history", idle="resident")
        for node in self.nodes:
            twice = [text.rstrip(".") for text, count in node.heard.items() if count > 1]
            self.check(bool(node.heard), f"{node.name} showed no line")
            self.check(not twice, f"{node.name} showed {len(twice)} lines twice: {twice[:10]}")
        for name, count in self.failures.items():
            self.check(count <= 2 + self.counts[name] / 20, f"{count} {name} failed")
        came = self.counts["guests"]
        self.check(came >= 0.93 * self.members, f"only {came} of {self.members} members came")
