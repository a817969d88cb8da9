"""Network namespaces, and the cables, switches and routers between them.

Nothing leads out, since no interface is in the machine's own namespace. The namespaces have no names, and end with
this process and its children.
"""

import contextlib
import ctypes
import itertools
import os
import socket
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

from pylab import checks

T = TypeVar("T")
Process = subprocess.Popen[bytes]
Socket = socket.socket

LIBC = ctypes.CDLL(None, use_errno=True)
CLONE_NEWNET = 0x40000000
OWN_SPACE = "/proc/thread-self/ns/net"
# Both ends of a cable to the router have it, so that no address needs a neighbour's entry. A switch has it, too, since
# it would otherwise change its address when a host is plugged in.
HARDWARE = "02:00:00:00:00:01"


def family(ip: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in ip else socket.AF_INET


def elsewhere(enter: Callable[[], int], work: Callable[[], T]) -> T:
    """A namespace is a property of a thread, so other threads stay where they are."""
    with open(OWN_SPACE) as before:
        try:
            if enter() != 0:
                raise OSError(ctypes.get_errno(), "cannot enter a network namespace")
            return work()
        finally:
            LIBC.setns(before.fileno(), CLONE_NEWNET)


class Network:
    """Where sockets and programs are made. This one is the process's own, for checks that stay on loopback."""

    address = "127.0.0.1"

    def call(self, work: Callable[[], T]) -> T:
        return work()

    def popen(self, *words: str | Path, **options: Any) -> Process:
        return self.call(lambda: subprocess.Popen(words, **options))

    def socket(self, kind: int = socket.SOCK_STREAM, ip: str = "127.0.0.1") -> Socket:
        """For the family of this address."""
        made = self.call(lambda: Socket(family(ip), kind))
        made.settimeout(checks.patience)
        return made

    def udp(self, ip: str, port: int = 0) -> Socket:
        made = self.socket(socket.SOCK_DGRAM, ip)
        made.bind((ip, port))
        made.settimeout(10)
        return made

    def listen(self, port: int, ip: str = "127.0.0.1") -> Socket:
        return self.call(lambda: socket.create_server((ip, port), backlog=socket.SOMAXCONN))

    def connect(self, port: int, ip: str = "127.0.0.1", seconds: float | None = None) -> Socket:
        made = self.call(lambda: socket.create_connection((ip, port), seconds or checks.patience))
        made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return made

    def listens(self, port: int, ip: str = "127.0.0.1") -> bool:
        with self.socket(ip=ip) as probe:
            return probe.connect_ex((ip, port)) == 0

    def traffic(self) -> tuple[int, int]:
        """The bytes that `eth0` has received and sent, with all headers."""
        counters = self.counters()
        return int(counters[0]), int(counters[8])

    def packets(self) -> int:
        """The packets that `eth0` has received and sent, together."""
        counters = self.counters()
        return int(counters[1]) + int(counters[9])

    def counters(self) -> list[str]:
        return self.call(Path("/proc/thread-self/net/dev").read_text).split("eth0:")[1].split()


class Space(Network):
    """A network namespace. Without IPv6, only its loopback has an address of that family."""

    def __init__(self, has_ipv6: bool = True) -> None:
        self.fd = elsewhere(lambda: LIBC.unshare(CLONE_NEWNET), lambda: os.open(OWN_SPACE, os.O_RDONLY))
        self.path = f"/proc/{os.getpid()}/fd/{self.fd}"
        # The name of its cable at a switch or a router.
        self.cable = f"to{self.fd}"
        self.set({"ipv4/ip_forward": 0})
        # The kernel may have no IPv6.
        with contextlib.suppress(FileNotFoundError):
            defaults = {"accept_dad": 0, "router_solicitations": 0, "disable_ipv6": int(not has_ipv6)}
            self.set({f"ipv6/conf/default/{name}": value for name, value in defaults.items()})
        self.ip("link set lo up")

    def call(self, work: Callable[[], T]) -> T:
        return elsewhere(lambda: LIBC.setns(self.fd, CLONE_NEWNET), work)

    def set(self, settings: dict[str, object]) -> None:
        self.call(lambda: [Path("/proc/sys/net", name).write_text(str(value)) for name, value in settings.items()])

    def forward(self) -> None:
        # The kernel may have no IPv6.
        with contextlib.suppress(FileNotFoundError):
            self.set({"ipv4/ip_forward": 1, "ipv6/conf/all/forwarding": 1})

    def feed(self, command: str, *lines: str) -> None:
        self.call(lambda: subprocess.run(command.split(), input="\n".join(lines), text=True, check=True))

    def ip(self, *lines: str) -> None:
        self.feed("ip -batch -", *lines)

    def nft(self, *lines: str) -> None:
        self.feed("nft -f -", *lines)

    def limit(self, device: str, bucket: str) -> None:
        """Limits the rate at which a device sends. `bucket` has the options of tc-tbf(8)."""
        self.feed(f"tc qdisc add dev {device} root tbf {bucket}")

    def drop(self, hook: str, packets: str = "") -> None:
        """Loses the packets that match at a hook of nftables, until `mend`."""
        self.nft("table inet loss {", f"chain {hook} {{ type filter hook {hook} priority 0; {packets} drop; }}", "}")

    def mend(self) -> None:
        self.nft("delete table inet loss")

    def number(self, address: str) -> None:
        """Gives `eth0` its address in a /24."""
        self.address = address
        self.ip(f"addr add {address}/24 dev eth0", "link set eth0 up")

    def close(self) -> None:
        os.close(self.fd)


def cabled() -> tuple[Space, Space]:
    """Two namespaces with nothing but a cable between them."""
    one, other = Space(), Space()
    one.ip(f"link add eth0 type veth peer name eth0 netns {other.path}")
    one.number("10.9.0.1")
    other.number("10.9.0.2")
    return one, other


class Lan:
    """A switch, which is the bridge `lan` of its gateway. Without a gateway, its hosts have no default route."""

    def __init__(self, gateway: Space | None = None, network: str = "192.168.1") -> None:
        self.switch, self.network, self.numbers = gateway or Space(), network, itertools.count(2)
        self.gateway = f"{network}.1" if gateway else None
        self.switch.ip(f"link add name lan address {HARDWARE} up type bridge mcast_snooping 0")
        if gateway:
            gateway.ip(f"addr add {self.gateway}/24 dev lan")

    def plug(self, host: Space) -> Space:
        """The host's `eth0` gets no address."""
        self.switch.ip(f"link add name {host.cable} master lan up type veth peer name eth0 netns {host.path}")
        host.ip("link set eth0 up")
        return host

    def host(self, has_ipv6: bool = True) -> Space:
        host = self.plug(Space(has_ipv6))
        host.number(f"{self.network}.{next(self.numbers)}")
        if self.gateway:
            host.ip(f"route add default via {self.gateway}")
        return host


class Router(Space):
    """An Internet of IPv4 without delay."""

    def __init__(self) -> None:
        super().__init__(has_ipv6=False)
        # go-libp2p does not take the networks for documentation as public, so these are ordinary ones.
        self.octets = itertools.chain(range(20, 100), range(128, 169))
        self.forward()

    def separate(self, one: Network, other: Network) -> None:
        both = f"{{ {one.address}, {other.address} }}"
        self.drop("forward", f"ip saddr {both} ip daddr {both}")


class Host(Space):
    """A namespace at a router. Its `wan` has one public address at a time, out of a /8 of its own."""

    def __init__(self, router: Router) -> None:
        super().__init__(has_ipv6=False)
        self.octet, self.moves = next(router.octets), itertools.count()
        router.ip(
            f"link add {self.cable} address {HARDWARE} type veth peer wan address {HARDWARE} netns {self.path}",
            f"link set {self.cable} arp off up",
            f"route add {self.octet}.0.0.0/8 dev {self.cable}",
        )
        self.ip("link set wan arp off up")
        self.move()

    def move(self) -> None:
        """Takes an address in another network. Packets to the former ones are lost."""
        high, low = divmod(next(self.moves) % 65536, 256)
        self.address = f"{self.octet}.{low}.{high}.1"
        self.ip("addr flush dev wan", f"addr add {self.address}/32 dev wan", "route replace default dev wan")

    def close_ports(self) -> None:
        self.drop("input", 'iifname "wan" ct state new')
