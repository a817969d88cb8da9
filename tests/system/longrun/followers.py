"""Nodes of any version, as a program at their control socket sees them."""

from pathlib import Path

from ledger import Reader
from pylab.checks import until
from pylab.nodes import Control, Json
from pylab.spaces import Socket


class Follower(Control):
    """It passes the lines of the rooms that it follows to a reader of the ledger."""

    # Whether a line may be late if the node marks it so, as after a crash of its author.
    takes_unordered = False

    def __init__(self, name: str, control: Path | Socket, trace: Path, reader: Reader) -> None:
        self.reader = reader
        self.attachments: list[Json] = []
        self.gaps: list[Json] = []
        # Lines count only in these rooms. None: in all.
        self.followed: set[str] | None = set()
        reader.clear()
        super().__init__(name, control, self.sort, trace)
        self.id: str = self.ok("whoami")["peerId"]

    def sort(self, event: Json) -> None:
        if event.get("cmd") == "follow" and event["event"] == "ok" and self.followed is not None:
            self.followed.add(event["room"])
        is_counted = self.followed is None or event.get("room") in self.followed
        if event["event"] in ("message", "said", "data") and "text" in event and is_counted:
            # What was under way before `follow` comes again.
            if self.followed is None or "position" in event or "unordered" in event:
                self.reader.read(event["text"], self.takes_unordered and "unordered" in event)
        elif event["event"] == "large" and event.get("subject") == "attachment":
            self.attachments.append(event)
        elif event["event"] in ("gap", "lagged"):
            self.gaps.append(event)

    def follow(self, *rooms: str) -> None:
        """From the first line on."""
        for room in rooms:
            self.insist("follow", room=room, since=0)

    def meet(self, room: str, *others: "Follower") -> None:
        what = f"{self.name} meets {', '.join(other.name for other in others)} in {room}"
        until(what, lambda: {other.id for other in others} <= self.members(room).keys(), pause=1)

    def mail(self, peek: bool = False) -> list[Json]:
        """In both directions. An inbox that is only peeked into fills up."""
        return self.ok("inbox", peek=peek)["messages"]

    def history(self, room: str) -> dict[str, tuple[str, str]]:
        """Author and text of each message, by its ID."""
        found: dict[str, tuple[str, str]] = {}
        older: dict[str, int] = {}
        while True:
            page = self.ok("history", room=room, limit=200, **older)["messages"]
            if all(message["messageId"] in found for message in page):
                return found
            found |= {message["messageId"]: (message["peerId"], message["text"]) for message in page}
            older = {"before": min(message["timeMs"] for message in page) + 1}
