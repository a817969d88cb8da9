"""What subscriptions, watches and services share: closing, and work in the background."""

import threading
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from ..errors import ClosedError
from .node import Link, log
from .runtime import Join

_is_worker: ContextVar[bool] = ContextVar("is_worker", default=False)


class Resource:
    """Owns a link to the node, and the threads or tasks that run the application's callbacks."""

    def __init__(self, link: Link) -> None:
        self.on_close: Callable[[Resource], None] = lambda resource: None
        self._owned_link = link
        self._workers: list[Join] = []
        self._error: Exception | None = None
        self._reader_lock = threading.Lock()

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
        if not _is_worker.get():
            await self._join()

    async def wait(self) -> None:
        """Wait until the workers have ended, and raise the error that ended them, if any."""
        if not self._workers:
            raise RuntimeError("wait() needs a callback; iterate over the subscription instead")
        await self._join()
        if self._error:
            raise self._error

    def spawn(self, step: Callable[[], Awaitable[None]]) -> None:
        """Repeat `step` in the background until the resource is closed, or `step` raises."""
        self._workers.append(self._owned_link.node.runtime.spawn(self._repeat(step)))

    @contextmanager
    def sole_reader(self) -> Iterator[None]:
        self._owned_link.check_open()
        if not self._reader_lock.acquire(blocking=False):
            raise RuntimeError("another thread or task is already reading; give each reader its own subscription")
        try:
            yield
        finally:
            self._reader_lock.release()

    async def _repeat(self, step: Callable[[], Awaitable[None]]) -> None:
        _is_worker.set(True)
        try:
            while True:
                await step()
        except ClosedError:
            pass
        except Exception as error:
            log.error("a subscription or service has ended: %s", error)
            self._error = error
        finally:
            self.stop()

    async def _join(self) -> None:
        for join in self._workers:
            await join()
