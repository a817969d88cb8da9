"""Stored state opens: the directories that each release made for two nodes, ada and bob, are found whole.

A fixture is opened as of a minute after it was made, so nothing in it ever expires. Its keys protect nothing.
"""

import json
import os
import re
import shutil
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import sandbox
import state_0_3
import state_0_4
import state_0_5
import state_0_6
import state_0_7
from pylab.checks import Failed, until
from pylab.nodes import Json
from sandbox import FOLDER, Node, Warren, at, control
from scenes.servers import token_of

FIXTURES = Path(__file__).resolve().with_name("state")
PORTS = {"ada": 4101, "bob": 4102}
NAMES = [*PORTS, *state_0_3.NAMES, *state_0_4.NAMES, *state_0_5.NAMES, *state_0_6.NAMES, *state_0_7.NAMES]
TEXTS = ["first", "zweite: grüße", "third"]
RETAINED = {"cellar/temp": "4.5", "door/photo": "/wD/"}
FILES = {"received.txt": b"it is here\n", "offered.txt": b"it waits for acceptance\n"}
TEN_YEARS = 10 * 365 * 86_400


def start(warren: Warren, name: str, *options: str) -> Node:
    return Node(warren, name, "--config", f"{name}.conf", *options)


def make(warren: Warren, fixture: str) -> None:
    """Inside a sandbox: uses a release as people do, and keeps what it stored."""
    ids = {name: warren.peer_id(name) for name in ("ada", "bob", "eve")}
    known: Json = {"ids": ids}
    for name, other in ("ada", "bob"), ("bob", "ada"):
        lines = [f"nick {name}", "room den", f"listen {at(PORTS[name])}"]
        if warren.release >= (0, 2):
            lines += [f"history {FOLDER}/{name}/history", f"allow-files from {ids[other]}"]
            lines += [f"web 127.0.0.1:{PORTS[name] + 100}"]
        Path(f"{name}.conf").write_text("\n".join([*lines, ""]))
    ada, bob = start(warren, "ada"), start(warren, "bob")
    for node, other in (ada, bob), (bob, ada):
        node.ok("connect", addr=f"{at(PORTS[other.name])}/p2p/{other.id}")
    ada.meets(bob, "den")
    known["lastTimeMs"] = converse(ada, bob, "den")
    if warren.release >= (0, 2):
        known |= fill_rooms(ada, bob, ids["eve"])
        send_files(ada, bob)
        ada = leave_mail(warren, ada, bob)
    for node in ada, bob:
        node.stop()
    if warren.release >= (0, 3):
        known |= state_0_3.make(warren)
    if warren.release >= (0, 4):
        known |= state_0_4.make(warren)
    if warren.release >= (0, 5):
        known |= state_0_5.make(warren)
    if warren.release >= (0, 6):
        known |= state_0_6.make(warren)
    if warren.release >= (0, 7):
        known |= state_0_7.make(warren)
    keep(Path(fixture), known)


def converse(ada: Node, bob: Node, room: str) -> int:
    """Returns the time of the last message, which is ada's."""
    for text, (sender, receiver) in zip(TEXTS, [(ada, bob), (bob, ada), (ada, bob)], strict=True):
        sender.ok("send", room=room, text=text)
        heard = receiver.event("message", room=room, text=text)
    return int(heard["timeMs"])


def fill_rooms(ada: Node, bob: Node, stranger: str) -> Json:
    bob.ok("join", room=ada.ok("invite", room="family", role="member")["invitation"])
    ada.meets(bob, "family")
    converse(ada, bob, "family")
    for room in "den", "family":
        bob.ok("send", room=room, subject="cellar/temp", text="3.0", retain=True)
        bob.ok("send", room=room, subject="cellar/temp", text=RETAINED["cellar/temp"], retain=True)
        bob.ok("send", room=room, subject="door/photo", bytes=RETAINED["door/photo"], retain=True)
        for _ in range(3):
            ada.event("data", room=room)
    ada.ok("mute", peerId=stranger)
    return {"invitation": ada.ok("invite", room="family", role="member")["invitation"], "token": token_of(ada)}


