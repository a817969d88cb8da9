"""What 0.6 stores about the links between a hub and its leaves: in the files `leaves` and `hub`, and in the ledger.

The ledger is a room's record of what has arrived, in the database of the history. Its new fields all say what a link
has to send or leave out when it resumes. So each leaf of the hub `max` is stopped in another situation, and is named
after it. The numbers below are those of the protobuf fields in `ledger/link_progress.rs`.
"""

import contextlib
import functools
import shutil
import sqlite3
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from pylab.checks import expect, until
from pylab.nodes import Json
from sandbox import FOLDER, Node, Warren, at, control, mount_small_disk, shell, stop_all
from scenes.members import admit
from state_0_3 import Finding

ROOM = "family"
LEAVES_WITH_HISTORY = ["steady", "idle", "crashed", "renamed", "informed"]
LEAVES_WITHOUT_HISTORY = ["approved", "diskless"]
NAMES = ["max", *LEAVES_WITH_HISTORY, *LEAVES_WITHOUT_HISTORY]

# The invitation has only the old port, and the hub of an opened fixture listens only at the new one.
OLD_PORT, NEW_PORT = 4110, 4111

# The ledger remembers this many starts of its node, and older ones only for the sake of a link.
REMEMBERED_STARTS = 64

# The retained message for all leaves. A hub that has lost its position in a link sends it again.
RETAINED = "for all"
GAP = "(gap)"


def start_hub(warren: Warren, ports: list[int], *options: str) -> Node:
    addresses = [word for port in ports for word in ("--listen", at(port), "--external", at(port))]
    folder = str(FOLDER / "max/history")
    return Node(warren, "max", "--nick", "max", "--remember", "--history", folder, *addresses, *options)


def start_moving_hub(warren: Warren) -> Node:
    return start_hub(warren, [OLD_PORT, NEW_PORT])


def start_leaf(warren: Warren, name: str, room: str = ROOM, *options: str, nick: str = "") -> Node:
    disk = ["--history", str(FOLDER / name / "history")] if name in LEAVES_WITH_HISTORY else []
    return Node(warren, name, "--nick", nick or name, "--room", room, "--listen", at(0), *disk, *options)


def await_new_address(leaf: Node) -> None:
    file = Path(leaf.name, "hub")
    until(f"the hub's new address in {file}", lambda: file.exists() and f"address {at(NEW_PORT)}" in file.read_text())


def enrol(warren: Warren, hub: Node, invitation: str, name: str, *options: str, nick: str = "") -> Node:
    """Starts a new leaf, and waits until it has the retained message and the hub's new address."""
    leaf = start_leaf(warren, name, invitation, *options, nick=nick)
    leaf.event("data", subject="all/config")
    await_new_address(leaf)
    await_acknowledgement(hub, leaf)
    return leaf


def await_acknowledgement(hub: Node, leaf: Node) -> None:
    def has_acknowledged() -> bool:
        devices = hub.ok("members", room=ROOM)["devices"]
        return any(device["peerId"] == leaf.id and not device.get("awaitsCommands") for device in devices)

    until(f"{leaf.name} to acknowledge its commands", has_acknowledged)


def send(node: Node, subject: str, text: str, retain: bool = False) -> None:
    node.ok("send", room=ROOM, subject=subject, text=text, retain=retain, queue=True)


def history(node: Node, pattern: str) -> list[Json]:
    messages: list[Json] = node.ok("history", room=ROOM, subject=pattern)["messages"]
    return messages


def applicants(hub: Node) -> list[str]:
    return [device["peerId"] for device in hub.ok("members", room=ROOM).get("waiting", [])]


