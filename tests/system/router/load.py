"""The scene `load`: all loads at once for a round, and then ten times as much."""

import argparse
import contextlib
import os
import re
import time
from collections.abc import Iterator

from box import ADDRESS, Box, Memory
from pylab import aims, script
from pylab.checks import Failed, beside, expect, until
from pylab.script import report
from traffic import FORWARDED_PORT, KINDS, READ_BYTES, ROOM, ROUND_SECONDS, SESSIONS, Traffic

# What a router can give a node beyond idle.
GROWTH_KB = 12_000
SHELL_SECONDS = 2
# A busy host slows qemu by seconds. A shell that takes longer than this shows a router that thrashes.
SHELL_CEILING_SECONDS = 10
# After the load, the node may still refuse users for so long.
RECOVERY_SECONDS = 30
# Between two samples, and between two lines.
SAMPLE_SECONDS, LINE_SECONDS = 2, 15
# Setting the router's clock and reading it each take a shell. A larger lag shows a timer with a wrong frequency.
MAX_LAG_SECONDS = 2 * SHELL_CEILING_SECONDS
# Root writes so much to /etc for each line: more than a configuration file has.
WRITE_BYTES = 16_384
METRICS_PORT = 9464
HISTORIES = {"flash": "/etc/warren/history", "ext4": "/mnt/ext4/history", "none": ""}


def play(arguments: argparse.Namespace) -> bool:
    with script.lab(arguments) as lab:
        box = Box(lab, arguments, "full")
        box.boot()
        print(f"Programs have {box.available()} kB. All sizes are in kB, and pairs are TCP/QUIC.", flush=True)
        box.set_clock()
        traffic = Traffic(lab, box)
        history = HISTORIES[arguments.history]
        traffic.meet(box.serve(metrics=f"{ADDRESS}:{METRICS_PORT}", history=history, **traffic.options))
        watch, verdicts = Watch(box, traffic), []
        try:
            traffic.offer(1)
            watch.keep(ROUND_SECONDS)
            traffic.offer(10)
            # Only the second half counts, so that a load fails that has come to a halt.
            watch.keep(30 * arguments.minutes)
            before = traffic.done.copy()
            watch.keep(30 * arguments.minutes)
            stuck = [kind for kind in KINDS if traffic.done[kind] == before[kind]]
            verdicts.append(report(not stuck, f"loads without progress in the second half: {stuck or 'none'}"))
            traffic.over.set()
            watch.keep(RECOVERY_SECONDS)
            use_afterwards(box, traffic)
            watch.keep(SAMPLE_SECONDS)
            lag = time.time() - int(box.sh("date +%s"))
            verdicts.append(report(abs(lag) < MAX_LAG_SECONDS, f"the emulated clock is {lag:.0f} s behind"))
        except Failed as failure:
            verdicts.append(report(False, str(failure)))
        traffic.over.set()
        for load, error in list(traffic.errors.items()):
            print(f"The last error of {load}: {error}")
        print("The end of the router's log:", *box.console().splitlines()[-10:], sep="\n  ")
        return all(verdicts + watch.verdicts())


