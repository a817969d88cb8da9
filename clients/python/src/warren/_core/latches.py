"""Events that are set once, for threads and for tasks."""

import asyncio
import sys
import threading
from contextlib import suppress
from typing import Protocol


class Latch(Protocol):
    """An event that stays set."""

    is_set: bool

    def set(self) -> None:
        """Wake all who wait, now and later."""

    async def wait(self, timeout: float | None) -> bool:
        """Return false if the timeout passes first."""


class ThreadLatch:
    """A latch that a signal handler can set or wait for while the code that it has interrupted does the same."""

    def __init__(self) -> None:
        self.is_set = False
        # A held lock for each caller of `wait`. `threading.Event` has one for all, on which a handler can deadlock.
        self._waiters: set[threading.Lock] = set()

    def set(self) -> None:
        self.is_set = True
        # Several threads may be setting the latch.
        with suppress(KeyError):
            while True:
                self._waiters.pop().release()

    async def wait(self, timeout: float | None) -> bool:
        waiter = threading.Lock()
        waiter.acquire()
        self._waiters.add(waiter)
        try:
            # Daemon threads no longer run while the interpreter shuts down.
            if self.is_set or sys.is_finalizing():
                return True
            return waiter.acquire(timeout=-1 if timeout is None else max(0.0, timeout))
        finally:
            self._waiters.discard(waiter)


class TaskLatch:
    """A latch for the tasks of one event loop."""

    def __init__(self) -> None:
        self.is_set = False
        self._future: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def set(self) -> None:
        if not self.is_set:
            self.is_set = True
            self._future.set_result(None)

    async def wait(self, timeout: float | None) -> bool:
        if not self.is_set:
            await asyncio.wait([self._future], timeout=timeout)
        return self.is_set
