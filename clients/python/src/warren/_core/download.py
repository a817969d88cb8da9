"""Fetches the payload of a large message."""

from . import protocol
from .node import EventLink, Node
from .protocol import Json
from .timing import Deadline


class Download:
    """The transfer of the payload that a `large` event refers to. It continues after a timeout or a reconnection.

    The transfer has its own connection. On that of a subscription, the events that arrive in between would have to
    be buffered.
    """

    def __init__(self, node: Node, event: Json) -> None:
        self.event = event
        self._data = bytearray()
        self._link = EventLink(node, lambda: [node.visit_command(event["room"], receives=False), self._read_command()])
        self._link.retries = True

    def close(self) -> None:
        self._link.close()

    async def finish(self, deadline: Deadline) -> bytes:
        """Return the payload. Raise `RefusedError` if no member has it."""
        while True:
            answer = await self._link.next_event(deadline)
            if answer.get("cmd") != "read":
                continue
            part = protocol.decode_payload(answer)
            self._data += part
            if not part or len(self._data) >= self.event["size"]:
                return bytes(self._data)
            self._link.send(self._read_command())

    def _read_command(self) -> Json:
        source = {"room": self.event["room"], "reference": self.event["reference"]}
        return {"cmd": "read", **source, "offset": len(self._data), "pause": True}
