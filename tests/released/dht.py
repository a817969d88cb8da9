"""A mainline DHT inside the sandbox, whose nodes answer every query and keep no value."""

import re
import select
import socket
import threading

from sandbox import shell

# Nodes count only at public addresses, and one for each network. The first one is the host.
ADDRESSES = [(f"11.{number}.0.1", 6881) for number in range(1, 25)]
OPTIONS = ["--mainline-node", "11.1.0.1:6881"]


def node_id(number: int) -> bytes:
    return bytes([number * 256 // len(ADDRESSES)]) * 20


def packed(address: tuple[str, int]) -> bytes:
    return socket.inet_aton(address[0]) + address[1].to_bytes(2)


class Dht:
    """`keys` are the public keys of the slots that were written. Without a host, only saved nodes lead into it."""

    def __init__(self, has_host: bool = True) -> None:
        shell("\n".join(f"ip addr add {ip}/32 dev lo" for ip, _ in ADDRESSES))
        self.keys: set[str] = set()
        self.sockets = [socket.socket(type=socket.SOCK_DGRAM) for _ in ADDRESSES]
        for node, address in list(zip(self.sockets, ADDRESSES, strict=True))[not has_host :]:
            node.bind(address)
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self) -> None:
        while True:
            for node in select.select(self.sockets, [], [])[0]:
                query, sender = node.recvfrom(2048)
                if transaction := re.search(rb"2:roi1e(1:t4:.{4})", query, re.DOTALL):
                    node.sendto(self._answer(self.sockets.index(node), query, sender, transaction[1]), sender)

    def _answer(self, own: int, query: bytes, sender: tuple[str, int], transaction: bytes) -> bytes:
        if key := re.match(rb"d1:ad2:id20:.{20}1:k32:(.{32})", query, re.DOTALL):
            self.keys.add(key[1].hex())
        others = [1 + (own + 3 * step) % (len(ADDRESSES) - 1) for step in range(8)]
        nodes = b"".join(node_id(other) + packed(ADDRESSES[other]) for other in others)
        body = b"2:id20:%b5:nodes%d:%b5:token1:t" % (node_id(own), len(nodes), nodes)
        return b"d2:ip6:%b1:rd%be%b1:y1:re" % (packed(sender), body, transaction)
