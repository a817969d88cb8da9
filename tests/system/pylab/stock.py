"""Clients and servers on stock rust-libp2p. Their program is ../peers/stock, or a finished one in $WARREN_STOCK."""

import functools
import os
import subprocess
from pathlib import Path
from typing import Self

from pylab import script
from pylab.checks import expect
from pylab.machines import Machine
from pylab.nodes import Json, Node
from pylab.spaces import Network


@functools.cache
def program() -> Path:
    if finished := os.environ.get("WARREN_STOCK"):
        return Path(finished).resolve()
    target = Path(os.environ.get("CARGO_TARGET_DIR") or script.ROOT / "target").resolve()
    build = ["cargo", "build", "--locked", "--release", "--package", "stock-peer", f"--target-dir={target}"]
    subprocess.run(build, cwd=script.ROOT / "tests/system/peers", check=True)
    return target / "release/stock-peer"


class Stock(Node):
    """The outcome of a request is an event of the request's name, which has an `error` if the request failed."""

    def __init__(self, machine: Machine[Network], *words: str) -> None:
        launch = functools.partial(machine.popen, program(), *words)
        super().__init__(machine.name, launch, machine.log("stock"), trace=machine.log("events"))
        self.machine = machine

    @classmethod
    def server(cls, machine: Machine[Network], *options: str) -> Self:
        return cls(machine, "server", "--listen", machine.at("tcp"), "--listen", machine.at("quic"), *options)

    @classmethod
    def client(cls, machine: Machine[Network], server: str, *options: str) -> Self:
        """Waits for its listeners, since upstream dials from their ports only once it has reported them."""
        client = cls(machine, "client", server, *options)
        for _ in range(options.count("--listen")):
            client.event("listening")
        return client

    def reserve(self) -> Json:
        self.tell("reserve")
        return self.event("reservation")

    def register(self, namespace: str, ttl: int | None = None) -> Json:
        self.tell("register", namespace=namespace, ttl=ttl)
        return self.event("registration")

    def discover(self, namespace: str | None, **fields: object) -> Json:
        self.tell("discover", namespace=namespace, **fields)
        return self.event("discovery")

    def join(self, namespace: str) -> None:
        """Reserves, and registers the address that the reservation gives it."""
        granted(self.reserve())
        self.wait("its address at the relay", lambda event: "p2p-circuit" in event.get("addr", ""))
        granted(self.register(namespace))


def granted(outcome: Json) -> Json:
    expect("error" not in outcome, f"a {outcome['event']} failed: {outcome.get('error')}")
    return outcome
