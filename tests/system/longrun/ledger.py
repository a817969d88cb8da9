"""The books of a long run: who has read which line, how often, and in which order."""

import itertools
import math
import re
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from pathlib import Path

LINE = re.compile(r"(.+ to .+) (\d+)")
WRONGS = ("lost", "doubled", "out of order")


class Ledger:
    """The lines that their authors' programs have accepted. A channel is a room, a topic, or the like."""

    def __init__(self) -> None:
        # When each was begun, when it was accepted, its author, and its text.
        self.lines: dict[str, list[tuple[float, float, str, str]]] = defaultdict(list)
        self.readers: list[Reader] = []
        self.numbers = itertools.count()

    def write(self, channel: str, author: str, send: Callable[[str], object]) -> None:
        """An author has to write to a channel from one thread at a time."""
        began, text = time.monotonic(), f"{author} to {channel} {next(self.numbers)}"
        send(text)
        self.lines[channel].append((began, time.monotonic(), author, text))

    def reader(self, name: str, channels: list[str], judged: Sequence[str] = WRONGS) -> "Reader":
        """It is owed what others say in these channels. Its name begins with its name as an author."""
        self.readers.append(reader := Reader(self, name, channels, judged))
        return reader

    def save(self, path: Path) -> None:
        """For each line: when it was accepted, in seconds since 1970, its text, and the readers that lack it."""
        missing = [(reader.name, set(reader.missing())) for reader in self.readers]
        epoch = time.time() - time.monotonic()
        with path.open("w") as file:
            for _, accepted, _, text in sorted(itertools.chain(*self.lines.values())):
                lacking = [name for name, texts in missing if text in texts]
                print(f"{epoch + accepted:.3f}", text, *lacking, sep="\t", file=file)

    def report(self) -> list[str]:
        """Prints a table, and returns what is wrong."""
        rows: dict[tuple[str, str], Counter[str]] = defaultdict(Counter)
        faults = []
        for reader in self.readers:
            wrong = {"lost": reader.missing(), "doubled": reader.doubled, "out of order": reader.late}
            row = rows[re.sub(r"^guest\d+", "guests", reader.name), ", ".join(reader.channels)]
            row.update({"owed": len(reader.owed())} | {what: len(texts) for what, texts in wrong.items()})
            for what in filter(wrong.get, reader.judged):
                faults.append(f"{reader.name}, {len(wrong[what])} {what}: {wrong[what][:5]}")
        print("| reader | of | lines | lost | doubled | out of order |\n|---|---|---:|---:|---:|---:|")
        for (name, channels), row in rows.items():
            print(
                f"| {name} | {channels} | {row['owed']:,} | {row['lost']} | {row['doubled']} | {row['out of order']} |"
            )
        return faults + [f"{name} was sent nothing in {of}" for (name, of), row in rows.items() if not row["owed"]]


class Reader:
    def __init__(self, ledger: Ledger, name: str, channels: list[str], judged: Sequence[str]) -> None:
        self.ledger, self.name, self.channels, self.judged = ledger, name, channels, judged
        self.until = math.inf
        # Lines that the manual does not promise to this reader.
        self.excused: set[str] = set()
        # Lines that this reader may place by a wrong time.
        self.misdated: set[str] = set()
        self.ever: set[str] = set()
        self.doubled: list[str] = []
        self.late: list[str] = []
        self.clear()

    def clear(self) -> None:
        """A program that starts again, or a list that is asked for again, shows the earlier lines again."""
        self.shown: set[str] = set()
        # By author and channel.
        self.highest: dict[str, int] = {}

    def read(self, text: str, may_be_late: bool = False) -> None:
        if text in self.shown:
            note(self.doubled, text)
        elif not may_be_late and (line := LINE.fullmatch(text)):
            if int(line[2]) < self.highest.get(line[1], 0):
                note(self.late, text)
            else:
                self.highest[line[1]] = int(line[2])
        self.shown.add(text)
        self.ever.add(text)

    def read_anew(self, texts: list[str]) -> None:
        self.clear()
        for text in texts:
            self.read(text, may_be_late=text in self.misdated)

    def owed(self, before: float = math.inf) -> list[str]:
        """A line whose author still waits for the answer when a reader leaves is not owed to that reader."""
        own = self.name.split()[0]
        lines = [line for channel in self.channels for line in self.ledger.lines[channel][:]]
        return [
            text
            for began, accepted, author, text in lines
            if author != own and began <= before and accepted <= self.until and text not in self.excused
        ]

    def missing(self, before: float = math.inf) -> list[str]:
        return [text for text in self.owed(before) if text not in self.ever]


def note(texts: list[str], text: str) -> None:
    if text not in texts:
        texts.append(text)
