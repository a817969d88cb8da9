"""What is measured of the nodes that stay, and whether it levels off. Sizes are in bytes."""

import contextlib
import os
import statistics
from collections.abc import Container
from pathlib import Path
from typing import NamedTuple

from pylab import aims
from pylab.checks import expect
from pylab.machines import kilobytes
from pylab.nodes import Json, Lines
from pylab.spaces import Process

Row = dict[str, int]

# A figure that grows by no more is level.
LEVEL_PERCENT = 5
# Bytes that double steadily during a run grow by this much from its third quarter to its fourth. That is a leak.
LEAK_PERCENT = 15
# The share of the samples that may fall into a burst. A hole punch takes 4 s, and the same peer then waits for 60 s.
BURST_PERCENT = 7
# What a node may take beside its history, above what it took when idle. A router has no more to give.
BUDGET_MB = 12
# For a node with a computer's budgets, BUDGET_MB is an aim. The allocator's waste does not explain twice as much.
COMPUTER_CEILING_MB = 2 * BUDGET_MB


class Level(NamedTuple):
    """The mean of the last quarter is compared with that of the third, or its peak with all earlier peaks."""

    is_peak: bool = False
    # What may be added, since the figure is small or comes in steps.
    slack: int = 0
    # The growth in percent beyond which the run fails.
    ceiling: int = LEVEL_PERCENT
    # What a burst may add to single samples. With bursts, medians are compared. A steady leak moves them, too.
    burst: int = 0

    def summary(self, values: list[int]) -> float:
        if self.is_peak:
            return max(values)
        return statistics.median(values) if self.burst else statistics.fmean(values)

    def bounds_bursts(self, values: list[int]) -> bool:
        """Prints how large and how frequent the bursts are, which a median hides, and whether both are in bounds."""
        usual = statistics.median(values)
        added = [value - usual for value in values]
        percent = 100 * sum(more > self.burst / 2 for more in added) / len(added)
        is_small = aims.at_most("its largest burst", max(added), "", self.burst, self.burst)
        return aims.at_most("samples in a burst", percent, " %", BURST_PERCENT, BURST_PERCENT) and is_small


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
        """Prints all figures by quarters, and returns those of `levels` that grow past their ceiling."""
        faults = []
        for name, rows in self.rows.items():
            quarters = [rows[len(rows) * at // 4 : len(rows) * (at + 1) // 4] for at in range(4)]
            print(f"\n{name:<22}", *(f"{title:>11}" for title in ("start", "1st", "2nd", "3rd", "4th")))
            for figure, start in rows[0].items():
                level = levels.get(figure, Level())
                values = [level.summary([row[figure] for row in part]) for part in quarters]
                before = max(values[:3]) if level.is_peak else values[2]
                change = f"{values[3] / before - 1:+7.1%}" if before else ""
                title = figure + ", peak" * level.is_peak + ", median" * bool(level.burst)
                print(f"{title:<22}", *(f"{value:>11,.0f}" for value in (start, *values)), change)
                percent = 100 * (max(0, values[3] - level.slack - before) / (before or 1))
                if figure in levels and not aims.at_most("its growth", percent, " %", LEVEL_PERCENT, level.ceiling):
                    faults.append(f"{name}: {figure} grew from {before:,.0f} to {values[3]:,.0f}")
                if level.burst and not level.bounds_bursts([row[figure] for row in rows[len(rows) // 2 :]]):
                    faults.append(f"{name}: {figure} came in bursts that were too large or too frequent")
        return faults

    def excess(self, figure: str, idle: str, computers: Container[str] = ()) -> list[str]:
        """Returns where a figure was ever more than its ceiling above the first sample of `idle`."""
        faults = []
        for name, rows in self.rows.items():
            more = max(row[figure] for row in rows) - rows[0][idle]
            ceiling = COMPUTER_CEILING_MB if name in computers else BUDGET_MB
            if not aims.at_most(f"{name}, {figure} above idle", more / 1e6, " MB", BUDGET_MB, ceiling):
                faults.append(f"{name}: {figure} was up to {more:,} bytes above idle")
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
