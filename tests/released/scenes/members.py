"""The roster of a private room: names, the removal of an owner, and the recovery code."""

from facts import Facts
from pylab.checks import until
from pylab.nodes import Lines
from sandbox import Node, Warren, at, pair
from scenes.conversation import note_exits

# What a node knows of a device depends on what it has heard so far.
HEARD = "lastSeenMs nick online"


def names(node: Lines, part: str = "devices") -> list[str]:
    return sorted(device.get("name", "") for device in node.answer("members", room="family").get(part, []))


def admit(owner: Node, guest: Node, name: str, role: str = "member") -> None:
    guest.ok("join", room=owner.ok("invite", room="family", role=role, **{"as": name})["invitation"])
    until(f"{name} in both rosters", lambda: name in names(owner) and name in names(guest))
    owner.meets(guest, "family")


def roster(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren)
    facts.answer(ada, "members", "of a public room", room="den")
    admit(ada, bob, "bob/pc", "owner")
    facts.answer(ada, "invite", room="family", role="member", **{"as": "cy"})
    facts.answer(ada, "rename", room="family", peerId=ada.id, name="ada/pi", open_to_chance=HEARD)
    code = facts.answer(ada, "recovery_code", room="family", open_to_chance=HEARD)["code"]
    facts.answer(ada, "send", "of a recovery code", text=code)
    admit(ada, Node(warren, "phone", "--listen", at(0), "--bootstrap", at(4101)), "bob/phone")
    facts.answer(ada, "members", room="family")
    facts.answer(ada, "allow", "to a device", peer="bob/phone", rights="22")
    facts.answer(ada, "direct", "to a person", nick="bob", text="hello", open_to_chance="state")
    facts.answer(ada, "remove", "of an owner", room="family", nick="bob/pc", force=True, open_to_chance=HEARD)
    wish = {"room": "family", "code": code, "remove": "bob/phone", "keep": "bob/pc"}
    facts.answer(ada, "recover", **wish, preview=True, open_to_chance=HEARD)
    code = facts.answer(ada, "recover", **wish, newCode=True, force=True, open_to_chance=HEARD)["code"]
    facts.note("devices after a recovery", " ".join(names(ada)))
    for line in "recover family", "recover family --yes":
        facts.note(f"exit after {line}", warren.run(*line.split(), "--control", "ada.sock", given=code).returncode)
    note_exits(warren, facts, "members", "members den", "recovery-code family", "invite --as cy/pc family")
    note_exits(warren, facts, "ctl rename bob/pc bob/desk", "remove --room family bob", "remove --room family nobody")
    facts.answer(ada, "pair", room="family", **{"as": "dan"})
    invitation = ada.invite("attic")
    ada.stop()
    bob.ok("join", room=invitation)
    facts.answer(bob, "send", "before a member is reached", room="attic", text="early")


def limited_access(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren)
    admit(ada, bob, "bob/pc")
    once = facts.answer(ada, "invite", room="family", role="member", once=True, validFor="1y")
    facts.answer(ada, "members", "with a limited invitation", room="family", open_to_chance=f"{HEARD} backlog")
    cy = Node(warren, "cy", "--listen", at(0), "--bootstrap", at(4101))
    admit(ada, cy, "cy/pc", "owner")
    facts.event(bob, "owners_changed", added=[cy.id])
    cy.stop()
    invitation = ada.ok("invite", room="family", role="ephemeral")["invitation"]
    pod = Node(warren, "pod", "--nick", "pod", "--room", invitation, "--listen", at(0), "--bootstrap", at(4101))
    ada.meets(pod, "family")
    devices = {device["peerId"]: device for device in ada.ok("members", room="family")["devices"]}
    facts.fields("ephemeral device", devices[pod.id], f"{HEARD} backlog version")
    facts.answer(ada, "revoke_invitation", invitation=once["invitationId"], open_to_chance="devices")
    note_exits(warren, facts, "invite --once --for 1h family", "invite --ephemeral family", "revoke 00000000")
    ada.ok("allow", peer="bob/pc", rights="22")
    facts.answer(ada, "remove", "of a device with a right", room="family", nick="bob/pc", open_to_chance="removed")
