"""Drives a `SendQueue`: in the calling thread, or in a task that all callers of an event loop share."""

import asyncio
import os
from collections.abc import Iterable
from typing import Protocol

from ..errors import ClosedError, PublishManyError
from .commands import Commands
from .publication import Options, Publication
from .runtime import Runtime
from .send_queue import SendQueue


class Sender(Protocol):
    async def send(self, messages: list[Publication]) -> None:
        """Return when each message has its result."""


class Publisher:
    """Turns the arguments of a call into messages, and their results into a value or an exception."""

    def __init__(self, sender: Sender) -> None:
        self._sender = sender

    async def publish(self, path: str, data: bytes, options: Options) -> str:
        (result,) = await self._send([Publication(path, data, options)])
        if isinstance(result, Exception):
            raise result
        return result

    async def publish_many(self, pairs: Iterable[tuple[str, bytes]], options: Options) -> list[str]:
        # A slow iterator must not use up the time of the first messages.
        pairs = list(pairs)
        results = await self._send([Publication(path, data, options) for path, data in pairs])
        for result in results:
            if isinstance(result, Exception):
                raise PublishManyError(results) from result
        return [str(result) for result in results]

    async def _send(self, messages: list[Publication]) -> list[str | Exception]:
        if messages:
            await self._sender.send(messages)
        results = [message.result for message in messages if message.result is not None]
        assert len(results) == len(messages)
        return results


class ThreadSender:
    """Gives each call a queue of its own, so that a thread which a signal has suspended holds up no other's message."""

    def __init__(self, commands: Commands, runtime: Runtime) -> None:
        self._commands = commands
        self._runtime = runtime

    async def send(self, messages: list[Publication]) -> None:
        queue = SendQueue(self._commands)
        for message in messages:
            queue.add(message)
        while (pause := await queue.send_next()) is not None:
            if pause:
                await self._runtime.sleep(pause)


class TaskSender:
    """Sends the messages of all tasks from one queue. Cancelling one caller does not affect the others."""

    def __init__(self, commands: Commands) -> None:
        self._commands = commands
        self._pump: _Pump | None = None

    async def send(self, messages: list[Publication]) -> None:
        if self._pump is None or not self._pump.is_usable():
            self._pump = _Pump(SendQueue(self._commands))
        await self._pump.send(messages)


class _Pump:
    """A queue, and the task that sends from it while it has messages. Both belong to one event loop."""

    def __init__(self, queue: SendQueue) -> None:
        self._queue = queue
        self._loop = asyncio.get_running_loop()
        self._process_id = os.getpid()
        self._task: asyncio.Task[None] | None = None
        self._has_changed = asyncio.Event()

    def is_usable(self) -> bool:
        return self._loop is asyncio.get_running_loop() and self._process_id == os.getpid()

    async def send(self, messages: list[Publication]) -> None:
        finished = asyncio.Event()
        unfinished_count = len(messages)

        def on_result() -> None:
            nonlocal unfinished_count
            unfinished_count -= 1
            if unfinished_count == 0:
                finished.set()

        for message in messages:
            message.on_result = on_result
            self._queue.add(message)
        self._has_changed.set()
        # The task begins after the other calls of a `gather` have added their messages.
        if self._task is None or self._task.done():
            self._start()
        try:
            await finished.wait()
        except asyncio.CancelledError:
            self._withdraw(messages)
            raise

    def _start(self) -> None:
        self._task = self._loop.create_task(self._run(), name="warren")
        self._task.add_done_callback(self._on_end)

    async def _run(self) -> None:
        while True:
            self._has_changed.clear()
            pause = await self._queue.send_next()
            if pause is None:
                return
            if pause:
                timer = self._loop.call_later(pause, self._has_changed.set)
                await self._has_changed.wait()
                timer.cancel()

    def _withdraw(self, messages: list[Publication]) -> None:
        for message in messages:
            message.fail(ClosedError("the call was cancelled"))
        self._has_changed.set()
        # An upload or a confirmation can take minutes, and must not hold up others if nobody waits for it.
        window = self._queue.window
        if self._task and window and all(message.result is not None for message in window):
            self._task.cancel()

    def _on_end(self, task: "asyncio.Task[None]") -> None:
        """Leave no caller waiting, whatever has ended the task."""
        if not task.cancelled() and isinstance(error := task.exception(), Exception):
            for message in self._queue.waiting():
                message.fail(error)
        elif task is self._task and any(self._queue.waiting()):
            self._start()
