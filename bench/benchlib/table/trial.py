"""One trial of `table`: two sites, the servers and clients that run there, and the count of what those cost."""

import contextlib
import os
import random
import resource
import select
import signal
import time
from collections.abc import Iterator
from pathlib import Path
from subprocess import PIPE
from typing import NamedTuple

from pylab import checks
from pylab.checks import expect, until
from pylab.spaces import Process

from benchlib.sites import Site

# In hexadecimal words, so many random bytes make a line of 128 characters.
LINE_RANDOM_BYTES = 57
# Between two looks at a file that a client is about to write.
POLL_SECONDS = 0.005


class Cost(NamedTuple):
    """Times are in seconds, and sizes in bytes."""

    seconds: float
    # The time after the last input, which is less than `seconds` if the input comes slowly.
    delay: float
    server_cpu: float
    client_cpu: float
    wire: int
    disk: int
    memory: int

    @property
    def cpu(self) -> float:
        return self.server_cpu + self.client_cpu


def proc(pid: int, name: str) -> str:
    """A file in /proc, which is empty once the process has ended."""
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return Path(f"/proc/{pid}/{name}").read_text()
    return ""


def proc_field(pid: int, name: str, field: str) -> int:
    _, found, rest = proc(pid, name).partition(f"\n{field}:")
    return int(rest.split()[0]) if found else 0


def with_descendants(pids: list[int]) -> list[int]:
    stats = {int(name): proc(int(name), "stat") for name in os.listdir("/proc") if name.isdigit()}
    parents = {pid: int(stat.rpartition(")")[2].split()[1]) for pid, stat in stats.items() if stat}
    found = list(pids)
    for parent in found:
        found += [pid for pid in parents if parents[pid] == parent]
    return found


def cpu_seconds(pid: int) -> float:
    """Of a process and the children that it has reaped. The kernel reports the latter only in ticks of 10 ms."""
    ticks = sum(map(int, proc(pid, "stat").rpartition(")")[2].split()[13:15]))
    with contextlib.suppress(OSError):
        # This is the ID that clock_getcpuclockid(3) returns for a process.
        return time.clock_gettime(~pid << 3 | 2) + ticks / os.sysconf("SC_CLK_TCK")
    return 0


class Client:
    """A shell command that prepares itself, creates the file `$READY`, and then waits for an empty line of input.

    So the start of an interpreter is not measured. GNU time reports the peak of memory, because the kernel would count
    this script's own memory for a direct child.
    """

    def __init__(self, site: Site, name: str, command: str) -> None:
        self.site = site
        self.name = name
        self.output = site.folder / f"{name}.output"
        ready = site.folder / f"{name}.ready"
        site.environment["READY"] = str(ready)
        with self.output.open("wb") as output:
            words = ["time", "--format=%M", f"--output={name}.memory", "sh", "-ec", command]
            self.process = site.spawn(name, *words, stdin=PIPE, stdout=output, bufsize=0, start_new_session=True)
        site.callback(self.kill)
        until(f"the {name} is ready", lambda: ready.exists() or self.process.poll() is not None, pause=POLL_SECONDS)
        expect(ready.exists(), f"the {name} has ended: {site.lines(name)[-3:]}")

    def write(self, line: bytes) -> None:
        assert self.process.stdin
        # `finish` reports why the client has ended.
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.write(line)

    def go(self) -> None:
        self.write(b"\n")

    def await_output(self) -> None:
        until(f"the {self.name} prints", lambda: self.output.stat().st_size, pause=POLL_SECONDS)

    def finish(self) -> None:
        """Closes the client's input, and waits for its success."""
        assert self.process.stdin
        self.process.stdin.close()
        # `wait` with a timeout would look only every 50 ms.
        with open(os.pidfd_open(self.process.pid)) as ended:
            has_ended = select.select([ended], [], [], checks.patience)[0]
        expect(has_ended, f"the {self.name} does not end; it has printed {self.output.stat().st_size} bytes")
        expect(self.process.wait() == 0, f"the {self.name} has failed: {self.site.lines(self.name)[-3:]}")

    def peak_bytes(self) -> int:
        return 1024 * int((self.site.folder / f"{self.name}.memory").read_text())

    def kill(self) -> None:
        if self.process.poll() is None:
            os.killpg(self.process.pid, signal.SIGKILL)


