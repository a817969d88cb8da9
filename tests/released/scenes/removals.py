"""Ending access: `remove` without a room, commands that would end their own session, and `leave`."""

import json
import socket

from facts import Facts
from pylab.checks import until
from sandbox import PATIENCE, Node, Warren, at, pair
from scenes.conversation import note_exits
from scenes.members import HEARD, admit
from scenes.tunnels import upgrade


def make_contacts(ada: Node, other: Node, name: str) -> None:
    other.ok("pair", code=ada.ok("pair", name=name)["code"], name="ada")
    ada.event("paired", name=name)
    other.event("paired")


def removal_from_node(warren: Warren, facts: Facts) -> None:
    ruled = warren.peer_id("ruled")
    ada, bob = pair(warren, ada=["--allow-forward", f"22 from {ruled}"])
    admit(ada, bob, "bob/pc")
    make_contacts(ada, bob, "desk")
    for owner, peer in (ada, "desk"), (bob, "ada"):
        owner.ok("allow", peer=peer, rights="22", validFor="1d")
    ada.ok("allow", peer="desk", rights="80", validFor="1s")
    until("the expiry", lambda: any(peer.get("expired") for peer in ada.ok("contacts")["peers"]))
    facts.answer(ada, "contacts", "with an expired permission")

    def access_with_both_sides() -> list[dict[str, object]]:
        return [entry for entry in ada.ok("devices", ask=True)["access"] if entry.get("there")]

    facts.fields("command devices(ask)", {"access": until("the answer of bob", access_with_both_sides)}, "version")
    facts.answer(ada, "remove", "of a member and contact", nick="desk", open_to_chance=f"{HEARD} backlog version")

    cy = Node(warren, "cy", "--listen", at(0), "--bootstrap", at(4101))
    cy.event("peer_connected")
    make_contacts(ada, cy, "phone")
    facts.answer(ada, "remove", "of a contact in no room", nick="phone", open_to_chance=HEARD)
    facts.answer(ada, "remove", "of a peer with a configured permission", peerId=ruled)
    facts.note(
        "exit after remove of a configured peer", warren.run("remove", "--control", "ada.sock", ruled).returncode
    )

    ada.ok("allow", peer=cy.id, rights="192.168.1.0/24")
    done = warren.run("allow", "--control", "ada.sock", "--undo", cy.id, "192.168.1.20")
    facts.note("exit after allow --undo of an address that a subnet covers", done.returncode)
    ada.ok("invite", room="family", role="keeper")
    facts.answer(ada, "revoke", "beside a keeper's invitation", room="family")


def own_session(warren: Warren, facts: Facts) -> None:
    """bob logs in to a server at ada, which knows the login by its two ports."""
    ada, bob = pair(warren)
    ada.ok("allow", peer=bob.id, rights="7000")
    with socket.create_server(("127.0.0.1", 7000)) as server:
        server.settimeout(PATIENCE)
        with upgrade(facts, "bob", "open", peer=ada.id, service="7000") as client:
            far, (_, port) = server.accept()
            far.sendall(b"\n")
            client.recv(1)
            login = {"loginFrom": port, "loginTo": 7000}
            facts.answer(ada, "check_stop")
            facts.answer(ada, "check_stop", **login)
            facts.answer(ada, "disallow", peer=bob.id, **login)
            inside = warren.with_variables(SSH_CONNECTION=f"127.0.0.1 {port} 127.0.0.1 7000")
            for words in ["quit"], ["allow", "--undo", bob.id], ["allow", "--undo", "--yes", bob.id]:
                done = inside.run(*words, "--control", "ada.sock")
                facts.note(f"exit after {' '.join(words).replace(bob.id, 'PEER')}, inside that login", done.returncode)
            far.close()


def leaving(warren: Warren, facts: Facts) -> None:
    ada = Node(warren, "ada", "--room", "den", "--room", "attic", "--history", "history", "--listen", at(0))
    for room in "den", "attic":
        ada.ok("send", room=room, text="only here", queue=True)
    facts.answer(ada, "leave", "with a queue on disk", room="den")
    done = warren.run("history", "--control", "ada.sock", "--json", "den")
    facts.note("history of a room that was left", *(message["text"] for message in json.loads(done.stdout)["messages"]))
    facts.answer(ada, "leave", "with a queue", room="attic", delete=True)
    note_exits(warren, facts, "search --room den only", "leave --delete den")