def make(warren: Warren) -> Json:
    for name in "max", *LEAVES_WITH_HISTORY:
        mount_small_disk(name)
    invitation = make_prefix(warren)
    make_restore(warren)
    make_named_starts(warren, invitation)
    make_offline_leaves(warren, invitation)
    make_lost_acknowledgements(warren, invitation)
    for _ in range(REMEMBERED_STARTS + 1):
        hub = start_moving_hub(warren)
        until("the history of the hub", functools.partial(history, hub, "all/config"))
        hub.stop()
    expect_ledger_fields("max", of_room={3, 5, 6}, of_links=set(range(13, 21)))
    expect_ledger_fields("crashed", of_room={4}, of_links=set())
    expect_ledger_fields("informed", of_room=set(), of_links={21})
    return {"forNewLeaves": invitation}


def make_prefix(warren: Warren) -> str:
    """Creates the room, with the prefix `garage` (3) of a message that is gone. Returns the invitation for leaves."""
    hub = start_hub(warren, [OLD_PORT], "--keep", "1s")
    invitation: str = hub.ok("invite", room=ROOM, role="leaf", validFor="1y", **{"as": "sensor"})["invitation"]
    # A queued message would never expire, so this one goes to a local reader.
    control("max").ok("listen")
    hub.ok("send", room=ROOM, subject="garage/door", text="closed")
    until("the message to expire", lambda: not history(hub, "garage/#"))
    hub.stop()

    # A hub without the field would find the prefix in the database, from which it deletes only every ten minutes.
    # The fast clock begins a day ago, so that it leaves no times in the future.
    fast = warren.with_clock(int(time.time())).with_variables(FAKETIME="-1d x200", DONT_FAKE_MONOTONIC="0")
    hub = start_hub(fast, [OLD_PORT])
    until("the message to be deleted", lambda: hub.ok("status") and not query("max", "SELECT seq FROM messages"))
    hub.stop()

    hub = start_hub(warren, [OLD_PORT], "--keep", "forever")
    send(hub, "all/config", RETAINED, retain=True)
    hub.stop()
    return invitation


def make_restore(warren: Warren) -> None:
    """Restores the hub (5) while an approved leaf has yet to call (16), and has an old command arrive late (6)."""
    hub = start_moving_hub(warren)
    revoked = hub.ok("invite", room=ROOM, role="leaf", **{"as": "sensor"})
    hub.ok("revoke_invitation", room=ROOM, invitation=revoked["invitationId"])
    member_options = ["--history", "witness-history", "--listen", at(0), "--bootstrap", at(OLD_PORT)]
    member = Node(warren, "witness", *member_options)
    admit(hub, member, "witness/pc")
    leaf = start_leaf(warren, "approved", revoked["invitation"])
    until("a leaf that waits", lambda: leaf.id in applicants(hub))
    leaf.stop()
    hub.ok("approve", room=ROOM, peerId=leaf.id)
    hub.stop()
    expect(warren.run("backup", "--state-dir", "max", "max.backup").returncode == 0, "the backup has failed")

    hub = start_moving_hub(warren)
    member.ok("connect", addr=f"{at(OLD_PORT)}/p2p/{hub.id}")
    hub.meets(member, ROOM)
    send(hub, "to/approved/valve", "open")
    member.event("data", text="open")
    stop_all(member, hub)

    shell("rm -r max/*")
    restored = warren.run("restore", "--state-dir", "max", "--history", "max/history", "max.backup")
    expect(restored.returncode == 0, f"the restore has failed: {restored.stderr}")
    hub = start_moving_hub(warren)
    send(hub, "to/approved/valve", "close")
    member = Node(warren, "witness", "--room", ROOM, *member_options)
    until("the old command", lambda: len(history(hub, "to/approved/#")) == 2)
    stop_all(member, hub)


def make_named_starts(warren: Warren, invitation: str) -> None:
    """Leaves two leaves whose positions name a start of the hub that no other leaf needs."""
    # The position of `steady` names the start in which that leaf was last linked (14).
    for name in "steady", "idle":
        hub = start_moving_hub(warren)
        stop_all(enrol(warren, hub, invitation, name), hub)
    # `idle` links again, but gets nothing. So its position still names the start in its greeting (13).
    hub = start_moving_hub(warren)
    idle = start_leaf(warren, "idle")
    until("idle to link", lambda: is_online(hub, idle))
    stop_all(idle, hub)


