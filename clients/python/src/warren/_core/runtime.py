"""The two ways to wait: by blocking a thread, and in an asyncio event loop."""

import asyncio
import select
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Any, Protocol, TypeVar, cast

T = TypeVar("T")

# Waits until a spawned coroutine has finished.
Join = Callable[[], Awaitable[None]]

# Returns a context in which a mutex is held.
Lock = Callable[[], AbstractAsyncContextManager[Any]]


class Pollable(Protocol):
    """A socket, or a selector that stands for several pipes."""

    def fileno(self) -> int:
        """Return the file descriptor."""


class Runtime(Protocol):
    """Everything in the client that waits."""

    async def wait_ready(self, file: Pollable, for_writing: bool, timeout: float | None) -> bool:
        """Wait until the file is readable or writable. Return false if the timeout passes first."""

    async def sleep(self, seconds: float) -> None:
        """Pause the caller."""

    def new_lock(self) -> Lock:
        """Create a mutex."""

    def spawn(self, work: Coroutine[Any, Any, None]) -> Join:
        """Run a coroutine in the background."""


def run_blocking(work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that waits only through `BlockingRuntime`, and therefore never suspends."""
    try:
        work.send(None)
    except StopIteration as finished:
        return cast(T, finished.value)
    work.close()
    raise RuntimeError("a coroutine of the blocking client has suspended")


class BlockingRuntime:
    """Waits by blocking the calling thread."""

    async def wait_ready(self, file: Pollable, for_writing: bool, timeout: float | None) -> bool:
        poller = select.poll()
        poller.register(file, select.POLLOUT if for_writing else select.POLLIN)
        return bool(poller.poll(None if timeout is None else timeout * 1000))

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def new_lock(self) -> Lock:
        lock = threading.Lock()

        @asynccontextmanager
        async def hold() -> AsyncIterator[None]:
            with lock:
                yield

        return hold

    def spawn(self, work: Coroutine[Any, Any, None]) -> Join:
        thread = threading.Thread(target=run_blocking, args=(work,), name="warren", daemon=True)
        thread.start()

        async def join() -> None:
            thread.join()

        return join


class AsyncioRuntime:
    """Waits in the running event loop."""

    async def wait_ready(self, file: Pollable, for_writing: bool, timeout: float | None) -> bool:
        loop = asyncio.get_running_loop()
        result: asyncio.Future[bool] = loop.create_future()

        def finish(is_ready: bool) -> None:
            if not result.done():
                result.set_result(is_ready)

        watch = loop.add_writer if for_writing else loop.add_reader
        unwatch = loop.remove_writer if for_writing else loop.remove_reader
        watch(file.fileno(), finish, True)
        timer = None if timeout is None else loop.call_later(timeout, finish, False)
        try:
            return await result
        finally:
            unwatch(file.fileno())
            if timer:
                timer.cancel()

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    def new_lock(self) -> Lock:
        lock = asyncio.Lock()
        return lambda: lock

    def spawn(self, work: Coroutine[Any, Any, None]) -> Join:
        task = asyncio.create_task(work, name="warren")

        async def join() -> None:
            # Unlike awaiting the task, this leaves it running if the caller is cancelled.
            await asyncio.wait([task])

        return join
