"""The actions of `table` in JSON. The first argument is the control socket's path, or the page's PORT:TOKEN.

`ways` describes the actions. A file goes by its path on the control socket, and as an upload through the page.
"""

import base64
import json
import socket
import sys
from collections.abc import Iterable, Iterator
from typing import Any

from benchlib.table.client import ACTION, COUNT, INPUT, TARGET, await_start, leave, lines, show

Json = dict[str, Any]

# Commands that may lack their answer.
WINDOW = 128
# The most lines that `send_lines` accepts, and the size of the page's own parts.
BATCH_LINES = 512
PART_BYTES = 72 * 1024
READ_BYTES = 1 << 16
# The first bytes of WebSocket frames (RFC 6455, section 5.2).
TEXT, PING, PONG = 0x81, 0x89, 0x8A

ROOM, _, SUBJECT = TARGET.partition("/")


class Control:
    def __init__(self, connection: socket.socket) -> None:
        self.socket = connection
        self.source = connection.makefile("rb", READ_BYTES)

    def frame(self, command: bytes) -> bytes:
        return command + b"\n"

    def receive(self) -> bytes:
        return self.source.readline()

    def tell(self, *commands: Json) -> None:
        self.socket.sendall(b"".join(self.frame(json.dumps(command).encode()) for command in commands))

    def events(self) -> Iterator[Json]:
        while True:
            event = json.loads(self.receive())
            if event["event"] in ("error", "gap", "lagged"):
                sys.exit(f"the node reports {event}")
            yield event

    def answer(self) -> Json:
        return next(event for event in self.events() if event["event"] == "ok")

    def ask(self, **command: object) -> Json:
        self.tell(command)
        return self.answer()

    def ask_all(self, commands: list[Json]) -> Json:
        """Returns the last answer."""
        for at in range(0, len(commands), WINDOW):
            self.tell(*commands[at : at + WINDOW])
            answers = [self.answer() for _ in commands[at : at + WINDOW]]
        return answers[-1]


class Page(Control):
    def __init__(self, port: str, token: str) -> None:
        super().__init__(socket.create_connection(("127.0.0.1", int(port))))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
        secrets = f"Sec-WebSocket-Key: {'A' * 22}==\r\nAuthorization: Bearer {token}\r\n"
        self.socket.sendall(f"GET /ws HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\n{upgrade}{secrets}\r\n".encode())
        next(line for line in self.source if line == b"\r\n")

    def frame(self, command: bytes, first: int = TEXT) -> bytes:
        """The mask is zero, since masking in Python would cost far more than in a browser."""
        size = len(command)
        if size < 126:
            length = bytes([0x80 | size])
        else:
            length = b"\xfe" + size.to_bytes(2) if size < 1 << 16 else b"\xff" + size.to_bytes(8)
        return bytes([first]) + length + bytes(4) + command

    def receive(self) -> bytes:
        while True:
            first, size = self.source.read(2)
            if size >= 126:
                size = int.from_bytes(self.source.read(2 if size == 126 else 8))
            payload = self.source.read(size)
            if first != PING:
                return payload
            self.socket.sendall(self.frame(payload, PONG))


def texts() -> list[str]:
    return INPUT.read_text().splitlines()


def parts() -> Iterator[str]:
    with INPUT.open("rb") as file:
        while part := file.read(PART_BYTES):
            yield base64.b64encode(part).decode()


def show_texts(messages: Iterable[Json]) -> None:
    for message in messages:
        show(message["text"].encode())


def publish(node: Control) -> None:
    every = texts()
    batches = ["\n".join(every[at : at + BATCH_LINES]) for at in range(0, len(every), BATCH_LINES)]
    common = {"cmd": "send_lines", "room": ROOM, "subject": SUBJECT or None, "brief": True}
    node.ask_all([{**common, "text": batch} for batch in batches])


def read_large(node: Control, event: Json) -> None:
    offset = 0
    while offset < event["size"]:
        part = base64.b64decode(node.ask(cmd="read", room=ROOM, reference=event["reference"], offset=offset)["bytes"])
        offset += len(part)
        show(part)


def subscribe(node: Control) -> None:
    node.tell({"cmd": "follow", "room": ROOM, "filter": SUBJECT or None, "since": 0, "joined": True})
    count = 0
    for event in node.events():
        if "position" in event and event["event"] in ("message", "data"):
            show(event["text"].encode(), is_first=count == 0)
            count += event.get("lines", 1)
        elif "position" in event and event["event"] == "large":
            read_large(node, event)
            count += 1
        if count >= COUNT:
            return


def request(node: Control) -> None:
    node.ask(upgrade="request")
    for line in lines():
        head = json.dumps({"peer": TARGET, "service": "echo", "length": len(line)})
        node.socket.sendall(b"%b\n%b" % (head.encode(), line))
        show(node.source.read(node.answer()["length"]))


def direct(node: Control) -> None:
    *others, last = texts()
    node.tell(*({"cmd": "direct", "peerId": TARGET, "text": text} for text in [*others, last]))
    next(event for event in node.events() if event.get("state") == "delivered" and event["text"] == last)


def send_file(node: Control) -> None:
    if isinstance(node, Page):
        answer = node.ask(cmd="send_copy", peerId=TARGET, name=INPUT.name, size=INPUT.stat().st_size)
        for part in parts():
            node.ask(cmd="upload", transfer=answer["files"][0]["transfer"], bytes=part)
    else:
        node.ask(cmd="send_file", peerId=TARGET, path=str(INPUT.resolve()))
    next(event for event in node.events() if event.get("state") in ("done", "failed"))


def act(node: Control) -> None:
    match ACTION:
        case "publish":
            publish(node)
        case "trickle":
            for line in sys.stdin.buffer:
                node.ask(cmd="send", room=ROOM, subject=SUBJECT, text=line.decode().rstrip())
        case "retain":
            common = {"cmd": "send", "room": ROOM, "retain": True}
            node.ask_all([{**common, "subject": f"{SUBJECT}/{at}", "text": text} for at, text in enumerate(texts())])
        case "put":
            node.ask(cmd="send_large", room=ROOM, subject=SUBJECT, size=INPUT.stat().st_size)
            for part in parts():
                node.ask(cmd="append", bytes=part)
        case "subscribe" | "get":
            subscribe(node)
        case "retained" | "history":
            answer = node.ask(cmd="history", room=ROOM, subject=SUBJECT, retained=ACTION == "retained", limit=COUNT)
            show_texts(answer["messages"])
        case "search":
            show_texts(node.ask(cmd="search", words=TARGET)["messages"])
        case "request":
            request(node)
        case "direct":
            direct(node)
        case "send-file":
            send_file(node)
        case _:
            sys.exit(f"JSON has no action '{ACTION}'")


def connect(where: str) -> Control:
    if not where.startswith("/"):
        return Page(*where.split(":"))
    connection = socket.socket(socket.AF_UNIX)
    connection.connect(where)
    return Control(connection)


def main() -> None:
    node = connect(sys.argv[1])
    await_start()
    act(node)
    leave()


main()