def make_offline_leaves(warren: Warren, invitation: str) -> None:
    """Enrols the leaves for which something happens while they are offline."""
    hub = start_moving_hub(warren)

    # The crash may have cost messages (4).
    leaf = enrol(warren, hub, invitation, "crashed", "--sync", "lazy")
    send(leaf, "crashed/temp", "before the crash")
    hub.event("data", subject="crashed/temp")
    leaf.crash()

    # The renaming drops a command (18), and the leaf has passed the retained message for its new name (17).
    send(hub, "to/renamed/config", "for the new name", retain=True)
    leaf = enrol(warren, hub, invitation, "renamed", nick="stock")
    send(hub, "to/stock/valve", "delivered")
    leaf.event("data", text="delivered")
    await_acknowledgement(hub, leaf)
    leaf.stop()
    send(hub, "to/stock/valve", "dropped")
    hub.ok("rename", room=ROOM, peerId=leaf.id, name="renamed")

    # Two commands wait for this leaf (15), whose own state is not kept.
    enrol(warren, hub, invitation, "broken").stop()
    for text in "open", "close":
        send(hub, "to/broken/valve", text)
    hub.stop()

    # The leaf notes its crash at its next start, but cannot report it yet.
    leaf = start_leaf(warren, "crashed")
    until("the history of crashed", lambda: history(leaf, "all/config"))
    leaf.stop()


def make_lost_acknowledgements(warren: Warren, invitation: str) -> None:
    """Crashes the hub twice, each time in the quarter of a second before it would store an acknowledgement."""
    # The hub has sent a gap (20), and only the leaf knows that the gap has arrived (21).
    hub = start_moving_hub(warren)
    leaf = enrol(warren, hub, invitation, "informed", nick="spare")
    leaf.stop()
    send(hub, "to/spare/valve", "dropped")
    hub.ok("rename", room=ROOM, peerId=leaf.id, name="informed")
    # The write that the renaming has scheduled would store the acknowledgement too early.
    hub.stop()
    hub = start_moving_hub(warren)
    leaf = start_leaf(warren, "informed")
    leaf.event("gap")
    hub.crash()
    leaf.stop()

    # A command has reached a leaf that will not remember it (19).
    hub = start_moving_hub(warren)
    leaf = enrol(warren, hub, invitation, "diskless")
    send(hub, "to/diskless/valve", "carried out")
    leaf.event("data", text="carried out")
    hub.crash()
    leaf.stop()


def is_online(hub: Node, leaf: Node) -> bool:
    devices = hub.ok("members", room=ROOM)["devices"]
    return any(device["peerId"] == leaf.id and device.get("online") for device in devices)


def query(name: str, sql: str) -> list[Any]:
    """Returns a column from the database of a node's history. SQLite changes what it opens, so it gets a copy."""
    with tempfile.TemporaryDirectory(dir=FOLDER) as folder:
        shutil.copytree(Path(name, "history"), folder, dirs_exist_ok=True)
        with contextlib.closing(sqlite3.connect(Path(folder, "history.db"))) as database:
            return [value for (value,) in database.execute(sql)]


def expect_ledger_fields(name: str, of_room: set[int], of_links: set[int]) -> None:
    """Fails unless a node's ledger has these fields, since a fixture without them would guard less than it seems to."""
    records = query(name, "SELECT record FROM books WHERE room != 0")
    # A record has a checksum of 4 bytes. Its field 4 is the ledger, whose field 12 is the state of all links.
    ledgers = nested_fields([protobuf_fields(record[4:]) for record in records], 4)
    rooms = nested_fields(ledgers, 12)
    for expected, messages in (of_room, rooms), (of_links, nested_fields(rooms, 1)):
        missing = expected - {number for message in messages for number, _ in message}
        expect(not missing, f"the ledger of {name} lacks the fields {sorted(missing)}")