def send_files(ada: Node, bob: Node) -> None:
    for name, content in FILES.items():
        Path("bob", name).write_bytes(content)
        bob.ok("send_file", peerId=ada.id, path=str(FOLDER / "bob" / name))
    ada.ok("accept_file", transfer=ada.event("file", name="received.txt", state="offered")["transfer"])
    for node in ada, bob:
        node.event("file", name="received.txt", state="done")
        node.event("file", name="offered.txt", state="offered")


def leave_mail(warren: Warren, ada: Node, bob: Node) -> Node:
    """Mail stays unread only in a service, and in the outbox only while its recipient is away."""
    ada.stop()
    ada = start(warren, "ada", "--no-stdin", "--room", "family")
    ada.event("member_joined", room="den")
    bob.ok("direct", peerId=ada.id, text="unread")
    bob.event("direct_state", state="delivered")
    bob.stop()
    control("ada").ok("direct", peerId=bob.id, text="in the outbox")
    return ada


def keep(fixture: Path, known: Json) -> None:
    """git keeps neither modes nor times, and a transfer knows its file by the time."""
    known |= {"made": int(time.time()), "files": {}}
    for file in sorted(path for name in NAMES for path in [Path(f"{name}.conf"), *Path(name).rglob("*")]):
        if file.is_file():
            (fixture / file).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, fixture / file)
            known["files"][str(file)] = f"{file.stat().st_mode & 0o777:o} {file.stat().st_mtime_ns}"
    (fixture / "known.json").write_text(json.dumps(known, indent=1) + "\n")


def restore(fixture: Path) -> Json:
    known: Json = json.loads((fixture / "known.json").read_text())
    os.umask(0o077)
    for name, attributes in known["files"].items():
        mode, modified_ns = attributes.split()
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(fixture / name, name)
        os.chmod(name, int(mode, 8))
        os.utime(name, ns=(int(modified_ns), int(modified_ns)))
    return known


def expect(what: str, found: object, stored: object) -> str:
    if found != stored:
        raise Failed(f"{what}: found {found!r}, but the release stored {stored!r}")
    return what


def open_whole(warren: Warren, fixture: str) -> None:
    """Inside a sandbox: prints what was found, and fails at the first thing that was not."""
    print(", ".join(find_all(warren, Path(fixture))))


def find_all(warren: Warren, fixture: Path) -> Iterator[str]:
    known = restore(fixture)
    yield find_clock(warren, known)
    for name in PORTS:
        shutil.rmtree(name)
    restore(fixture)
    warren.set_clock(known["made"] + 60)
    rooms = ["--room", "family"] * (warren.release >= (0, 2))
    ada = start(warren, "ada", *rooms)
    yield expect("configuration", (ada.started["nick"], "den" in ada.started["rooms"]), ("ada", True))
    if warren.release >= (0, 2):
        yield from find_alone(ada, known)
    bob = start(warren, "bob", *rooms)
    yield expect("keys", [ada.id, bob.id], [known["ids"]["ada"], known["ids"]["bob"]])
    ada.meets(bob, "den")
    yield "address book"
    if warren.release >= (0, 2):
        yield from find_together(warren, ada, bob, known)
    for node in ada, bob:
        node.stop()
    if warren.release >= (0, 3):
        yield from (expect(*finding) for finding in state_0_3.find(warren, known))
    if warren.release >= (0, 4):
        yield from (expect(*finding) for finding in state_0_4.find(warren, known))
    if warren.release >= (0, 5):
        yield from (expect(*finding) for finding in state_0_5.find(warren, known))
    if warren.release >= (0, 6):
        yield from (expect(*finding) for finding in state_0_6.find(warren, known))
    if warren.release >= (0, 7):
        yield from (expect(*finding) for finding in state_0_7.find(warren, known))
    for log in FOLDER.glob("*.log"):
        complaints = re.findall(r".*(?:damaged|malformed|cannot be read).*", log.read_text())
        expect(f"complaints of {log.stem}", complaints, [])
    expect("files set aside", [str(file) for name in NAMES for file in Path(name).rglob("*damaged*")], [])
    if warren.release >= (0, 3):
        shutil.rmtree("ada")
        restore(fixture)
        yield expect(*state_0_3.find_names(warren))