class Watch:
    """Samples the router, and keeps the worst."""

    def __init__(self, box: Box, traffic: Traffic) -> None:
        self.box, self.traffic, self.began = box, traffic, time.monotonic()
        self.idle = box.memory()
        self.growths, self.delays = [0], [0.0]
        self.write_errors: list[str] = []
        self.heap = "unknown"
        print(f"idle: node {self.idle.node}, rss {self.idle.resident}, available {self.idle.available}", flush=True)

    def keep(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.line(min(end, time.monotonic() + LINE_SECONDS))

    def line(self, end: float) -> None:
        """Prints the largest sample until `end`."""
        samples: list[Memory] = []
        while not samples or time.monotonic() < end:
            time.sleep(SAMPLE_SECONDS)
            asked = time.monotonic()
            try:
                self.box.sh("cat /proc/uptime")
            finally:
                self.delays.append(time.monotonic() - asked)
            samples.append(sample := self.box.memory())
            self.growths.append(sample.node + sample.sockets - self.idle.node)
        # A busy node answers late, and the samples must go on.
        beside(self.read_heap).join(SAMPLE_SECONDS)
        growth, worst = max(zip(self.growths[-len(samples) :], samples, strict=True))
        done: dict[str, list[str]] = {}
        for kind in KINDS:
            done.setdefault(kind.split("/")[0], []).append(str(self.traffic.done[kind]))
        times = 0 if self.traffic.over.is_set() else self.traffic.times
        print(
            f"{time.monotonic() - self.began:4.0f} s x{times}: idle{growth:+}, node {worst.node},",
            f"sockets {worst.sockets} (queued {worst.queued}), rss {worst.resident}, available {worst.available},",
            f"free flash {self.write()}, shell {max(self.delays[-len(samples) :]):.1f} s,",
            f"host's load {os.getloadavg()[0]:.1f}\n       heap {self.heap}\n       done:",
            ", ".join(f"{kind} {'/'.join(counts)}" for kind, counts in done.items()),
            flush=True,
        )

    def read_heap(self) -> None:
        with self.box.pc.space.connect(METRICS_PORT, ADDRESS) as server, server.makefile() as answer:
            server.sendall(f"GET /metrics HTTP/1.1\r\nHost: {ADDRESS}\r\nConnection: close\r\n\r\n".encode())
            text = answer.read()
        if found := re.findall(r'heap_bytes\{subsystem="(.+)"} (\d+)', text):
            self.box.host.log("metrics").write_text(text)
            sizes = sorted(((int(size) // 1024, name) for name, size in found), reverse=True)
            parts = ", ".join(f"{name} {size}" for size, name in sizes if size)
            self.heap = f"{sum(size for size, _ in sizes)} at {time.monotonic() - self.began:.0f} s: {parts}"

    def write(self) -> str:
        """Replaces a file as uci does. Returns the kB that are free then."""
        write = f"dd if=/dev/urandom of=/etc/probe.new bs={WRITE_BYTES} count=1 conv=fsync"
        try:
            return self.box.sh(f"{write} && mv /etc/probe.new /etc/probe && df -k /overlay").split()[-3]
        except Failed as failure:
            self.write_errors.append(str(failure))
            return "none"

    def verdicts(self) -> list[bool]:
        growth, delay = max(self.growths), max(self.delays)
        late = f"{sum(each > SHELL_SECONDS for each in self.delays)} of {len(self.delays) - 1} answers were late"
        ends = re.findall(r"Out of memory.*|The service has ended.*", self.box.console())
        return [
            report(growth <= GROWTH_KB, f"node and sockets took idle + {growth} kB, of {GROWTH_KB} allowed"),
            report(not ends, f"kills and restarts: {ends or 'none'}"),
            aims.at_most(f"the slowest shell ({late})", delay, " s", SHELL_SECONDS, SHELL_CEILING_SECONDS),
            report(not self.write_errors, f"failed writes to /etc: {self.write_errors[:1] or 'none'}"),
        ]


def use_afterwards(box: Box, traffic: Traffic) -> None:
    with step("a new subscriber gets a retained value"), traffic.client("newcomer") as client:
        client.subscribe("retained/#")
        client.gets("retained/")
    for number in range(SESSIONS):
        with step(f"absent session {number} gets a message"), traffic.client(f"absent{number}", False) as client:
            client.gets(f"queue/{number}")
    for carrier, node in traffic.members.items():
        with step(f"a download works over {carrier}"), node.machine.space.connect(FORWARDED_PORT) as reader:
            expect(reader.makefile("rb").read(READ_BYTES) == bytes(READ_BYTES), "it is cut or wrong")
        with step(f"a line arrives over {carrier}"), traffic.client("listener") as client:
            client.subscribe(f"inwards/{carrier}")
            node.insist("send", room=ROOM, subject=f"inwards/{carrier}", text="hello")
            client.gets(f"inwards/{carrier}")
    with step("a line of the router reaches both members"):
        box.sh(f"warren pub {ROOM}/outwards hello")
        until("it arrives", lambda: all(traffic.done[f"outwards/{carrier}"] for carrier in traffic.members))


@contextlib.contextmanager
def step(what: str) -> Iterator[None]:
    began = time.monotonic()
    try:
        yield
    except (Failed, OSError) as error:
        raise Failed(f"afterwards, {what}: {error}") from None
    report(True, f"afterwards, {what} ({time.monotonic() - began:.1f} s)")
