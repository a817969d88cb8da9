"""Following a room, many lines at once, large values, attachments and folders."""

import base64
import json
import os
import signal
import subprocess
from pathlib import Path

from facts import Facts
from sandbox import FOLDER, PATIENCE, Node, Warren, at, control, pair

# More than an envelope has.
LARGE = "0123456789" * 2000


def following(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren)
    facts.answer(bob, "send", subject="cellar/temp", text="4.5", retain=True)
    ada.event("data")
    reader = control("ada")
    cursor = facts.answer(reader, "follow", room="den", last=True)["cursor"]
    facts.event(reader, "retained_end")
    facts.answer(bob, "send_lines", room="den", text="one\ntwo\nthree")
    facts.answer(bob, "send_lines", room="den", subject="log", text="four\nfive")
    facts.answer(bob, "confirm", room="den", lines=5)
    first = reader.wait("a line with a position", lambda event: event.get("text") == "one" and "position" in event)
    facts.fields("event message, after follow", first)
    later = control("ada")
    facts.answer(later, "follow", room="den", cursor=f"{cursor} {first['position']}")
    facts.note("follow from a cursor", "-".join(later.wait("a line", has_position)["text"] for _ in range(4)))
    joined = control("ada")
    facts.answer(joined, "follow", room="den", since=0, joined=True)
    facts.fields("event data, joined", joined.wait("joined lines", lambda event: "lines" in event))
    facts.answer(joined, "follow", "from no cursor", room="den", cursor="nonsense")
    facts.answer(joined, "listen", live=True, keep=True)
    facts.answer(bob, "typing", room="den")
    facts.event(ada, "room_typing")
    facts.answer(ada, "qr", text="warren:den")
    facts.answer(ada, "status", "with a history", open_to_chance="noWebTransport")
    ada.write(json.dumps({"slash": "/mute bob", "room": "den", "id": "slash"}))
    facts.fields("line with slash", ada.event("ok", id="slash"))


def has_position(event: dict[str, object]) -> bool:
    return "position" in event


def gaps(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren, ada=["--keep-bytes", "64K"], bob=["--keep-bytes", "64K"])
    cursor = control("ada").ok("follow", room="den")["cursor"]
    # More than the history holds.
    for digit in "012345":
        bob.ok("send", text=digit * 16_000)
        ada.event("message", text=digit * 16_000)
    reader = control("ada")
    reader.ok("follow", room="den", cursor=cursor)
    facts.event(reader, "gap", open_to_chance="nick")

    Path("value").write_text(LARGE)
    small = Node(warren, "small", "--room", "attic", "--keep-bytes", "0M", "--listen", at(4103))
    visitor = Node(warren, "visitor", "--room", "den", "--listen", at(0), "--bootstrap", at(4103))
    visitor.event("peer_connected", peerId=small.id)
    done = warren.run("pub", "--control", "visitor.sock", "--wait", "60", "attic/photo", "--file", "value")
    facts.note("exit after pub, if no member takes a large value", done.returncode)


def unconfirmed(warren: Warren, facts: Facts) -> None:
    """The only receiver hangs between two lines of `pub`."""
    ada = Node(warren, "ada", "--room", "attic", "--listen", at(4101))
    bob = Node(warren, "bob", "--room", "den", "--listen", at(0), "--bootstrap", at(4101))
    bob.event("peer_connected", peerId=ada.id)
    pub = warren.spawn("pub", "--control", "bob.sock", "--wait", "60", "attic", stdin=subprocess.PIPE, bufsize=0)
    assert pub.stdin
    pub.stdin.write(b"first\n")
    ada.event("message", text="first")
    visitor = control("bob")
    visitor.ok("visit", room="attic", sendOnly=True)
    ada.process.send_signal(signal.SIGSTOP)
    os.waitpid(ada.process.pid, os.WUNTRACED)
    visitor.ok("send", room="attic", text="from a program")
    visitor.tell("confirm", id="confirm", room="attic")
    pub.communicate(b"second\n", PATIENCE)
    facts.note("exit after pub, if no receiver confirms a line", pub.returncode)
    facts.fields("command confirm(room), if no receiver confirms a line", visitor.event("error", id="confirm"))


