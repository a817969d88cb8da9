"""The connection on which a client publishes and makes queries."""

from collections.abc import Awaitable, Callable
from typing import TypeVar

from ..errors import (
    NodeUnavailableError,
    NoReceiversError,
    OutcomeUnknownError,
    PayloadTooLargeError,
    RefusedError,
    TimeoutError,
    WarrenError,
)
from . import limits, protocol, subjects
from .connection import Connection
from .node import TRANSIENT_ERRORS, Link, Node, log
from .protocol import Json
from .timing import Backoff, Deadline

T = TypeVar("T")


class Commands:
    """Runs one operation at a time on a shared connection, and repeats it only while that is known to be safe."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._link = Link(node)
        self._lock = node.runtime.new_lock()
        # The answers to `visit` on the current connection, by room.
        self._visits: dict[str, Json] = {}

    def close(self) -> None:
        self._link.close()

    def check_open(self) -> None:
        self._link.check_open()

    async def query(self, command: Json, wait: float = limits.ANSWER_TIMEOUT) -> Json:
        """Run a command that has no side effects. Wait up to `wait` seconds for the node to return."""
        return await self._run(lambda connection: connection.call(command), wait)

    async def publish(self, path: str, data: bytes, *, retain: bool, queue: bool, confirm: bool, wait: float) -> str:
        room, subject = subjects.split_subject(path)
        protocol.check_payload(data)
        if len(data) > limits.PAYLOAD_BYTES:
            text = f"a message has at most {limits.PAYLOAD_BYTES} bytes; split it, or use 'warren send-file'"
            raise PayloadTooLargeError(text, "too_long")
        # With `impatient`, the node refuses at once if it has no receiver, so that waiting blocks no other publisher.
        fields = {"room": room, "subject": subject, "retain": retain, "queue": queue, "impatient": True}
        is_large = len(data) > limits.SMALL_PAYLOAD_BYTES
        timeout = limits.SLOW_ANSWER_TIMEOUT if is_large else limits.ANSWER_TIMEOUT

        async def attempt(connection: Connection) -> str:
            visit = await self._visit(connection, room)
            if is_large:
                command = await _send_all_but_last_part(connection, fields, data)
            else:
                command = {"cmd": "send", **fields, "bytes": protocol.encode_payload(data)}
            answer = await _commit(connection, command, timeout)
            self._node.note_privacy(room, answer)
            # A node that cannot queue, such as one that only visits the room, keeps no copy for members to fetch.
            if confirm or "queue" not in visit:
                await _confirm(connection, room)
            return str(answer["messageId"])

        return await self._run(attempt, wait)

    async def _visit(self, connection: Connection, room: str) -> Json:
        if room not in self._visits:
            self._visits[room] = await connection.call(self._node.visit_command(room, receives=False))
            if warning := self._visits[room].get("warning"):
                log.warning("%s", warning)
        return self._visits[room]

    async def _run(self, operation: Callable[[Connection], Awaitable[T]], wait: float) -> T:
        deadline = Deadline(wait, "the node")
        backoff = Backoff(self._node.runtime)
        while True:
            was_connected = self._link.connection is not None
            try:
                return await self._attempt(operation)
            except (*TRANSIENT_ERRORS, NoReceiversError) as error:
                self.check_open()
                # An old connection may have led to a node that has since been restarted.
                if was_connected and isinstance(error, NodeUnavailableError):
                    continue
                if not await backoff.pause(deadline):
                    raise

    async def _attempt(self, operation: Callable[[Connection], Awaitable[T]]) -> T:
        async with self._lock():
            if self._link.connection is None:
                self._visits.clear()
            try:
                return await operation(self._link.connect())
            except RefusedError:
                raise
            except BaseException:
                # An answer may be outstanding, and the next operation must not take it for its own.
                self._link.disconnect()
                raise
            finally:
                # Without a visit, the connection would only take up a slot and collect the messages of all rooms.
                if not self._visits:
                    self._link.disconnect()


async def _send_all_but_last_part(connection: Connection, fields: Json, data: bytes) -> Json:
    """Upload a large payload, and return the command for its last part. The node publishes nothing before that."""
    command = {"cmd": "send_large", **fields, "size": len(data)}
    for offset in range(0, len(data), limits.PART_BYTES):
        await connection.call(command, Deadline.for_answer(limits.SLOW_ANSWER_TIMEOUT))
        command = {"cmd": "append", "bytes": protocol.encode_payload(data[offset : offset + limits.PART_BYTES])}
    return command


async def _commit(connection: Connection, command: Json, timeout: float) -> Json:
    """Send the command that publishes a message. Raise `OutcomeUnknownError` unless the result is certain."""
    deadline = Deadline.for_answer(timeout)
    connection.write_json(command)
    try:
        # If the connection is lost here, the node has not got the whole command, and the caller may repeat it.
        await connection.flush(deadline)
    except TimeoutError as error:
        raise _outcome_unknown(error) from error
    try:
        return await connection.read_answer(deadline)
    except protocol.UnsentError:
        raise
    except RefusedError as error:
        if error.code != "not_stored":
            raise
        raise OutcomeUnknownError(f"{error}; the message was sent, so publishing it again can duplicate it") from error
    except WarrenError as error:
        raise _outcome_unknown(error) from error


async def _confirm(connection: Connection, room: str) -> None:
    try:
        await connection.call({"cmd": "confirm", "room": room}, Deadline.for_answer(limits.SLOW_ANSWER_TIMEOUT))
    except WarrenError as error:
        raise _outcome_unknown(error) from error


def _outcome_unknown(cause: WarrenError) -> OutcomeUnknownError:
    return OutcomeUnknownError(
        f"the message may or may not have arrived ({cause}); publish it again only if a duplicate does no harm"
    )
