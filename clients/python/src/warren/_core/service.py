"""Offers a service to peers, and offers it again after a reconnection."""

from collections.abc import Awaitable, Callable, Iterable
from contextlib import closing

from ..errors import InvalidArgumentError, RefusedError, ServiceError, TimeoutError, WarrenError
from ..models import Request
from . import limits, requests
from .commands import Commands
from .connection import Connection
from .node import TRANSIENT_ERRORS, Link, Node, log
from .protocol import Json
from .resource import Resource
from .timing import Backoff, Deadline


class Service(Resource):
    """Runs `jobs` workers, each of which takes a call from the node only when it is free."""

    def __init__(
        self,
        node: Node,
        commands: Commands,
        name: str,
        handler: Callable[[Request], Awaitable[bytes]],
        allow: str | Iterable[str],
        jobs: int,
    ) -> None:
        self._link = Link(node)
        super().__init__(self._link)
        self._runtime = node.runtime
        self._commands = commands
        self._name = name
        self._handler = handler
        self._allow = [allow] if isinstance(allow, str) else list(allow)
        self._jobs = jobs
        self._accept_lock = node.runtime.new_lock()
        # The node's description of each caller. Names are resolved only once, so that a device which takes a name
        # later gets no permission.
        self._callers: list[Json] = []
        if not self._allow:
            raise InvalidArgumentError("'allow' is empty; give peer IDs, names, or 'room NAME' for a room's members")
        if jobs < 1:
            raise InvalidArgumentError("'jobs' must be at least 1")

    async def start(self) -> None:
        self._callers = [await self._look_up(word) for word in self._allow]
        await self._offer()
        for _ in range(self._jobs):
            self.spawn(self._answer_next)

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

    async def _offer(self) -> None:
        grantees = []
        for caller in self._callers:
            # A restarted node does not remember that it had revoked the permission of a renamed or removed leaf.
            if "leaf" not in caller or (await self._look_up(caller["peerId"])).get("leaf") == caller["leaf"]:
                grantees.append(caller["peerId"])
        # A naming ties a permission to the caller's name in a private room, so that it ends with that name.
        namings = [naming for caller in self._callers for naming in caller.get("namings", [])]
        await self._link.connect().call(
            {"upgrade": "serve", "service": self._name, "from": grantees, "namings": namings}
        )

    async def _accept(self) -> tuple[str, Connection]:
        """Return the peer ID and the stream of the next caller."""
        backoff = Backoff(self._runtime)
        while True:
            was_connected = self._link.connection is not None
            try:
                if not was_connected:
                    await self._offer()
                connection = self._link.connect()
                # One byte asks the node for one call.
                connection.write(b"\n")
                peer_id, sock = await connection.read_socket(Deadline(None, "a request"))
                if sock:
                    return peer_id.decode(), Connection(self._runtime, sock)
                log.warning("'%s' has dropped a request, because this process has too many open files", self._name)
            except (*TRANSIENT_ERRORS, TimeoutError) as error:
                self._link.disconnect()
                self._link.check_open()
                if was_connected:
                    log.warning("reconnecting: %s", error)
                await backoff.pause()

    async def _answer_next(self) -> None:
        async with self._accept_lock():
            sender, stream = await self._accept()
        with closing(stream):
            try:
                data = await requests.read_frame(stream, Deadline(limits.CALLER_TIMEOUT, "the request"))
                stream.write(await self._respond(Request(data, sender)))
                await stream.flush(Deadline(limits.CALLER_TIMEOUT, "the caller to read the response"))
            except WarrenError as error:
                log.info("'%s' has dropped a request of %s: %s", self._name, sender, error)

    async def _respond(self, request: Request) -> bytes:
        try:
            return requests.encode_frame(await self._handler(request))
        except ServiceError as error:
            return requests.encode_error(str(error))
        except BaseException as error:
            # The text of an unexpected exception may contain secrets, so only its type leaves this machine.
            log.exception("the handler of '%s' has failed", self._name)
            if not self.survives(error):
                raise
            return requests.encode_error(f"the handler has failed with {type(error).__name__}; see the service's log")
