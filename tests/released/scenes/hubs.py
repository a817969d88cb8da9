"""Managing leaves at their hub: listing, naming, renaming and replacing them."""

from pathlib import Path

from facts import Facts
from pylab.checks import until
from sandbox import Node, Warren, at, control
from scenes.conversation import note_exits
from scenes.jobs import REPORTED, await_device
from scenes.leaves import ACKNOWLEDGED
from scenes.tunnels import upgrade


def start_hub(warren: Warren, *options: str) -> tuple[Node, str]:
    """Starts ada as the hub of the room `plant`. Returns the hub, and an invitation for the group `sensor`."""
    addresses = ["--listen", at(4101), "--external", at(4101)]
    hub = Node(warren, "ada", "--nick", "ada", "--history", "history", *addresses, *options)
    return hub, hub.ok("invite", room="plant", role="leaf", **{"as": "sensor"})["invitation"]


def add_leaf(warren: Warren, hub: Node, invitation: str, name: str, *options: str) -> Node:
    """Starts a leaf, and waits until both ends have the link."""
    leaf = Node(warren, name, "--nick", name, "--room", invitation, "--listen", at(0), *options)
    await_device(hub, leaf, online=True)
    await_device(leaf, hub, online=True)
    return leaf


def add_twin(warren: Warren, hub: Node, invitation: str, name: str, nick: str) -> Node:
    """Starts a device with the nickname of an existing leaf, and waits until it needs approval."""
    twin = Node(warren, name, "--nick", nick, "--room", invitation, "--listen", at(0))
    await_device(hub, twin, waiting=True)
    return twin


def devices(warren: Warren, facts: Facts) -> None:
    """Notes how a leaf appears in answers, and that its name stands for a peer."""
    hub, invitation = start_hub(warren)
    leaf = add_leaf(warren, hub, invitation, "cellar", "--operator", "hub", "--skipped", "a wrong setting")
    until("the leaf's fault", lambda: await_device(hub, leaf)["faults"])
    facts.fields("device that is a leaf", await_device(hub, leaf), "lastSeenMs")
    facts.fields("device that is this node", await_device(hub, hub), "lastSeenMs")
    # A leaf has no roster, so the role that it reports for its hub is no promise.
    facts.fields("device that is the hub", await_device(leaf, hub), f"{REPORTED} role")
    facts.answer(hub, "devices", room="plant", open_to_chance="devices")
    facts.answer(hub, "devices", "of an unknown room", room="nowhere")
    facts.answer(hub, "rooms", "at a hub")
    facts.answer(leaf, "rooms", "at a leaf")

    for name in "cellar", "sensor/cellar":
        facts.note(f"whois {name} finds the leaf", hub.ok("whois", nick=name)["peerId"] == leaf.id)
    upgrade(facts, "ada", "resolve", "of a leaf", peer="cellar").close()
    facts.answer(hub, "allow", "to a leaf", peer="cellar", rights="22")
    note_exits(warren, facts, "devices", "devices --room plant", "devices nowhere")
    note_exits(warren, facts, "ping cellar", "status --peer cellar", "msg cellar hello")

    cases = {"to a leaf": "to/cellar/valve", "to an unknown leaf": "to/attic/valve", "to no leaf": "notes"}
    for case, subject in cases.items():
        facts.answer(control("ada"), "visit", case, room="plant", subject=subject, sendOnly=True)
    note_exits(warren, facts, "pub plant/to/attic/valve on")
    leaf.ok("send", room="plant", subject="cellar/temp", text="4.5", queue=True)
    hub.event("data", device="cellar")
    facts.answer(hub, "history", "of a leaf", room="plant", subject="cellar/#", open_to_chance="history")


def renaming(warren: Warren, facts: Facts) -> None:
    hub, invitation = start_hub(warren)
    leaf = add_leaf(warren, hub, invitation, "stock")
    hub.ok("allow", peer="stock", rights="22")
    facts.answer(hub, "rename", "of a leaf", room="plant", nick="stock", name="orchard", open_to_chance=ACKNOWLEDGED)
    await_device(leaf, leaf, name="orchard")
    leaf.ok("send", room="plant", subject="orchard/temp", text="4.5", queue=True)
    facts.note("device of a renamed leaf", hub.event("data", subject="orchard/temp")["device"])
    facts.answer(leaf, "send", "under a leaf's former name", room="plant", subject="stock/temp", text="4.5", queue=True)
    note_exits(warren, facts, "rename orchard garden/shed", "rename shed all")
    facts.note("group of a renamed leaf", await_device(hub, leaf, name="shed")["group"])
    hub.ok("allow", peer="shed", rights="22")
    facts.answer(hub, "remove", "of a leaf with a permission", room="plant", nick="shed", open_to_chance="removed")


def replacement(warren: Warren, facts: Facts) -> None:
    hub, invitation = start_hub(warren)
    add_leaf(warren, hub, invitation, "cellar")
    second = add_twin(warren, hub, invitation, "second", "cellar")
    facts.fields("device that waits for approval", await_device(hub, second), f"{REPORTED} online path faults")
    facts.fields("command status() with a waiting leaf", {"waitingLeaves": hub.ok("status")["waitingLeaves"]})
    facts.answer(hub, "approve", "while the leaf is online", room="plant", nick="cellar")
    note_exits(warren, facts, "approve cellar", "approve --force cellar")
    second.stop()

    third = add_twin(warren, hub, invitation, "third", "cellar")
    hub.ok("send", room="plant", subject="to/cellar/valve", text="on", queue=True)
    facts.answer(hub, "approve", room="plant", peerId=third.id, force=True, open_to_chance=ACKNOWLEDGED)


def leaf_refusals(warren: Warren, facts: Facts) -> None:
    """Notes how commands fail at a leaf, and at a device that its hub refuses."""
    hub, invitation = start_hub(warren)
    add_leaf(warren, hub, invitation, "cellar")
    facts.note("exit after nick at a leaf", warren.run("nick", "--control", "cellar.sock", "attic").returncode)
    twin = add_twin(warren, hub, invitation, "twin", "cellar")
    visitor = control(twin.name)
    until("the refusal", lambda: "warning" in visitor.ok("visit", room="plant", subject="cellar/temp"))
    facts.answer(visitor, "visit", "at a leaf that its hub refuses", room="plant", subject="cellar/temp")
    done = warren.run("up", "--nick", "cellar", "--tag", "camera", invitation)
    facts.note("exit after up, if the hub refuses the leaf", done.returncode)
    lines = Path(".config/warren/warren.conf").read_text().splitlines()
    facts.note("lines that up --tag writes", *(line for line in lines if line.startswith("tag")))