def large_values(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren)
    labels = {"mediaType": "text/plain", "name": "digits.txt"}
    facts.answer(bob, "send_large", room="den", subject="door/photo", size=len(LARGE), retain=True, **labels)
    facts.answer(bob, "append", text=LARGE[:-3])
    facts.answer(bob, "append", bytes=base64.b64encode(LARGE[-3:].encode()).decode())
    reference = facts.event(ada, "large", subject="door/photo")["reference"]
    part = facts.answer(ada, "read", room="den", reference=reference, offset=len(LARGE) - 4)
    facts.note("end of a large value", base64.b64decode(part["bytes"]).decode())
    facts.answer(ada, "read", "of nonsense", room="den", reference="nonsense", offset=0)
    facts.answer(bob, "send_large", "of too much", room="den", subject="film", size=1 << 30)
    facts.answer(ada, "history", "of a large value", room="den", subject="door/photo", retained=True)

    Path("saved").mkdir()
    Path("map.txt").write_text(LARGE)
    facts.answer(bob, "attach", room="den", path=str(FOLDER / "map.txt"))
    facts.fields("event large, of an attachment", ada.event("large", subject="attachment"))
    facts.answer(ada, "history", room="den", attachments=True)
    facts.answer(ada, "save", room="den", name="map.txt", path=str(FOLDER / "saved"))
    facts.answer(ada, "save", "of nothing", room="den", name="nothing", path=str(FOLDER / "saved"))
    for words in "attach map.txt", "save --dir saved map.txt", "save nothing":
        facts.note(f"exit after ctl {words}", warren.run("ctl", "--control", "ada.sock", *words.split()).returncode)
    facts.note("saved attachments", *(file.name for file in Path("saved").iterdir() if file.read_text() == LARGE))

    done = warren.run("pub", "--control", "bob.sock", "den/digits", "--retain", "--file", "-", given=LARGE)
    facts.note("exit after pub --file -", done.returncode)
    ada.event("large", subject="digits")
    printed = warren.run("sub", "--control", "ada.sock", "den/digits", "--last", "--raw", "-n", "1").stdout
    facts.note("output of sub --raw, of a large value", "its bytes" if printed == LARGE else "something else")


def folders(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren, ada=["--accept-files", f"from {warren.peer_id('bob')}"])
    Path("album/inner").mkdir(parents=True)
    Path("album/inner/a.txt").write_text("a")
    facts.answer(bob, "send_file", "of a folder", peerId=ada.id, path=str(FOLDER / "album"), open_to_chance="files")
    facts.fields("event file, of a folder", ada.event("file", name="album", state="done"))
    fields = {"name": "run.sh", "more": True, "fileType": "executable", "modifiedNs": "1700000000000000000"}
    copy = facts.answer(bob, "send_copy", peerId=ada.id, **fields)["files"][0]["transfer"]
    facts.answer(bob, "upload", transfer=copy, bytes="aGVs", more=True, open_to_chance="state")
    bob.ok("upload", transfer=copy, bytes="bG8=")
    number = ada.event("file", name="run.sh", state="done")["transfer"]
    facts.note("bytes of download", facts.answer(ada, "download", transfer=number, offset=1)["bytes"])
    about = Path("ada/files/run.sh").stat()
    facts.note("a received file", f"modified {int(about.st_mtime)}", f"executable {about.st_mode & 0o100 != 0}")
    for words in "--copy bob album", "--name piped bob -":
        done = warren.run("send-file", "--control", "bob.sock", *words.replace("bob", ada.id).split(), given="b")
        facts.note(f"exit after send-file {words.replace('bob', 'PEER')}", done.returncode)
    received = [file for file in Path("ada/files").rglob("*") if file.is_file()]
    facts.note("received files", *(f"{file.relative_to('ada/files')}={file.read_text()}" for file in received))


def short_commands(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren)
    facts.note("exit after -V", warren.run("-V").returncode)
    asked = ["status", "peers", "join attic", "leave attic", "leave nowhere", "files", "msg --wait 50 bob hello"]
    for words in [*asked, "ctl whois nobody"]:
        subcommand, *rest = words.split()
        facts.note(f"exit after {words}", warren.run(subcommand, "--control", "ada.sock", *rest).returncode)
    facts.note("exit after status without a node", warren.run("status", "--control", "missing").returncode)
    whois = warren.run("ctl", "--control", "ada.sock", "whois", "bob").stdout
    facts.note("output of ctl whois", "has the peer ID" if bob.id in whois else "something else")

    def sub(*words: str) -> list[str]:
        return warren.run("sub", "--control", "ada.sock", *words, "-n", "1").stdout.splitlines()

    warren.run("pub", "--control", "bob.sock", "--escape", "den/log", given="a\\nb\\\\\\xff\nsecond\n")
    facts.note("bytes of pub --escape", ada.event("data", subject="log")["bytes"])
    ada.event("data", text="second")
    facts.note("output of sub --escape", *sub("den/log", "--escape", "--since", "1h", "--cursor", "cursor"))
    facts.note("output of sub --cursor", *sub("den/log", "--cursor", "cursor"))
