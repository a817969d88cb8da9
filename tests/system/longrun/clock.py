"""Virtual time: starts programs under clock.c, and lets time pass for them."""

import ctypes
import os
import select
import socket
import struct
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from pylab.checks import Failed
from pylab.spaces import Process

MINUTE, HOUR, DAY = 60, 3600, 86400
NANOSECONDS = 10**9
STUCK = -2


class Clock:
    """Time passes only in `wait`. A process has one."""

    def __init__(self, folder: Path) -> None:
        library, page = folder / "clock.so", folder / "clock"
        source = Path(__file__).with_name("clock.c")
        subprocess.run(["cc", "-O2", "-Wall", "-Wextra", "-shared", "-fPIC", "-o", library, source], check=True)
        self.start = time.monotonic_ns()
        page.write_bytes(struct.pack("qq", self.start, time.time_ns() - self.start))
        os.environ["WEEK_CLOCK"] = str(page)
        self.environment = {"WEEK_CLOCK": str(page), "LD_PRELOAD": str(library)}
        self.library = ctypes.CDLL(str(library))
        self.library.virtual_now.restype = ctypes.c_int64
        self.library.run_until.argtypes = [ctypes.c_int64, ctypes.c_int]
        self.outside = select.epoll()
        self.readers: dict[int, Callable[[], None]] = {}
        self.programs: dict[int, Process] = {}

    def now(self) -> float:
        """Seconds since the start."""
        return (self.library.virtual_now() - self.start) / NANOSECONDS

    def wakeups(self) -> int:
        return ctypes.c_int64.in_dll(self.library, "wakeups").value

    def watch(self, file: int, read: Callable[[], None]) -> None:
        """Time stands still while the file can be read."""
        self.readers[file] = read
        self.outside.register(file, select.EPOLLIN)

    def forget(self, file: int) -> None:
        if self.readers.pop(file, None):
            self.outside.unregister(file)

    def spawn(self, popen: Callable[..., Process], *words: str | Path, **options: Any) -> Process:
        """The program must get `environment`."""
        ours, theirs = socket.socketpair()

        def hand_over() -> None:
            socket.send_fds(theirs, [b"."], [self.library.hand_over_waits()])

        with ours, theirs:
            program = popen(*words, bufsize=0, preexec_fn=hand_over, **options)
            slot = self.library.add_node(program.pid, socket.recv_fds(ours, 1, 1)[1][0])
        if slot < 0:
            program.kill()
            raise Failed("too many programs at once")
        self.programs[slot] = program
        return program

    def slot(self, program: Process) -> int | None:
        return next((slot for slot, other in self.programs.items() if other is program), None)

    def freeze(self, program: Process) -> None:
        """It does nothing any more, and its sockets stay open."""
        if (slot := self.slot(program)) is not None:
            self.library.freeze_node(slot)

    def kill(self, program: Process) -> None:
        program.kill()
        program.wait()
        if (slot := self.slot(program)) is not None:
            self.library.remove_node(slot)
            del self.programs[slot]

    def wait(self, seconds: float, is_done: Callable[[], object] = lambda: False) -> bool:
        """Lets so many seconds pass, or fewer if it is done."""
        end = self.library.virtual_now() + int(seconds * NANOSECONDS)
        while not is_done():
            if self.library.virtual_now() >= end:
                return False
            slot = self.library.run_until(end, self.outside.fileno())
            if slot == STUCK:
                raise Failed("a node does not wait any more, or waits in a way that clock.c does not know")
            if slot >= 0:
                self.kill(self.programs[slot])
            for file, _ in self.outside.poll(0):
                if read := self.readers.get(file):
                    read()
        return True
