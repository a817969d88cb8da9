"""What 0.4 stores beyond 0.3, in the directories of two more nodes: gus, an owner who crashes, and hal, a service.

The folder `disk` has the history of gus, and a backup of that node.
"""

import json
from collections.abc import Iterator
from pathlib import Path

from pylab.checks import expect, until
from pylab.nodes import Json
from sandbox import FOLDER, PATIENCE, Node, Warren, at, control
from scenes.members import admit, names
from scenes.mqtt_sessions import Session
from scenes.servers import UPGRADE, WEB, over_websocket, token_of
from state_0_3 import Finding

NAMES = ["gus", "hal", "disk"]
BACKUP = "disk/gus.backup"
# A fixture without one of these would guard less than it seems to.
FILES = [BACKUP, "disk/history/history.db-wal", "disk/history/mqtt-journal", "hal/paired-rooms"]
FILES += ["gus/outbox", "gus/places", "gus/runs", "gus/web-token.rights"]
TEXTS = ["pizza on Thursday", "yes please", "(deleted)"]
QUEUED = ("queue/crash", "acknowledged")
WAITING = "waits in the outbox"


def start_gus(warren: Warren, *options: str) -> Node:
    history = str(FOLDER / "disk/history")
    return Node(warren, "gus", "--history", history, "--web", f"127.0.0.1:{WEB}", "--listen", at(4105), *options)


def start_broker(warren: Warren) -> Node:
    """The outbox is for another room, since a line leaves it as soon as the broker listens."""
    return start_gus(warren, "--room", "family", "--room", "shed", "--mqtt", "127.0.0.1:1883", "--mqtt-room", "family")


def start_hal(warren: Warren) -> Node:
    return Node(warren, "hal", "--no-stdin", "--room", "shed", "--listen", at(4106), "--bootstrap", at(4105))


def make(warren: Warren) -> Json:
    gus = start_gus(warren, "--keep", "forever")
    hal, ivy = start_hal(warren), Node(warren, "ivy", "--listen", at(0), "--bootstrap", at(4105))
    admit(gus, ivy, "ivy/laptop", "owner")
    gus.ok("rename", room="family", peerId=gus.id, name="gus/pi")
    code = gus.ok("recovery_code", room="family")["code"]
    gus.insist("send", room="family", text="pizza on Tuesday")
    ivy.stop()
    guest = control("hal")
    guest.ok("pair", code=gus.ok("pair", room="family", **{"as": "hal/nas"})["code"])
    guest.event("paired")
    until("hal in the roster", lambda: "hal/nas" in names(guest))
    gus.ok("remove", room="family", peerId=ivy.id)
    until("hal to follow the removal", lambda: names(guest, "removed"))
    gus.insist("reply", room="family", match="pizza", text=TEXTS[1])
    gus.insist("send", room="family", text="a password")
    gus.ok("edit", room="family", match="pizza", text=TEXTS[0])
    gus.ok("delete", room="family", match="password")
    for node in hal, gus:
        node.stop()
    warren.run("backup", "--state-dir", "gus", BACKUP)
    crash(start_broker(warren))
    missing = [file for file in FILES if not Path(file).is_file()]
    expect(not missing, f"the release has not written {missing}")
    return {"gus": gus.id, "recoveryCode": code}


def crash(gus: Node) -> None:
    session = Session("sleeper", flags=0)
    session.subscribe("queue/#", qos=1)
    session.socket.close()
    Session("sensor").publish(*QUEUED)
    gus.ok("send", room="shed", text=WAITING, outbox=True)
    gus.process.kill()
    gus.process.wait(PATIENCE)


def find(warren: Warren, known: Json) -> Iterator[Finding]:
    """gus is first asked alone, since hal could make up for a loss."""
    warren.run("backup", "--state-dir", "gus", "again")
    shown = json.loads(warren.run("restore", "--show", "--json", "again").stdout)
    yield "place of the history", shown.get("history"), True
    gus = start_broker(warren)
    yield "roster", (names(gus), names(gus, "removed")), (["gus/pi", "hal/nas"], ["ivy/laptop"])
    yield "edits and deletions", texts(gus), TEXTS
    edited, reply, _ = gus.ok("history", room="family")["messages"]
    yield "reply", (edited.get("edited"), reply.get("replyTo")), (True, edited["messageId"])
    values = gus.ok("history", room="family", subject="queue/#")["messages"]
    yield "write-ahead log", [(value["subject"], value["text"]) for value in values], [QUEUED]
    session = Session("sleeper", flags=0)
    yield "MQTT journal", (session.greeting, session.delivery()), ("CONNACK 1 0", QUEUED)
    yield "waiting line", [line["text"] for line in gus.ok("outbox")["lines"]], [WAITING]
    headers = UPGRADE | {"Authorization": f"Bearer {token_of(gus)}"}
    yield "token's right to edit", over_websocket(headers, b'{"cmd":"edit","match":"yes","text":"no"}')["event"], "ok"
    hal = start_hal(warren)
    yield "paired room", until("the paired room", lambda: "family" in control("hal").rooms()), True
    yield "delivery of the waiting line", hal.event("message", room="shed")["text"], WAITING
    gus.insist("send", room="family", text="still here")
    yield "key after a succession", hal.event("message", text="still here")["nick"], "gus"
    gus.ok("recover", room="family", code=known["recoveryCode"], keep="ivy/laptop")
    yield "recovery code", names(gus), ["gus/pi", "hal/nas", "ivy/laptop"]
    for node in hal, gus:
        node.stop()
    warren.run("restore", "--state-dir", "restored", "--history", "restored-history", BACKUP)
    gus = Node(warren, "restored", "--room", "family", "--history", "restored-history", "--listen", at(0))
    yield "backup", (gus.id, texts(gus)), (known["gus"], TEXTS)
    gus.stop()


def texts(node: Node) -> list[str]:
    return [said["text"] for said in until("the history", lambda: node.ok("history", room="family")["messages"])]
