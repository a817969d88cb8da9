"""One buffered socket, which carries lines and payloads."""

import json
import os
import socket
import weakref
from contextlib import suppress

from ..errors import AccessDeniedError, NodeUnavailableError, TooManyClientsError, WarrenError
from . import limits, protocol
from .protocol import Json
from .redaction import shown
from .runtime import Runtime
from .timing import Deadline

# A plain number, because an enum is slower to pass.
_NO_SIGNAL = int(socket.MSG_NOSIGNAL)


class ConnectionLostError(NodeUnavailableError):
    """An established connection has closed."""

    def __init__(self) -> None:
        super().__init__("the connection to the node was lost; check the node with 'warren status'")


class Connection:
    """A non-blocking socket with its buffers.

    An operation that times out or is cancelled loses no bytes, so the caller can repeat it. Only `close` and
    `end_writing` may be called while another operation is in progress, and `flush` during `read_socket`. The first
    two take no lock, so a signal handler can call them at any point.
    """

    def __init__(self, runtime: Runtime, sock: socket.socket) -> None:
        sock.setblocking(False)
        self._runtime = runtime
        self._socket = sock
        self._wait_readable = runtime.new_read_wait(sock)
        # Whether the other end has closed, and all that it has sent is in the buffer.
        self.has_ended = False
        self._input = bytearray()
        self._output = bytearray()
        # One entry for each operation in progress. It keeps the descriptor open, whose number could otherwise be
        # reused meanwhile. Unlike `+=`, adding and removing an entry are atomic.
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
        try:
            connection = cls(runtime, socket.socket(socket.AF_UNIX))
        except OSError as error:
            raise TooManyClientsError(f"cannot open a socket ({error.strerror}); check 'ulimit -n'") from error
        try:
            connection._socket.connect(path)
        except OSError as error:
            connection.close()
            if isinstance(error, PermissionError):
                raise AccessDeniedError(f"cannot open '{shown(path)}'; run this program as the node's user") from error
            if isinstance(error, BlockingIOError):
                text = f"the node at '{shown(path)}' accepts no clients now; try again later"
                raise TooManyClientsError(text) from error
            reason = error.strerror or error
            raise NodeUnavailableError(f"no node at '{shown(path)}' ({reason}); start one with 'warren up'") from error
        return connection

    def close(self) -> None:
        """Close the socket. An operation in progress fails with `ConnectionLostError`."""
        if self.is_inherited:
            # `shutdown` would also end the connection of the parent.
            self._is_closed = True
            self._socket.close()
            return
        self._shut_down(socket.SHUT_RDWR)

    def end_writing(self) -> None:
        """Tell the other end that nothing more comes. Reading continues."""
        if not self.is_inherited:
            self._shut_down(socket.SHUT_WR)

    def write(self, data: bytes) -> None:
        """Queue bytes. `flush` sends them, and so does the next read."""
        self._output += data

    def write_at_once(self, data: bytes) -> bool:
        """Like `write`, but try to send the bytes now. Return whether all are sent, so that no `flush` is needed."""
        sent = 0
        self._users.append(None)
        try:
            if not self._output and not self._is_closed:
                sent = self._socket.send(data, _NO_SIGNAL)
        except (BlockingIOError, ConnectionError):
            # `flush` waits, or reports the loss.
            pass
        finally:
            self._end_use()
        if sent == len(data):
            return True
        self._output += memoryview(data)[sent:]
        return False

    def write_json(self, command: Json) -> None:
        self.write(protocol.encode(command))

    async def flush(self, deadline: Deadline) -> None:
        if not await self.flush_unless_lost(deadline):
            raise ConnectionLostError()

    async def flush_unless_lost(self, deadline: Deadline) -> bool:
        """Return false if the connection was lost before the last queued byte was sent."""
        self._users.append(None)
        try:
            while self._output and not self._is_closed:
                try:
                    del self._output[: self._socket.send(self._output, _NO_SIGNAL)]
                except BlockingIOError:
                    if not await self._runtime.wait_ready(self._socket, True, deadline.next_wait()):
                        deadline.check()
                except ConnectionError:
                    break
            return not self._output
        finally:
            self._end_use()

    async def try_flush(self, deadline: Deadline) -> bool:
        """Like `flush`, but if the connection is lost, return whether any of the queued bytes were sent."""
        queued_length = len(self._output)
        await self.flush_unless_lost(deadline)
        return len(self._output) < queued_length

    async def read_line(self, deadline: Deadline, limit: int = limits.LINE_BYTES) -> bytes:
        """Return the next line without its newline."""
        searched = 0
        while (end := self._input.find(b"\n", searched)) < 0:
            searched = len(self._input)
            if searched > limit:
                raise WarrenError(f"received a line of more than {limit} bytes; check that the other end is warren")
            await self._fill(deadline)
        line = bytes(self._input[:end])
        del self._input[: end + 1]
        return line

    async def read_exactly(self, length: int, deadline: Deadline) -> bytes:
        while len(self._input) < length:
            await self._fill(deadline)
        data = bytes(self._input[:length])
        del self._input[:length]
        return data

    async def read_json(self, deadline: Deadline) -> Json:
        # Given bytes, `loads` would first guess their encoding.
        event: Json = json.loads((await self.read_line(deadline)).decode())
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

    async def read_socket(self, deadline: Deadline) -> socket.socket | None:
        """Receive a byte, and return the socket attached to it unless this process has too many open files."""
        data = b""
        self._users.append(None)
        try:
            if not self._is_closed:
                while not await self._wait_readable(deadline.next_wait()):
                    deadline.check()
                with suppress(ConnectionError):
                    data, descriptors, _, _ = socket.recv_fds(self._socket, 1, 1)
        finally:
            self._end_use()
        if not data:
            raise ConnectionLostError()
        if not descriptors:
            return None
        received = socket.socket(fileno=descriptors[0])
        received.set_inheritable(False)
        return received

    async def _fill(self, deadline: Deadline) -> None:
        # If the other end has closed, what it sent before may say why.
        if self._output:
            await self.flush_unless_lost(deadline)
        self._users.append(None)
        try:
            if self._is_closed:
                raise ConnectionLostError()
            while not await self._wait_readable(deadline.next_wait()):
                deadline.check()
            try:
                data = self._socket.recv(limits.READ_BYTES)
            except ConnectionError:
                data = b""
        finally:
            self._end_use()
        if not data:
            self.has_ended = not self._is_closed
            raise ConnectionLostError()
        self._input += data

    def _shut_down(self, how: int) -> None:
        self._users.append(None)
        try:
            if not self._is_closed:
                if how == socket.SHUT_RDWR:
                    self._is_closed = True
                with suppress(OSError):
                    self._socket.shutdown(how)
        finally:
            self._end_use()

    def _end_use(self) -> None:
        self._users.pop()
        if self._is_closed and not self._users:
            self._socket.close()


_connections: weakref.WeakSet[Connection] = weakref.WeakSet()


def _close_inherited() -> None:
    """Close a child's copies of the sockets, which would hide the end of the parent from the node and from callers."""
    for connection in list(_connections):
        connection.close()


os.register_at_fork(after_in_child=_close_inherited)
