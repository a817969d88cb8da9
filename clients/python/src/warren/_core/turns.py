"""Limits how many operations run at once, and lets the others wait in the order of their arrival."""

import os
import weakref
from contextvars import ContextVar

from .latches import Latch
from .runtime import Runtime
from .timing import Deadline

# Whether this thread or task runs a service's handler. Its operations never wait for their turn, because the running
# ones may be waiting for its response. Only the node limits them.
is_in_handler = ContextVar("is_in_handler", default=False)


class Turns:
    """A semaphore without a lock, so that a signal handler or a finalizer can use it at any point.

    An operation is known by its deadline. It appends that to `queue`, calls `wait` if the queue is then longer than
    `limit`, and finally removes the deadline and calls `wake`. The operation changes the queue itself, because a
    signal handler could raise at the entry of a method, and the place would then be lost for ever.
    """

    def __init__(self, runtime: Runtime, limit: int) -> None:
        self.limit = limit
        # The first `limit` operations may run.
        self.queue: list[Deadline] = []
        self._runtime = runtime
        self._waiting: dict[Deadline, Latch] = {}
        _all_turns.add(self)

    async def wait(self, deadline: Deadline) -> bool:
        """Wait for the operation's turn. Return false if its deadline passes first."""
        if is_in_handler.get():
            return True
        latch = self._waiting[deadline] = self._runtime.new_latch()
        try:
            self.wake()
            return await latch.wait(deadline.remaining())
        finally:
            self._waiting.pop(deadline, None)

    def wake(self) -> None:
        if self._waiting:
            for deadline in self.queue[: self.limit]:
                if latch := self._waiting.pop(deadline, None):
                    latch.set()


_all_turns: weakref.WeakSet[Turns] = weakref.WeakSet()


def _forget_inherited() -> None:
    """Free the places of the parent's operations, which never end in a child."""
    for turns in list(_all_turns):
        turns.queue.clear()
        turns._waiting.clear()


os.register_at_fork(after_in_child=_forget_inherited)
