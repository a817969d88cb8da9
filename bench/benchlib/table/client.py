"""What the clients of `table` in Python share. Their last arguments are an action, its target and a count."""

import os
import sys
from pathlib import Path

ACTION, TARGET = sys.argv[-3:-1]
COUNT = int(sys.argv[-1])
INPUT = Path("input")


def announce() -> None:
    if ready := os.environ.get("READY"):
        Path(ready).touch()


def await_start() -> None:
    announce()
    sys.stdin.buffer.readline()


def lines() -> list[bytes]:
    return INPUT.read_bytes().splitlines()


def show(payload: bytes, is_first: bool = False) -> None:
    """The first message is flushed, because the table waits for it."""
    sys.stdout.buffer.write(payload if ACTION in ("get", "job") else payload + b"\n")
    if is_first:
        sys.stdout.buffer.flush()


def leave() -> None:
    """Exits without the interpreter's cleanup, which is no more part of the measurement than its start."""
    sys.stdout.buffer.flush()
    os._exit(0)
