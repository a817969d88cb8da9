"""Runs a program on a board, through `warren exec` as a subprocess."""

import json
import os
import selectors
import subprocess
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import IO

from ..errors import ClosedError, ExecutableNotFoundError, InvalidArgumentError, JobError, JobTimeoutError
from ..models import JobResult
from . import limits, protocol
from .node import Node
from .protocol import Json
from .redaction import shown

StrPath = str | os.PathLike[str]

# The exit codes that `warren exec` has for itself, beside 125 for any other failure.
_INVALID_ARGUMENT = 2
_TIMED_OUT = 124


def options(
    *,
    on: str | None,
    tags: str | Iterable[str],
    exclude: str | Iterable[str],
    room: str | None,
    project: bool,
    send: StrPath | Iterable[StrPath],
    fetch: StrPath | Iterable[StrPath],
    env: Mapping[str, str] | None,
    timeout: float | None,
    wait: float | None,
) -> list[str]:
    """Return the options for `warren exec`, which validates them. With `=`, a value may begin with a dash."""
    words = [f"--tag={tag}" for tag in protocol.tag_list(tags)]
    words += [f"--except={board}" for board in _words(exclude)]
    words += ["--project"] if project else []
    words += [f"--send={path}" for path in _words(send)]
    words += [f"--fetch={path}" for path in _words(fetch)]
    for name, value in (env or {}).items():
        if not isinstance(name, str) or not isinstance(value, str):
            raise TypeError(f"the name and the value of the variable '{shown(name)}' must be strings")
        if "=" in name:
            raise InvalidArgumentError(f"'{shown(name)}' is not the name of a variable; leave out the '='")
        words.append(f"--env={name}={value}")
    for option, text in (("--on=", on), ("--room=", room)):
        if text is not None:
            words.append(option + text)
    if timeout is not None and timeout > limits.JOB_TIMEOUT:
        timeout = None
    for option, seconds in (("--timeout=", timeout), ("--wait=", wait)):
        if seconds is not None:
            words.append(f"{option}{min(seconds, limits.FOREVER) * 1000.0:.0f}ms")
    return words


