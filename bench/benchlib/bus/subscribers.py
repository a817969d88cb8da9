"""The scene `subscribers` of `bus`: a client at the near site sends each message to the next of the far subscribers.

All clients are in this process. A message is sent only when the one before it has arrived, so any other value that a
subscriber gets is doubled or misdelivered.
"""

import json
import selectors
import time
from typing import NamedTuple

from pylab.checks import Failed, expect, until
from pylab.nodes import Json

from benchlib import sites
from benchlib.bus.clients import LOST_SECONDS, REQUEST, Control, payload
from benchlib.sites import ROOM, Site, cpu_microseconds

SUBJECT = "job/{}/state"
# Seconds from one message to the next, which epoll lengthens by up to 1 ms. After a pause, the node has to wake.
PACES = {"a few ms apart": 0.003, "back to back": 0.0}
# With few subscribers too, the nodes get this many messages before the measurement.
WARM_UP_MESSAGES = 256
# How long the subscribers wait for doubles after the last message.
QUIET_SECONDS = 0.1


class Variant(NamedTuple):
    """A subscriber's filter, with a place for its number, and further fields of its `follow`."""

    filter: str
    fields: Json


VARIANTS = {
    "exact filters": Variant(SUBJECT, {}),
    # As `warren sub` follows. The node then sends no `position` events for the messages that the filter withholds.
    "exact filters, no resume": Variant(SUBJECT, {"resume": False}),
    "wildcard filters": Variant("job/{}/#", {}),
}


class Delivery(NamedTuple):
    subscriber: int
    subject: str
    text: str | None


class Clients:
    """The sender and the subscribers. All events are read as they come, so that the node queues none."""

    def __init__(self, near: Site, far: Site, variant: Variant, count: int) -> None:
        self.count, self.sent = count, 0
        self.ready = far.enter_context(selectors.DefaultSelector())
        self.sender = self.connect(near, None)
        for number in range(count):
            subscriber = self.connect(far, number)
            follow = {"cmd": "follow", "room": ROOM, "filter": variant.filter.format(number), **variant.fields}
            try:
                subscriber.demand(follow)
                subscriber.demand({"cmd": "listen"})
            except (Failed, ConnectionError) as failure:
                raise Failed(f"subscriber {number + 1} of {count} is refused: {failure}") from None
        command, first = self.next_message()
        until("the near node takes a message", lambda: self.sender.answer(command)["event"] == "ok")
        self.wait_for(first)

    def connect(self, site: Site, subscriber: int | None) -> Control:
        control = Control(site)
        site.callback(control.close)
        self.ready.register(control.socket, selectors.EVENT_READ, (control, subscriber))
        return control

    def next_message(self) -> tuple[Json, Delivery]:
        """The command that sends the next message, and how the message has to arrive."""
        subscriber = self.sent % self.count
        subject, text = SUBJECT.format(subscriber), payload(REQUEST, self.sent).decode()
        self.sent += 1
        return {"cmd": "send", "room": ROOM, "subject": subject, "text": text}, Delivery(subscriber, subject, text)

    def read(self, seconds: float) -> list[Delivery]:
        """Waits at most so long for events, and returns the values among them."""
        deliveries = []
        for key, _ in self.ready.select(seconds):
            control, subscriber = key.data
            for event in control.events():
                if event["event"] in ("error", "gap", "lagged"):
                    client = "the sender" if subscriber is None else f"subscriber {subscriber}"
                    raise Failed(f"{client} gets {json.dumps(event)}")
                if event["event"] == "data" and subscriber is not None:
                    deliveries.append(Delivery(subscriber, event["subject"], event.get("text")))
        return deliveries

    def wait_for(self, expected: Delivery) -> None:
        end = time.monotonic() + LOST_SECONDS
        while not (deliveries := self.read(LOST_SECONDS)):
            expect(time.monotonic() < end, f"a message to {expected.subject} is lost")
        if expected in deliveries:
            deliveries.remove(expected)
        expect_none(deliveries)

    def pause(self, end: float) -> None:
        """Reads until this time, by which no value may arrive."""
        while (seconds := end - time.monotonic()) > 0:
            expect_none(self.read(seconds))

    def deliver(self) -> None:
        command, expected = self.next_message()
        self.sender.tell(command)
        self.wait_for(expected)

    def load(self, interval: float, seconds: float) -> int:
        """Sends a message in each interval, or as soon as the one before has arrived. Returns how many it has sent."""
        before, end = self.sent, time.monotonic() + seconds
        while True:
            began = time.monotonic()
            self.deliver()
            self.pause(began + interval)
            if time.monotonic() >= end:
                return self.sent - before


def expect_none(strays: list[Delivery]) -> None:
    if not strays:
        return
    subscriber, subject, _ = strays[0]
    if subject == SUBJECT.format(subscriber):
        raise Failed(f"a message to {subject} is doubled or changed")
    raise Failed(f"a message to {subject} is misdelivered to subscriber {subscriber}; warren 0.5 ignores `filter`")


def measure(near: Site, far: Site, variant: Variant, count: int, seconds: float) -> dict[str, float]:
    """For each pace, the microseconds of CPU time that the far node takes for a message."""
    _, receiver = sites.warrens(near, far)
    clients = Clients(near, far, variant, count)
    for _ in range(max(count, WARM_UP_MESSAGES)):
        clients.deliver()
    cpu = {}
    for pace, interval in PACES.items():
        before = cpu_microseconds([receiver])
        messages = clients.load(interval, seconds)
        cpu[pace] = (cpu_microseconds([receiver]) - before) / messages
    clients.pause(time.monotonic() + QUIET_SECONDS)
    return cpu
