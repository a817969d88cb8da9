"""Commands, answers, events and errors of the JSON lines."""

import base64
import json
from pathlib import Path

from facts import Facts
from pylab.checks import until
from pylab.nodes import Json, control_socket
from sandbox import FOLDER, Node, Warren, at, control, pair

# Fields that a running transfer gets only after some time. The scene `paths.progress` waits for them.
RATE = "bytesPerSecond connection secondsLeft"


def chat(warren: Warren, facts: Facts) -> None:
    Path("conf").write_text("")
    ada, bob = pair(warren, ada=["--config", "conf"])
    facts.fields("event started", ada.started, "listening noWebTransport")
    for node in ada, bob:
        facts.event(node, "peer_connected")
    facts.event(ada, "member_joined", open_to_chance="nick")
    facts.answer(bob, "send", text="hello")
    facts.event(ada, "message", text="hello")
    facts.answer(bob, "send", room="den", kind="action", text="waves")
    facts.event(ada, "message", text="waves")
    bob.write("send bare words")
    facts.note("line send TEXT", ada.event("message", text="bare words")["event"])
    facts.answer(bob, "nick", nick="robert")
    facts.event(ada, "member_renamed", nick="robert")
    until("ping and identify", lambda: {"rttMs", "agent"} <= ada.ok("peers")["peers"][0].keys())
    for cmd in "peers", "rooms", "whoami", "stats", "status":
        facts.answer(ada, cmd, open_to_chance="noWebTransport")
    Path("conf").write_text("room cellar\ntcp-only\n")
    facts.answer(ada, "reload")
    facts.answer(ada, "join", room="attic")
    facts.answer(ada, "send", "alone", room="attic", text="hello")
    facts.answer(ada, "leave", room="attic")
    facts.answer(bob, "leave", room="den")
    facts.event(ada, "member_left")
    facts.answer(ada, "disconnect", peerId=bob.id)
    facts.event(ada, "peer_disconnected")


def refusals(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren)
    facts.answer(ada, "dance")
    facts.answer(ada, "reload", "without a file")
    facts.answer(ada, "join", "without a room")
    facts.answer(ada, "leave", "of another room", room="nowhere")
    facts.answer(ada, "send", "to another room", room="nowhere", text="hello")
    facts.answer(ada, "send", "of nothing", text="")
    facts.answer(ada, "send", "of too much", text="x" * 50_000)
    facts.answer(ada, "disconnect", "of a stranger", peerId=warren.peer_id("eve"))
    facts.answer(ada, "connect", "to no address", addr="nowhere")
    facts.answer(ada, "connect", addr=at(9))
    facts.event(ada, "error", error="trouble")
    ada.write("{")
    facts.event(ada, "error", error="bad_json")
    ada.write(f"connect {at(9)}")
    facts.fields("line connect ADDR", ada.event("ok", cmd="connect"))
    answers = (ada.answer("join", room=f"room{n}") for n in range(10_000))
    facts.fields("command join(room) too often", next(answer for answer in answers if answer["event"] != "ok"))
    plain = Node(warren, "plain", "--plain", "--listen", at(0))
    facts.answer(plain, "send", "with --plain", kind="action", text="waves")


def loose_lines(warren: Warren, facts: Facts) -> None:
    """What the libraries of other languages write. Only an acceptance is a promise."""
    ada, _ = pair(warren)

    def answer(line: str) -> Json:
        ada.write(line)
        return ada.wait("an answer", lambda event: event["event"] == "ok" or event.get("error", "").startswith("bad_"))

    for text in '"text"', "-7", "1.5", "1e3", "9007199254740993":
        if answer(f'{{"cmd":"stats","id":{text}}}').get("id") == json.loads(text):
            facts.note("id that an answer repeats", text)
    for case, fields in {
        "an unknown field": '"mine":{"a":[1,null]}',
        "an exponent": '"mine":1e-07',
        "100 commas": f'"mine":{list(range(100))}',
    }.items():
        if answer(f'{{"cmd":"send","text":"hello",{fields}}}')["event"] == "ok":
            facts.note("command that is taken", case)


def slow_reader(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren)
    client = control_socket("ada.sock")
    lines = client.makefile("rb")
    client.sendall(b'{"cmd":"stats"}\n')
    next(line for line in lines if b'"stats"' in line)
    # Twice what the node and the socket hold for a client.
    for number in range(160):
        text = f"{number}" + "x" * 16_000
        bob.ok("send", text=text)
        ada.event("message", text=text)
    # Otherwise the client would read on in the history.
    ada.ok("leave", room="den")
    facts.fields("event lagged", json.loads(next(line for line in lines if b'"lagged"' in line)))