def find_clock(warren: Warren, known: Json) -> str:
    """By the file `clock`, a machine whose clock fell behind still dates a message after its earlier ones."""
    warren.set_clock(known["made"] - TEN_YEARS)
    ada = Node(warren, "ada", "--room", "elsewhere", "--listen", at(0))
    ada.ok("listen", own=True)
    control("ada").ok("send", text="later")
    is_later = ada.event("said")["timeMs"] >= known["lastTimeMs"]
    ada.stop()
    return expect("clock", is_later, True)


def find_alone(ada: Node, known: Json) -> Iterator[str]:
    """Before bob runs, who could make up for a loss."""
    rooms = {room["room"]: room.get("private", False) for room in ada.ok("rooms")["rooms"]}
    yield expect("private room", rooms, {"den": False, "family": True})
    for room in rooms:
        until(f"the history of {room}", lambda room=room: ada.ok("history", room=room)["messages"])
        yield expect(f"texts of {room}", [said["text"] for said in ada.ok("history", room=room)["messages"]], TEXTS)
        values = ada.ok("history", room=room, subject="#", retained=True)["messages"]
        yield expect(f"values of {room}", {v["subject"]: v.get("text", v.get("bytes")) for v in values}, RETAINED)
    mail = {letter["text"]: letter["state"] for letter in ada.ok("inbox", peek=True)["messages"]}
    yield expect("mail", mail, {"unread": "unread", "in the outbox": "sent"})
    yield expect("muted peers", [peer["peerId"] for peer in ada.ok("muted")["muted"]], [known["ids"]["eve"]])
    yield expect("token", token_of(ada), known["token"])
    transfers = {file["name"]: file["state"] for file in ada.ok("files")["files"]}
    yield expect("transfers", transfers, {"received.txt": "done", "offered.txt": "offered"})


def find_together(warren: Warren, ada: Node, bob: Node, known: Json) -> Iterator[str]:
    yield expect("outbox", bob.event("direct")["text"], "in the outbox")
    offer = next(file for file in ada.ok("files")["files"] if file["state"] == "offered")
    ada.ok("accept_file", transfer=offer["transfer"])
    ada.event("file", name="offered.txt", state="done")
    yield expect("files", {name: Path("ada/files", name).read_bytes() for name in FILES}, FILES)
    ada.meets(bob, "family")
    bob.ok("send", room="family", text="still here")
    ada.event("message", room="family", text="still here")
    yield "member's key"
    Node(warren, "cy", "--room", known["invitation"], "--listen", at(0), "--bootstrap", at(4101)).event("room_opened")
    yield "open invitation"
    ada.ok("remove", room="family", peerId=bob.id)
    yield "owner's key"


def record(program: str, release: str) -> list[str]:
    shutil.rmtree(FIXTURES / release, ignore_errors=True)
    done = sandbox.start("make", program, release, str(FIXTURES / release))
    return [done.stderr] * (done.returncode != 0)


def check(program: str) -> list[str]:
    failures = []
    fixtures = sorted(FIXTURES.iterdir())
    with ThreadPoolExecutor() as pool:
        results = list(pool.map(lambda fixture: sandbox.start("open", program, fixture.name, str(fixture)), fixtures))
    for fixture, done in zip(fixtures, results, strict=True):
        if done.returncode:
            failures.append(f"the state of {fixture.name} does not open whole:\n{done.stderr}")
        else:
            print(f"state of {fixture.name}: found {done.stdout}", end="")
    return failures
