"""What 0.7 stores in a history beyond 0.6: the index of subjects, retained messages, and what is undelivered or lost.

Each node is named after the situation in which it has stopped.
"""

from collections.abc import Iterator
from pathlib import Path

from pylab.checks import expect, until
from pylab.nodes import Json
from sandbox import FOLDER, Node, Warren, at, control, mount_small_disk, stop_all
from scenes.members import admit, names
from state_0_3 import Finding
from state_0_6_leaves import query

# The node that has indexed each room. `family` is private.
INDEXERS = {"den": "public-index", "family": "private-index"}
NODES = [*INDEXERS.values(), "up-to-date", "outdated", "lone-member", "lone-hub", "lone-leaf", "overfull"]
NAMES = [*NODES, "cursors"]

# The index has blocks of 256 messages, so these fill one block and begin the next.
READINGS = [("rare/door" if number % 70 == 0 else f"often/{number % 3}", str(number)) for number in range(300)]

# The subjects of undelivered messages, by their authors.
UNDELIVERED = {"lone-member": "cellar/temp", "lone-hub": "to/lone-leaf/valve", "lone-leaf": "lone-leaf/temp"}

# 80 such payloads exceed the smallest `--keep-disk`.
BULK = "x" * 15_000


def make(warren: Warren) -> Json:
    for name in NODES:
        mount_small_disk(name)
    make_indexes(warren)
    make_undelivered(warren)
    return make_retained(warren) | make_losses(warren)


def find(warren: Warren, known: Json) -> Iterator[Finding]:
    yield from find_indexes(warren)
    yield from find_undelivered(warren)
    yield from find_retained(warren, known)
    yield from find_losses(warren, known)


def start(warren: Warren, name: str, *options: str, port: int = 0) -> Node:
    return Node(
        warren, name, "--nick", name, "--history", str(FOLDER / name / "history"), "--listen", at(port), *options
    )


def messages(node: Node, room: str, pattern: str, retained: bool = False) -> list[tuple[str, str]]:
    """Returns the subject and the text of each message in the history that matches."""
    answer = node.ok("history", room=room, subject=pattern, retained=retained, limit=1000)
    return [(message["subject"], message["text"]) for message in answer["messages"]]


def make_indexes(warren: Warren) -> None:
    for room, name in INDEXERS.items():
        node = start(warren, name, "--room", "den")
        if room == "family":
            node.invite(room)
        for subject, text in READINGS:
            node.ok("send", room=room, subject=subject, text=text, queue=True)
        node.stop()
        expect(query(name, "PRAGMA user_version") >= [2], f"{name} has not indexed its room")


def find_indexes(warren: Warren) -> Iterator[Finding]:
    """The index only rules messages out, so one that is misread hides some."""
    for room, name in INDEXERS.items():
        node = start(warren, name, "--room", room)
        until(f"the history of {room}", lambda node=node, room=room: messages(node, room, "#"))
        for pattern in "rare/#", "often/1":
            matching = [reading for reading in READINGS if reading[0].startswith(pattern.rstrip("#"))]
            yield f"{pattern} in the index of {room}", messages(node, room, pattern), matching
        rare = [text for subject, text in READINGS if subject == "rare/door"]
        done = warren.run(
            "sub", "--control", f"{name}.sock", f"{room}/rare/door", "--since", "1d", "-n", str(len(rare))
        )
        yield f"reader of the index of {room}", done.stdout.split(), rare
        node.stop()


def retain(node: Node, subject: str, text: str) -> None:
    node.ok("send", room="family", subject=subject, text=text, retain=True, queue=True)


def retained(node: Node) -> list[tuple[str, str]]:
    return sorted(messages(node, "family", "#", retained=True))


def read_retained(warren: Warren, count: int) -> list[str]:
    """Reads retained messages with a cursor file, and returns their texts."""
    cursor = ["--cursor", "cursors/retained", "-n", str(count)]
    return warren.run("sub", "--control", "up-to-date.sock", "family/set/#", "--last", *cursor).stdout.split()


def make_retained(warren: Warren) -> Json:
    """`outdated` retains three messages in a private room, and misses that one is replaced and one deleted."""
    current = start(warren, "up-to-date", port=4122)
    outdated = start(warren, "outdated", "--bootstrap", at(4122))
    admit(current, outdated, "old/pc")
    for subject, text in ("set/kept", "kept"), ("set/replaced", "first"), ("set/deleted", "deleted"):
        retain(outdated, subject, text)
        current.event("data", subject=subject)
    outdated.stop()
    retain(current, "set/replaced", "second")
    retain(current, "set/deleted", "")
    Path("cursors").mkdir()
    read = read_retained(warren, 1)
    current.stop()
    expect(len(read) == 1, f"the reader has printed {read}")
    return {"readOfRetained": read}