def data_and_history(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren)
    facts.answer(bob, "send", subject="cellar/temp", text="4.5", retain=True)
    facts.event(ada, "data", subject="cellar/temp")
    facts.answer(bob, "send", subject="door/photo", bytes="/wD/")
    facts.event(ada, "data", bytes="/wD/")
    client = control("ada")
    facts.answer(client, "listen", own=True)
    client.ok("send", text="hello")
    facts.event(client, "said", text="hello")
    facts.answer(client, "visit", room="hall")
    facts.answer(ada, "history")
    facts.answer(ada, "history", room="den", limit=5, before=2**50)
    facts.answer(ada, "history", subject="#")
    facts.answer(ada, "history", subject="+/temp", retained=True)
    facts.answer(ada, "mute", nick="bob")
    facts.answer(ada, "muted")
    facts.answer(ada, "unmute", peerId=bob.id)
    facts.answer(ada, "mute", "of nobody", nick="nobody")
    late = Node(warren, "late", "--room", "den", "--nick", "bob", "--listen", at(0), "--bootstrap", at(4101))
    facts.event(late, "message", text="hello")
    late.meets(ada, "den")
    late.ok("send", text="it is me")
    facts.event(ada, "message", text="it is me", open_to_chance="history")


def private_rooms(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren)
    client = control("ada")
    client.ok("listen", own=True)
    facts.answer(ada, "invite")
    invitation = facts.answer(ada, "invite", room="family", role="member")["invitation"]
    facts.event(client, "room_founded")
    for role in "owner", "keeper":
        facts.answer(ada, "invite", f"as {role}", room="family", role=role)
    facts.answer(bob, "join", "by invitation", room=invitation)
    facts.event(bob, "room_opened")
    ada.meets(bob, "family")
    facts.answer(ada, "rooms", open_to_chance="members")
    facts.answer(bob, "invite", "by a member", room="family", role="member")
    facts.answer(ada, "invite", "to a public room", room="den", role="member")
    facts.answer(ada, "remove", "of a stranger", room="family", peerId=warren.peer_id("eve"))
    facts.answer(ada, "remove", room="family", peerId=bob.id)
    facts.answer(ada, "revoke", room="family")
    facts.answer(ada, "revoke", room="family", keepers=True)


def mail(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren)
    facts.answer(bob, "direct", peerId=ada.id, text="psst")
    facts.event(ada, "direct")
    facts.event(bob, "direct_state", state="delivered")
    facts.answer(ada, "direct", nick="bob", text="yes?")
    ada.event("direct_state", state="delivered")
    facts.answer(bob, "typing", peerId=ada.id)
    facts.event(ada, "typing")
    facts.answer(ada, "inbox")
    facts.answer(ada, "inbox", peerId=bob.id, peek=True)
    facts.answer(ada, "direct", "to nobody", nick="nobody", text="psst")
    ada.stop()
    options = ["--room", "den", "--listen", at(4101), "--no-stdin", "--bootstrap", at(4102)]
    service = Node(warren, "ada", *options)
    service.event("member_joined")
    bob.ok("direct", peerId=ada.id, text="for later")
    facts.event(service, "direct", text="for later", open_to_chance="nick")
    service.stop()
    facts.event(Node(warren, "ada", *options), "inbox")


def files(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren, ada=["--allow-files", f"from {warren.peer_id('bob')}"])
    Path("map.png").write_bytes(bytes(600_000))
    facts.answer(bob, "send_file", peerId=ada.id, path=str(FOLDER / "map.png"), open_to_chance="state")
    offer = facts.event(ada, "file", state="offered")
    facts.answer(ada, "accept_file", transfer=offer["transfer"], open_to_chance=f"state path {RATE}")
    facts.event(ada, "file", state="running", open_to_chance=RATE)
    for node in ada, bob:
        facts.event(node, "file", state="done")
    copy = facts.answer(bob, "send_copy", nick="ada", name="note.txt", size=5)["files"][0]["transfer"]
    facts.answer(bob, "upload", transfer=copy, bytes=base64.b64encode(b"hello").decode(), open_to_chance="state")
    facts.answer(ada, "cancel_file", transfer=ada.event("file", state="offered")["transfer"])
    facts.event(bob, "file", state="cancelled")
    facts.answer(ada, "files")
    facts.answer(ada, "accept_file", "of none", transfer=999)
    ada.ok("send_file", peerId=bob.id, path=str(FOLDER / "map.png"))
    facts.event(ada, "file", state="failed")
    # It is cancelled long before it is complete.
    with open("film", "wb") as film:
        film.truncate(1 << 30)
    bob.ok("send_file", peerId=ada.id, path=str(FOLDER / "film"))
    film_number = ada.event("file", state="offered", name="film")["transfer"]
    ada.ok("accept_file", transfer=film_number)
    facts.event(ada, "file_progress", name="film", open_to_chance=RATE)
    ada.ok("cancel_file", transfer=film_number)