class Job:
    """One process of `warren exec`. A board ends the job when that process is killed."""

    def __init__(self, node: Node, executable: StrPath) -> None:
        self._node = node
        self._executable = os.fspath(executable)
        self._process: subprocess.Popen[bytes] | None = None
        self._parent_id = os.getpid()
        self._is_closed = False

    async def run(self, args: StrPath | Sequence[StrPath], input: bytes, options: list[str]) -> JobResult:
        """Run the job to its end. No process is left, whatever interrupts this coroutine."""
        protocol.check_payload(input)
        words = _words(args)
        if not words:
            raise InvalidArgumentError("'args' is empty; give the path of a program, and then its arguments")
        self._check_open()
        with _report_file() as report, self._spawn([*options, "--", *words], report) as process:
            try:
                self._process = process
                # Another thread may have closed the job without seeing this process.
                self._check_open()
                stdout, stderr = await self._communicate(process, input)
                # `warren exec` closes its outputs only by exiting, so this does not hold up an event loop.
                code = process.wait()
            finally:
                self._kill()
            events = [json.loads(line) for line in report if line.endswith(b"\n")]
        if code < 0:
            self._check_open()
            raise JobError(f"'warren exec' was ended by signal {-code}; the program may have run", stdout, stderr)
        return _result(args, code, stdout, stderr, events)

    def close(self) -> None:
        """End the job. A call of `run` in another thread or task raises `ClosedError`."""
        self._is_closed = True
        self._kill()

    def _kill(self) -> None:
        # After a fork, the job stays with the parent.
        if (process := self._process) and self._parent_id == os.getpid():
            # `warren exec` would pass SIGTERM on to the program, which could ignore it.
            process.kill()
            # Without a timeout, a signal handler would deadlock on the lock of a `wait` that it has interrupted.
            with suppress(subprocess.TimeoutExpired):
                process.wait(limits.KILLED_JOB_WAIT)

    def _check_open(self) -> None:
        if self._is_closed:
            raise ClosedError("close() has been called, which ends all jobs; connect again")

    def _spawn(self, arguments: list[str], report: IO[bytes]) -> subprocess.Popen[bytes]:
        pipe = subprocess.PIPE
        file = report.fileno()
        words = [self._executable, "exec", f"--control={self._node.path}", f"--report=/proc/self/fd/{file}", *arguments]
        try:
            return subprocess.Popen(words, bufsize=0, stdin=pipe, stdout=pipe, stderr=pipe, pass_fds=[file])
        except (FileNotFoundError, NotADirectoryError, PermissionError) as error:
            raise ExecutableNotFoundError(
                f"cannot start '{self._executable}' ({error.strerror}); "
                "put the program warren on PATH, or pass its path to connect() as 'executable'"
            ) from error
        except OSError as error:
            raise JobError(f"cannot start '{self._executable}' ({error.strerror})") from error
        except ValueError as error:
            raise InvalidArgumentError(f"an argument, path or variable of the job is invalid ({error})") from error

    async def _communicate(self, process: subprocess.Popen[bytes], input: bytes) -> tuple[bytes, bytes]:
        """Write the input while reading both outputs, so that no full pipe can stall the program."""
        assert process.stdin and process.stdout and process.stderr
        unsent = memoryview(bytes(input))
        stdout = bytearray()
        stderr = bytearray()
        os.set_blocking(process.stdin.fileno(), False)
        with selectors.EpollSelector() as selector:
            selector.register(process.stdin, selectors.EVENT_WRITE)
            selector.register(process.stdout, selectors.EVENT_READ, stdout)
            selector.register(process.stderr, selectors.EVENT_READ, stderr)
            while selector.get_map():
                # The selector's own descriptor is readable while any of the pipes is ready.
                await self._node.runtime.wait_ready(selector, False, None)
                for key, _ in selector.select(0):
                    if key.fileobj is process.stdin:
                        unsent = _write_some(key.fd, unsent)
                        if not unsent:
                            selector.unregister(process.stdin)
                            process.stdin.close()
                    elif data := os.read(key.fd, limits.READ_BYTES):
                        key.data.extend(data)
                    else:
                        selector.unregister(key.fileobj)
                if len(stdout) + len(stderr) > limits.JOB_OUTPUT_BYTES:
                    text = f"the job has printed more than {limits.JOB_OUTPUT_BYTES} bytes; write a file, and fetch it"
                    raise JobError(text, bytes(stdout), bytes(stderr))
        return bytes(stdout), bytes(stderr)


def _words(paths: StrPath | Iterable[StrPath]) -> list[str]:
    if isinstance(paths, (str, os.PathLike)):
        return [os.fsdecode(paths)]
    return [os.fsdecode(path) for path in paths]


def _write_some(pipe: int, data: memoryview) -> memoryview:
    """Write as much as the pipe accepts, and return the rest. A program need not read all its input."""
    try:
        return data[os.write(pipe, data) :]
    except BrokenPipeError:
        return data[:0]


def _report_file() -> IO[bytes]:
    """Return a file without a name for the messages of warren, which the program cannot write to."""
    try:
        # A Python that was built for an old C library, such as that of conda-forge, lacks this function.
        if not hasattr(os, "memfd_create"):
            return tempfile.TemporaryFile()
        return open(os.memfd_create("report"), "rb")
    except OSError as error:
        raise JobError(f"cannot start a job ({error.strerror})") from error


def _result(
    args: StrPath | Sequence[StrPath], code: int, stdout: bytes, stderr: bytes, events: list[Json]
) -> JobResult:
    """Return the result if the exit code is the program's. Raise if it is warren's own."""
    notices = tuple(event["message"] for event in events if event["event"] == "notice")
    for event in events:
        if event["event"] == "exited" and event["code"] == code:
            return JobResult(args, code, stdout, stderr, event["name"], event["peerId"], notices)
    if code == _INVALID_ARGUMENT:
        # No program has run, so all of standard error is warren's.
        raise InvalidArgumentError(stderr.decode(errors="replace").strip().removeprefix("warren: "))
    text = "\n".join(notices) or f"'warren exec' has exited with {code}"
    if code == _TIMED_OUT:
        raise JobTimeoutError(notices[-1] if notices else text, stdout, stderr)
    raise JobError(text, stdout, stderr)
