"""Watches the online members of a room."""

from collections import deque

from ..models import Member, MemberChange
from . import protocol
from .node import EventLink, Node
from .protocol import Json
from .redaction import shown
from .resource import Resource
from .timing import Deadline


class MemberWatch(Resource):
    """Reports changes from the node's events. After missing events, it compares the node's list with its own."""

    def __init__(self, node: Node, room: str) -> None:
        self._link = EventLink(node, lambda: [node.visit_command(room, receives=False), {"cmd": "rooms"}])
        super().__init__(self._link)
        self._room = room
        self._members: dict[str, Member] = {}
        # Changes not yet returned. It is refilled only when empty, so it holds at most the difference of two lists.
        self._changes: deque[MemberChange] = deque()

    async def start(self) -> None:
        deadline = Deadline.for_answer()
        while (event := await self._link.next_event(deadline)).get("cmd") != "rooms":
            pass
        self._handle(event)
        self._link.retries = True

    async def next_change(self, timeout: float | None) -> MemberChange:
        deadline = Deadline(timeout, f"a change of the members of '{shown(self._room)}'")
        with self.sole_reader():
            while not self._changes:
                self._handle(await self._link.next_event(deadline))
            return self._changes.popleft()

    def _handle(self, event: Json) -> None:
        kind = event["event"]
        if event.get("cmd") == "rooms":
            self._replace(protocol.members_from(event, self._room))
        elif kind == "lagged":
            self._link.send({"cmd": "rooms"})
        elif event.get("room") == self._room:
            if kind in ("member_joined", "member_renamed"):
                self._add(protocol.member_from(event))
            elif kind == "member_left":
                self._remove(event["peerId"], event.get("reason"))

    def _replace(self, members: list[Member]) -> None:
        for peer_id in self._members.keys() - {member.peer_id for member in members}:
            self._remove(peer_id, None)
        for member in members:
            self._add(member)

    def _add(self, member: Member) -> None:
        known = self._members.get(member.peer_id)
        if member != known:
            self._members[member.peer_id] = member
            self._changes.append(MemberChange("renamed" if known else "joined", member))

    def _remove(self, peer_id: str, reason: str | None) -> None:
        if member := self._members.pop(peer_id, None):
            self._changes.append(MemberChange("left", member, reason))
