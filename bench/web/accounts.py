"""The books of a long run: who has read which line how often, and how the memory of each node went."""
import math
import statistics
import time
from collections import Counter, defaultdict

MOST_GROWTH = 2_000_000  # bytes
MOST_NEW_FILES = 20  # visitors come and go, each with a few sockets


class Ledger:
    """The lines that their authors' programs have accepted. A channel is a room, a topic, or the like."""

    def __init__(self):
        self.lines = defaultdict(list)
        self.readers = []

    def record(self, channel, author, text):
        self.lines[channel].append((time.monotonic(), author, text))

    def reader(self, name, channels, since=0):
        """A reader that is owed what others say in some channels from a time on."""
        self.readers.append(Reader(self, name, channels, since))
        return self.readers[-1]

    def report(self):
        """Prints a table, and returns what is wrong."""
        rows, faults = defaultdict(Counter), []
        for reader in self.readers:
            lost, doubled = reader.missing(), reader.doubled
            rows[reader.name.split("#")[0], ", ".join(reader.channels)].update(
                owed=len(reader.owed()), lost=len(lost), doubled=len(doubled))
            faults += [f"{reader.name} {what} {len(texts)}: {texts[:5]}"
                       for what, texts in [("lost", lost), ("doubled", doubled), ("got from the future", reader.ahead)] if texts]
        print("| reader | of | lines | lost | doubled |\n|---|---|---:|---:|---:|")
        for (name, channels), row in rows.items():
            print(f"| {name} | {channels} | {row['owed']:,} | {row['lost']} | {row['doubled']} |")
        return faults + [f"nothing was said to {name}" for (name, _), row in rows.items() if not row["owed"]]


class Reader:
    def __init__(self, ledger, name, channels, since):
        self.ledger, self.name, self.channels = ledger, name, channels
        self.since, self.until = since, math.inf
        self.ever, self.shown, self.doubled, self.ahead = set(), set(), [], []

    def read(self, text):
        if text in self.shown:
            self.doubled.append(text)
        self.shown.add(text)
        self.ever.add(text)

    def clear(self):
        """A program that starts again, or a page that is drawn again, shows the history again."""
        self.shown = set()

    def owed(self, before=math.inf):
        return [text for channel in self.channels for at, author, text in self.ledger.lines[channel][:]
                if author != self.name and self.since <= at <= min(self.until, before)]

    def missing(self, before=math.inf):
        return [text for text in self.owed(before) if text not in self.ever]


class Memory:
    """Samples of nodes, which also go to a CSV file."""

    def __init__(self, file):
        self.file, self.samples = file, defaultdict(list)
        print("seconds,node,anonymous_bytes,history_bytes,open_files", file=file)

    def record(self, seconds, name, anonymous, history, files):
        self.samples[name].append((seconds, anonymous - history, history, files))
        print(f"{seconds:.0f},{name},{anonymous},{history},{files}", file=self.file, flush=True)

    def report(self, warm_up):
        """Prints a table, and returns what is wrong. The first `warm_up` seconds of each node do not count."""
        faults = []
        print(f"| node | kB without history, after {warm_up / 60:.3g} min | at the end | slope, kB/h | history, kB |\n"
              "|---|---:|---:|---:|---:|")
        for name, samples in self.samples.items():
            seconds, rest, history, files = zip(*(sample for sample in samples if sample[0] >= samples[0][0] + warm_up))
            slope = statistics.linear_regression(seconds, rest).slope * 3600
            print(f"| {name} | {rest[0] / 1e3:,.0f} | {rest[-1] / 1e3:,.0f} | {slope / 1e3:+,.0f} | {history[-1] / 1e3:,.0f} |")
            if rest[-1] - rest[0] > MOST_GROWTH:
                faults.append(f"{name} has grown by {rest[-1] - rest[0]:,} bytes")
            # A hole punch opens hundreds for a moment.
            if min(files[len(files) // 2:]) > min(files) + MOST_NEW_FILES:
                faults.append(f"{name} had {min(files)} open files, and has {files[-1]}")
        return faults
