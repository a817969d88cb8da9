"""Prints the symbols of a binary that hot-functions.txt names, in the order of that file, for the linker.

    hot.py FILE

A MIPS processor maps as few as 32 pages at a time, and traps into the kernel for any other. Sorted for compression,
the code for one QUIC packet lies on more than a hundred pages. `bench/profile --write` makes the list. A name that no
longer exists does no harm, and a missing one only costs speed.
"""

import re
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

LIST = Path(__file__).with_name("hot-functions.txt")
# Some generic functions have names of kilobytes. So many characters tell nearly all of them apart.
NAME_LENGTH = 240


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


def main() -> None:
    ranks = {name: rank for rank, name in enumerate(LIST.read_text().splitlines())}
    found = {(ranks[one.name], one.symbol) for one in functions(Path(sys.argv[1])) if one.name in ranks}
    print(*(symbol for _, symbol in sorted(found)), sep="\n")


if __name__ == "__main__":
    main()
