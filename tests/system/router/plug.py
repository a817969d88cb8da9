"""The scene `plug`: power cuts while three nodes store lines, each on another file system."""

import argparse
import collections
import contextlib
import functools
import random
import socket
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from box import Box
from pylab import checks, script
from pylab.checks import beside, expect, soon

FOLDERS = {"ext4": "/mnt/ext4", "vfat": "/mnt/vfat", "jffs2": "/etc/warren"}
SUBJECT = "den/lines"
# For three nodes in place of one.
MORE_MB = 64
# The cut comes within this time after each node has acknowledged so many lines.
WRITING_SECONDS, FIRST_LINES = 2, 5


def play(arguments: argparse.Namespace) -> bool:
    chance, verdicts = random.Random(0), []
    with script.lab(arguments) as lab, ThreadPoolExecutor(len(FOLDERS)) as threads:
        box = Box(lab, arguments, "full")
        stores = [Store(box, disk) for disk in FOLDERS]
        for cut in range(arguments.cuts + 1):
            began = time.monotonic()
            if cut:
                write_and_cut(box, stores, cut, chance.uniform(0, WRITING_SECONDS))
            box.boot(MORE_MB)
            box.set_clock()
            results = list(threads.map(functools.partial(Store.examine, mark=f"line-{cut}-mark"), stores))
            text = f"after {cut} cuts ({time.monotonic() - began:.0f} s): {'; '.join(text for _, text in results)}"
            verdicts.append(script.report(all(is_good for is_good, _ in results), text))
    return all(verdicts)


class Store:
    """A node with its history on one disk, and the lines that it has acknowledged."""

    def __init__(self, box: Box, disk: str) -> None:
        self.box, self.disk, self.control = box, disk, f"--control /tmp/{disk}/control"
        self.acknowledged: list[str] = []

    @contextlib.contextmanager
    def writing(self, cut: int) -> Iterator[list[str]]:
        """Yields the node's answers, which grow until the power is cut."""
        lines = f"for n in $(seq 10000); do echo line-{cut}-$n; usleep 20000; done"
        answers: list[str] = []
        with self.box.open(f"{lines} | warren pub {self.control} --queue --json {SUBJECT}") as shell:
            reader = beside(answers.extend, (line for line in shell.makefile() if line.endswith("\n")))
            yield answers
            shell.shutdown(socket.SHUT_RD)
            reader.join()
        refusals = [answer for answer in answers if '"event":"ok"' not in answer]
        expect(not refusals, f"the node on {self.disk} answers {refusals[:3]}")
        self.acknowledged += [f"line-{cut}-{number + 1}" for number in range(len(answers))]

    def start(self) -> None:
        folder = FOLDERS[self.disk]
        run = "warren run --no-stdin --no-discovery --no-portmap --listen /ip4/127.0.0.1/tcp/0 --room den"
        run += f" --state-dir {folder}/node --history {folder}/history --sync always --keep forever {self.control}"
        self.box.sh(f"""[ -d {folder} ] || {{ mkdir {folder} && chown warren: {folder}; }}
            su -s /lab/sh warren -c 'exec {run}' >/dev/null 2>/dev/console &
            until [ -S /tmp/{self.disk}/control ] && warren status {self.control}; do
                kill -0 $! || exit; usleep 200000
            done""")

    def examine(self, mark: str) -> tuple[bool, str]:
        """Starts the node, and reads its whole history up to a new line."""
        self.start()
        self.box.sh(f"warren pub {self.control} --queue {SUBJECT} {mark}")
        self.acknowledged.append(mark)
        file = f"/tmp/{self.disk}.out"
        output = self.box.sh(f"""warren sub {self.control} {SUBJECT} --since 30d >{file} 2>&1 &
            for _ in $(seq {checks.patience:.0f}); do grep -qsx {mark} {file} && break; usleep 300000; done
            warren ctl {self.control} status | grep ^fault; cat {file}; kill $!""").splitlines()
        found = collections.Counter(line for line in output if line.startswith("line-"))
        lost, doubled = set(self.acknowledged) - set(found), found.total() - len(found)
        # A crash may have lost lines that were never acknowledged, so a gap without a count is right.
        gaps = [line for line in output if "did not arrive" in line]
        others = sorted(set(output) - set(found) - set(gaps))
        text = f"{self.disk} {len(lost)} lost and {doubled} doubled of {len(self.acknowledged)}, {len(gaps)} gaps"
        return not (lost or doubled or gaps), f"{text} {others[:3]}" if others else text


def write_and_cut(box: Box, stores: list[Store], cut: int, seconds: float) -> None:
    with contextlib.ExitStack() as writers:
        answers = [writers.enter_context(store.writing(cut)) for store in stores]
        is_writing = soon(lambda: min(map(len, answers)) >= FIRST_LINES)
        expect(is_writing, f"a node acknowledges too few lines; the last answers: {[own[-1:] for own in answers]}")
        time.sleep(seconds)
        box.pull_plug()
