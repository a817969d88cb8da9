"""What is measured of the nodes that stay, and whether it levels off. Sizes are in bytes."""

import contextlib
import os
import statistics
from pathlib import Path
from typing import NamedTuple

from pylab.checks import expect
from pylab.machines import kilobytes
from pylab.nodes import Json, Lines
from pylab.spaces import Process

Row = dict[str, int]

# A figure that grows by no more than this factor is level.
LEVEL = 1.05
# What a node may take beside its history, above what it took when idle.
BUDGET = 12_000_000


class Level(NamedTuple):
    """The mean of the last quarter is compared with that of the third, or its peak with all earlier peaks."""

    is_peak: bool = False
    # What may be added, since the figure is small or comes in steps.
    slack: int = 0


class Samples:
    def __init__(self, csv: Path) -> None:
        self.csv = csv
        self.nodes: list[tuple[Lines, Process, Path]] = []
        self.rows: dict[str, list[Row]] = {}

    def watch(self, node: Lines, process: Process, state: Path) -> None:
        self.nodes.append((node, process, state))

    def take(self, seconds: float, guests: int) -> None:
        for node, process, state in self.nodes:
            self.add(seconds, node.name, guests, sample(node, process, state))

    def add(self, seconds: float, name: str, guests: int, row: Row) -> None:
        with self.csv.open("a") as file:
            if not self.rows:
                print("seconds", "node", "guests", *row, sep=",", file=file)
            print(round(seconds), name, guests, *row.values(), sep=",", file=file)
        self.rows.setdefault(name, []).append(row)

    def growth(self, levels: dict[str, Level]) -> list[str]:
        """Prints all figures by quarters, and returns those of `levels` that are not level."""
        faults = []
        for name, rows in self.rows.items():
            quarters = [rows[len(rows) * at // 4 : len(rows) * (at + 1) // 4] for at in range(4)]
            print(f"\n{name:<22}", *(f"{title:>11}" for title in ("start", "1st", "2nd", "3rd", "4th")))
            for figure, start in rows[0].items():
                is_peak, slack = levels.get(figure, Level())
                values = [(max if is_peak else statistics.fmean)([row[figure] for row in part]) for part in quarters]
                before = max(values[:3]) if is_peak else values[2]
                change = f"{values[3] / before - 1:+7.1%}" if before else ""
                print(f"{figure + ', peak' * is_peak:<22}", *(f"{value:>11,.0f}" for value in (start, *values)), change)
                if figure in levels and values[3] > before * LEVEL + slack:
                    faults.append(f"{name}: {figure} grew from {before:,.0f} to {values[3]:,.0f}")
        return faults

    def excess(self, figure: str, idle: str) -> list[str]:
        """Returns where a figure was ever more than the budget above the first sample of `idle`."""
        faults = []
        for name, rows in self.rows.items():
            more = max(row[figure] for row in rows) - rows[0][idle]
            print(result := f"{name}: {figure} was up to {more:,} bytes above idle")
            faults += [result] * (more > BUDGET)
        return faults


def sample(node: Lines, process: Process, state: Path) -> Row:
    stats, resident, sizes = node.ok("stats"), kilobytes(process) * 1024, []
    for folder, _, names in os.walk(state):
        for name in names:
            # The node may just have replaced it.
            with contextlib.suppress(FileNotFoundError):
                sizes.append(Path(folder, name).lstat().st_size)
    return figures(stats, resident, len(os.listdir(f"/proc/{process.pid}/fd")), sizes)


def figures(stats: Json, resident: int, descriptors: int, sizes: list[int]) -> Row:
    """`sizes` are those of the node's files."""
    expect("heap" in stats, "this warren does not count its heap: it needs the feature `metrics`")
    return {
        "resident": resident,
        "resident_less_history": resident - stats["heap"]["history"],
        "heap": stats["heapBytes"],
        "heap_less_history": stats["heapBytes"] - stats["heap"]["history"],
        "descriptors": descriptors,
        "files": len(sizes),
        "disk": sum(sizes),
        "connections": stats["connections"],
        "known_peers": stats["knownPeers"],
        **{f"heap_{name}": size for name, size in stats["heap"].items()},
    }
