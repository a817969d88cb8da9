"""An Internet without delay, on which a host can take millions of addresses in turn."""

import itertools

from internet import Space

# Both ends of a cable have it, so that no address needs a neighbour's entry.
HARDWARE = "02:00:00:00:00:01"


class Host:
    """A namespace with one public address. Packets to its former ones are lost."""

    def __init__(self, backbone: Space, number: int) -> None:
        self.space, self.octet, self.moves = Space(), 20 + number, itertools.count()
        self.space.set({"ipv6/conf/default/disable_ipv6": 1, "ipv4/ip_forward": 0})
        backbone.ip(
            f"link add to{number} address {HARDWARE} type veth peer wan address {HARDWARE} netns {self.space.path}",
            f"link set to{number} arp off up",
            f"route add {self.octet}.0.0.0/8 dev to{number}",
        )
        self.space.ip("link set lo up", "link set wan arp off up")
        self.move()

    def move(self) -> None:
        """Takes an address in another network."""
        high, low = divmod(next(self.moves) % 65536, 256)
        self.ip = f"{self.octet}.{low}.{high}.1"
        self.space.ip("addr flush dev wan", f"addr add {self.ip}/32 dev wan", "route replace default dev wan")


def hosts(count: int) -> list[Host]:
    backbone = Space()
    backbone.set({"ipv4/ip_forward": 1})
    return [Host(backbone, number) for number in range(count)]
