"""Shares a connection for commands among the threads or tasks of a client."""

import os
from collections.abc import Awaitable, Callable
from typing import TypeVar

from ..errors import ClosedError, NodeUnavailableError
from . import limits
from .channel import Channel
from .node import TRANSIENT_ERRORS, Node
from .protocol import Json
from .timing import Backoff, Deadline

T = TypeVar("T")


class Commands:
    """Lends the current `Channel` to one operation at a time.

    A signal handler or finalizer can suspend the operation that has the channel, and then call the client or wait
    for a thread that does. So a caller that cannot get the channel replaces it, as does the child of a fork. The
    suspended operation keeps the old channel, and closes it in the end.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._current = Channel(node)
        self._open_channels = {self._current}
        self._is_closed = False

    @property
    def is_connected(self) -> bool:
        return self._current.is_connected

    def close(self) -> None:
        self._is_closed = True
        for channel in list(self._open_channels):
            channel.close()

    def check_open(self) -> None:
        if self._is_closed:
            raise ClosedError("close() has been called; connect or subscribe again")

    async def query(self, command: Json, wait: float = limits.ANSWER_TIMEOUT) -> Json:
        """Run a command that has no side effects. Wait up to `wait` seconds for the node to return."""
        deadline = Deadline(wait, "the node")
        backoff = Backoff(self._node.runtime)
        while True:
            was_connected = self.is_connected
            try:
                return await self.run(lambda channel: channel.call(command))
            except TRANSIENT_ERRORS as error:
                self.check_open()
                # An old connection may have led to a node that has since been restarted.
                if was_connected and isinstance(error, NodeUnavailableError):
                    continue
                if not await backoff.pause(deadline):
                    raise

    async def run(self, operation: Callable[[Channel], Awaitable[T]]) -> T:
        """Run an operation once, on a channel that nothing else uses meanwhile."""
        channel = await self._acquire()
        try:
            channel.is_busy = True
            channel.operation_count += 1
            self.check_open()
            return await operation(channel)
        except NodeUnavailableError:
            # A node that is stopping may still answer, but only with this error.
            channel.disconnect()
            raise
        finally:
            channel.tidy()
            channel.is_busy = False
            self._release(channel)

    async def _acquire(self) -> Channel:
        while True:
            self.check_open()
            channel = self._current
            operation_count = channel.operation_count
            if channel.process_id != os.getpid():
                is_unavailable = True
            elif not await channel.mutex.acquire():
                is_unavailable = channel.operation_count == operation_count
            elif channel.is_busy:
                # The mutex is reentrant, so this call has interrupted an operation of its own thread.
                channel.mutex.release()
                is_unavailable = True
            elif channel is self._current:
                return channel
            else:
                self._release(channel)
                continue
            if is_unavailable and channel is self._current:
                replacement = Channel(self._node)
                self._open_channels.add(replacement)
                self._current = replacement

    def _release(self, channel: Channel) -> None:
        if channel is not self._current:
            channel.disconnect()
            self._open_channels.discard(channel)
        channel.mutex.release()
