"""The path to a peer: `ping`, the progress of a transfer, a family's relay, and a relay that throttles.

The scenes with a relay use the machines of `networks`.
"""

import json
import os
import socket
import time
from pathlib import Path

from facts import Facts
from pylab.checks import beside, until
from pylab.nodes import Json
from sandbox import FOLDER, PATIENCE, Node, Warren, at, connect, pair, shell
from scenes.conversation import note_exits
from scenes.members import admit
from scenes.networks import RELAY_QUIC, RELAY_TCP, internet, make_machines

TCP_ONLY = ["--no-ipv6", "--tcp-only"]
MIB = 1 << 20

# The rate of the slow link, in bytes per second.
SLOW_RATE = MIB


def ping(warren: Warren, facts: Facts) -> None:
    ada, _ = pair(warren)
    facts.note("transport of ping", facts.answer(ada, "ping", nick="bob")["transport"])
    quic = "/ip4/127.0.0.1/udp/4103/quic-v1"
    cy = Node(warren, "cy", "--room", "attic", "--quic-only", "--listen", quic)
    dan = Node(warren, "dan", "--room", "cellar", "--quic-only", "--bootstrap", f"{quic}/p2p/{cy.id}")
    dan.event("peer_connected", peerId=cy.id)
    facts.note("transport of ping", facts.answer(dan, "ping", peerId=cy.id, open_to_chance="nick")["transport"])

    absent = warren.peer_id("absent")
    facts.answer(ada, "ping", "of an absent peer", peerId=absent, timeoutMs=100)
    facts.answer(ada, "ping", "with too long a timeout", nick="bob", timeoutMs=120_001)
    facts.answer(ada, "ping", "of nobody", nick="nobody")
    note_exits(warren, facts, "ping bob", "ping --count 1 bob", "ping --count 0 bob", "ping nobody")
    command = ["ping", "--control", "ada.sock"]
    facts.note("exit after ping of an absent peer", warren.run(*command, "--timeout", "1", absent).returncode)
    facts.fields("ping --json", json.loads(warren.run(*command, "--json", "bob").stdout))


def start_slow_link(port: int, target_port: int) -> None:
    """Forwards one TCP connection from `port` to `target_port`, at no more than `SLOW_RATE`."""

    def copy(source: socket.socket, sink: socket.socket) -> None:
        while data := source.recv(SLOW_RATE // 16):
            sink.sendall(data)
            time.sleep(len(data) / SLOW_RATE)

    def forward(server: socket.socket) -> None:
        client = server.accept()[0]
        target = connect(target_port)
        beside(copy, target, client)
        copy(client, target)

    beside(forward, socket.create_server(("127.0.0.1", port)))


def send_film(sender: Node, receiver: Node, size: int) -> None:
    Path("film").write_bytes(bytes(size))
    sender.ok("send_file", peerId=receiver.id, path=str(FOLDER / "film"))


def running_transfer(node: Node, field: str) -> Json:
    """Waits until the answer to `files` has a transfer with this field, and returns that transfer."""

    def find() -> Json | None:
        return next((transfer for transfer in node.ok("files")["files"] if field in transfer), None)

    return until(f"a transfer with {field}", find)


def progress(warren: Warren, facts: Facts) -> None:
    """A transfer has a rate only after some time, so the slow link keeps it running on any machine."""
    options = ["--room", "den", "--no-discovery"]
    ada = Node(warren, "ada", *options, "--listen", at(4101), "--accept-files", f"from {warren.peer_id('bob')}")
    start_slow_link(4201, 4101)
    bob = Node(warren, "bob", *options, "--listen", at(0), "--bootstrap", f"{at(4201)}/p2p/{ada.id}")
    ada.meets(bob, "den")
    send_film(bob, ada, 32 * SLOW_RATE)
    for node in ada, bob:
        event = node.wait("a rate", lambda event: event["event"] == "file_progress" and "secondsLeft" in event)
        facts.fields("event file_progress, with a rate", event)
    facts.fields("running transfer in the answer to files", running_transfer(ada, "secondsLeft"))


def separate_homes() -> None:
    """Lets ada and bob reach only the relay."""
    shell("ip rule add from 11.0.2.0/23 to 11.0.2.0/23 prohibit")


def connect_through(relay: Node, ada: Node, bob: Node) -> None:
    until("a reservation", lambda: ada.ok("nat")["relays"])
    bob.ok("connect", addr=f"{RELAY_TCP}/p2p/{relay.id}/p2p-circuit/p2p/{ada.id}")
    bob.event("peer_connected", peerId=ada.id)


def family_relay(warren: Warren, facts: Facts) -> None:
    make_machines()
    separate_homes()
    addresses = ["--listen", RELAY_TCP, "--listen", RELAY_QUIC, "--external", RELAY_TCP, "--external", RELAY_QUIC]
    relay = Node(warren, "relay", "--no-ipv6", "--relay-members", *addresses, host="relay")
    via = f"{RELAY_TCP}/p2p/{relay.id}"
    options = [*TCP_ONLY, "--listen", at(0), "--bootstrap", via, "--relay", via]
    ada = Node(warren, "ada", *options, host="ada")
    bob = Node(warren, "bob", *options, host="bob")
    admit(relay, ada, "ada/pc")
    admit(relay, bob, "bob/pc")
    connect_through(relay, ada, bob)
    ada.meets(bob, "family")
    # The value of `reason` depends on the age of the connection, so only its type is noted.
    facts.answer(bob, "ping", "through a relay with --relay-members", peerId=ada.id)
    facts.note("type of the STUN response with --relay-members", ask_stun())


def ask_stun() -> str:
    """Sends a binding request (RFC 8489) to the relay, and returns the type of the response."""
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(PATIENCE)
        client.sendto(bytes.fromhex("0001 0000 2112a442") + os.urandom(12), ("11.0.1.1", 4001))
        return f"0x{client.recv(1024)[:2].hex()}"


def throttling(warren: Warren, facts: Facts) -> None:
    relay = internet(warren, "--network-mib", "1")
    separate_homes()
    options = [*TCP_ONLY, "--listen", at(0)]
    receiving = ["--relay", f"{RELAY_TCP}/p2p/{relay.id}", "--accept-files", f"from {warren.peer_id('bob')}"]
    ada = Node(warren, "ada", *options, *receiving, host="ada")
    bob = Node(warren, "bob", *options, host="bob")
    connect_through(relay, ada, bob)
    send_film(bob, ada, 8 * MIB)
    for node, place in (relay, "the relay"), (ada, "an end"), (bob, "an end"):
        fault = throttling_fault(node)
        facts.fields(f"fault of throttling at {place}", fault)
        facts.note(f"subject of the fault of throttling at {place}", fault["subject"].replace(relay.id, "PEER"))
    facts.fields("connection of a relayed transfer", running_transfer(bob, "connection")["connection"], "nick")
    peer = until("the throttling in peers", lambda: (peer := bob.peers()[ada.id]).get("throttled") and peer)
    facts.fields("throttled peer in the answer to peers", {"throttled": peer["throttled"]})


def throttling_fault(node: Node) -> Json:
    def find() -> Json | None:
        return next((fault for fault in node.ok("status").get("faults", []) if fault["kind"] == "over_budget"), None)

    return until(f"the fault over_budget at {node.name}", find)
