"""Decides which messages are sent next, and repeats those that were certainly not sent."""

import time
from collections import deque
from collections.abc import Iterator
from typing import NamedTuple

from ..errors import ClosedError, NodeUnavailableError, NoReceiversError, RoomNotOpenError, TimeoutError, WarrenError
from . import limits, window
from .commands import Commands
from .publication import Lane, Publication

# The first fields of a lane. No field stands for all messages, one for those of a room, and all for those of a lane.
Scope = tuple[object, ...]


class _Stall(NamedTuple):
    """The wait of a scope after a failure. Its messages keep their order, and all others pass them."""

    # By `time.monotonic`.
    retry_at: float
    pause: float


class SendQueue:
    """The messages that wait to be sent, in the order of their calls. Each has a caller that waits for it."""

    def __init__(self, commands: Commands) -> None:
        self._commands = commands
        self._rooms: dict[str, deque[Publication]] = {}
        self._stalls: dict[Scope, _Stall] = {}
        # The messages that are being sent.
        self.window: list[Publication] = []

    def add(self, message: Publication) -> None:
        self._rooms.setdefault(message.lane.room, deque()).append(message)
        self._retry_by_deadline(message)

    def waiting(self) -> Iterator[Publication]:
        """Iterate over the messages that have no result yet, except those of `window`."""
        return (message for messages in self._rooms.values() for message in messages if message.result is None)

    async def send_next(self) -> float | None:
        """Send one window. Return how many seconds to pause before the next call, or `None` if the queue is empty."""
        now = time.monotonic()
        messages = self._take_window(now)
        if not messages:
            if not self._rooms:
                self._stalls.clear()
                return None
            return min(stall.retry_at for stall in self._stalls.values() if stall.retry_at > now) - now
        self.window = messages
        was_connected = self._commands.is_connected
        error = None
        try:
            await self._commands.run(lambda channel: window.send(channel, messages))
        except WarrenError as raised:
            error = raised
        except BaseException as raised:
            self._put_back(messages, raised if isinstance(raised, Exception) else ClosedError("sending was cancelled"))
            raise
        finally:
            self.window = []
        self._put_back(messages, error)
        lane = messages[0].lane
        if error is None:
            for scope in _scopes(lane):
                self._stalls.pop(scope, None)
        # An old connection may have led to a node that has since been restarted, so the next attempt follows at once.
        elif not (was_connected and isinstance(error, NodeUnavailableError)):
            self._stall(lane, error)
        return 0

    def _take_window(self, now: float) -> list[Publication]:
        for room in list(self._rooms):
            # Removing the entry moves it to the end, so that the rooms take turns.
            waiting = self._rooms.pop(room)
            messages = self._take_from(waiting, now)
            if waiting:
                self._rooms[room] = waiting
            if messages:
                return messages
        return []

    def _take_from(self, waiting: deque[Publication], now: float) -> list[Publication]:
        """Remove the first messages that are not stalled, as far as they fit into one window."""
        stalled_scopes = {scope for scope, stall in self._stalls.items() if stall.retry_at > now}
        stalled: list[Publication] = []
        messages: list[Publication] = []
        size = 0
        while waiting and len(messages) < limits.WINDOW_MESSAGES:
            message = waiting.popleft()
            if message.result is not None:
                continue
            if stalled_scopes and not stalled_scopes.isdisjoint(_scopes(message.lane)):
                stalled.append(message)
                continue
            size += limits.WINDOW_BYTES if message.is_large else len(message.line)
            if messages and (size > limits.WINDOW_BYTES or message.lane != messages[0].lane):
                waiting.appendleft(message)
                break
            messages.append(message)
        waiting.extendleft(reversed(stalled))
        return messages

    def _put_back(self, messages: list[Publication], error: Exception | None) -> None:
        """Return the messages of a window to the queue, unless they have a result or cannot be repeated."""
        is_final = not isinstance(error, (NodeUnavailableError, RoomNotOpenError, NoReceiversError))
        for message in reversed(messages):
            if message.result is not None:
                continue
            if error and (is_final or message.may_be_sent):
                message.fail(error)
            else:
                self._rooms.setdefault(message.lane.room, deque()).appendleft(message)

    def _stall(self, lane: Lane, error: Exception) -> None:
        """Pause all messages that would meet the same error, and fail those whose time is over."""
        whole_node, whole_room, _ = _scopes(lane)
        if isinstance(error, (NodeUnavailableError, TimeoutError)):
            scope = whole_node
        elif isinstance(error, RoomNotOpenError):
            scope = whole_room
        elif isinstance(error, NoReceiversError):
            scope = lane
        else:
            return
        earlier = self._stalls.get(scope)
        pause = min(2 * earlier.pause, limits.LONGEST_RETRY_PAUSE) if earlier else limits.FIRST_RETRY_PAUSE
        self._stalls[scope] = _Stall(time.monotonic() + pause, pause)
        for message in self.waiting():
            if scope in _scopes(message.lane):
                if message.deadline.remaining() == 0:
                    message.fail(error)
                else:
                    self._retry_by_deadline(message)

    def _retry_by_deadline(self, message: Publication) -> None:
        """Shorten the stalls of a message, so that it has a last attempt when its time is over."""
        for scope in _scopes(message.lane):
            if (stall := self._stalls.get(scope)) and (remaining := message.deadline.remaining()) is not None:
                self._stalls[scope] = _Stall(min(stall.retry_at, time.monotonic() + remaining), stall.pause)


def _scopes(lane: Lane) -> tuple[Scope, Scope, Scope]:
    return (), (lane.room,), lane
