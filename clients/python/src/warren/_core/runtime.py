"""The two ways to wait: by blocking a thread, and in an asyncio event loop."""

import asyncio
import functools
import os
import select
import sys
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Any, Protocol, TypeVar, cast

from . import limits
from .interruptions import is_interrupting
from .latches import Latch, TaskLatch, ThreadLatch

T = TypeVar("T")

# Waits until a spawned coroutine has finished. In a signal handler or finalizer, it gives up at the time that it is
# given, by `time.monotonic`.
Join = Callable[[float | None], Awaitable[None]]

# Waits until a file is readable. It returns false if the timeout passes first.
ReadWait = Callable[[float | None], Awaitable[bool]]

# Returns a context in which a mutex is held.
Lock = Callable[[], AbstractAsyncContextManager[Any]]


class Pollable(Protocol):
    """A socket, or a selector that stands for several pipes."""

    def fileno(self) -> int:
        """Return the file descriptor."""


class Mutex(Protocol):
    """A mutex that no caller waits for while its holder is suspended by a signal handler or finalizer."""

    async def acquire(self) -> bool:
        """Return false if another thread keeps the mutex for long. The thread that has it can acquire it again."""

    def release(self) -> None:
        """Undo one successful `acquire`."""


class Runtime(Protocol):
    """Everything in the client that waits."""

    async def wait_ready(self, file: Pollable, for_writing: bool, timeout: float | None) -> bool:
        """Wait until the file is readable or writable. Return false if the timeout passes first."""

    def new_read_wait(self, file: Pollable) -> ReadWait:
        """Prepare the waits for a file that is read often, by one caller at a time."""

    async def sleep(self, seconds: float) -> None:
        """Pause the caller."""

    def new_latch(self) -> Latch:
        """Create a latch that is not set."""

    def new_lock(self) -> Lock:
        """Create a lock for the client's own threads or tasks."""

    def new_mutex(self) -> Mutex:
        """Create a mutex for the application's threads or tasks."""

    def is_cancelling(self) -> bool:
        """Whether the spawned coroutine that calls this has been told to end."""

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


class _ThreadMutex:
    def __init__(self) -> None:
        self._lock = threading.RLock()

    async def acquire(self) -> bool:
        return self._lock.acquire(timeout=limits.STUCK_COMMAND_WAIT)

    def release(self) -> None:
        self._lock.release()


class _Thread:
    """A thread that a signal handler can join while the code that it has interrupted does the same."""

    def __init__(self, work: Coroutine[Any, Any, None]) -> None:
        self._has_finished = ThreadLatch()
        threading.Thread(target=self._run, args=(work,), name="warren", daemon=True).start()

    async def join(self, give_up_at: float | None) -> None:
        if give_up_at is not None:
            if await self._has_finished.wait(give_up_at - time.monotonic()) or is_interrupting():
                return
        await self._has_finished.wait(None)

    def _run(self, work: Coroutine[Any, Any, None]) -> None:
        try:
            run_blocking(work)
        finally:
            self._has_finished.set()


class BlockingRuntime:
    """Waits by blocking the calling thread."""

    async def wait_ready(self, file: Pollable, for_writing: bool, timeout: float | None) -> bool:
        poller = select.poll()
        poller.register(file, select.POLLOUT if for_writing else select.POLLIN)
        return bool(poller.poll(None if timeout is None else timeout * 1000))

    def new_read_wait(self, file: Pollable) -> ReadWait:
        poller = select.poll()
        poller.register(file, select.POLLIN)

        async def wait(timeout: float | None) -> bool:
            return bool(poller.poll(None if timeout is None else timeout * 1000))

        return wait

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def new_latch(self) -> Latch:
        return ThreadLatch()

    def new_lock(self) -> Lock:
        lock = threading.Lock()

        @asynccontextmanager
        async def hold() -> AsyncIterator[None]:
            with lock:
                yield

        return hold

    def new_mutex(self) -> Mutex:
        return _ThreadMutex()

    def is_cancelling(self) -> bool:
        return False

    def spawn(self, work: Coroutine[Any, Any, None]) -> Join:
        return _Thread(work).join


if sys.version_info >= (3, 11):
    _Task = asyncio.Task
else:

    class _Task(asyncio.Task[None]):
        """A task with the method `cancelling` of Python 3.11."""

        _cancel_count = 0

        def cancel(self, msg: Any = None) -> bool:
            self._cancel_count += 1
            return super().cancel(msg)

        def cancelling(self) -> int:
            return self._cancel_count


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
        descriptor = file.fileno()
        process_id = os.getpid()
        watch(descriptor, finish, True)
        timer = None if timeout is None else loop.call_later(timeout, finish, False)
        try:
            return await result
        finally:
            # A child that discards the tasks of its parent still shares the parent's epoll instance.
            if os.getpid() == process_id:
                unwatch(descriptor)
            if timer:
                timer.cancel()

    def new_read_wait(self, file: Pollable) -> ReadWait:
        return functools.partial(self.wait_ready, file, False)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    def new_latch(self) -> Latch:
        return TaskLatch()

    def new_lock(self) -> Lock:
        lock = asyncio.Lock()
        return lambda: lock

    def new_mutex(self) -> Mutex:
        return asyncio.Lock()

    def is_cancelling(self) -> bool:
        task = asyncio.current_task()
        return isinstance(task, _Task) and task.cancelling() > 0

    def spawn(self, work: Coroutine[Any, Any, None]) -> Join:
        task = _Task(work, loop=asyncio.get_running_loop(), name="warren")

        async def join(give_up_at: float | None) -> None:
            # Unlike awaiting the task, this leaves it running if the caller is cancelled.
            await asyncio.wait([task])

        return join
