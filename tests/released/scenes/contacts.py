"""Pairing, contacts and their rights, and the mainline DHT in which they meet."""

import json
import socket
import subprocess

from dht import OPTIONS, Dht
from facts import Facts
from pylab.checks import until
from sandbox import PATIENCE, Node, Warren, connect, control, pair
from scenes.servers import METRICS, note_metrics, request


def pairing(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren)
    facts.answer(bob, "pair", "mistyped", code="0000-0000-0000-0001")
    facts.answer(ada, "pair", wait=1)
    facts.event(ada, "pairing_failed")
    ada.ok("pair")
    facts.answer(ada, "pair", cancel=True)
    code = facts.answer(ada, "pair", name="laptop", allow="7000,files", room="family", wait=600)["code"]
    facts.answer(bob, "pair", code=code, name="pi")
    facts.event(ada, "paired", name="laptop")
    facts.event(bob, "paired", name="pi")
    facts.answer(ada, "contacts")
    facts.answer(ada, "whois", nick="laptop")
    facts.answer(ada, "whois", "of nobody", nick="nobody")
    facts.answer(ada, "allow", peer="laptop", rights="operator 53/udp")
    facts.answer(ada, "allow", "to a room", peer="room family", rights="22")
    facts.answer(ada, "allow", "to nobody", peer="nobody", rights="22")
    facts.answer(ada, "allow")
    facts.answer(ada, "disallow", peer="laptop", rights="53/udp")
    facts.answer(ada, "contacts", action="rename", peer="laptop", name="desk")
    rights = next(peer["rights"] for peer in ada.ok("contacts")["peers"] if peer.get("name") == "desk")
    facts.note("rights of a contact", json.dumps(rights, separators=(" ", ":")))

    with socket.create_server(("127.0.0.1", 7000)) as server:
        server.settimeout(PATIENCE)
        warren.spawn("forward", "--control", "bob.sock", "7003", "pi:7000", stdout=subprocess.DEVNULL)
        with connect(7003) as client, server.accept()[0] as far:
            far.sendall(b"bytes arrive\n")
            facts.note("forward PORT CONTACT:PORT", client.makefile().readline().strip())
    asked = ["contacts", "allow", "allow desk 22", "allow --undo desk 22", "allow desk dancing", "allow nobody 22"]
    asked += ["contacts rename desk laptop", "contacts remove nobody", "pair --wait 1", "pair 0000-0000-0000-0001"]
    for words in asked:
        subcommand, *rest = words.split()
        facts.note(f"exit after {words}", warren.run(subcommand, "--control", "ada.sock", *rest).returncode)
    facts.answer(ada, "disallow", peer="laptop")
    facts.answer(ada, "contacts", action="remove", peer="laptop")
    guest = warren.run("pair", "--control", "bob.sock", control("ada").ok("pair")["code"])
    facts.note("exit after pair CODE", guest.returncode)


def pairing_options(warren: Warren, facts: Facts) -> None:
    """The answer to `pair` has the options with which a machine in another network finds this node."""
    Dht()
    ada = Node(warren, "ada", "--no-ipv6", *OPTIONS)
    until("a public address", lambda: any("/ip4/11." in addr for addr in ada.ok("whoami")["listening"]))
    facts.answer(ada, "pair", "with a public address")


def mainline(warren: Warren, facts: Facts) -> None:
    Dht()
    ada = Node(warren, "ada", "--no-ipv6", "--metrics", f"127.0.0.1:{METRICS}", *OPTIONS)
    facts.answer(ada, "mainline")
    ada.ok("invite", room="family", role="member")
    until("answers of the DHT", lambda: ada.ok("status").get("mainlineNodes"))
    status = {name: value for name, value in ada.ok("status").items() if name.startswith("mainline")}
    facts.fields("command status() with the DHT", status, "mainlineExternal mainlineRandomPorts")
    lines = request(METRICS, "/metrics")[1].splitlines()
    note_metrics(facts, "\n".join(line for line in lines if "warren_mainline_" in line))
    for state in "off", "on":
        facts.answer(ada, "mainline", state, state=state)
        facts.note("exit after ctl mainline", warren.run("ctl", "--control", "ada.sock", "mainline", state).returncode)
    facts.answer(Node(warren, "bob", "--no-ipv6"), "mainline", "before an answer")
