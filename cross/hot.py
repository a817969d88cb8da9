"""Prints the symbols of a MIPS binary that belong side by side, in their order, for the linker.

    hot.py FILE
    hot.py --check FILE    fails if too few of the hot functions are in the binary, which must be a full build

The linker sorts functions for compression, which scatters those that run together. Two lists undo that:

- hot-functions.txt has the code for one packet, which would lie on more than a hundred pages. A MIPS processor maps as
  few as 32 pages at a time, and traps into the kernel for any other. `bench/profile --write` makes this list.
- used-functions.txt has all that a busy node runs, which would lie on nearly every page. A router that cannot cache
  them all spends most of its time decompressing them again. `bench/emulated/working-set` makes this list. It has
  checksums, since the names would take a megabyte.

A name that no longer exists does no harm, and a missing one only costs speed. So that this does not go unnoticed,
`cross/build` checks each full build. Renew the lists only for a release, or when that check fails.
"""

import re
import subprocess
import sys
import zlib
from pathlib import Path
from typing import NamedTuple

LIST = Path(__file__).with_name("hot-functions.txt")
USED = Path(__file__).with_name("used-functions.txt")
# A busy router with 64 MB still caches so much code. A smaller build keeps the order that packs 2 % better.
CACHED_BYTES = 6_000_000
# Some generic functions have names of kilobytes. So many characters tell nearly all of them apart.
NAME_LENGTH = 240
# The share of the hot names that must exist. Ordinary changes rename or inline a few.
LEAST_MATCH = 0.9


class Function(NamedTuple):
    start: int
    symbol: str
    # Without the hashes that differ from build to build.
    name: str


def functions(binary: Path) -> list[Function]:
    """In the order of their addresses, whose lowest bit only marks Thumb code."""

    def listed(option: str) -> list[tuple[str, str]]:
        table = subprocess.check_output(["readelf", option, binary], text=True)
        return re.findall(r"^ *\d+: (\w+) +\w+ FUNC .*? \d+ (.+)", table, re.MULTILINE)

    pairs = zip(listed("-sW"), listed("-sWC"), strict=True)
    return sorted(Function(int(at, 16) & ~1, symbol, name[:NAME_LENGTH].strip()) for (at, symbol), (_, name) in pairs)


def checksum(name: str) -> str:
    return f"{zlib.crc32(name.encode()):08x}"


def check(binary: Path) -> None:
    present = {one.name for one in functions(binary)}
    names = LIST.read_text().splitlines()
    found = sum(name in present for name in names)
    if found < LEAST_MATCH * len(names):
        sys.exit(
            f"only {found} of the {len(names)} functions in {LIST.name} are in '{binary}'; "
            "give that file to `bench/profile --write` and to `bench/emulated/working-set`, and build again"
        )


def main() -> None:
    if sys.argv[1] == "--check":
        check(Path(sys.argv[2]))
        return
    present, wanted = functions(Path(sys.argv[1])), [checksum(name) for name in LIST.read_text().splitlines()]
    if present[-1].start - present[0].start > CACHED_BYTES:
        wanted += USED.read_text().split()
    ranks = {key: rank for rank, key in enumerate(dict.fromkeys(wanted))}
    found = {(ranks[key], one.symbol) for one in present if (key := checksum(one.name)) in ranks}
    print(*(symbol for _, symbol in sorted(found)), sep="\n")


if __name__ == "__main__":
    main()
