"""Requests to a peer's service, in the format of `warren ask` and `warren serve`.

A stream carries one request and one response. Each is its length in decimal, a newline and the payload. A response
can be the line `error TEXT` instead.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import TypeVar

from ..errors import (
    InvalidArgumentError,
    NodeUnavailableError,
    OutcomeUnknownError,
    PayloadTooLargeError,
    ServiceError,
    ServiceUnavailableError,
    TimeoutError,
    WarrenError,
)
from ..models import Response
from . import limits, protocol
from .connection import Connection, ConnectionLostError
from .node import Link
from .protocol import Json
from .timing import Backoff, Deadline

T = TypeVar("T")


def encode_frame(data: bytes) -> bytes:
    protocol.check_payload(data)
    if len(data) > limits.REQUEST_BYTES:
        text = f"a request or response has at most {limits.REQUEST_BYTES} bytes; publish larger data instead"
        raise PayloadTooLargeError(text, "too_long")
    return b"%d\n%b" % (len(data), data)


def encode_error(text: str) -> bytes:
    line = " ".join(text.split()).encode(errors="replace")
    return b"error %b\n" % line[: limits.ERROR_TEXT_BYTES]


async def read_frame(stream: Connection, deadline: Deadline) -> bytes:
    line = await stream.read_line(deadline, limits.READ_BYTES)
    if line.startswith(b"error "):
        raise ServiceError(line.removeprefix(b"error ").decode(errors="replace"))
    if not line.isdigit() or len(line) > len(str(limits.REQUEST_BYTES)) or int(line) > limits.REQUEST_BYTES:
        raise ServiceError(f"the first line is not a length of at most {limits.REQUEST_BYTES} bytes")
    return await stream.read_exactly(int(line), deadline)


async def request(link: Link, peer: str, service: str, data: bytes, timeout: float | None) -> bytes:
    frame = encode_frame(data)
    deadline = Deadline(timeout, f"'{service}' at {peer}, which may still handle the request; raise 'timeout'")

    async def open_stream() -> Connection:
        stream = link.connect()
        await stream.call({"upgrade": "open", "peer": peer, "service": service}, deadline)
        return stream

    stream = await _wait_for_node(link, open_stream, deadline)
    return await _exchange(stream, frame, f"'{service}' at {peer}", deadline)


async def request_any(
    link: Link, service: str, data: bytes, tags: list[str], room: str | None, timeout: float | None
) -> Response:
    frame = encode_frame(data)
    # The node reserves such names for its own protocols, such as that of jobs.
    if service.startswith("/"):
        raise InvalidArgumentError(f"'{service}' is not the name of a service; leave out the slash")
    deadline = Deadline(timeout, f"'{service}' at a device that may still handle the request; raise 'timeout'")
    upgrade: Json = {"upgrade": "any", "service": service, "tags": tags, "room": room}
    upgrade["waitMs"] = None if timeout is None else int(max(0, min(timeout, limits.LONGEST_WAIT)) * 1000)
    device, stream = await _wait_for_node(link, lambda: _claim(link, upgrade, deadline), deadline)
    try:
        response = await _exchange(stream, frame, f"'{service}' at {device['name']}", deadline)
    except (ServiceError, OutcomeUnknownError, TimeoutError) as error:
        if isinstance(error, ServiceError):
            error.sender = device["peerId"]
        await _report_failure(link)
        raise
    return Response(response, device["peerId"], device["name"])


async def _report_failure(link: Link) -> None:
    """Tell the node that the device has failed, so that it prefers other devices for a while."""
    if node := link.origin:
        # The node listens only for an early failure.
        with suppress(WarrenError):
            node.write(b"!")
            await node.flush(Deadline.for_answer(0))


async def _claim(link: Link, upgrade: Json, deadline: Deadline) -> tuple[Json, Connection]:
    """Wait until a device holds a worker for this client. Return the node's description of it, and the stream."""
    connection = link.connect()
    awaited = "a free device"
    try:
        answer = await connection.call(upgrade, deadline)
        while "waiting" in answer:
            awaited = answer["waiting"]
            answer = await connection.read_answer(deadline)
        # One byte asks the node for the call's socket.
        connection.write(b"\n")
        _, sock = await connection.read_socket(deadline)
    except TimeoutError as error:
        text = f"the request to '{upgrade['service']}' was not sent, because 'timeout' passed while waiting for"
        raise ServiceUnavailableError(f"{text} {awaited}", "tunnel") from error
    if sock is None:
        text = "the request was not sent, because this process has too many open files"
        raise ServiceUnavailableError(text, "tunnel")
    stream = Connection(link.node.runtime, sock)
    link.replace(stream)
    return answer, stream


async def _wait_for_node(link: Link, open_stream: Callable[[], Awaitable[T]], deadline: Deadline) -> T:
    """Repeat `open_stream` while the local node is restarting or has too many clients."""
    backoff = Backoff(link.node.runtime)
    while True:
        try:
            return await open_stream()
        except NodeUnavailableError:
            link.disconnect()
            link.check_open()
            if not await backoff.pause(deadline):
                raise


async def _exchange(stream: Connection, frame: bytes, target: str, deadline: Deadline) -> bytes:
    """Send a request once, and return the response. `target` names the service and the device for an error."""
    stream.write(frame)
    try:
        return await read_frame(stream, deadline)
    except ConnectionLostError as error:
        raise OutcomeUnknownError(
            f"the stream to {target} closed before the response; "
            "repeat the request only if handling it twice does no harm"
        ) from error
