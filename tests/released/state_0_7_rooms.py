"""What 0.7 stores about private rooms beyond 0.6, in the files `private-rooms` and `private-rooms.names`.

`founder` owns the rooms, and each other node is named after its situation. The numbers below are those of the protobuf
fields in `private/known.rs`.
"""

from collections.abc import Iterator
from pathlib import Path

from pylab.checks import expect, until
from pylab.nodes import Json
from sandbox import Node, Warren, at, control, mount_small_disk, stop_all
from scenes.members import admit, names
from state_0_3 import Finding
from state_0_6_leaves import protobuf_fields
from state_0_7_history import messages, retain, start

WITH_HISTORY = ["founder", "borrower", "keeper"]
NAMES = [*WITH_HISTORY, "absent", "waiting", "forgetful"]

FOUNDER, BORROWER, KEEPER = 4126, 4127, 4128

# A room's notice lists this many keys.
LISTED_KEYS = 32


def start_guest(warren: Warren, name: str, room: str, host_port: int) -> Node:
    return Node(warren, name, "--nick", name, "--room", room, "--listen", at(0), "--bootstrap", at(host_port))


def make(warren: Warren) -> Json:
    for name in WITH_HISTORY:
        mount_small_disk(name)
    founder = start(warren, "founder", "--external", at(FOUNDER), port=FOUNDER)
    known = make_recovery_code(warren, founder)
    make_names(warren, founder)
    borrower = make_borrowed_key(warren, founder)
    known |= make_keeper(warren, founder)
    make_unused_invitations(warren, founder, borrower)
    expect_fields("founder", {22})
    expect_fields("borrower", {17, 18, 21})
    expect_fields("keeper", {19})
    expect_fields("waiting", {23})
    return known


def expect_fields(name: str, expected: set[int]) -> None:
    """Fails unless a node's rooms have these fields, since a fixture without them would guard less than it seems to."""
    _, _, message = Path(name, "private-rooms").read_bytes().partition(b"\n")
    rooms = [room for number, room in protobuf_fields(message) if number == 1]
    missing = expected - {number for room in rooms for number, _ in protobuf_fields(room)}
    expect(not missing, f"the private rooms of {name} lack the fields {sorted(missing)}")


def make_recovery_code(warren: Warren, founder: Node) -> Json:
    """A script creates the room, so the node stores the recovery code (22)."""
    done = warren.run("invite", "--control", "founder.sock", "--private", "family")
    expect(done.returncode == 0, f"the invitation has failed: {done.stderr}")
    return {"recoveryKey": founder.ok("members", room="family")["recoveryKey"]}


def make_names(warren: Warren, founder: Node) -> None:
    """`founder` joins a public room, and `forgetful` deletes its only private room."""
    founder.ok("join", room="square")
    forgetful = start_guest(warren, "forgetful", founder.invite("cellar"), FOUNDER)
    founder.meets(forgetful, "cellar")
    forgetful.ok("leave", room="cellar", delete=True)
    forgetful.stop()


def make_borrowed_key(warren: Warren, founder: Node) -> Node:
    """`borrower` joins when the key of a retained message is no longer listed, so it borrows that key (21)."""
    retain(founder, "old", "under an old key")
    for _ in range(LISTED_KEYS + 1):
        founder.invite("family")
        founder.ok("revoke", room="family")
    borrower = start(warren, "borrower", "--bootstrap", at(FOUNDER), port=BORROWER)
    admit(founder, borrower, "borrower/pc")
    until("the old message", lambda: messages(borrower, "family", "old", retained=True))
    return borrower


def make_keeper(warren: Warren, founder: Node) -> Json:
    """`keeper` has a message that the ephemeral member `absent` lacks, and a list with its invitation (19)."""
    invitation = founder.ok("invite", room="family", role="ephemeral", validFor="1y")["invitation"]
    absent = start_guest(warren, "absent", invitation, FOUNDER)
    founder.meets(absent, "family")
    absent.stop()
    invitation = founder.ok("invite", room="family", role="keeper")["invitation"]
    keeper = start(warren, "keeper", "--room", invitation, port=KEEPER)
    founder.ok("send", room="family", text="for the keeper", queue=True)
    until("the keeper's history", lambda: sum(room["messages"] for room in keeper.ok("status")["histories"]) >= 2)
    (kept_room,) = keeper.rooms()
    keeper.stop()
    return {"keptRoom": kept_room}


def make_unused_invitations(warren: Warren, founder: Node, borrower: Node) -> None:
    """Two invitations for one device wait for the owner: that of a member (17, 18), and that of a newcomer (23)."""
    for_owner = founder.ok("invite", room="family", role="owner", once=True, validFor="1y")["invitation"]
    for_newcomer = founder.ok("invite", room="family", role="member", **{"as": "waiting/pc"})
    until("the invitations", lambda: for_newcomer["invitationId"] in str(borrower.ok("members", room="family")))
    founder.stop()
    borrower.ok("join", room=for_owner)
    waiting = start_guest(warren, "waiting", for_newcomer["invitation"], BORROWER)
    until("the newcomer to wait", lambda: waits_for_owner(waiting))
    stop_all(waiting, borrower)


def waits_for_owner(node: Node) -> bool:
    """Returns whether the node has reached a member, and still cannot write."""
    refusal = node.answer("send", room="family", text="early")
    return refusal.get("error") == "closed" and not refusal.get("opening")


def visitable(node: Node, *rooms: str) -> list[str]:
    """Returns those of the rooms that a script may enter without `--public`."""
    return [room for room in rooms if control(node.name).does("visit", room=room)]


def find(warren: Warren, known: Json) -> Iterator[Finding]:
    """The owner starts last, since it could make up for what the others have lost."""
    forgetful = Node(warren, "forgetful", "--room", "elsewhere", "--listen", at(0))
    yield "deleted private name", visitable(forgetful, "cellar", "unknown"), ["unknown"]
    forgetful.stop()

    keeper = start(warren, "keeper", "--room", known["keptRoom"], port=KEEPER)
    absent = start_guest(warren, "absent", "family", KEEPER)
    yield "history at a keeper", absent.event("message")["text"], "for the keeper"
    stop_all(absent, keeper)

    borrower = start(warren, "borrower", "--room", "family", port=BORROWER)
    old = until("the old message", lambda: messages(borrower, "family", "old", retained=True))
    yield "borrowed key", old, [("old", "under an old key")]

    founder = start(warren, "founder", "--room", "family", "--bootstrap", at(BORROWER), port=FOUNDER)
    yield "joined public name", visitable(founder, "square", "unknown"), ["square"]
    yield "invitation of a member", until("a second owner", lambda: borrower.rooms()["family"]["role"] == "owner"), True
    waiting = start_guest(warren, "waiting", "family", FOUNDER)
    yield "invitation of a newcomer", until("the admission", lambda: "waiting/pc" in names(waiting)), True
    yield from find_recovery_code(warren, founder, known)
    stop_all(waiting, borrower, founder)


def find_recovery_code(warren: Warren, founder: Node, known: Json) -> Iterator[Finding]:
    yield "waiting recovery code", founder.ok("members", room="family").get("recoveryCodeWaits"), True
    code = warren.run("recovery-code", "--control", "founder.sock", "family").stdout.strip()
    preview = founder.answer("recover", room="family", code=code, preview=True)
    yield "key of the recovery code", preview.get("recoveryKey"), known["recoveryKey"]
