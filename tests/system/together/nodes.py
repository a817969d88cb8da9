"""Nodes of any version, as a program at their control socket sees them."""

import base64
import contextlib
import itertools
import json
import socket
import threading
import time
from pathlib import Path
from typing import Any

from internet import Failed, expect
from ledger import Reader
from programs import PATIENCE, until

Event = dict[str, Any]


class Refused(Failed):
    """A command has the answer `error`."""


class Node:
    """One connection, for any number of threads. All that passes it is added to the file `trace`."""

    def __init__(self, name: str, control: Path, trace: Path, reader: Reader) -> None:
        self.name, self.control, self.trace, self.reader = name, control, trace, reader
        self.ids, self.lock = itertools.count(), threading.Lock()
        self.answers: dict[int, Event] = {}
        self.attachments: list[Event] = []
        self.gaps: list[Event] = []
        # Lines count only in these rooms. None: in all.
        self.followed: set[str] | None = set()
        self.socket = socket.socket(socket.AF_UNIX)
        until(f"the control socket of {name}", lambda: self.socket.connect_ex(str(control)) == 0)
        reader.clear()
        self.listener = threading.Thread(target=self.listen, daemon=True)
        self.listener.start()
        self.peer: str = self.ask("whoami")["peerId"]

    def listen(self) -> None:
        with self.trace.open("a", buffering=1) as trace, contextlib.suppress(ConnectionResetError):
            for line in self.socket.makefile("rb"):
                # A node that is killed may end within a line.
                if line.endswith(b"\n"):
                    event = json.loads(line)
                    print(f"{time.time():.2f} {json.dumps(event)[:600]}", file=trace)
                    self.take(event)

    def take(self, event: Event) -> None:
        if event.get("cmd") == "follow" and event["event"] == "ok" and self.followed is not None:
            self.followed.add(event["room"])
        is_counted = self.followed is None or event.get("room") in self.followed
        if "id" in event:
            self.answers[event["id"]] = event
        elif event["event"] == "message" and is_counted:
            # What was under way before `follow` comes again.
            if self.followed is None or "position" in event or "unordered" in event:
                self.reader.read(event["text"])
        elif event["event"] == "large" and event.get("subject") == "attachment":
            self.attachments.append(event)
        elif event["event"] in ("gap", "lagged"):
            self.gaps.append(event)

    def ask(self, cmd: str, **fields: object) -> Event:
        number = next(self.ids)
        with self.lock:
            self.socket.sendall(json.dumps({"cmd": cmd, "id": number, **fields}).encode() + b"\n")
        until(f"{self.name} answers {cmd}", lambda: number in self.answers or not self.listener.is_alive(), pause=0.05)
        expect(number in self.answers, f"{self.name} has ended before it answered {cmd}")
        answer = self.answers.pop(number)
        if answer["event"] != "ok":
            raise Refused(answer["error"], f"{self.name}'s {cmd}: {answer['message']}")
        return answer

    def insist(self, cmd: str, **fields: object) -> Event:
        """Repeats a command that is refused since the node has met nobody yet."""
        end = time.monotonic() + PATIENCE
        while True:
            try:
                return self.ask(cmd, **fields)
            except Refused as refusal:
                if refusal.args[0] not in ("no_peers", "closed") or time.monotonic() > end:
                    raise
            time.sleep(1)

    def follow(self, *rooms: str) -> None:
        """From the first line on."""
        for room in rooms:
            self.insist("follow", room=room, since=0)

    def rooms(self) -> dict[str, Event]:
        return {room["room"]: room for room in self.ask("rooms")["rooms"]}

    def meet(self, room: str, *others: "Node") -> None:
        def has_met() -> bool:
            members = {member["peerId"] for member in self.rooms()[room]["members"]}
            return all(other.peer in members for other in others)

        until(f"{self.name} meets {', '.join(other.name for other in others)} in {room}", has_met, pause=1)

    def invite(self, room: str) -> str:
        return self.ask("invite", room=room, role="member")["invitation"]

    def mail(self, peek: bool = False) -> list[Event]:
        """In both directions. An inbox that is only peeked into fills up."""
        return self.ask("inbox", peek=peek)["messages"]

    def history(self, room: str) -> dict[str, tuple[str, str]]:
        """Author and text of each message, by its ID."""
        found: dict[str, tuple[str, str]] = {}
        older: dict[str, int] = {}
        while True:
            page = self.ask("history", room=room, limit=200, **older)["messages"]
            if all(message["messageId"] in found for message in page):
                return found
            found |= {message["messageId"]: (message["peerId"], message["text"]) for message in page}
            older = {"before": min(message["timeMs"] for message in page) + 1}

    def content(self, large: Event) -> bytes:
        data, where = b"", {"room": large["room"], "reference": large["reference"]}
        while len(data) < large["size"]:
            data += base64.b64decode(self.ask("read", offset=len(data), **where)["bytes"])
        return data
