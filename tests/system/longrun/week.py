"""Runs whole nodes through two weeks of virtual time, and checks that nothing grows. Needs cc.

      relay     desk     router       stay: a relay and DHT server; the owner of a private room; a broker with 4M
        └────┬────┴────────┘ │
        the Internet      its home
             │               │
           guests ───────────┘        one every 40 minutes, with a new key and a new address; half have a firewall

The nodes are processes of the given program, with their own sockets, threads and state directories. The program must
load the C library dynamically. Invitations, offers of files and MQTT sessions last for a week, and the recipients of
direct messages are removed after one. So they all pile up in the first week. The second is judged: in it, as many
expire as come.

Virtual are the two clocks that warren reads, and its waits: when all nodes wait, the clock jumps to the next timer
(clock.c). So every timer fires, in order, and none is late. Lines and disks take no virtual time. The kernel's own
timers stay real, and so hardly ever fire: those of TCP, of the firewall and of ARP. There is no IPv6, NAT, mainline
DHT or browser. The seed decides what the guests do; keys and the nodes' own choices differ from run to run.

The nodes that stay are measured every 40 minutes. The exit code is 1 if
- the mean of a node's descriptors or files is more than 5 % higher in the last quarter than in the third, or that of
  its heap less history or its bytes on disk more than 15 % (the aim is 5 %),
- its heap less history is ever more than 12 MB above that of its start,
- a line between those who stay is lost or doubled, or
- something that should have happened or expired has a count of 0.
"""

import argparse
import base64
import collections
import contextlib
import heapq
import itertools
import os
import random
import re
import socket
from collections.abc import Callable
from pathlib import Path

from clock import DAY, HOUR, MINUTE, Clock
from pylab import mqtt
from pylab.checks import Failed, expect
from pylab.nodes import Json, Node
from pylab.spaces import Host, Lan
from samples import LEAK_PERCENT, Level
from virtual import PATIENCE, Client, Virtual, VirtualMachine, VirtualNode
from world import World

PUBLIC, PRIVATE = "den", "family"
STAYING = ("relay", "desk", "router")
LEVELS = dict.fromkeys(("heap_less_history", "disk"), Level(ceiling=LEAK_PERCENT))
LEVELS |= dict.fromkeys(("descriptors", "files"), Level())
ECHO_PORT, TUNNEL_PORT = 7, 7007
# A guest comes so often, and one in four is still there when the next comes.
ROUND = 40 * MINUTE
# How long invitations, offers of files and MQTT sessions last, and a little more.
WEEK = 7 * DAY + 10 * MINUTE
# The default of --keep, and a little more.
KEEP = 73 * HOUR
# A guest looks for the rooms of the guests that came so many rounds before it. Records last an hour.
FRESH, STALE = 1, 4
# A machine that has lost its power says nothing for so long. After that its kernel closes its TCP connections.
SILENCE = 6 * MINUTE

# What must happen, and from which day on.
EXPECTED = {
    "guests": 0,
    "guests that were heard": 0,
    "guests that said goodbye": 0,
    "guests that were killed": 0,
    "guests that fell silent": 0,
    "lines of those who stay": 0,
    "lines that left the history": 3.2,
    "invitations": 0,
    "invitations that expired": 7.3,
    "private members that were heard": 0,
    "private members that were removed, with a new key": 1,
    "retained values": 0,
    "retained values that were deleted": 1,
    "large values that were fetched": 0,
    "large values that expired": 3.3,
    "direct messages that were read": 0,
    "direct messages to peers that never return": 1,
    "direct messages that expired": 7.5,
    "files that were received": 1,
    "offers of files that nobody accepts": 1,
    "offers of files that expired": 7.5,
    "tunnels": 1,
    "tunnels that were closed after their guest": 1,
    "senders of UDP through a tunnel": 1,
    "MQTT sessions that were abandoned": 0,
    "MQTT sessions that were there after six days": 6.5,
    "MQTT sessions that expired": 7.5,
    "pairing codes that expired": 1,
    "pairings": 1,
    "provider records that were found": 0,
    "provider records that expired": 1,
    "relay reservations": 0,
    "relay reservations that ended": 1,
}


