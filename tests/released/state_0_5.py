"""What 0.5 stores beyond 0.4, in the directories of two more nodes: jo, a hub, and kit, its leaf.

The folder `stick` is a disk of its own, with the history of jo and a cursor. `reader` is the home of the cursor's user.
"""

from collections.abc import Iterator
from pathlib import Path

from pylab.checks import expect, until
from pylab.nodes import Json
from sandbox import FOLDER, Node, Warren, at, shell
from scenes.members import admit, names
from state_0_3 import Finding

NAMES = ["jo", "kit", "stick", "reader"]
# A fixture without one of these would guard less than it seems to.
FILES = ["jo/leaves", "jo/history-disk", "jo/outbox", "kit/hub", "reader/.local/state/warren/cursor-disks"]
UP, DOWN = "kit/temp", "to/kit/valve"
LINES = ["arrived", "waited"]


def start_jo(warren: Warren) -> Node:
    options = ["--remember", "--history", str(FOLDER / "stick/history"), "--listen", at(4107), "--external", at(4107)]
    return Node(warren, "jo", "--nick", "jo", *options)


def start_guest(warren: Warren, name: str, room: str, *options: str) -> Node:
    return Node(warren, name, "--nick", name, "--room", room, "--listen", at(0), *options)


def start_kit(warren: Warren, room: str) -> Node:
    return start_guest(warren, "kit", room, "--history", str(FOLDER / "kit/history"))


def sub(warren: Warren, *options: str) -> tuple[int, str]:
    reader = warren.with_variables(HOME=str(FOLDER / "reader"))
    words = ["sub", "--control", "jo.sock", f"family/{UP}", "--late", "--cursor", "stick/cursor", "-n", "1"]
    done = reader.run(*words, *options)
    return done.returncode, done.stdout.strip()


def make(warren: Warren) -> Json:
    shell("mkdir reader stick && mount -t tmpfs -o size=2g,mode=700 tmpfs stick")
    jo = start_jo(warren)
    jo.ok("join", room="lobby")
    lu = start_guest(warren, "lu", "elsewhere", "--bootstrap", at(4107))
    admit(jo, lu, "lu/pc")
    lu.stop()
    jo.ok("allow", peer="lu/pc", rights="22")
    jo.ok("invite", room="family", role="member", once=True, validFor="1y")
    for_pods = jo.ok("invite", room="family", role="ephemeral")["invitation"]
    for_leaves = jo.ok("invite", room="family", role="leaf", **{"as": "sensor"})["invitation"]
    kit, stolen = start_kit(warren, for_leaves), start_guest(warren, "stolen", for_leaves)
    until("both leaves", lambda: {"sensor/kit", "sensor/stolen"} <= set(names(jo)))
    stolen.stop()
    jo.ok("remove", room="family", nick="stolen", keepInvitation=True)
    for sender, receiver, subject in (kit, jo, UP), (jo, kit, DOWN):
        sender.ok("send", room="family", subject=subject, text=LINES[0], queue=True)
        receiver.event("data", subject=subject)
    sub(warren, "--since", "1h")
    kit.stop()
    jo.ok("send", room="family", subject=DOWN, text=LINES[1], queue=True)
    # The outbox appends a record for each line, and one for the line that is taken back.
    for text in "stays", "taken back":
        jo.ok("send", room="lobby", text=text, outbox=True)
    jo.ok("unsend", outboxId=jo.ok("outbox")["lines"][-1]["outboxId"])
    known = {"forPods": for_pods, "forLeaves": for_leaves, "terms": terms(jo)}
    jo.stop()
    kit = start_kit(warren, for_leaves)
    kit.ok("send", room="family", subject=UP, text=LINES[1], queue=True)
    kit.stop()
    missing = [file for file in FILES if not Path(file).is_file()]
    expect(not missing, f"the release has not written {missing}")
    return known


def find(warren: Warren, known: Json) -> Iterator[Finding]:
    """jo is first asked without its disk, and then without kit, which could enrol again."""
    shell("mv stick unplugged && mkdir -p stick/history")
    jo = start_jo(warren)
    until("the fault of the disk", lambda: any(f["kind"] == "not_stored" for f in jo.ok("status").get("faults", [])))
    yield "disk of the history", Path("stick/history/history.db").exists(), False
    yield "disk of a cursor", (sub(warren)[0], Path("stick/cursor").exists()), (1, False)
    jo.stop()
    shell("mount --bind unplugged stick")
    jo = start_jo(warren)
    yield "named lobby", (jo.started["rooms"], "needsRoom" in jo.ok("whoami")), (["lobby", "family"], False)
    yield "appended outbox", [line["text"] for line in jo.ok("outbox")["lines"]], ["stays"]
    yield "terms of invitations", terms(jo), known["terms"]
    yield "right of a name", [peer.get("byName") for peer in jo.ok("allow")["peers"]], [["22"]]
    yield "leaves", ("sensor/kit" in names(jo), names(jo, "removed")), (True, ["sensor/stolen"])
    kit = start_kit(warren, "family")
    for receiver, subject in (jo, UP), (kit, DOWN):
        receiver.event("data", subject=subject, text=LINES[1])
        lines = receiver.ok("history", room="family", subject=subject)["messages"]
        yield f"position in {subject}", [line["text"] for line in lines], LINES
    yield "device of a line", jo.ok("history", room="family", subject=UP)["messages"][0].get("device"), "kit"
    yield "cursor on a disk", sub(warren), (0, LINES[1])
    board, pod = start_guest(warren, "board", known["forLeaves"]), start_guest(warren, "pod", known["forPods"])
    yield "invitation for leaves", until("a new leaf", lambda: "sensor/board" in names(jo)), True
    jo.meets(pod, "family")
    devices = jo.ok("members", room="family")["devices"]
    yield "ephemeral invitation", [device["peerId"] for device in devices if device.get("ephemeral")], [pod.id]
    for node in board, pod, kit, jo:
        node.stop()


def terms(node: Node) -> Json:
    invitations = node.ok("members", room="family")["invitations"]
    return {one["invitationId"]: [one["role"], one.get("once"), one.get("expiresMs")] for one in invitations}
