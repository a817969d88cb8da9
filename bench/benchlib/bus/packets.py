"""The scene `packets` of `bus`: the packets at a caller's interface for a request to any of three workers.

Each machine has a node or a NATS server of its own. The workers' NATS servers are leaf nodes of the caller's, and the
workers form a queue group.
"""

import contextlib
import time
from collections.abc import Callable
from functools import partial

from pylab.checks import expect, until
from pylab.machines import Lab
from pylab.spaces import Lan

from benchlib import sites
from benchlib.bus import clients, requests
from benchlib.bus.clients import LOST_SECONDS, REPLY, REQUEST, Client, payload
from benchlib.sites import ROOM, Site

WORKERS = 3
# Seconds between two requests, and the number of requests. After a pause, acknowledgements travel alone.
PACES = {"back to back": (0.0, 1000), "10 a second": (0.1, 50)}
# The traffic with which new members meet has ended after this many seconds.
SETTLING_SECONDS = 3

# Sends one request, and returns a value that identifies the worker which has answered.
Ask = Callable[[], object]


def warren(caller: Site, workers: list[Site]) -> Ask:
    sites.warrens(caller, *workers)
    for worker in workers:
        requests.serve_echo(worker)
    client = caller.enter_context(requests.connect(caller))
    request = payload(REQUEST, 0)

    def ask() -> str:
        response = client.request_any("echo", request, room=ROOM, timeout=LOST_SECONDS)
        expect(response.data == request, "a response is wrong")
        return response.sender

    return ask


def reply_with_number(client: Client, number: int) -> None:
    while True:
        with contextlib.suppress(BlockingIOError):
            for _ in client.read():
                client.send(REPLY, number)


def nats(caller: Site, workers: list[Site]) -> Ask:
    sites.nats(*workers, caller)
    for number, worker in enumerate(workers):
        requests.fork(worker, partial(reply_with_number, clients.nats(worker, b"r", b"q workers"), number))
    client = clients.nats(caller, b"q", b"r")
    until("a first request is answered", partial(is_answered, requests.Asker(client)))

    def ask() -> int:
        client.send(REQUEST, 0)
        while not (replies := client.read()):
            pass
        expect(len(replies) == 1, "a request is doubled")
        return replies[0][1]

    return ask


def is_answered(asker: requests.Asker) -> bool:
    """Sends a probe, and reads until no further reply comes."""
    asker.client.send(REQUEST, 0)
    replies = []
    while asker.is_readable():
        replies += asker.client.read()
    return bool(replies)


def measure(lab: Lab, start: Callable[[Site, list[Site]], Ask]) -> dict[str, float]:
    """Returns the packets for one request, in both directions together, by the pace."""
    lan = Lan()
    caller = lab.machine("caller", lan.host(has_ipv6=False))
    ask = start(caller, [lab.machine(f"worker{number}", lan.host(has_ipv6=False)) for number in range(WORKERS)])
    time.sleep(SETTLING_SECONDS)
    answered = set()

    def have_all_answered() -> bool:
        answered.add(ask())
        return len(answered) == WORKERS

    until("each worker gets a request", have_all_answered)
    packets = {}
    for pace, (pause, count) in PACES.items():
        before = caller.space.packets()
        for _ in range(count):
            ask()
            time.sleep(pause)
        packets[pace] = (caller.space.packets() - before) / count
    return packets
