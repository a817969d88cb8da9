"""A laptop that moves between networks, while it has an ssh session with a server in another home.

    laptop ── one network after the other ──┬── Internet, 30 ms each way ── NAT ── server
                                          relay, with one open port
"""

import itertools
import subprocess
import time

from pylab import servers
from pylab.checks import beside, expect, until
from pylab.homes import Home
from pylab.internet import Internet, packed
from pylab.machines import PORT, Lab, Machine
from pylab.nodes import QUIET, Node
from pylab.spaces import Space

# Seconds: of the Internet each way, between two keystrokes, and without any network during a move.
DELAY, KEYSTROKE, GAP = 0.03, 0.2, 1
OPTIONS = [*QUIET, "--log-format", "timed"]


class Town(Lab):
    """Homes and a relay's machine, on an Internet of their own."""

    def __init__(self, lab: Lab, name: str) -> None:
        super().__init__(lab.folder / name, lab.warren)
        self.wan, space = Internet(DELAY), Space(has_ipv6=False)
        space.address = f"{self.wan.networks()[0]}1"
        self.wan.routes[packed(space.address)] = self.wan.connect(space, is_recorded=False)
        space.ip(f"addr add {space.address} dev wan", "route add default dev wan")
        space.drop("input", f'iifname "wan" ct state new th dport != {PORT}')
        self.host = self.machine("relay", space)

    def start_relay(self) -> Node:
        return Node.start(self.host, *OPTIONS, "--port", str(PORT), mode="relay")

    def home(self, kind: str) -> Home:
        return Home(self.wan, kind, is_recorded=False)

    def peer_id(self, machine: Machine[Space]) -> str:
        return machine.run(self.warren, "id", "--short").strip()


class Session:
    """`warren ssh`, in which somebody types all the time. The other end echoes."""

    def __init__(self, laptop: Node, server: Node) -> None:
        words = [laptop.machine.warren, "ssh", *servers.sshd(server.machine), server.id, "cat"]
        self.program = laptop.machine.spawn("ssh", *words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        # When the latest keystroke was typed whose echo has come back.
        self.echoed = 0.0
        beside(self.type)
        beside(self.read)
        self.wait_for_echo()

    def type(self) -> None:
        while self.program.stdin and not self.program.stdin.closed:
            self.program.stdin.write(b"%f\n" % time.monotonic())
            time.sleep(KEYSTROKE)

    def read(self) -> None:
        for line in self.program.stdout or ():
            self.echoed = float(line)

    def wait_for_echo(self) -> None:
        """Of a keystroke that is typed from now on."""
        began = time.monotonic()
        until("an echo through ssh", lambda: self.echoed > began or self.program.poll() is not None, pause=0.02)
        expect(self.program.poll() is None, "the ssh session has ended")


class Trip:
    """The laptop and the server. They have no common room, and know the relay by the address of `carrier`."""

    def __init__(self, town: Town, first: Home, far: Home, carrier: str = "quic") -> None:
        self.relay, self.far, self.place = town.start_relay(), far, first
        # The ends of the laptop's later addresses.
        self.numbers = itertools.count(100)
        laptop, server = town.machine("laptop", first.lan.host(has_ipv6=False)), town.machine("server", far.host)
        options = [*OPTIONS, "--no-public-rooms", "--bootstrap", self.relay.at(carrier)]
        self.server = Node.start(server, *options, "--allow-forward", f"22 from {town.peer_id(laptop)}")
        until("a reservation", lambda: "p2p-circuit" in str(self.server.ok("status")), pause=0.2)
        self.laptop, self.space = Node.start(laptop, *options), laptop.space
        self.session = Session(self.laptop, self.server)

    def move(self, home: Home) -> None:
        """Returns as soon as the laptop has its address and route in the new network."""
        self.space.ip("link del eth0")
        time.sleep(GAP)
        home.lan.plug(self.space).number(f"{home.lan.network}.{next(self.numbers)}")
        self.space.ip(f"route add default via {home.lan.gateway}")
        self.place = home

    def addresses(self) -> list[str]:
        """Of the connections between the two, at both ends."""
        ends = (self.laptop, self.server), (self.server, self.laptop)
        return [address for one, other in ends for address in one.peers().get(other.id, {}).get("addrs", [])]

    def is_direct(self) -> bool:
        ends = (self.laptop, self.server), (self.server, self.laptop)
        return all(one.peers().get(other.id, {}).get("path") == "direct" for one, other in ends)

    def wait_until_direct(self) -> float:
        """Returns the time since which both ends have called the path direct, while the session has worked.

        The echo comes first, since a dead connection is listed for a while."""
        self.session.wait_for_echo()
        while True:
            until("a direct path", self.is_direct)
            since = time.monotonic()
            self.session.wait_for_echo()
            if self.is_direct():
                return since

    def settle(self) -> None:
        """Waits until the direct connection is the only one, as it is most of the time."""
        self.wait_until_direct()
        until("the end of the spare connections", lambda: len(self.addresses()) == 2, pause=0.5)
