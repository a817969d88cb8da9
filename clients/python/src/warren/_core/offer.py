"""Offers a service to peers, offers it again after a reconnection, and gets lanes for its workers.

A lane is a socket on which the node passes one worker its requests. docs/reference/json.md has the format of the
upgrade `answer`.
"""

from collections.abc import Iterable

from ..errors import ClosedError, InvalidArgumentError, RefusedError, TimeoutError
from . import limits
from .commands import Commands
from .connection import Connection
from .node import TRANSIENT_ERRORS, Link, log
from .protocol import Json
from .timing import Backoff, Deadline


class Offer:
    """The control connection of a service."""

    def __init__(self, link: Link, commands: Commands, name: str, allow: str | Iterable[str]) -> None:
        self._link = link
        self._commands = commands
        self._name = name
        self._allow = [allow] if isinstance(allow, str) else list(allow)
        # The node's description of each caller. Names are resolved only once, so that a device which takes a name
        # later gets no permission.
        self._callers: list[Json] = []
        # The link's connection, once the node has accepted the offer on it.
        self._control: Connection | None = None
        self._is_withdrawn = False
        # The number of workers that wait for a lane. The node gets one byte for each, on each new connection.
        self._waiting_count = 0
        self._write_lock = link.node.runtime.new_lock()
        self._read_lock = link.node.runtime.new_lock()
        if not self._allow:
            raise InvalidArgumentError("'allow' is empty; give peer IDs, names, or 'room NAME' for a room's members")

    async def start(self) -> None:
        self._callers = [await self._look_up(word) for word in self._allow]
        await self._connect()

    def withdraw(self) -> None:
        """Ask for no further requests. The node then closes each lane once it is idle. This takes no lock."""
        self._is_withdrawn = True
        if control := self._control:
            # The connection stays readable, since a lane with a request may be on its way.
            control.end_writing()
        else:
            self._link.close()

    async def next_lane(self) -> Connection:
        """Wait until the node needs a worker. Raise `ClosedError` if the offer is withdrawn and no lane can come."""
        while True:
            async with self._write_lock():
                self._waiting_count += 1
                await self._announce_workers(1)
            async with self._read_lock():
                try:
                    lane = await self._receive_lane()
                finally:
                    async with self._write_lock():
                        self._waiting_count -= 1
            if lane:
                return lane
            log.warning("'%s' has dropped a request, because this process has too many open files", self._name)

    async def _receive_lane(self) -> Connection | None:
        backoff = Backoff(self._link.node.runtime)
        while True:
            control = self._control
            try:
                control = control or await self._connect()
                sock = await control.read_socket(Deadline(None, "a request"))
                return Connection(self._link.node.runtime, sock) if sock else None
            except (*TRANSIENT_ERRORS, TimeoutError) as error:
                self._control = None
                self._link.disconnect()
                self._check_offered()
                if control:
                    log.warning("reconnecting: %s", error)
                await backoff.pause()

    async def _announce_workers(self, count: int) -> None:
        """The reader notices if the connection is lost, and announces all waiting workers on the next one."""
        control = self._control
        if control and count and not self._is_withdrawn:
            control.write(b"\n" * count)
            await control.flush_unless_lost(Deadline(None, "the node"))

    async def _connect(self) -> Connection:
        self._check_offered()
        grantees = []
        for caller in self._callers:
            # A restarted node does not remember that it had revoked the permission of a renamed or removed leaf.
            if "leaf" not in caller or (await self._look_up(caller["peerId"])).get("leaf") == caller["leaf"]:
                grantees.append(caller["peerId"])
        # A naming ties a permission to the caller's name in a private room, so that it ends with that name.
        namings = [naming for caller in self._callers for naming in caller.get("namings", [])]
        control = self._link.connect()
        await control.call({"upgrade": "answer", "service": self._name, "from": grantees, "namings": namings})
        async with self._write_lock():
            self._control = control
            await self._announce_workers(self._waiting_count)
        return control

    async def _look_up(self, word: str) -> Json:
        if word.startswith("room "):
            return {"peerId": word}
        try:
            # Without `rights`, this command grants nothing, and only describes the peer.
            peers: list[Json] = (await self._commands.query({"cmd": "allow", "peer": word}, wait=0))["peers"]
        except RefusedError:
            if len(word) < limits.PEER_ID_CHARS:
                raise
            peers = []
        return peers[0] if peers else {"peerId": word}

    def _check_offered(self) -> None:
        if self._is_withdrawn:
            raise ClosedError("the service has been closed; serve again")
