"""What 0.3 stores beyond 0.2, in the directories of two more nodes: dan, who has a terminal, and fay, a broker."""

import base64
import os
import pty
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

from dht import OPTIONS, Dht
from pylab.checks import until
from pylab.nodes import QUIET, Json
from sandbox import FOLDER, PATIENCE, Node, Warren, at
from scenes.delivery import LARGE
from scenes.mqtt_sessions import Session

NAMES = ["dan", "fay"]
# One entry in each folder: a transfer knows its folder by their order, too, which differs between kernels.
ALBUM = {"inner/b.txt": "in a folder\n"}
QUEUED = [("queue/small", "waits"), ("queue/large", LARGE)]
TYPED = "typed at the prompt"

# What was looked for, what was found, and what the release stored.
Finding = tuple[str, object, object]


def start_dan(warren: Warren, *options: str) -> Node:
    return Node(warren, "dan", "--remember", "--no-ipv6", "--listen", at(4103), *options)


def start_fay(warren: Warren) -> Node:
    broker = ["--mqtt", "127.0.0.1:1883", "--mqtt-room", "attic", "--mqtt-public"]
    return Node(warren, "fay", "--remember", "--history", str(FOLDER / "fay/history"), "--listen", at(4104), *broker)


def with_dht(warren: Warren) -> Node:
    return start_dan(warren, *OPTIONS, "--listen", "/ip4/11.1.0.1/udp/4103/quic-v1")


def sub(warren: Warren, *options: str) -> str:
    words = ["sub", "--control", "dan.sock", "attic", "--cursor", "dan/sub.cursor", "-n", "1", *options]
    return warren.run(*words).stdout.strip()


def date_folders() -> None:
    """A transfer knows its folder by the times in it, and a fixture has only those of files."""
    for folder in "dan/album", "dan/album/inner":
        os.utime(folder, (1_700_000_000, 1_700_000_000))


def type_at_terminal(warren: Warren, keys: str, expected: str) -> str:
    """Presses keys at the prompt of dan, who then ends. Returns `expected` once the terminal has shown it."""
    ours, theirs = pty.openpty()
    words = ["run", *QUIET, "--no-remember", "--state-dir", "dan", "--control", "off", "--listen", at(0)]
    process = subprocess.Popen(
        [warren.path, *words], env=warren.environment | {"TERM": "xterm"}, stdin=theirs, stdout=theirs, stderr=theirs
    )
    shown = bytearray()

    def watch() -> None:
        while True:
            shown.extend(os.read(ours, 4096))

    threading.Thread(target=watch, daemon=True).start()
    until("the prompt", lambda: b"\x1b[?2004h" in shown)
    os.write(ours, keys.encode())
    until(f"the terminal to show '{expected}'", lambda: expected.encode() in shown)
    os.write(ours, b"\r/quit\r")
    process.wait(PATIENCE)
    return expected


def make(warren: Warren) -> Json:
    type_at_terminal(warren, TYPED, TYPED)
    dht, dan, fay = Dht(), with_dht(warren), start_fay(warren)
    dan.ok("nick", nick="Dan D.")
    fay.ok("nick", nick="fay")
    dan.ok("join", room="attic")
    fay.ok("join", room=dan.ok("invite", room="attic")["invitation"])
    fay.ok("connect", addr=f"{at(4103)}/p2p/{dan.id}")
    dan.meets(fay, "attic")
    fill_room(warren, dan, fay)
    fay.ok("pair", code=dan.ok("pair", name="cabin", allow="22,53/udp")["code"], name="home")
    for node in dan, fay:
        node.event("paired")
    fay.ok("allow", peer="home", rights="operator")
    offer_folders(warren, dan, fay)
    fay.stop()
    dan.stop()
    dht.keys.clear()
    dan = with_dht(warren)
    until("cards and saved nodes", lambda: len(dht.keys) >= 2 and Path("dan/peers.mainline").exists())
    dan.ok("mainline", state="off")
    dan.stop()
    return {"dan": dan.id, "fay": fay.id, "slots": sorted(dht.keys)}


