"""Requests to a peer's service, in the format of `warren ask` and `warren serve`.

A stream carries one request and one response. Each is its length in decimal, a newline and the payload. A response
can be the line `error TEXT` instead.
"""

from ..errors import NodeUnavailableError, OutcomeUnknownError, PayloadTooLargeError, ServiceError
from . import limits, protocol
from .connection import Connection, ConnectionLostError
from .node import Link
from .timing import Backoff, Deadline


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
    stream = await _open_stream(link, peer, service, deadline)
    stream.write(frame)
    try:
        return await read_frame(stream, deadline)
    except ConnectionLostError as error:
        raise OutcomeUnknownError(
            f"the stream to '{service}' at {peer} closed before the response; "
            "repeat the request only if handling it twice does no harm"
        ) from error


async def _open_stream(link: Link, peer: str, service: str, deadline: Deadline) -> Connection:
    """Open a stream to the service. Wait for the local node if it is restarting or has too many clients."""
    backoff = Backoff(link.node.runtime)
    while True:
        try:
            stream = link.connect()
            await stream.call({"upgrade": "open", "peer": peer, "service": service}, deadline)
            return stream
        except NodeUnavailableError:
            link.disconnect()
            link.check_open()
            if not await backoff.pause(deadline):
                raise
