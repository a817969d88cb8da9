"""A connection for commands, and what the node knows about the client on it."""

import os

from . import protocol
from .connection import ConnectionLostError
from .node import Link, Node
from .protocol import Json
from .timing import Deadline


class Channel:
    """Pairs commands with their answers. One operation at a time uses a channel, while it holds `mutex`.

    The channel counts the answers that are outstanding, so that an operation which is interrupted at any point
    cannot leave its answer to the next one.
    """

    def __init__(self, node: Node) -> None:
        self.node = node
        self.process_id = os.getpid()
        self.mutex = node.runtime.new_mutex()
        self.is_busy = False
        # The number of operations so far, which shows a waiting thread whether the channel makes progress.
        self.operation_count = 0
        # For each room, the lane of the latest message if the node has accepted that message.
        self.accepting_lanes: dict[str, object] = {}
        self._link = Link(node)
        # The answers to `visit` on the current connection, by room.
        self._visits: dict[str, Json] = {}
        self._unanswered = 0

    @property
    def is_connected(self) -> bool:
        return self._link.connection is not None

    async def call(self, command: Json, deadline: Deadline | None = None) -> Json:
        """Send a command and return its `ok`."""
        self.write([protocol.encode(command)])
        return protocol.check(await self.read_answer(deadline or Deadline.for_answer()))

    async def visit(self, room: str) -> Json:
        """Keep the node in a room for as long as the connection lasts, and return its answer to that."""
        if room not in self._visits:
            self._visits[room] = await self.call(self.node.visit_command(room, receives=False))
            self.node.note_warning(room, self._visits[room])
        return self._visits[room]

    def write(self, lines: list[bytes]) -> None:
        """Queue encoded commands. `try_flush` sends them, and so does the next read."""
        self._unanswered += len(lines)
        self._link.connect().write(b"".join(lines))

    async def try_flush(self, deadline: Deadline) -> bool:
        """Send the queued commands. Return false if the connection was lost before any byte of them was sent."""
        connection = self._link.connection
        return connection is not None and await connection.try_flush(deadline)

    async def read_answer(self, deadline: Deadline) -> Json:
        """Skip events, and return the next `ok` or `error`."""
        connection = self._link.connection
        if connection is None:
            raise ConnectionLostError()
        while True:
            event = await connection.read_json(deadline)
            if event.get("error") == "too_many_clients":
                raise protocol.error_from(event)
            # The node cannot name the command of a line that is too long.
            if protocol.is_answer(event) or event.get("error") == "bad_json":
                self._unanswered -= 1
                return event

    def tidy(self) -> None:
        """Disconnect unless the connection is of use to the next operation."""
        # Without a visit, the connection would only take up a slot and collect the messages of all rooms.
        if self._unanswered or not self._visits:
            self.disconnect()

    def disconnect(self) -> None:
        self._visits.clear()
        self.accepting_lanes.clear()
        self._link.disconnect()
        self._unanswered = 0

    def close(self) -> None:
        self._link.close()
