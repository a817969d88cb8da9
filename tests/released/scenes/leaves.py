"""A hub and its leaves: enrolment, lines in both directions, and what an operator asks."""

import json

from facts import Facts
from pylab.checks import until
from sandbox import Node, Warren, at
from scenes.conversation import note_exits
from scenes.members import HEARD
from scenes.servers import METRICS, note_metrics, request

# What a hub knows of a leaf depends on the latest acknowledgement.
ACKNOWLEDGED = f"{HEARD} awaitsCommands"


def fleet(warren: Warren, facts: Facts) -> None:
    options = ["--history", "history", "--fleet", "room plant", "--metrics", f"127.0.0.1:{METRICS}"]
    hub = Node(warren, "ada", "--nick", "ada", "--listen", at(4101), "--external", at(4101), *options)
    invitation = facts.answer(hub, "invite", room="plant", role="leaf", once=True, **{"as": "sensor"})["invitation"]
    board = ["--room", invitation, "--listen", at(0), "--operator", "hub"]
    leaf = Node(warren, "cellar", "--nick", "cellar", *board)
    facts.answer(leaf, "send", "at a leaf", room="plant", subject="cellar/temp", text="4.5", queue=True)
    facts.fields("event data, from a leaf", hub.event("data", device="cellar"), "history")
    facts.answer(leaf, "send", "outside a leaf's name", room="plant", subject="attic/temp", text="4.5")
    for subject in "to/cellar/valve", "all/config":
        hub.ok("send", room="plant", subject=subject, text="on", retain=True)
        facts.note("subjects that reach a leaf", leaf.event("data", subject=subject)["subject"])
    value = "plant/all/config"
    until("the rollout", lambda: any(device.get("hasValue") for device in hub.ok("rollout", value=value)["devices"]))
    facts.answer(hub, "rollout", value=value, open_to_chance=ACKNOWLEDGED)
    answers = warren.run("rooms", "--control", "ada.sock", "--all", "--json").stdout
    facts.note("fields of a command with --all", *(key for line in answers.splitlines() for key in json.loads(line)))
    note_exits(warren, facts, f"rollout {value}", "status --all", "ask --all nothing", "approve nobody")
    note_exits(warren, facts, f"rollout --wait 60 {value}")
    Node(warren, "attic", "--nick", "attic", *board)
    until("a board that waits", lambda: hub.ok("members", room="plant").get("waiting"))
    facts.answer(hub, "members", "at a hub", room="plant", open_to_chance=ACKNOWLEDGED)
    lines = request(METRICS, "/metrics")[1].splitlines()
    of_leaves = [line for line in lines if "warren_device_" in line or "warren_leaves_" in line]
    note_metrics(facts, "\n".join(of_leaves), open_to_chance="peer")
    facts.answer(hub, "approve", room="plant", nick="attic", open_to_chance=ACKNOWLEDGED)
    facts.answer(hub, "remove", room="plant", nick="cellar", keepInvitation=True, open_to_chance=ACKNOWLEDGED)
