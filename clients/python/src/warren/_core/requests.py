"""Sends requests through the node, which keeps the streams, chooses devices and enforces the timeout.

docs/reference/json.md has the format of the upgrade `request`.
"""

import functools
import json
import math
from collections.abc import Iterable
from typing import NamedTuple

from ..errors import (
    ClosedError,
    InvalidArgumentError,
    NodeUnavailableError,
    OutcomeUnknownError,
    ServiceError,
    TimeoutError,
    TooManyClientsError,
    WarrenError,
)
from . import limits, protocol
from .connection import Connection, ConnectionLostError
from .node import Node
from .protocol import Json
from .redaction import shown
from .timing import Backoff, Deadline
from .turns import Turns

_REPEAT_ADVICE = "repeat the request only if handling it twice does no harm"

# The fields of a `Response`. Most callers need only the first, and the object is slow to build.
ResponseFields = tuple[bytes, str, str]


class Target(NamedTuple):
    """Where a request goes. `head` begins its JSON line, and `description` is for errors."""

    head: bytes
    description: str
    is_any: bool


@functools.lru_cache(limits.CACHED_LINES)
def at_peer(peer: str, service: str) -> Target:
    # Without a peer, the node would choose any device.
    if not isinstance(peer, str):
        raise TypeError(f"a peer must be a string, not {type(peer).__name__}")
    return Target(_begin_head({"service": service, "peer": peer}), f"'{shown(service)}' at {shown(peer)}", False)


def at_any_device(service: str, tags: str | Iterable[str], room: str | None) -> Target:
    return _at_any_device(service, tuple(protocol.tag_list(tags)), room)


@functools.lru_cache(limits.CACHED_LINES)
def _at_any_device(service: str, tags: tuple[str, ...], room: str | None) -> Target:
    head = _begin_head({"service": service, "tags": tags, "room": room, "progress": True})
    return Target(head, f"'{shown(service)}'", True)


def _begin_head(fields: Json) -> bytes:
    head = protocol.encode(fields).removesuffix(b"}\n")
    if len(head) > limits.REQUEST_HEAD_BYTES:
        raise InvalidArgumentError(f"the names and tags of a request have at most {limits.REQUEST_HEAD_BYTES} bytes")
    return head


@functools.lru_cache(limits.CACHED_LINES)
def _parse(line: bytes) -> Json:
    """Callers share the result, and must not change it."""
    event: Json = json.loads(line)
    return event


class Requester:
    """Gives each request a connection of its own, and keeps that for later requests until the node needs its place.

    It takes no lock, so a signal handler or a finalizer can send a request in the middle of another one.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._idle: list[Connection] = []
        self._open: set[Connection] = set()
        self._turns = Turns(node.runtime, limits.RUNNING_REQUESTS)
        self._is_closed = False

    def close(self) -> None:
        self._is_closed = True
        for connection in list(self._open):
            self._discard(connection)

    async def send(self, target: Target, data: bytes, timeout: float | None) -> ResponseFields:
        """Send a request at most once. Until it is sent, wait for a node that restarts or has too many clients."""
        payload = protocol.request_payload(data)
        deadline = Deadline(timeout, "the node's answer; the request may still be handled", limits.REQUEST_GRACE)
        backoff = None
        turns = self._turns
        try:
            turns.queue.append(deadline)
            if len(turns.queue) > turns.limit and not await turns.wait(deadline):
                raise TooManyClientsError(f"the request was not sent, because {turns.limit} others are still running")
            while True:
                kept = self._take_idle()
                outcome = kept or await self._connect(deadline)
                if isinstance(outcome, Connection):
                    result = await self._exchange(outcome, target, payload, deadline)
                    if isinstance(result, tuple):
                        return result
                    outcome = result
                self._check_open()
                # The node may have closed a kept connection, or have been restarted.
                if not kept:
                    backoff = backoff or Backoff(self._node.runtime)
                    if not await backoff.pause(deadline):
                        raise outcome
        finally:
            try:
                turns.queue.remove(deadline)
            except ValueError:
                # The request has begun in the parent process.
                pass
            turns.wake()

    def _take_idle(self) -> Connection | None:
        while True:
            try:
                connection = self._idle.pop()
            except IndexError:
                return None
            if not connection.is_inherited:
                return connection
            self._discard(connection)

    async def _connect(self, deadline: Deadline) -> Connection | NodeUnavailableError:
        self._check_open()
        try:
            connection = Connection.open(self._node.runtime, self._node.path)
        except NodeUnavailableError as error:
            return error
        try:
            self._open.add(connection)
            # Another thread may have closed the client without seeing this connection.
            self._check_open()
            await connection.call({"upgrade": "request"}, deadline)
        except BaseException as error:
            self._discard(connection)
            if isinstance(error, NodeUnavailableError):
                return error
            raise
        return connection

    async def _exchange(
        self, connection: Connection, target: Target, payload: bytes, deadline: Deadline
    ) -> ResponseFields | NodeUnavailableError:
        """Return the response, or the reason why the node has certainly sent nothing.

        That reason is not raised, because a signal handler can raise the same exception at any point.
        """
        is_reusable = False
        may_be_sent = not target.is_any
        try:
            remaining = deadline.remaining()
            limit = b"" if remaining is None else b',"timeoutMs":%d' % math.ceil(remaining * 1000)
            request = b'%b,"length":%d%b}\n%b' % (target.head, len(payload), limit, payload)
            if not connection.write_at_once(request) and not await connection.flush_unless_lost(deadline):
                return ConnectionLostError()
            answer = _parse(await connection.read_line(deadline))
            while answer["event"] == "chosen":
                may_be_sent = True
                answer = _parse(await connection.read_line(deadline))
            if answer["event"] == "ok":
                data = await connection.read_exactly(answer["length"], deadline)
                is_reusable = True
                return data, answer["peerId"], answer["name"]
            is_reusable = answer["error"] not in ("bad_value", "ended", "too_many_clients")
        except TimeoutError:
            raise
        except WarrenError as error:
            # The node names a device before it sends anything there.
            if not may_be_sent and connection.has_ended:
                return ConnectionLostError()
            raise OutcomeUnknownError(f"{target.description} has not answered ({error}); {_REPEAT_ADVICE}") from error
        finally:
            if is_reusable:
                self._idle.append(connection)
            else:
                self._discard(connection)
        failure = _error_from(answer)
        if isinstance(failure, NodeUnavailableError):
            return failure
        raise failure

    def _discard(self, connection: Connection) -> None:
        connection.close()
        self._open.discard(connection)

    def _check_open(self) -> None:
        if self._is_closed:
            raise ClosedError("close() has been called; connect again")


def _error_from(answer: Json) -> WarrenError:
    code = answer["error"]
    if code == "service":
        error = ServiceError(answer["text"])
        error.sender = answer["peerId"]
        return error
    if code == "outcome_unknown":
        return OutcomeUnknownError(f"{answer['message']}; {_REPEAT_ADVICE}")
    if code == "timeout":
        return TimeoutError(f"{answer['message']}; raise 'timeout'")
    return protocol.error_from(answer)
