"""The scene `requests` of `bus`: this process asks at the near site, and a child process replies at the far one."""

import contextlib
import itertools
import multiprocessing
import select
import selectors
import socket
import statistics
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

import bus_clients
import bus_servers
from bus_clients import LOST_SECONDS, READ_BYTES, REPLY, REQUEST, WIDTH, Client, Control, payload
from bus_servers import Site, cpu_microseconds
from pylab.checks import Failed, expect, until
from pylab.nodes import Json
from pylab.spaces import Process, Socket

FLIGHT = 32
WARM_UP_SECONDS = 0.1
# How long a client waits for the reply to a probe, and for doubles after its last reply.
QUIET_SECONDS = 0.1
# The number of the requests that find out whether subscriptions have reached the other site. These may be lost.
PROBE = 0


@dataclass
class Load:
    """The outcome of requests for some time. Round trips are in seconds."""

    round_trips: list[float] = field(default_factory=list)
    refused: int = 0
    seconds: float = 0


class Way(NamedTuple):
    """Two servers that have met. `load` keeps so many requests in flight for so many seconds."""

    servers: list[Process]
    load: Callable[[int, float], Load]
    check_end: Callable[[], None] = lambda: None


class Figures(NamedTuple):
    """Times are in microseconds, and the rate is in answered requests a second."""

    round_trip: float
    p99: float
    cpu: float
    rate: float
    refused: int
    tried: int


