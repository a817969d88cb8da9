"""Addresses, NAT, reachability and relays.

relay 11.0.1.1 ══╗
  ada 11.0.2.1 ══╬══ this namespace, which routes
  bob 11.0.3.1 ══╝
"""

import json

from facts import Facts
from pylab.checks import until
from sandbox import Node, Warren, shell
from scenes.servers import note_metrics, request

RELAY_TCP, RELAY_QUIC = "/ip4/11.0.1.1/tcp/4001", "/ip4/11.0.1.1/udp/4001/quic-v1"
METRICS = ["--metrics", "0.0.0.0:9464"]


def internet(warren: Warren, *options: str) -> Node:
    """Makes the machines, and starts the relay with further options."""
    make_machines()
    return Node(warren, "relay", "--no-ipv6", *METRICS, *options, subcommand="relay", host="relay")


def make_machines() -> None:
    shell("echo 1 >/proc/sys/net/ipv4/ip_forward")
    for number, name in enumerate(["relay", "ada", "bob"], 1):
        shell(f"""
            ip netns add {name}
            ip link add {name} type veth peer name eth0 netns {name}
            ip addr add 11.0.{number}.254/24 dev {name}; ip link set {name} up
            ip -n {name} addr add 11.0.{number}.1/24 dev eth0; ip -n {name} link set eth0 up
            ip -n {name} link set lo up; ip -n {name} route add default via 11.0.{number}.254
        """)


def nat(warren: Warren, facts: Facts) -> None:
    relay = internet(warren)
    ada = Node(warren, "ada", "--no-ipv6", "--bootstrap", f"{RELAY_QUIC}/p2p/{relay.id}", *METRICS, host="ada")
    facts.event(ada, "nat", mapping="none", open_to_chance="filtering")
    facts.event(ada, "reachability", verdict="reachable")
    facts.answer(ada, "nat", open_to_chance="filtering")
    facts.answer(ada, "status", "with a bootstrap peer", open_to_chance="noWebTransport")
    for host in "11.0.1.1", "11.0.2.1":
        note_metrics(facts, request(9464, "/metrics", host=host)[1], open_to_chance="filtering")
    report = warren.run("nat", "--json", "--relay", RELAY_QUIC, host="bob")
    facts.note("exit after nat", report.returncode)
    facts.fields("nat --json", json.loads(report.stdout), open_to_chance="filtering")
    shell("ip -n ada addr add 11.0.2.2/24 dev eth0")
    added = ada.wait("a new address", lambda event: event["event"] == "listening" and "11.0.2.2" in event["addr"])
    facts.fields("event listening", added)
    shell("ip -n ada addr del 11.0.2.2/24 dev eth0")
    facts.event(ada, "listening_stopped", addr=added["addr"])


def relayed(warren: Warren, facts: Facts) -> None:
    relay = internet(warren)
    apart = "ip rule {} from 11.0.2.0/23 to 11.0.2.0/23 prohibit"
    shell(apart.format("add"))
    via, options = f"{RELAY_TCP}/p2p/{relay.id}", ["--no-ipv6", "--tcp-only"]
    ada = Node(warren, "ada", *options, "--relay", via, "--listen", "/ip4/127.0.0.1/tcp/0", host="ada")
    bob = Node(warren, "bob", *options, "--listen", "/ip4/11.0.3.1/tcp/4001", host="bob")
    until("a reservation", lambda: ada.ok("nat")["relays"])
    facts.answer(ada, "nat", "at a relay", open_to_chance="verdict nats")
    facts.answer(bob, "connect", "through a relay", addr=f"{via}/p2p-circuit/p2p/{ada.id}")
    facts.event(bob, "peer_connected", peerId=ada.id)
    shell(apart.format("del"))
    ada.ok("connect", addr="/ip4/11.0.3.1/tcp/4001")
    facts.event(bob, "peer_path", peerId=ada.id)
