"""Commands that have not done what was asked. Since 0.6, they exit with 1."""

import subprocess

from facts import Facts
from pylab.checks import until
from sandbox import Node, Warren, at, pair
from scenes.members import admit, names


def unreached_results(warren: Warren, facts: Facts) -> None:
    def note_exit(case: str, node: Node, command: str, *words: str, given: str = "") -> None:
        done = warren.run(command, "--control", f"{node.name}.sock", *words, given=given)
        facts.note(f"exit after {case}", done.returncode)

    def invite_guest(name: str, role: str) -> Node:
        invitation = ada.ok("invite", room="family", role=role)["invitation"]
        return Node(warren, name, "--nick", name, "--room", invitation, "--listen", at(0), "--bootstrap", at(4101))

    friend = warren.peer_id("friend")
    ada, bob = pair(warren, ada=["--allow-forward", f"22 from {friend}"])
    note_exit("allow --undo of a configured permission", ada, "allow", "--undo", friend)
    facts.answer(ada, "disallow", "of a configured permission", peer=friend)

    admit(ada, bob, "bob/pc")
    revoked = ada.ok("invite", room="family", role="owner")["invitation"]
    ada.ok("revoke_invitation", invitation=revoked)
    # A roster with the new name also has the revocation, which came first.
    ada.ok("rename", room="family", peerId=bob.id, name="bob/desk")
    until("the latest roster", lambda: "bob/desk" in names(bob))
    note_exit("join with a revoked invitation to a further role", bob, "join", revoked)

    keeper = invite_guest("keeper", "keeper")
    kept = until("the kept room", lambda: [room for room in keeper.rooms().values() if room.get("role") == "keeper"])
    note_exit("allow for a room at its keeper", keeper, "allow", f"room {kept[0]['room']}", "22")

    pod = invite_guest("pod", "ephemeral")
    ada.meets(pod, "family")
    note_exit("rename of an ephemeral member", ada, "rename", pod.id, "cy/pc")
    code = ada.ok("recovery_code", room="family")["code"]
    note_exit("recover --keep of an ephemeral member", ada, "recover", "family", "--yes", "--keep", pod.id, given=code)


def late_response(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren)
    serve = ["serve", "--control", "bob.sock", "nap", "--from", ada.id, "--", "xargs", "sleep"]
    warren.spawn(*serve, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    ask = ["ask", "--control", "ada.sock", bob.id, "nap"]
    until("the service", lambda: warren.run(*ask, given="0").returncode == 0)
    done = warren.run(*ask, "--timeout", "1", given="600")
    facts.note("exit after ask, if the peer does not answer in time", done.returncode)