def nested_fields(messages: list[list[tuple[int, bytes]]], wanted: int) -> list[list[tuple[int, bytes]]]:
    """Decodes the messages that are in the field `wanted` of other messages."""
    return [protobuf_fields(value) for message in messages for number, value in message if number == wanted]


def protobuf_fields(message: bytes) -> list[tuple[int, bytes]]:
    """Returns the number and the bytes of each field. A varint is returned without bytes."""
    rest = iter(message)

    def varint() -> int:
        value = 0
        for index, byte in enumerate(rest):
            value |= (byte & 0x7F) << (7 * index)
            if byte < 0x80:
                break
        return value

    fields = []
    while key := varint():
        number, wire_type = divmod(key, 8)
        length = {1: 8, 5: 4}.get(wire_type) or varint()
        fields.append((number, b"" if wire_type == 0 else bytes(next(rest) for _ in range(length))))
    return fields


def find(warren: Warren, known: Json) -> Iterator[Finding]:
    # The address book also has the hub's new address, and the file `runs` also knows of crashes and restores.
    for name in NAMES:
        for file in "peers", "runs":
            Path(name, file).unlink(missing_ok=True)
    hub = start_hub(warren, [NEW_PORT])
    yield from find_applicants(warren, hub, known["forNewLeaves"])

    # A leaf that has this command will get nothing older.
    send(hub, "all/end", "end")
    leaves = {name: start_leaf(warren, name) for name in LEAVES_WITH_HISTORY + LEAVES_WITHOUT_HISTORY}
    got = {name: arrivals(leaf, "all/end") for name, leaf in leaves.items()}
    yield "announced address of a hub", all(is_online(hub, leaf) for leaf in leaves.values()), True
    yield "start of a leaf's latest link", got["steady"], [RETAINED]
    yield "start in a leaf's greeting", got["idle"], [RETAINED]
    yield "renamed leaf", got["renamed"], [RETAINED, "delivered", GAP, "for the new name"]
    yield "gap that has arrived", got["informed"], [RETAINED, GAP]
    yield "restore and late command", got["approved"], [GAP, RETAINED, "close"]
    yield "command for a leaf without a disk", got["diskless"], [GAP, RETAINED]
    send(leaves["crashed"], "crashed/end", "end")
    yield "crash of a leaf", arrivals(hub, "crashed/end", "crashed/#"), ["before the crash", GAP]
    stop_all(*leaves.values(), hub)


def find_applicants(warren: Warren, hub: Node, invitation: str) -> Iterator[Finding]:
    """Has new devices ask for names that are taken."""

    def has_to_wait(nick: str) -> bool:
        leaf = start_leaf(warren, f"new-{nick}", invitation, "--bootstrap", at(NEW_PORT), nick=nick)
        until(f"the hub's answer to {nick}", lambda: leaf.id in applicants(hub) or is_online(hub, leaf))
        leaf.crash()
        return leaf.id in applicants(hub)

    yield "prefix of the members", has_to_wait("garage"), True
    yield "former name of a leaf", has_to_wait("stock"), True
    has_to_wait("broken")
    yield "count of commands", hub.ok("approve", room=ROOM, nick="broken").get("droppedCommands"), 2


def arrivals(node: Node, last_subject: str, pattern: str = "#") -> list[str]:
    """Waits for a message, and returns the texts of the messages and gaps that precede it in the node's history."""
    until(f"{last_subject} at {node.name}", lambda: history(node, last_subject))
    earlier = [message for message in history(node, pattern) if message["subject"] != last_subject]
    return [GAP if message["subject"].endswith("/$gap") else message["text"] for message in earlier]
