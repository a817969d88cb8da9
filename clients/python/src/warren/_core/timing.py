"""Deadlines, and the pauses between repeated attempts."""

import time

from ..errors import TimeoutError
from . import limits
from .runtime import Runtime


class Deadline:
    """The time by which an operation must finish. `awaited` says what it waits for, as in "a message".

    If the node enforces the same timeout, waits on a socket last `grace` seconds longer, so that its answer arrives.
    """

    def __init__(self, timeout: float | None, awaited: str, grace: float = 0.0) -> None:
        self._timeout = timeout
        self._grace = grace
        self._awaited = awaited
        self._end = None if timeout is None or timeout >= limits.FOREVER else time.monotonic() + timeout
        self._had_last_attempt = False

    @classmethod
    def for_answer(cls, timeout: float = limits.ANSWER_TIMEOUT) -> "Deadline":
        return cls(timeout, "the node's answer; check the node with 'warren status'")

    def remaining(self) -> float | None:
        return None if self._end is None else max(0.0, self._end - time.monotonic())

    def next_wait(self) -> float | None:
        """Return the timeout for the next wait on a socket. A distant deadline takes several waits.

        One attempt is allowed after the deadline, so that a timeout of 0 polls. Further ones raise, so that a
        steady stream of irrelevant events cannot extend the operation.
        """
        if self._end is None:
            return None
        remaining = self._end + self._grace - time.monotonic()
        if remaining > 0:
            return min(remaining, limits.LONGEST_WAIT)
        if self._had_last_attempt:
            raise self.error()
        self._had_last_attempt = True
        return 0.0

    def check(self) -> None:
        """Raise if the deadline and its grace have passed."""
        if self._end is not None and time.monotonic() >= self._end + self._grace:
            raise self.error()

    def error(self) -> TimeoutError:
        return TimeoutError(f"waited {self._timeout:g} s for {self._awaited}")


class Backoff:
    """Pauses that double, up to a limit."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._pause = limits.FIRST_RETRY_PAUSE

    async def pause(self, deadline: Deadline | None = None) -> bool:
        """Pause before another attempt. Return false instead if the deadline has passed."""
        remaining = deadline.remaining() if deadline else None
        if remaining == 0:
            return False
        await self._runtime.sleep(min(self._pause, remaining or self._pause))
        self._pause = min(2 * self._pause, limits.LONGEST_RETRY_PAUSE)
        return True