def fill_room(warren: Warren, dan: Node, fay: Node) -> None:
    session = Session("sleeper", flags=0)
    session.subscribe("queue/#", qos=1)
    session.socket.close()
    for topic, text in QUEUED:
        Session("sensor").publish(topic, text)
    dan.event("large", subject="queue/large")
    fay.ok("send_lines", room="attic", text="read\nunread")
    fay.ok("send_lines", room="attic", subject="log", text="one\ntwo")
    dan.event("data", text="two")
    sub(warren, "--since", "1h")
    Path("map.txt").write_text(LARGE[::-1])
    fay.ok("attach", room="attic", path=str(FOLDER / "map.txt"))
    dan.ok("read", room="attic", reference=dan.event("large", subject="attachment")["reference"], offset=0)


def offer_folders(warren: Warren, dan: Node, fay: Node) -> None:
    for name, text in ALBUM.items():
        Path("dan/album", name).parent.mkdir(parents=True, exist_ok=True)
        Path("dan/album", name).write_text(text)
    date_folders()
    dan.ok("send_file", peerId=fay.id, path=str(FOLDER / "dan/album"))
    fay.event("file", state="offered")
    warren.run("send-file", "--control", "dan.sock", "--no-wait", "--copy", "--name", "copy", "cabin", "dan/album")
    fay.event("file", state="offered")


def find(warren: Warren, known: Json) -> Iterator[Finding]:
    """Each node is first asked alone, since the other one could make up for a loss."""
    yield "typed lines", type_at_terminal(warren, "\x1b[A\x1b[A", TYPED), TYPED
    date_folders()
    dan = start_dan(warren)
    yield "nickname and rooms", (dan.started["nick"], "attic" in dan.started["rooms"]), ("Dan D.", True)
    answer = dan.ok("mainline")
    yield "answer about the DHT", (answer["state"], answer.get("unasked", False)), ("off", False)
    yield "contacts and rights", contacts(dan), [("cabin", known["fay"], "22 53/udp")]
    yield from find_conversation(warren, dan)
    dan.stop()
    dht, dan = Dht(has_host=False), with_dht(warren)
    until("the cards of the contact and the invitation, at saved nodes", lambda: dht.keys >= set(known["slots"]))
    yield "nodes of the DHT, and the secrets of cards", sorted(dht.keys & set(known["slots"])), known["slots"]
    dan.stop()

    fay = start_fay(warren)
    yield "operator", contacts(fay), [("home", known["dan"], "operator")]
    session = Session("sleeper", flags=0)
    yield "MQTT session", session.greeting, "CONNACK 1 0"
    yield "its queue", [session.delivery() for _ in QUEUED], QUEUED
    Session("sensor").publish("queue/new", "later")
    yield "its subscription", session.delivery(), ("queue/new", "later")
    dan = start_dan(warren)
    for offer in fay.ok("files")["files"]:
        fay.ok("accept_file", transfer=offer["transfer"])
        folder = Path(fay.event("file", transfer=offer["transfer"], state="done")["path"])
        files = {str(file.relative_to(folder)): file.read_text() for file in folder.rglob("*.txt")}
        yield f"folder {offer['name']}", files, ALBUM
    yield "transfers of folders", len(fay.ok("files")["files"]), 2
    for node in dan, fay:
        node.stop()


def contacts(node: Node) -> list[tuple[str, str, str]]:
    return [(peer["name"], peer["peerId"], " ".join(peer["rights"])) for peer in node.ok("contacts")["peers"]]


def find_conversation(warren: Warren, dan: Node) -> Iterator[Finding]:
    until("the history of attic", lambda: dan.ok("history", room="attic")["messages"])
    history = dan.ok("history", room="attic", attachments=True)
    yield "conversation", [said["text"] for said in history["messages"]], ["read", "unread"]
    yield "batch", [said["text"] for said in dan.ok("history", room="attic", subject="log")["messages"]], ["one", "two"]
    body = dan.ok("read", room="attic", reference=history["large"][0]["reference"], offset=0)["bytes"]
    yield "body of an attachment", base64.b64decode(body).decode() == LARGE[::-1], True
    yield "cursor", sub(warren), "unread"


def find_names(warren: Warren) -> Finding:
    """By `private-rooms.names`, a room of ada's whose key is lost stays closed."""
    Path("ada/private-rooms").unlink()
    ada = Node(warren, "ada", "--room", "family", "--listen", at(0))
    error = ada.answer("send", room="family", text="secret").get("error")
    ada.stop()
    return "names of private rooms", error, "closed"