def find_retained(warren: Warren, known: Json) -> Iterator[Finding]:
    """A new message replaces a stored one only if both get the same key in the database."""
    stored = [("set/kept", "kept"), ("set/replaced", "second")]
    current = start(warren, "up-to-date", "--room", "family", port=4122)
    until("the retained messages", lambda: retained(current))
    yield "retained messages of a private room", retained(current), stored
    yield (
        "cursor among retained messages",
        sorted(known["readOfRetained"] + read_retained(warren, 1)),
        ["kept", "second"],
    )

    outdated = start(warren, "outdated", "--room", "family", "--bootstrap", at(4122))
    until("the missed replacement and deletion", lambda: retained(outdated) == stored)
    yield "deletion of a retained message", retained(current), stored
    retain(outdated, "set/replaced", "third")
    retain(outdated, "set/kept", "")
    until("the further changes", lambda: retained(current) == [("set/replaced", "third")])
    stop_all(outdated, current)

    # After a restart, the answer comes from the database.
    for name in "up-to-date", "outdated":
        node = start(warren, name, "--room", "family")
        until("the retained messages", lambda node=node: retained(node))
        yield f"further replacement at {name}", retained(node), [("set/replaced", "third")]
        node.stop()


def start_lone(warren: Warren, name: str, *options: str, port: int = 0) -> Node:
    """Starts a node that is also in a public room of its own name, in which it never meets anybody."""
    return start(warren, name, "--room", name, "--keep", "1s", *options, port=port)


def start_lone_hub(warren: Warren, *options: str, port: int = 4123) -> Node:
    return start_lone(warren, "lone-hub", "--external", at(4123), *options, port=port)


def outlast_keep(*nodes: Node) -> None:
    """Waits until a new message that needs no delivery has expired at each node, as all older ones could have."""
    for node in nodes:
        control(node.name).ok("listen")
        node.ok("send", room=node.name, subject="marker", text="new")
    until("the markers to expire", lambda: not any(messages(node, node.name, "#") for node in nodes))


def make_undelivered(warren: Warren) -> None:
    """A member, a hub and its leaf each have a message that is older than `--keep`, and that nobody else has."""
    hub = start_lone_hub(warren)
    invitation = hub.ok("invite", room="family", role="leaf", **{"as": "sensor"})["invitation"]
    leaf = start_lone(warren, "lone-leaf", "--room", invitation)
    until("the leaf", lambda: "sensor/lone-leaf" in names(hub))
    leaf.insist("send", room="family", subject="lone-leaf/state", text="linked", queue=True)
    hub.event("data", text="linked")
    stop_all(leaf, hub)

    nodes = start_apart(warren)
    for node in nodes:
        node.ok("send", room="family", subject=UNDELIVERED[node.name], text="undelivered", queue=True)
    outlast_keep(*nodes)
    stop_all(*nodes)


def start_apart(warren: Warren) -> list[Node]:
    """Starts the member, the hub and the leaf so that they cannot meet. The member's room is a public one."""
    options = ["--room", "family"]
    hub = start_lone_hub(warren, *options, "--deny", warren.peer_id("lone-leaf"), port=0)
    return [start_lone(warren, "lone-member", *options, port=4124), hub, start_lone(warren, "lone-leaf", *options)]


def find_undelivered(warren: Warren) -> Iterator[Finding]:
    member, hub, leaf = start_apart(warren)
    outlast_keep(member, hub, leaf)
    stop_all(hub, leaf)
    hub = start_lone_hub(warren, "--room", "family")
    leaf = start_lone(warren, "lone-leaf", "--room", "family")
    collector = Node(warren, "collector", "--room", "family", "--listen", at(0), "--bootstrap", at(4124))
    for author, receiver in (member, collector), (hub, leaf), (leaf, hub):
        arrived = receiver.event("data", subject=UNDELIVERED[author.name])
        yield f"old message of {author.name}", arrived["text"], "undelivered"
    stop_all(member, collector, hub, leaf)


def start_overfull(warren: Warren) -> Node:
    return start(warren, "overfull", "--room", "den", "--room", "attic", "--keep-disk", "1M", port=4125)


def queued(node: Node) -> int:
    return sum(history.get("queued", 0) for history in node.ok("status")["histories"])


def lacks_retained(node: Node) -> bool:
    """Returns whether a reader of the retained messages in `attic` gets a gap."""
    reader = control(node.name)
    reader.ok("follow", room="attic", last=True, filter="none")
    reader.event("retained_end")
    return bool(reader.find("gap"))


def make_losses(warren: Warren) -> Json:
    """The disk is too small for another member's retained messages, and then for the node's own queue."""
    node = start_overfull(warren)
    author = Node(warren, "author", "--room", "attic", "--listen", at(0), "--bootstrap", at(4125))
    node.meets(author, "attic")
    for number in range(50):
        author.ok("send", room="attic", subject=f"bulk/{number}", text=BULK, retain=True)
    author.ok("send", room="attic", subject="end", text="end")
    node.event("data", subject="end")
    until("a lack of retained messages", lambda: lacks_retained(node))
    author.stop()
    for _ in range(80):
        node.ok("send", room="den", subject="bulk", text=BULK, queue=True)
    node.stop()

    node = start_overfull(warren)
    remaining = until("the queue", lambda: queued(node))
    node.stop()
    expect(remaining < 80, "the node has dropped no queued message")
    return {"remainingQueue": remaining}


def find_losses(warren: Warren, known: Json) -> Iterator[Finding]:
    node = start_overfull(warren)
    yield "rest of a queue", until("the queue", lambda: queued(node)), known["remainingQueue"]
    yield "lack of retained messages", lacks_retained(node), True
    node.stop()
