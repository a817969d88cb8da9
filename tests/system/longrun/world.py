"""What each long run has: machines, a ledger, samples, chores and faults."""

import collections
import contextlib
import threading
import time
import traceback
from collections.abc import Callable
from pathlib import Path

from ledger import Ledger, Reader
from pylab.checks import Failed, beside, soon
from pylab.machines import Lab
from samples import Samples

# Of each node, in a run in real time.
SAMPLES = 360


class World(Lab):
    def __init__(self, folder: Path, warren: str | Path, seconds: float) -> None:
        super().__init__(folder, warren)
        self.seconds, self.began = seconds, time.monotonic()
        self.ledger, self.samples = Ledger(), Samples(folder / "samples.csv")
        self.is_open, self.is_over = threading.Event(), threading.Event()
        # How often each thing has happened.
        self.counts: collections.Counter[str] = collections.Counter()
        self.faults: list[str] = []
        self.threads: list[threading.Thread] = []

    def now(self) -> float:
        """Seconds since the run was opened."""
        return time.monotonic() - self.began

    def say(self, text: str) -> None:
        minutes, seconds = divmod(round(time.monotonic() - self.began), 60)
        print(f"{time.strftime('%H:%M:%S', time.gmtime())} {minutes:3}:{seconds:02}  {text}", flush=True)

    def check(self, condition: object, fault: str) -> None:
        """A fault does not end the run."""
        if not condition:
            self.faults.append(fault)
            self.say(f"FAULT {fault}")

    def attempt(self, what: str, step: Callable[[], object]) -> None:
        try:
            step()
            self.counts[what] += 1
        except Exception as error:
            self.fail(what, error)

    def fail(self, what: str, error: Exception) -> None:
        self.check(False, f"{what}: {error if isinstance(error, Failed) else traceback.format_exc()}")

    def repeat(self, what: str, pause: float, step: Callable[[], object], after: float = 0) -> None:
        """Takes a step again and again in a thread, from `after` seconds into the run until it is over."""

        def run() -> None:
            self.is_open.wait()
            self.is_over.wait(after)
            while not self.is_over.is_set():
                self.attempt(what, step)
                self.is_over.wait(pause)

        self.threads.append(beside(run))

    def open(self) -> None:
        """All are there. Takes the first sample, and starts the chores."""
        self.began = time.monotonic()
        self.sample()
        self.is_open.set()

    def sample(self) -> None:
        self.samples.take(self.now(), self.counts["guests"])

    def sample_until(self, end: float) -> None:
        step = self.seconds / SAMPLES
        while self.now() < end:
            time.sleep(step - self.now() % step)
            self.sample()

    def fall_silent(self) -> None:
        self.is_over.set()
        for thread in self.threads:
            thread.join()

    def settle(self, readers: list[Reader], seconds: float | None = None, look: Callable[[], object] = list) -> None:
        """Waits until they have all that was said so far. The report names what does not come."""
        now = time.monotonic()

        def is_settled() -> bool:
            look()
            return not any(reader.missing(now) for reader in readers)

        with contextlib.suppress(Failed):
            soon(is_settled, seconds, 1)

    def play(self, story: Callable[[], object]) -> list[str]:
        """Returns the faults of the story and of the ledger, when all machines have ended."""
        with self:
            try:
                self.attempt("the run", story)
                self.faults += self.ledger.report() if self.is_open.is_set() else []
            finally:
                self.is_over.set()
                self.ledger.save(self.folder / "ledger.tsv")
        return self.faults
