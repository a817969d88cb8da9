"""One buffered socket, which carries JSON lines or a request and its response."""

import json
import os
import socket
import weakref
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from ..errors import AccessDeniedError, NodeUnavailableError, TooManyClientsError, WarrenError
from . import limits, protocol
from .protocol import Json
from .runtime import Runtime
from .timing import Deadline


class ConnectionLostError(NodeUnavailableError):
    """An established connection has closed."""

    def __init__(self) -> None:
        super().__init__("the connection to the node was lost; check the node with 'warren status'")


class Connection:
    """A non-blocking socket with its buffers.

    An operation that times out or is cancelled loses no bytes, so the caller can repeat it. Only `close` may be
    called while another operation is in progress. It takes no lock, so a signal handler can call it at any point.
    """

    def __init__(self, runtime: Runtime, sock: socket.socket) -> None:
        sock.setblocking(False)
        self._runtime = runtime
        self._socket = sock
        self._input = bytearray()
        self._output = bytearray()
        # One entry for each operation in progress. Unlike `+=`, adding and removing an entry are atomic.
        self._users: list[None] = []
        self._is_closed = False
        self._process_id = os.getpid()
        _connections.add(self)

    @property
    def is_inherited(self) -> bool:
        """Whether this process is a fork of the one that owns the connection, and so must not touch it."""
        return self._process_id != os.getpid()

    @classmethod
    def open(cls, runtime: Runtime, path: str) -> "Connection":
        """Connect to a control socket. A Unix socket accepts or refuses at once."""
        connection = cls(runtime, socket.socket(socket.AF_UNIX))
        try:
            connection._socket.connect(path)
        except OSError as error:
            connection.close()
            if isinstance(error, PermissionError):
                raise AccessDeniedError(f"cannot open '{path}'; run this program as the node's user") from error
            if isinstance(error, BlockingIOError):
                raise TooManyClientsError(f"the node at '{path}' accepts no clients now; try again later") from error
            reason = error.strerror or error
            raise NodeUnavailableError(f"no node at '{path}' ({reason}); start one with 'warren up'") from error
        return connection

    def close(self) -> None:
        """Close the socket. An operation in progress fails with `ConnectionLostError`."""
        if self.is_inherited:
            # `shutdown` would also end the connection of the parent.
            self._is_closed = True
            self._socket.close()
            return
        with suppress(ConnectionLostError, OSError), self._use():
            self._is_closed = True
            self._socket.shutdown(socket.SHUT_RDWR)

    def write(self, data: bytes) -> None:
        """Queue bytes. `flush` sends them, and so does the next read."""
        self._output += data

    def write_json(self, command: Json) -> None:
        self.write(protocol.encode(command))

    async def flush(self, deadline: Deadline) -> None:
        with self._use():
            while self._output:
                try:
                    del self._output[: self._socket.send(self._output, socket.MSG_NOSIGNAL)]
                except BlockingIOError:
                    await self._wait(deadline, for_writing=True)

    async def try_flush(self, deadline: Deadline) -> bool:
        """Like `flush`, but if the connection is lost, return whether any of the queued bytes were sent."""
        queued_length = len(self._output)
        with suppress(ConnectionLostError):
            await self.flush(deadline)
        return len(self._output) < queued_length

    async def read_line(self, deadline: Deadline, limit: int = limits.LINE_BYTES) -> bytes:
        """Return the next line without its newline."""
        searched = 0
        while (end := self._input.find(b"\n", searched)) < 0:
            searched = len(self._input)
            if searched > limit:
                raise WarrenError(f"received a line of more than {limit} bytes; check that the other end is warren")
            await self._fill(deadline)
        return self._take(end + 1)[:-1]

    async def read_exactly(self, length: int, deadline: Deadline) -> bytes:
        while len(self._input) < length:
            await self._fill(deadline)
        return self._take(length)

    async def read_json(self, deadline: Deadline) -> Json:
        event: Json = json.loads(await self.read_line(deadline))
        return event

    async def read_event(self, deadline: Deadline) -> Json:
        """Return the next event or answer. Raise the errors that concern the whole connection."""
        event = await self.read_json(deadline)
        if event.get("error") in ("too_many_clients", "bad_json"):
            raise protocol.error_from(event)
        return event

    async def read_answer(self, deadline: Deadline) -> Json:
        """Skip events, and return the next `ok`. Raise if the answer is an error."""
        while True:
            event = await self.read_event(deadline)
            if protocol.is_answer(event):
                return protocol.check(event)

    async def call(self, command: Json, deadline: Deadline | None = None) -> Json:
        """Send a command and return its `ok`."""
        self.write_json(command)
        return await self.read_answer(deadline or Deadline.for_answer())

    async def read_socket(self, deadline: Deadline) -> tuple[bytes, socket.socket | None]:
        """Receive some bytes, and the socket attached to them unless this process has too many open files."""
        await self.flush(deadline)
        with self._use():
            await self._wait(deadline)
            data, descriptors, _, _ = socket.recv_fds(self._socket, limits.READ_BYTES, 1)
        if not data:
            raise ConnectionLostError()
        if not descriptors:
            return data, None
        received = socket.socket(fileno=descriptors[0])
        received.set_inheritable(False)
        return data, received

    async def _fill(self, deadline: Deadline) -> None:
        # If the other end has closed, what it sent before may say why.
        with suppress(ConnectionLostError):
            await self.flush(deadline)
        with self._use():
            await self._wait(deadline)
            data = self._socket.recv(limits.READ_BYTES)
        if not data:
            raise ConnectionLostError()
        self._input += data

    def _take(self, length: int) -> bytes:
        data = bytes(self._input[:length])
        del self._input[:length]
        return data

    async def _wait(self, deadline: Deadline, for_writing: bool = False) -> None:
        while not await self._runtime.wait_ready(self._socket, for_writing, deadline.next_wait()):
            if deadline.remaining() == 0:
                raise deadline.error()

    @contextmanager
    def _use(self) -> Iterator[None]:
        """Keep the descriptor open during an operation, since its number could otherwise be reused meanwhile."""
        self._users.append(None)
        try:
            if self._is_closed:
                raise ConnectionLostError()
            yield
        except ConnectionError as error:
            raise ConnectionLostError() from error
        finally:
            self._users.pop()
            if self._is_closed and not self._users:
                self._socket.close()


_connections: weakref.WeakSet[Connection] = weakref.WeakSet()


def _close_inherited() -> None:
    """Close a child's copies of the sockets, which would hide the end of the parent from the node and from callers."""
    for connection in list(_connections):
        connection.close()


os.register_at_fork(after_in_child=_close_inherited)
