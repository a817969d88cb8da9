"""Machines, each a network and a home directory, and the programs that run there."""

import contextlib
import functools
import os
import pty
import subprocess
import termios
from collections.abc import Callable
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import Any, Generic, TypeVar

from pylab import checks
from pylab.checks import Failed, beside, expect
from pylab.spaces import Host, Network, Process, Router

N = TypeVar("N", bound=Network, covariant=True)
S = TypeVar("S", bound=Network)

PORT = 4001
CARRIERS = {"tcp": f"tcp/{PORT}", "quic": f"udp/{PORT}/quic-v1", "ws": f"tcp/{PORT}/ws"}
LISTEN = ["--listen", f"/ip4/0.0.0.0/{CARRIERS['tcp']}", "--listen", f"/ip4/0.0.0.0/{CARRIERS['quic']}"]


class Machine(contextlib.ExitStack, Generic[N]):
    """Its programs end with it. They get the script's RUST_LOG, or else `level`."""

    def __init__(self, space: N, folder: Path, warren: str | Path = "", level: str = "info") -> None:
        super().__init__()
        self.space, self.folder, self.name, self.warren = space, folder, folder.name, str(warren)
        self.state = folder / ".local/state/warren"
        self.programs: list[Process] = []
        folder.mkdir(mode=0o700, parents=True)
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(folder), "XDG_RUNTIME_DIR": str(folder)}
        self.environment["RUST_LOG"] = os.environ.get("RUST_LOG", level)

    def popen(self, *words: str | Path, **options: Any) -> Process:
        self.programs.append(program := self.space.popen(*words, env=self.environment, cwd=self.folder, **options))
        self.callback(kill, program)
        return program

    def spawn(self, log: str, *words: str | Path, **streams: Any) -> Process:
        """Unless `streams` says otherwise, the program has no input, and all that it prints is added to the log."""
        with self.log(log).open("ab") as output:
            return self.popen(*words, **{"stdin": DEVNULL, "stdout": output, "stderr": output, **streams})

    def run(self, *words: str | Path, data: bytes = b"", seconds: float | None = None) -> str:
        """The output of a program that has to succeed."""
        program, what = self.spawn("errors", *words, stdin=PIPE, stdout=PIPE), " ".join(map(str, words))
        try:
            output = program.communicate(data, checks.patience if seconds is None else seconds)[0]
        except subprocess.TimeoutExpired:
            kill(program)
            raise Failed(f"at {self.name}, `{what}` does not end") from None
        if program.returncode != 0:
            raise Failed(f"at {self.name}, `{what}` ends with {program.returncode}: {self.lines('errors')[-3:]}")
        return output.decode()

    def attempt(self, *words: str | Path, data: bytes = b"") -> str | None:
        """The output of a short program, unless it fails."""
        with contextlib.suppress(Failed):
            return self.run(*words, data=data, seconds=30)
        return None

    def log(self, name: str) -> Path:
        return self.folder / f"{name}.log"

    def lines(self, log: str) -> list[str]:
        return self.log(log).read_text(errors="replace").splitlines()

    def at(self, carrier: str = "tcp") -> str:
        return f"/ip4/{self.space.address}/{CARRIERS[carrier]}"


class Lab(contextlib.ExitStack):
    """The machines of one check, which end with it."""

    # Of the logs of its machines.
    level = "info"

    def __init__(self, folder: Path, warren: str | Path) -> None:
        super().__init__()
        self.folder, self.warren = folder, str(warren)

    @functools.cached_property
    def internet(self) -> Router:
        return Router()

    def machine(self, name: str, space: S, warren: str | None = None) -> Machine[S]:
        return self.enter_context(Machine(space, self.folder / name, warren or self.warren, self.level))

    def site(self, name: str, warren: str | None = None) -> Machine[Host]:
        """A machine with a public address."""
        return self.machine(name, Host(self.internet), warren)


class Terminal:
    """A program at a terminal of its own, and what it has shown. `start` gets the terminal's descriptor."""

    def __init__(self, start: Callable[[int], Process]) -> None:
        self.keyboard, screen = pty.openpty()
        termios.tcsetwinsize(screen, (50, 200))
        self.process, self.shown = start(screen), ""
        os.close(screen)
        beside(self.read)

    def read(self) -> None:
        while data := os.read(self.keyboard, 65536):
            self.shown += data.decode(errors="replace")

    def type(self, line: str) -> None:
        os.write(self.keyboard, line.encode() + b"\r")


def kill(program: Process) -> None:
    program.kill()
    program.wait()
    if program.stdin:
        # What it has not read is of no use any more.
        with contextlib.suppress(OSError):
            program.stdin.close()


def kilobytes(program: Process, field: str = "RssAnon") -> int:
    """A size in /proc/PID/status. The default is anonymous memory: the heap with the allocator's waste, and stacks."""
    expect(program.poll() is None, f"{program.args!r} has ended with {program.returncode}")
    return int(Path(f"/proc/{program.pid}/status").read_text().split(f"{field}:")[1].split()[0])
