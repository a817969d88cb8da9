"""How a check fails, and how it waits."""

import contextlib
import threading
import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

# Seconds that a wait lasts unless it names its own. Only a check that fails waits so long. `script.run` sets it.
patience: float = 60


class Failed(Exception):
    """Something is not as it must be."""


def expect(condition: object, otherwise: str) -> None:
    if not condition:
        raise Failed(otherwise)


def check(what: str, is_so: object = True, why: object = "") -> None:
    """As `expect`, but it also prints a success."""
    expect(is_so, f"{what}: {why}")
    print(f"ok    {what}", flush=True)


def soon(look: Callable[[], T | None], seconds: float | None = None, pause: float = 0.05) -> T | None:
    """What `look` finds, as soon as it finds something, or None when the time is over."""
    end = time.monotonic() + (patience if seconds is None else seconds)
    while not (found := look()):
        if time.monotonic() > end:
            return None
        time.sleep(pause)
    return found


def until(what: str, look: Callable[[], T | None], seconds: float | None = None, pause: float = 0.05) -> T:
    """As `soon`, but it fails when the time is over."""
    began = time.monotonic()
    if (found := soon(look, seconds, pause)) is None:
        raise Failed(f"not within {time.monotonic() - began:.0f} s: {what}")
    return found


def beside(work: Callable[..., object], *arguments: object) -> threading.Thread:
    """Runs it on a thread, until it returns or its socket, pipe or terminal is closed."""

    def run() -> None:
        with contextlib.suppress(OSError):
            work(*arguments)

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    return thread