class Week(World):
    def __init__(self, folder: Path, warren: str, days: float, seed: int) -> None:
        super().__init__(folder, warren, days * DAY)
        self.clock = Virtual.clock = Clock(folder)
        self.random, self.home = random.Random(seed), Lan()
        self.errors: collections.Counter[str] = collections.Counter()
        # By listener and text.
        self.heard: collections.Counter[tuple[str, str]] = collections.Counter()
        self.readers = {name: self.ledger.reader(name, [PUBLIC, PRIVATE], ("lost", "doubled")) for name in STAYING[1:]}
        # By node and number.
        self.transfers: dict[tuple[str, int], Json] = {}
        self.references: dict[str, str] = {}
        self.agenda: list[tuple[float, int, Callable[[], object]]] = []
        self.order = itertools.count()

    def story(self) -> None:
        self.begin()
        self.open()
        start = self.now()
        for number in range(int(self.seconds / ROUND)):
            if number:
                self.sample()
            self.round(number)
            self.live_until(start + (number + 1) * ROUND)
            if (number + 1) * ROUND % DAY == 0:
                self.say(f"day {(number + 1) * ROUND // DAY}: {self.clock.wakeups()} wake-ups")
        self.faults += self.samples.growth(LEVELS) + self.samples.excess("heap_less_history", idle="heap_less_history")
        for what, first_day in EXPECTED.items():
            print(f"{self.counts[what]:>6} {what}")
            self.check(self.counts[what] or self.seconds < first_day * DAY, f"there were no {what}")
        for what, count in self.errors.items():
            print(f"{count:>6} errors at {what}")

    def now(self) -> float:
        return self.clock.now()

    def begin(self) -> None:
        relay, desk, router, *self.hosts = hosts = [Host(self.internet) for _ in range(8)]
        for host in hosts:
            self.home.plug(host)
        for host in self.hosts[1::2]:
            host.close_ports()
        self.relay = self.node(relay, "relay", mode="relay")
        # So some connections that last the week are TCP, and one is QUIC.
        self.desk = self.member(desk, "desk", "--tcp-only")
        self.router = self.member(
            moved(router, is_at_home=True),
            "router",
            *("--room", self.invite(), "--keep-bytes", "4M", *mqtt.broker(PRIVATE)),
            *(f"--allow-forward={ECHO_PORT}{kind} from room {PRIVATE}" for kind in ("", "/udp")),
        )
        for node in self.router, self.relay, self.desk:
            self.samples.watch(node, node.process, node.machine.state)
        self.serve_echo()
        self.clock.wait(ROUND)

    def node(self, host: Host, name: str, *options: str, mode: str = "run") -> VirtualNode:
        machine = self.enter_context(VirtualMachine(host, self.folder / name, self.warren, "warn"))
        words = ["--no-portmap", "--control", "off", "--log-format", "timed", *options]
        if name not in STAYING:
            # For `read_lookups`.
            machine.environment["RUST_LOG"] += ",warren_engine::node::dht=debug"
        elif mode == "run":
            words += ["--history", str(machine.state / "history")]
        return VirtualNode.start(machine, *words, mode=mode, hear=self.listener(name))

    def member(self, host: Host, name: str, *options: str) -> VirtualNode:
        way = self.relay.at("tcp" if "--tcp-only" in options else "quic")
        return self.node(host, name, "--room", PUBLIC, "--bootstrap", way, "--relay", way, *options)

    def listener(self, name: str) -> Callable[[Json], None]:
        def hear(event: Json) -> None:
            match event["event"]:
                case "message" | "direct" if name in self.readers:
                    self.readers[name].read(event["text"])
                    self.heard[name, event["text"]] += 1
                case "large" if name == "router":
                    self.references[event["name"]] = event["reference"]
                case "direct_state" if event["state"] == "expired":
                    self.count("direct messages that expired")
                case "file":
                    self.transfers[name, event["transfer"]] = event
                    self.count("offers of files that expired", event["state"] == "failed" and name in STAYING)
                case "pairing_failed":
                    self.count("pairing codes that expired", name == "desk")
                case "error" if event["error"] != "trouble":
                    self.errors[f"{name.rstrip('0123456789')}: {event.get('cmd')}: {event['error']}"] += 1

        return hear

    def count(self, what: str, amount: int = 1) -> None:
        assert what in EXPECTED
        self.counts[what] += amount

    def later(self, seconds: float, act: Callable[[], object]) -> None:
        heapq.heappush(self.agenda, (self.clock.now() + seconds, next(self.order), act))

    def live_until(self, end: float) -> None:
        while self.agenda and self.agenda[0][0] < end:
            due, _, act = heapq.heappop(self.agenda)
            self.clock.wait(due - self.clock.now())
            act()
        self.clock.wait(end - self.clock.now())

    def round(self, number: int) -> None:
        """Each day is like the one before. Lists that only a count limits, as that of transfers, fill in a week."""
        for room in (PUBLIC, PRIVATE):
            self.talk(self.desk, self.router, room, number)
            self.talk(self.router, self.desk, room, number)
        self.visit(number)
        if number % 3 == 0:
            self.abandon_session(number)
        if number % 9 == 5:
            self.desk.ok("pair")
        if number % 18 == 8:
            unused = self.invite()
            self.later(WEEK, lambda: self.try_invitation(unused))

    def talk(self, author: Node, listener: Node, room: str, number: int) -> None:
        self.ledger.write(room, author.name, lambda text: author.ok("send", room=room, text=text))
        self.count("lines of those who stay")
        if number % 9 == 0:
            before = listener.ok("history", room=room, limit=1)["messages"]
            self.later(KEEP, lambda: self.look_back(listener, room, before))

    def look_back(self, node: Node, room: str, lines: list[Json]) -> None:
        for line in lines:
            kept = node.ok("history", room=room, before=line["timeMs"] + 1)["messages"]
            self.count("lines that left the history", not kept)

    def invite(self) -> str:
        self.count("invitations")
        return self.desk.invite(PRIVATE)

    def try_invitation(self, invitation: str) -> None:
        late = self.member(moved(self.hosts[-1]), "guest")
        answer = late.answer("join", room=invitation)
        self.clock.wait(MINUTE)
        is_refused = answer["event"] == "error" or late.answer("send", room=PRIVATE, text="late")["event"] == "error"
        self.count("invitations that expired", is_refused)
        late.remove()

    def visit(self, number: int) -> None:
        is_private, is_at_home = number % 6 == 2, number % 9 in (0, 5)
        clubs = [f"club-{number - back}" for back in (0, FRESH, STALE) if number >= back]
        options = [f"--room={room}" for room in clubs] + ["--tcp-only"] * (self.random.random() < 0.4)
        if number % 4:
            # It fetches little history, whose signatures are most of the work that a guest causes.
            options.append("--keep=1h")
        if is_private:
            options.append(f"--room={self.invite()}")
            options += [f"--forward={TUNNEL_PORT}{kind} {self.router.id}:{ECHO_PORT}{kind}" for kind in ("", "/udp")]
        guest = self.member(moved(self.hosts[number % 4], is_at_home), f"guest{number}", *options)
        self.count("guests")
        self.clock.wait(30)
        self.count("guests that were heard", self.is_heard(guest, PUBLIC))
        self.read_lookups(guest, clubs)
        self.keep_values(guest, number)
        if number % 3 == 0:
            guest.does("direct", peerId=self.desk.id, text=f"from {guest.name}")
            self.clock.wait(PATIENCE, lambda: self.desk.ok("inbox") and self.heard["desk", f"from {guest.name}"])
            self.count("direct messages that were read", self.heard["desk", f"from {guest.name}"])
        if number % 18 == 0:
            self.pair(guest)
        clients = self.use_private_room(guest, number) if is_private else []
        self.later(self.random.choice((0.05, 0.1, 0.2, 1.1)) * ROUND, lambda: self.leave(guest, number, clients))

    def is_heard(self, guest: Node, room: str) -> bool:
        line = f"{guest.name} in {room}"
        return guest.does("send", room=room, text=line) and self.clock.wait(PATIENCE, lambda: self.heard["desk", line])

    def read_lookups(self, guest: Node, clubs: list[str]) -> None:
        found = re.findall(r"the DHT has [1-9]\d* peers in room '(.+)'", guest.log.read_text())
        if len(clubs) > 1 and clubs[1] in found:
            self.count("provider records that were found")
            self.count("provider records that expired", len(clubs) > 2 and clubs[2] not in found)

    def keep_values(self, guest: Node, number: int) -> None:
        """Nine subjects get new values again and again. The others get one, which is deleted a day later."""
        subject = f"state/{number % 18}" if number % 2 else f"once/{number}"
        self.count("retained values", guest.does("send", room=PUBLIC, subject=subject, text="21.5", retain=True))
        if subject.startswith("once"):
            deletion = {"room": PUBLIC, "subject": subject, "text": "", "retain": True}
            self.later(DAY, lambda: self.count("retained values that were deleted", self.desk.does("send", **deletion)))
        if number % 6 == 1:
            name, body, is_kept = f"picture-{number}", self.random.randbytes(40_000), number % 18 == 1
            subject = "camera" if is_kept else "attachment"
            guest.does("send_large", room=PUBLIC, subject=subject, size=len(body), retain=is_kept, name=name)
            guest.does("append", bytes=base64.b64encode(body).decode())
            if self.clock.wait(PATIENCE, lambda: name in self.references):
                self.count("large values that were fetched", self.read_large(name) == body)
                self.later(KEEP, lambda: self.count("large values that expired", not self.read_large(name)))

    def read_large(self, name: str) -> bytes:
        answer = self.router.answer("read", room=PUBLIC, reference=self.references[name], offset=0)
        return base64.b64decode(answer.get("bytes", ""))

    def pair(self, guest: Node) -> None:
        """The contact is removed a day later."""
        guest.does("pair", code=self.router.ok("pair", name=guest.name)["code"])
        if self.clock.wait(PATIENCE, lambda: guest.counts["paired"]):
            self.count("pairings")
            self.later(DAY, lambda: self.router.ok("contacts", action="remove", peer=guest.name))

    def use_private_room(self, guest: Node, number: int) -> list[Client]:
        """Returns the connections that are open when the guest goes."""
        self.count("private members that were heard", self.is_heard(guest, PRIVATE))
        if number % 18 == 2:
            removed = "private members that were removed, with a new key"
            self.later(HOUR, lambda: self.count(removed, self.desk.does("remove", room=PRIVATE, peerId=guest.id)))
            self.offer(guest, self.router)
            # The desk dials such a guest for a week.
            self.offer(*((self.desk, guest) if number % 36 == 2 else (guest, self.desk)))
        else:
            self.later(DAY, lambda: self.desk.does("remove", room=PRIVATE, peerId=guest.id))
        for recipient in (self.desk, self.router) * 2:
            self.receive_file(guest, recipient)
        clients = [Client(guest, TUNNEL_PORT, kind) for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM)]
        for what, client in zip(("tunnels", "senders of UDP through a tunnel"), clients, strict=True):
            self.count(what, client.exchange(b"echo", 4) == b"echo")
        return clients

    def send_copy(self, sender: Node, recipient: Node) -> int | None:
        """Returns the number that the recipient has given the offer."""
        name, body = f"file-{next(self.order)}", self.random.randbytes(5_000)
        answer = sender.answer("send_copy", peerId=recipient.id, name=name, size=len(body))
        if answer["event"] != "ok":
            return None
        sender.does("upload", transfer=answer["files"][0]["transfer"], bytes=base64.b64encode(body).decode())

        def offers() -> list[int]:
            return [key[1] for key, file in self.transfers.items() if key[0] == recipient.name and file["name"] == name]

        return offers()[0] if self.clock.wait(PATIENCE, offers) else None

    def offer(self, sender: Node, recipient: Node) -> None:
        self.count("offers of files that nobody accepts", self.send_copy(sender, recipient) is not None)

    def receive_file(self, guest: Node, recipient: Node) -> None:
        """The user then moves it elsewhere."""
        if (number := self.send_copy(guest, recipient)) is not None:
            recipient.ok("accept_file", transfer=number)
            if self.clock.wait(PATIENCE, lambda: self.transfers[recipient.name, number]["state"] == "done"):
                self.count("files that were received")
                (recipient.machine.state / "files" / self.transfers[recipient.name, number]["name"]).unlink()

    def leave(self, guest: VirtualNode, number: int, clients: list[Client]) -> None:
        had_reservation = bool(guest.ok("nat")["relays"])
        reservations = self.relay.ok("stats")["reservations"]
        self.count("relay reservations", had_reservation)
        way = self.random.choice(("said goodbye", "were killed", "fell silent"))
        self.count(f"guests that {way}")
        if way == "said goodbye":
            guest.stop()
        elif way == "were killed":
            self.clock.kill(guest.process)
        self.clock.freeze(guest.process)

        def clear_away() -> None:
            guest.remove()
            for client in clients:
                client.close()
            if had_reservation:
                self.count("relay reservations that ended", self.relay.ok("stats")["reservations"] < reservations)
            is_queued = self.desk.does("direct", peerId=guest.id, text=f"come back, {guest.name}")
            self.count("direct messages to peers that never return", is_queued)
            # Such a message has no age limit.
            self.later(WEEK, lambda: self.desk.does("remove", peerId=guest.id))

        self.later(SILENCE, clear_away)

    def session(self, name: str, is_clean: bool) -> tuple[Client, bool]:
        """Connects to the broker. Tells whether that had a session of this name."""
        client = Client(self.router, mqtt.PORT)
        answer = client.exchange(mqtt.hello(name, is_clean), 4)
        if answer[:2] + answer[3:4] != b"\x20\x02\x00":
            raise Failed(f"the broker answers a client with {answer!r}")
        return client, answer[2] == 1

    def abandon_session(self, number: int) -> None:
        """A message waits in it."""
        name = f"sensor-{number}"
        client, _ = self.session(name, is_clean=False)
        subscription = mqtt.packet(mqtt.SUBSCRIBE, b"\0\1", f"{name}/set", b"\1")
        is_subscribed = client.exchange(subscription, 5) == b"\x90\3\0\1\1"
        client.close()
        self.count("MQTT sessions that were abandoned", is_subscribed)
        self.later(MINUTE, lambda: self.desk.ok("send", room=PRIVATE, subject=f"{name}/set", text="on"))
        if number % 18 == 0:
            self.later(6 * DAY, lambda: self.count("MQTT sessions that were there after six days", self.end(name)))
        elif number % 18 == 3:
            self.later(WEEK, lambda: self.count("MQTT sessions that expired", not self.end(name)))

    def end(self, name: str) -> bool:
        """Tells whether there was such a session."""
        client, was_there = self.session(name, is_clean=False)
        client.close()
        self.clock.wait(1)
        self.session(name, is_clean=True)[0].close()
        return was_there

    def serve_echo(self) -> None:
        host = self.router.machine.space
        listener, datagrams = host.listen(ECHO_PORT), host.udp("127.0.0.1", ECHO_PORT)

        def echo(connection: socket.socket) -> None:
            with contextlib.suppress(ConnectionError):
                if data := connection.recv(4096):
                    connection.sendall(data)
                    return
            self.clock.forget(connection.fileno())
            connection.close()
            self.count("tunnels that were closed after their guest")

        def accept() -> None:
            connection, _ = listener.accept()
            self.clock.watch(connection.fileno(), lambda: echo(connection))

        def reflect() -> None:
            datagrams.sendto(*datagrams.recvfrom(4096))

        self.clock.watch(listener.fileno(), accept)
        self.clock.watch(datagrams.fileno(), reflect)


def moved(host: Host, is_at_home: bool = False) -> Host:
    """With addresses that nobody has had. The old ones answer no more."""
    host.move()
    host.ip("addr flush dev eth0")
    if is_at_home:
        host.ip(f"addr add 10.{host.address.removesuffix('.1')}/8 dev eth0")
    return host


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--days", type=float, default=14)
    parser.add_argument("--seed", type=int, default=1)


def run(arguments: argparse.Namespace, folder: Path) -> list[str]:
    days = arguments.days
    expect(days * DAY >= 4 * ROUND, f"--days {days} is too short for four quarters; give at least 0.2")
    # The nodes mostly run one at a time, and waking another core takes longer than a turn.
    os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
    week = Week(folder, arguments.warren, days, arguments.seed)
    return week.play(week.story)
