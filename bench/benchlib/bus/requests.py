"""The scene `requests` of `bus`: this process asks at the near site, and a child process replies at the far one."""

import contextlib
import itertools
import multiprocessing
import select
import statistics
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

import warren
from pylab.checks import Failed, expect, until
from pylab.spaces import Process

from benchlib import sites
from benchlib.bus import clients
from benchlib.bus.clients import LOST_SECONDS, REPLY, REQUEST, Client, payload
from benchlib.sites import ROOM, Site, cpu_microseconds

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


def measure(way: Way, seconds: float) -> Figures:
    way.load(1, WARM_UP_SECONDS)
    before = cpu_microseconds(way.servers)
    single = way.load(1, seconds)
    cpu = cpu_microseconds(way.servers) - before
    many = way.load(FLIGHT, seconds)
    way.check_end()
    times = sorted(single.round_trips)
    return Figures(
        round_trip=statistics.median(times) * 1e6,
        p99=times[len(times) * 99 // 100] * 1e6,
        cpu=cpu / len(times),
        rate=len(many.round_trips) / many.seconds,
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


def nats(near: Site, far: Site) -> Way:
    servers = sites.nats(near, far)
    return by_subjects(servers, far, clients.nats(near, b"q", b"r"), clients.nats(far, b"r", b"q"))


def zenoh(near: Site, far: Site) -> Way:
    routers = sites.zenoh(near, far)
    return by_subjects(routers, far, clients.zenoh(near, b"q", b"r"), clients.zenoh(far, b"r", b"q"))


def connect(site: Site) -> warren.Client:
    return warren.connect(site.folder / "warren/control")


def serve_echo(site: Site) -> None:
    """Returns once a child process serves `echo` with the Python client."""
    is_served = multiprocessing.get_context("fork").Event()

    def serve() -> None:
        service = connect(site).serve("echo", lambda request: request.data, allow=f"room {ROOM}")
        is_served.set()
        service.wait()

    fork(site, serve)
    until("the service is offered", is_served.is_set)


def load_of_threads(client: warren.Client, peer: str, flight: int, seconds: float) -> Load:
    load = Load()
    numbers = itertools.count()
    began = time.monotonic()

    def keep_asking() -> None:
        while time.monotonic() - began < seconds:
            request = payload(REQUEST, next(numbers))
            sent_at = time.monotonic()
            response = client.request(peer, "echo", request, timeout=LOST_SECONDS)
            load.round_trips.append(time.monotonic() - sent_at)
            expect(response == request, "a request gets another's response")

    with ThreadPoolExecutor(flight) as pool:
        for thread in [pool.submit(keep_asking) for _ in range(flight)]:
            thread.result()
    load.seconds = time.monotonic() - began
    return load


def warren_client(near: Site, far: Site) -> Way:
    nodes = sites.warrens(near, far)
    serve_echo(far)
    return Way(nodes, partial(load_of_threads, near.enter_context(connect(near)), far.name))
