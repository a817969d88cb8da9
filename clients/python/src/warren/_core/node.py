"""The local node, and connections to it that can be reopened."""

import logging
from collections.abc import Callable

from ..errors import ClosedError, NodeUnavailableError, RoomNotOpenError
from . import protocol
from .connection import Connection
from .protocol import Json
from .runtime import Runtime
from .timing import Backoff, Deadline

log = logging.getLogger("warren")

# Errors after which a later attempt can succeed.
TRANSIENT_ERRORS = (NodeUnavailableError, RoomNotOpenError)


class Node:
    """What all connections of one client share."""

    def __init__(self, runtime: Runtime, path: str, private_only: bool) -> None:
        self.runtime = runtime
        self.path = path
        self._private_only = private_only
        self._private_rooms: set[str] = set()
        self._warnings: dict[str, str | None] = {}

    def visit_command(self, room: str, *, receives: bool) -> Json:
        """Return the command that keeps the node in a room for as long as the connection lasts."""
        # A restarted node may have forgotten a private room. It must not enter the public room of that name instead.
        private_only = self._private_only or room in self._private_rooms
        return {"cmd": "visit", "room": room, "sendOnly": not receives, "noMessages": True, "privateOnly": private_only}

    def note_privacy(self, room: str, answer: Json) -> None:
        """Remember the room as private if the answer says so."""
        if answer.get("private"):
            self._private_rooms.add(room)

    def note_warning(self, room: str, answer: Json) -> None:
        """Log the warning in an answer to `visit`, but only once, since the log's handler may publish too."""
        warning = answer.get("warning")
        is_new = warning != self._warnings.get(room)
        self._warnings[room] = warning
        if warning and is_new:
            log.warning("%s", warning)


class Link:
    """A connection to the node that is opened on demand, until the link is closed."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.connection: Connection | None = None
        self._is_closed = False

    def check_open(self) -> None:
        if self._is_closed:
            raise ClosedError("close() has been called; connect or subscribe again")

    def connect(self) -> Connection:
        """Return the current connection, or open a new one."""
        self.check_open()
        self.drop_inherited()
        connection = self.connection
        if connection is None:
            connection = self.connection = Connection.open(self.node.runtime, self.node.path)
            # Another thread may have closed the link without seeing this connection.
            if self._is_closed:
                self.disconnect()
        return connection

    def drop_inherited(self) -> None:
        """Forget a connection of the parent process, with the bytes that it has buffered."""
        if (connection := self.connection) and connection.is_inherited:
            self.disconnect()

    def disconnect(self) -> None:
        connection = self.connection
        self.connection = None
        if connection:
            connection.close()

    def close(self) -> None:
        self._is_closed = True
        self.disconnect()


class EventLink(Link):
    """A link for reading events, which reconnects and then sends the commands that `greeting` returns."""

    def __init__(self, node: Node, greeting: Callable[[], list[Json]]) -> None:
        super().__init__(node)
        self._greeting = greeting
        self._backoff = Backoff(node.runtime)
        # The latest reason to reconnect, which is logged only once.
        self._failure = ""
        # Whether to reconnect. It is off at first, so that the call which opens the link reports any problem.
        self.retries = False

    def send(self, command: Json) -> None:
        """Queue a command. Without a connection it is dropped, since the next greeting replaces it."""
        if connection := self.connection:
            connection.write_json(command)

    async def next_event(self, deadline: Deadline) -> Json:
        """Return the next event or `ok`. Raise if the node refuses a command."""
        while True:
            try:
                return await self._read(deadline)
            except TRANSIENT_ERRORS as error:
                self.disconnect()
                self.check_open()
                if not self.retries:
                    raise
                if str(error) != self._failure:
                    self._failure = str(error)
                    log.warning("reconnecting: %s", error)
                if not await self._backoff.pause(deadline):
                    raise deadline.error() from error

    async def _read(self, deadline: Deadline) -> Json:
        previous = self.connection
        connection = self.connect()
        if connection is not previous:
            for command in self._greeting():
                self.send(command)
        event = await connection.read_event(deadline)
        if protocol.is_answer(event):
            if event["event"] == "error":
                self.disconnect()
                raise protocol.error_from(event)
            # After a successful `visit`, the command that the link is for can still fail.
            if event["cmd"] != "visit":
                self._backoff = Backoff(self.node.runtime)
                self._failure = ""
        return event
