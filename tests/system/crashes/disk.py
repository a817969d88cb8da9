"""A directory on a disk that loses power, rebuilt from what strace has seen of a program.

Only a sync of a file makes its writes safe, and only a sync of the directory its names. Of all else any part may have
reached the disk, sector by sector.
"""

import random
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from pylab.checks import expect

SECTOR = 512
# strace also sees the calls that rustix makes without libc. With -D the program itself is the child.
CALLS = "/^(open|openat|write|writev|pwrite64|ftruncate|fsync|fdatasync|unlink|unlinkat|rename|renameat2?)$"
STRACE = ["strace", "-Dfyq", "-xx", "--seccomp-bpf", "-s", "4000000", "-e", f"trace={CALLS}", "-o"]

Files = dict[str, bytes]


@dataclass
class Call:
    """A system call that has succeeded. `texts` are its paths and its data."""

    name: str
    arguments: str
    texts: list[bytes]
    result: int

    def is_output(self) -> bool:
        """The node opens its standard output anew, and writes to no other pipe."""
        return self.name.startswith("write") and self.texts[0].startswith(b"pipe:")

    def data(self) -> bytes:
        return b"".join(self.texts[1:])[: self.result]

    def names_in(self, folder: Path) -> list[str]:
        """The files of the folder that it may change or sync. The folder itself is '.'."""
        if self.name.startswith("open") and "O_CREAT" not in self.arguments:
            return []
        paths = [Path(text.decode()) for text in (self.texts[:1] if "write" in self.name else self.texts)]
        return [str(path.relative_to(folder)) for path in paths if folder in (path, path.parent)]


def calls_of(trace: Path) -> list[Call]:
    """Output counts from the beginning of its call, and all else from the end."""
    calls: dict[int, Call] = {}
    unfinished: dict[str, tuple[int, str]] = {}
    for number, line in enumerate(trace.read_text().splitlines()):
        (thread, text), began = line.split(maxsplit=1), number
        if text.endswith(" <unfinished ...>"):
            unfinished[thread] = (number, text.removesuffix(" <unfinished ...>"))
            continue
        if text.startswith("<... "):
            began, start = unfinished.pop(thread)
            text = start + text.partition("resumed>")[2]
        if found := re.match(r"(\w+)\((.*)\) += (\d+)", text):
            texts = [bytes.fromhex(part.replace("\\x", "")) for part in re.findall(r'["<](\\x[\\x0-9a-f]+)', found[2])]
            call = Call(found[1], found[2], texts, int(found[3]))
            calls[began if call.is_output() else number] = call
    return [calls[number] for number in sorted(calls)]


@dataclass
class File:
    stored: bytearray = field(default_factory=bytearray)
    # Offsets and their data. Without data, the file is cut there.
    pending: list[tuple[int, bytes]] = field(default_factory=list)
    size: int = 0

    def write(self, at: int, data: bytes) -> None:
        self.pending.append((at, data))
        self.size = max(self.size, at + len(data)) if data else at

    def sync(self) -> None:
        for at, data in self.pending:
            self.stored.extend(bytes(max(0, at - len(self.stored))))
            self.stored[at : at + len(data) if data else None] = data
        self.pending = []

    def sectors(self) -> Iterator[tuple[int, bytes]]:
        for at, data in self.pending:
            first = SECTOR - at % SECTOR
            yield at, data[:first]
            yield from ((at + start, data[start : start + SECTOR]) for start in range(first, len(data), SECTOR))


class Disk:
    def __init__(self, folder: Path, files: Files) -> None:
        self.folder = folder
        self.stored = {name: File(bytearray(data), size=len(data)) for name, data in files.items()}
        self.names = dict(self.stored)
        # Each change of names happens as a whole or not at all.
        self.pending: list[dict[str, File | None]] = []

    def take(self, call: Call) -> None:
        match call.name, call.names_in(self.folder):
            case "fsync" | "fdatasync", ["."]:
                self.stored, self.pending = dict(self.names), []
            case "open" | "openat", [name]:
                self.pending.append({name: self.names.setdefault(name, File())})
            case "fsync" | "fdatasync", [name]:
                # It may be a folder.
                self.names.get(name, File()).sync()
            case "write" | "writev", [name]:
                self.names[name].write(self.names[name].size, call.data())
            case "pwrite64" | "ftruncate", [name]:
                self.names[name].write(int(call.arguments.rpartition(",")[2]), call.data())
            case "unlink" | "unlinkat", [name]:
                del self.names[name]
                self.pending.append({name: None})
            case "rename" | "renameat" | "renameat2", [old, new]:
                self.names[new] = self.names.pop(old)
                self.pending.append({old: None, new: self.names[new]})
            case _, names:
                expect(not names, f"the disk does not know {call.name} of {names}")

    def lose_power(self, rng: random.Random, chance: float) -> Files:
        """What is left if each change that is not synced has this chance to be stored."""
        names: dict[str, File | None] = dict(self.stored)
        for change in self.pending:
            names |= change if rng.random() < chance else {}
        for file in filter(None, names.values()):
            file.pending = [sector for sector in file.sectors() if rng.random() < chance]
            file.sync()
        return {name: bytes(file.stored) for name, file in names.items() if file}


def after(calls: list[Call], folder: Path, files: Files) -> Disk:
    disk = Disk(folder, files)
    for call in calls:
        disk.take(call)
    return disk