class Trial:
    """`count` is the size of the input. A *server* is any program of the two sites that is no `Client`."""

    def __init__(self, near: Site, far: Site, seed: int, count: int) -> None:
        self.near = near
        self.far = far
        self.count = count
        self.random = random.Random(seed)
        self.nodes: dict[str, Process] = {}
        self.clients: list[Client] = []
        self.last_input_at = 0.0
        self.ended: float | None = None
        self.cost: Cost | None = None

    def lines(self) -> list[bytes]:
        """Draws the lines, and writes them to the near site's file `input`."""
        lines = [self.random.randbytes(LINE_RANDOM_BYTES).hex(" ", 4).encode() + b"\n" for _ in range(self.count)]
        (self.near.folder / "input").write_bytes(b"".join(lines))
        return lines

    def payload(self) -> bytes:
        """Draws the bytes, and writes them to the near site's file `input`."""
        data = self.random.randbytes(self.count)
        (self.near.folder / "input").write_bytes(data)
        return data

    def client(self, site: Site, name: str, command: str) -> Client:
        self.clients.append(client := Client(site, name, command))
        return client

    def note_input(self) -> None:
        self.last_input_at = time.monotonic()

    def stop_clock(self) -> None:
        """Ends the time before the clients end. Their CPU time still counts."""
        self.ended = time.monotonic()

    def run(self, client: Client) -> bytes:
        """Measures one client, and returns its output."""
        with self.measured():
            client.go()
            client.finish()
        return client.output.read_bytes()

    @contextlib.contextmanager
    def measured(self) -> Iterator[None]:
        """Sets `cost`. All clients have to finish within the block."""
        for pid in self.server_pids():
            # This resets the peak of resident memory.
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                Path(f"/proc/{pid}/clear_refs").write_text("5")
        before = self.counters()
        began = time.monotonic()
        yield
        ended = self.ended or time.monotonic()
        after = self.counters()
        self.cost = Cost(
            ended - began,
            ended - max(began, self.last_input_at),
            after.server_cpu - before.server_cpu,
            after.client_cpu - before.client_cpu,
            after.wire - before.wire,
            after.disk - before.disk,
            after.memory + sum(client.peak_bytes() for client in self.clients),
        )

    def server_pids(self) -> list[int]:
        clients = [client.process for client in self.clients]
        programs = [program for program in self.near.programs + self.far.programs if program not in clients]
        return with_descendants([program.pid for program in programs if program.returncode is None])

    def counters(self) -> Cost:
        """The totals so far, with the memory of the servers alone."""
        servers = self.server_pids()
        clients = with_descendants([client.process.pid for client in self.clients if client.process.returncode is None])
        reaped = resource.getrusage(resource.RUSAGE_CHILDREN)
        devices = self.near.space.call(Path("/proc/thread-self/net/dev").read_text).splitlines()[2:]
        links = [device.partition(":")[2].split() for device in devices if device.split()[0] != "lo:"]
        return Cost(
            seconds=0,
            delay=0,
            server_cpu=sum(map(cpu_seconds, servers)),
            client_cpu=sum(map(cpu_seconds, clients)) + reaped.ru_utime + reaped.ru_stime,
            wire=sum(int(link[0]) + int(link[8]) for link in links),
            disk=sum(proc_field(pid, "io", "write_bytes") for pid in servers),
            memory=1024 * sum(proc_field(pid, "status", "VmHWM") for pid in servers),
        )
