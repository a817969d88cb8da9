"""A lasting node: `up`, readiness, and the rooms that it stays out of."""

import json
from pathlib import Path

from facts import Facts
from pylab.checks import until
from sandbox import Node, Warren, at
from scenes.conversation import note_exits
from scenes.servers import METRICS, request


def up_and_down(warren: Warren, facts: Facts) -> None:
    """The sandbox hides systemd, so `up` only sets the node up."""
    done = warren.run("up", "--json", "--nick", "ada")
    facts.note("exit after up without a service manager", done.returncode)
    facts.fields("up --json", json.loads(done.stdout.splitlines()[-1]), "browsers external listening noWebTransport")
    lines = Path(".config/warren/warren.conf").read_text().splitlines()
    facts.note("lines that up writes", *(line for line in lines if line and not line.startswith("#")))
    facts.note("exit after down without a service manager", warren.run("down").returncode)


def private_service(warren: Warren, facts: Facts) -> None:
    ada = Node(warren, "ada", "--listen", at(4101))
    invitation = ada.invite("family")
    facts.answer(ada, "send", "to a lobby that nobody has named", text="secret")
    facts.note("needsRoom beside a private room", ada.ok("whoami").get("needsRoom"))
    facts.answer(ada, "follow", room="family", late=True)
    ada.stop()
    options = ["--no-public-rooms", "--metrics", f"127.0.0.1:{METRICS}", "--listen", at(4102)]
    bob = Node(warren, "bob", "--room", invitation, *options)
    facts.answer(bob, "join", "with --no-public-rooms", room="den")
    facts.note("metrics GET /readyz before the admission", request(METRICS, "/readyz")[0])
    ada = Node(warren, "ada", "--room", "den", "--listen", at(4101))
    facts.note("unjoinedRooms of status", *ada.ok("status")["unjoinedRooms"])
    ada.ok("send", room="den", text="only here", queue=True)
    facts.answer(ada, "leave", "with a queue", room="den")
    note_exits(warren, facts, "join family", "rooms", "history --room family", "nick ada", f"connect {at(4102)}")
    until("readiness", lambda: request(METRICS, "/readyz")[1].strip() == "ok")
    facts.note("metrics GET /readyz", request(METRICS, "/readyz")[0])
    ada.meets(bob, "family")
    note_exits(warren, facts, "quit --json")
    facts.note("reason of member_left after quit", bob.event("member_left")["reason"])