def measure(way: Way, seconds: float) -> Figures:
    way.load(1, WARM_UP_SECONDS)
    before = cpu_microseconds(way.servers)
    single = way.load(1, seconds)
    cpu = cpu_microseconds(way.servers) - before
    many = way.load(FLIGHT, seconds)
    way.check_end()
    expect(single.round_trips and many.round_trips, "all requests are refused")
    times, refused = sorted(single.round_trips), single.refused + many.refused
    return Figures(
        round_trip=statistics.median(times) * 1e6,
        p99=times[len(times) * 99 // 100] * 1e6,
        cpu=cpu / len(times),
        rate=len(many.round_trips) / many.seconds,
        refused=refused,
        tried=len(times) + len(many.round_trips) + refused,
    )


def fork(site: Site, work: Callable[[], None]) -> None:
    """Runs `work` until the site ends. On a thread, it would share Python's lock with the side that asks."""

    def run() -> None:
        with contextlib.suppress(KeyboardInterrupt):
            work()

    child = multiprocessing.get_context("fork").Process(target=run)
    child.start()
    site.callback(child.join)
    site.callback(child.kill)


def reply_to_requests(client: Client) -> None:
    while True:
        with contextlib.suppress(BlockingIOError):
            for kind, number in client.read():
                expect(kind == REQUEST, f"reply {number} is misdelivered to its own sender")
                client.send(REPLY, number)


class Asker:
    """Publishes numbered requests, and checks that each gets one reply."""

    def __init__(self, client: Client) -> None:
        self.client, self.numbers = client, itertools.count(PROBE + 1)
        # When each request without a reply was sent.
        self.waiting: dict[int, float] = {}

    def is_readable(self) -> bool:
        return bool(select.select([self.client.socket], [], [], QUIET_SECONDS)[0])

    def is_probe_answered(self) -> bool:
        self.client.send(REQUEST, PROBE)
        while self.is_readable():
            if (REPLY, PROBE) in self.client.read():
                return True
        return False

    def ask(self) -> None:
        number = next(self.numbers)
        self.waiting[number] = time.monotonic()
        self.client.send(REQUEST, number)

    def read(self) -> list[float]:
        """Reads once, and returns the round trips of the replies."""
        with contextlib.suppress(BlockingIOError):
            payloads, now = self.client.read(), time.monotonic()
            round_trips = []
            for kind, number in payloads:
                if number == PROBE:
                    continue
                if kind != REPLY or number not in self.waiting:
                    raise Failed(f"request {number} or its reply is doubled or misdelivered")
                round_trips.append(now - self.waiting.pop(number))
            return round_trips
        return []

    def load(self, flight: int, seconds: float) -> Load:
        load, began = Load(), time.monotonic()
        for _ in range(flight):
            self.ask()
        while self.waiting:
            round_trips = self.read()
            load.round_trips += round_trips
            load.seconds = time.monotonic() - began
            if load.seconds < seconds:
                for _ in round_trips:
                    self.ask()
            elif self.waiting and load.seconds > seconds + LOST_SECONDS:
                raise Failed(f"the requests {list(self.waiting)} or their replies are lost")
        return load

    def check_end(self) -> None:
        while self.is_readable():
            self.read()


def by_subjects(servers: list[Process], far: Site, asks: Client, replies: Client) -> Way:
    fork(far, partial(reply_to_requests, replies))
    asker = Asker(asks)
    until("a first request is answered", asker.is_probe_answered)
    return Way(servers, asker.load, asker.check_end)


def warren_subjects(near: Site, far: Site) -> Way:
    nodes = bus_servers.warrens(near, far)
    return by_subjects(nodes, far, bus_clients.warren(near, b"q"), bus_clients.warren(far, b"r"))


def nats(near: Site, far: Site) -> Way:
    servers = bus_servers.nats(near, far)
    return by_subjects(servers, far, bus_clients.nats(near, b"q", b"r"), bus_clients.nats(far, b"r", b"q"))


def zenoh(near: Site, far: Site) -> Way:
    routers = bus_servers.zenoh(near, far)
    return by_subjects(routers, far, bus_clients.zenoh(near, b"q", b"r"), bus_clients.zenoh(far, b"r", b"q"))


def call_request(number: int) -> bytes:
    """A request as `warren ask` sends it. The service returns it unchanged."""
    return b"%d\n%b" % (WIDTH, payload(REQUEST, number))


def reply_to_calls(service: Socket) -> None:
    """Each byte that is written to `service` accepts a caller, whose socket the node then passes."""
    length = len(call_request(0))
    ready = selectors.DefaultSelector()
    ready.register(service, selectors.EVENT_READ)
    service.sendall(b"\n" * FLIGHT)
    while True:
        for key, _ in ready.select():
            if key.fileobj is service:
                descriptors = socket.recv_fds(service, READ_BYTES, 1)[1]
                expect(descriptors, "the node has ended the service")
                ready.register(descriptors[0], selectors.EVENT_READ)
                service.sendall(b"\n")
            else:
                ready.unregister(key.fd)
                with Socket(fileno=key.fd) as caller, contextlib.suppress(ConnectionError):
                    caller.setblocking(True)
                    caller.sendall(caller.recv(length, socket.MSG_WAITALL))


class Call:
    """One request on a new stream, over a new connection to the control socket."""

    def __init__(self, site: Site, opening: Json, number: int) -> None:
        self.began, self.number = time.monotonic(), number
        self.request, self.response = call_request(number), b""
        self.is_open = self.is_refused = False
        self.control = Control(site)
        self.control.tell(opening)

    def advance(self) -> bool:
        """Reads once, and returns whether the call is over. Only a stream that never opened counts as refused."""
        if self.is_open:
            data = self.control.socket.recv(READ_BYTES)
            expect(data, f"the response to call {self.number} is lost")
            self.response += data
            expect(self.request.startswith(self.response), f"call {self.number} gets a wrong response")
            return self.response == self.request
        try:
            kinds = [event["event"] for event in self.control.events()]
        except ConnectionError:
            kinds = ["error"]
        self.is_open, self.is_refused = "ok" in kinds, "error" in kinds
        if self.is_open:
            self.control.socket.sendall(self.request)
        return self.is_refused


def load_of_calls(site: Site, opening: Json, flight: int, seconds: float) -> Load:
    load, began, numbers = Load(), time.monotonic(), itertools.count()
    with selectors.DefaultSelector() as ready:

        def begin() -> None:
            call = Call(site, opening, next(numbers))
            ready.register(call.control.socket, selectors.EVENT_READ, call)

        for _ in range(flight):
            begin()
        while ready.get_map():
            found = ready.select(LOST_SECONDS)
            expect(found, "calls are neither answered nor refused")
            for key, _ in found:
                call: Call = key.data
                if not call.advance():
                    continue
                now = time.monotonic()
                ready.unregister(key.fileobj)
                call.control.close()
                if call.is_refused:
                    load.refused += 1
                else:
                    load.round_trips.append(now - call.began)
                load.seconds = now - began
                if load.seconds < seconds:
                    begin()
    return load


def warren_calls(near: Site, far: Site) -> Way:
    nodes = bus_servers.warrens(near, far)
    caller, called = (site.run(site.warren, "id", "--short").strip() for site in (near, far))
    service = Control(far)
    far.callback(service.close)
    service.demand({"upgrade": "serve", "service": "echo", "from": [caller]})
    fork(far, partial(reply_to_calls, service.socket))
    return Way(nodes, partial(load_of_calls, near, {"upgrade": "open", "peer": called, "service": "echo"}))
