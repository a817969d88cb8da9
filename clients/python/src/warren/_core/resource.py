"""What subscriptions, watches and services share: closing, and work in the background."""

import asyncio
import os
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar

from ..errors import ClosedError
from . import limits
from .node import Link, log
from .runtime import Join

_is_worker: ContextVar[bool] = ContextVar("is_worker", default=False)

# Whether the thread is in `Resource.wait`. A signal handler that interrupts only that can safely wait for callbacks.
_is_waiting: ContextVar[bool] = ContextVar("is_waiting", default=False)


def closing_limit() -> float | None:
    """Return the time at which a `close` that begins now stops waiting for callbacks, if it interrupts other code."""
    return None if _is_waiting.get() else time.monotonic() + limits.INTERRUPTING_CLOSE_WAIT


class Resource:
    """Owns a link to the node, and the threads or tasks that run the application's callbacks.

    After a fork, those workers exist only in the parent. A resource without workers reconnects in the child.
    """

    def __init__(self, link: Link) -> None:
        self.on_close: Callable[[Resource], None] = lambda resource: None
        self._owned_link = link
        self._workers: list[Join] = []
        self._error: BaseException | None = None
        self._process_id = os.getpid()
        # By process ID, because a thread of the parent may have been reading at the time of a fork.
        self._reader_locks: dict[int, threading.Lock] = {}

    async def start(self) -> None:
        """Register with the node."""
        raise NotImplementedError

    def stop(self) -> None:
        """Close the connection, which also ends the workers."""
        self._owned_link.close()
        self.on_close(self)

    async def close(self) -> None:
        """Stop, and wait for running callbacks. A callback does not wait, since it could be waiting for itself."""
        self.stop()
        await self.finish(closing_limit())

    async def finish(self, give_up_at: float | None) -> None:
        """Wait for the running callbacks of a stopped resource. `give_up_at` is from `closing_limit`."""
        if self.may_wait():
            await self._join(give_up_at)

    def may_wait(self) -> bool:
        """Whether the caller can wait for the workers: it is no callback, and they run in its process."""
        return not _is_worker.get() and self._process_id == os.getpid()

    async def wait(self) -> None:
        """Wait until the workers have ended, and raise the error that ended them, if any."""
        if not self._workers:
            raise RuntimeError("wait() needs a callback; iterate over the subscription instead")
        if self._process_id != os.getpid():
            raise RuntimeError("callbacks and handlers stay in the parent after a fork; subscribe or serve again")
        token = _is_waiting.set(True)
        try:
            await self._join(None)
        finally:
            # A coroutine that is garbage collected ends in another context.
            with suppress(ValueError):
                _is_waiting.reset(token)
        if self._error is not None:
            raise self._error

    def spawn(self, step: Callable[[], Awaitable[None]]) -> None:
        """Repeat `step` in the background until the resource is closed, or `step` raises."""
        self._workers.append(self._owned_link.node.runtime.spawn(self._repeat(step)))

    def survives(self, error: BaseException) -> bool:
        """Whether a worker continues after this exception of a callback. It ends only if it is told to."""
        if isinstance(error, asyncio.CancelledError):
            # The callback may only have awaited another task that was cancelled.
            return not self._owned_link.node.runtime.is_cancelling()
        return not isinstance(error, (KeyboardInterrupt, SystemExit, GeneratorExit))

    @contextmanager
    def sole_reader(self) -> Iterator[None]:
        self._owned_link.check_open()
        lock = self._reader_locks.setdefault(os.getpid(), threading.Lock())
        if not lock.acquire(blocking=False):
            raise RuntimeError("another thread or task is already reading; give each reader its own subscription")
        try:
            yield
        finally:
            lock.release()

    async def _repeat(self, step: Callable[[], Awaitable[None]]) -> None:
        _is_worker.set(True)
        try:
            while True:
                await step()
        except ClosedError:
            pass
        except asyncio.CancelledError:
            # `asyncio.run` does this at its end to all that is still open, so it is no error.
            log.info("a subscription or service has ended, because its task was cancelled")
            self._error = ClosedError("the task of the subscription or service was cancelled; subscribe or serve again")
            raise
        except BaseException as error:
            log.error("a subscription or service has ended: %r", error)
            self._error = error
            # An event loop stops at `KeyboardInterrupt` and `SystemExit`, and `GeneratorExit` must not be caught.
            if not isinstance(error, Exception):
                raise
        finally:
            self._on_worker_end()

    def _on_worker_end(self) -> None:
        self.stop()

    async def _join(self, give_up_at: float | None) -> None:
        for join in self._workers:
            await join(give_up_at)
