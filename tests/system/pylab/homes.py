"""Homes behind each kind of NAT, and the proof that a NAT is what its name says. The rules are in ../lab/nat."""

import contextlib
import socket
from pathlib import Path
from typing import NamedTuple

from pylab.checks import expect
from pylab.internet import HOPS, Internet, packed
from pylab.machines import PORT
from pylab.spaces import Lan, Space

# The first host of each home.
LAN = "192.168.1.2"

FORWARDED = f"""
chain forwarded {{ type nat hook prerouting priority dstnat - 1
    iifname "wan" meta l4proto {{ tcp, udp }} th dport {PORT} dnat to {LAN}
}}
chain incoming {{ type filter hook input priority 0
    iifname "wan" ct state new drop
}}
"""


class Behaviour(NamedTuple):
    # All destinations see one port.
    has_one_port: bool
    # Who gets in unasked: "port" is another port of a host that was sent to, "host" another host.
    admits: set[str]
    # A destination that came too early sees that port, too.
    keeps_port: bool


def rules(*names: str) -> str:
    return "".join((Path(__file__).resolve().parents[1] / f"lab/nat/{name}.nft").read_text() for name in names)


RESTRICTED, RANDOM = Behaviour(True, set(), True), Behaviour(False, set(), False)

# For IPv4: the gateway's rules, and what they do to UDP.
KINDS: dict[str, tuple[str, Behaviour | None]] = {
    "full-cone": (rules("full-cone", "full-filter"), Behaviour(True, {"port", "host"}, True)),
    "address-restricted": (rules("full-cone", "address-filter"), Behaviour(True, {"port"}, True)),
    "port-restricted": (rules("cone", "restricted"), RESTRICTED),
    "masquerade": (rules("cone"), Behaviour(True, set(), False)),
    "random": (rules("random", "restricted"), RANDOM),
    "udp-blocked": (rules("cone", "restricted", "no-udp"), None),
    "forwarded": (rules("cone") + FORWARDED, RESTRICTED),
    # These two have IPv6 behind a stateful firewall.
    "ipv6-firewall": (rules("random", "restricted"), RANDOM),
    "ipv6-only": ("", None),
}


def behind_nat(gateway: Space, kind: str = "port-restricted", network: str = "192.168.1") -> Lan:
    """Makes a namespace with a `wan` the gateway of a local network."""
    gateway.forward()
    gateway.nft("table ip home {", KINDS[kind][0], "}")
    return Lan(gateway, network)


def forward_ports(lan: Lan, host: Space, *ports: int) -> None:
    """Forwards TCP and UDP ports of the gateway's public address to a host, also from inside (hairpinning).

    The gateway has to be a port-restricted one from `behind_nat`."""
    packets = f"meta l4proto {{ tcp, udp }} th dport {{ {', '.join(map(str, ports))} }}"
    lan.switch.nft(
        "table ip forwarded {",
        "chain inward { type nat hook prerouting priority dstnat - 1",
        f"ip daddr != {lan.network}.0/24 fib daddr type local {packets} dnat to {host.address}",
        "}",
        "chain hairpin { type nat hook postrouting priority srcnat - 1",
        f"ip saddr {lan.network}.0/24 ct status dnat masquerade",
        "}",
        "}",
        "insert rule ip home forwarding ct status dnat accept",
    )


class Home:
    """A host behind a gateway, on the Internet with delay."""

    def __init__(self, internet: Internet, kind: str, is_recorded: bool = True) -> None:
        self.internet, self.kind, self.gateway = internet, kind, Space()
        self.has_ipv6 = kind.startswith("ipv6")
        # The public addresses that it has had, the present ones last.
        self.addresses: list[str] = []
        self.line = internet.connect(self.gateway, is_recorded)
        self.lan = behind_nat(self.gateway, kind)
        self.gateway.nft(rules("ipv6"))
        self.gateway.set({"netfilter/nf_conntrack_udp_timeout": 30, "netfilter/nf_conntrack_udp_timeout_stream": 120})
        self.host = self.lan.plug(Space()) if kind == "ipv6-only" else self.lan.host()
        self.renumber()

    def renumber(self) -> None:
        """The provider gives it new addresses. The gateway forgets its mappings with the old one."""
        for old in self.addresses:
            self.internet.routes.pop(packed(old), None)
        v4, v6 = self.internet.networks()
        self.public = f"{v4}1"
        new = [self.public]
        self.gateway.ip("addr flush dev wan scope global", f"addr add {v4}1 dev wan", "route replace default dev wan")
        if self.has_ipv6:
            new.append(f"{v6}:2")
            flush = "addr flush to 2001:db8::/32 dev"
            self.gateway.ip(f"{flush} lan", f"addr add {v6}:1/64 dev lan nodad", "route replace ::/0 dev wan")
            self.host.ip(f"{flush} eth0", f"addr add {v6}:2/64 dev eth0 nodad", f"route replace ::/0 via {v6}:1")
        self.addresses += new
        self.internet.routes.update({packed(ip): self.line for ip in new})

    def close(self) -> None:
        self.internet.disconnect(self.line)
        self.host.close()
        self.gateway.close()

    def verify(self) -> None:
        """Fails unless it behaves as its name says, towards three servers of the backbone."""
        found = self.behaviour("0.0.0.0", [v4 for v4, _ in self.internet.reflectors])
        expect(found == KINDS[self.kind][1], f"the lab's {self.kind} NAT is none: {found}")
        if self.has_ipv6:
            found = self.behaviour("::", [v6 for _, v6 in self.internet.reflectors])
            expect(found == RESTRICTED, f"the lab's IPv6 firewall is none: {found}")
        self.line.sent.clear()

    def behaviour(self, wildcard: str, reflectors: list[str]) -> Behaviour | None:
        """Packets keep their order, so one that has not come before a later one is lost."""
        with contextlib.ExitStack() as stack:
            inside = stack.enter_context(self.host.udp(wildcard))
            asked, second, stranger, beside = (
                stack.enter_context(self.internet.backbone.udp(ip)) for ip in [*reflectors, reflectors[0]]
            )
            is_v6 = wildcard == "::"
            ttl = (socket.IPPROTO_IPV6, socket.IPV6_UNICAST_HOPS) if is_v6 else (socket.IPPROTO_IP, socket.IP_TTL)
            asked.settimeout(10 if is_v6 or KINDS[self.kind][1] else 1)
            try:
                for hops, text in ((HOPS + 1, b"dies"), (64, b"arrives")):
                    inside.setsockopt(*ttl, hops)
                    inside.sendto(text, asked.getsockname())
                inside.sendto(b"arrives", second.getsockname())
                text, mapped = asked.recvfrom(16)
            except OSError as error:
                expect(not is_v6 and not KINDS[self.kind][1], f"nothing gets out of the lab's {self.kind}: {error}")
                return None
            expect(text == b"arrives", "a packet with a low TTL crossed the lab's Internet")
            has_one_port = second.recvfrom(16)[1] == mapped
            for sender, text in ((stranger, b"host"), (beside, b"port"), (asked, b"answer")):
                sender.sendto(text, mapped)
            admits = {text.decode() for text in iter(lambda: inside.recv(16), b"answer")}
            inside.sendto(b"late", stranger.getsockname())
            return Behaviour(has_one_port, admits, stranger.recvfrom(16)[1] == mapped)
