"""Draws the first node of each recording: its heap by subsystem, and below that its descriptors and files."""

import argparse
import csv
from pathlib import Path
from typing import Any

from matplotlib.figure import Figure  # type: ignore[import-not-found]

# The others are drawn as one.
LARGE = ["transport", "rooms", "mesh"]
DAY = 86400


def draw(above: Any, below: Any, path: Path) -> None:
    with path.open() as file:
        rows = list(csv.DictReader(file))
    first = rows[0]["node"]
    rows = [row for row in rows if row.pop("node") == first]
    columns = {name.removeprefix("heap_"): [float(row[name]) for row in rows] for name in rows[0]}
    unit, length = ("days", DAY) if columns["seconds"][-1] > DAY else ("minutes", 60)
    times, title = [seconds / length for seconds in columns["seconds"]], f"{columns['guests'][-1]:,.0f} members pass"
    parts = [columns[name] for name in [*LARGE, "history"]]
    others = [heap - sum(known) for heap, *known in zip(columns["heap"], *parts, strict=True)]
    megabytes = [[size / 1e6 for size in part] for part in [others, *parts]]
    colours = ["#8c8c8c", "#2b6ca3", "#d9822b", "#3f9b54", "#dcdcdc"]
    above.stackplot(times, megabytes, labels=["others", *LARGE, "history"], colors=colours)
    above.set(title=title, ylabel="heap, MB", xlim=(0, times[-1]))
    for name, colour in [("descriptors", "#7a4ea3"), ("files", "#222222")]:
        below.plot(times, columns[name], label=name, color=colour, linewidth=0.8)
    below.set(xlabel=unit, ylim=(0, None))


def main() -> None:
    parser = argparse.ArgumentParser(prog="plot", description=__doc__)
    parser.add_argument("picture", type=Path)
    parser.add_argument("recordings", type=Path, nargs="+")
    options = parser.parse_args()
    count = len(options.recordings)
    figure = Figure(figsize=(4.5 * count + 1, 4), dpi=90, layout="constrained")
    above, below = figure.subplots(2, count, sharex="col", squeeze=False, height_ratios=[3, 1])
    for panels in zip(above, below, options.recordings, strict=True):
        draw(*panels)
    figure.legend(*above[0].get_legend_handles_labels(), loc="outside right upper", frameon=False, reverse=True)
    figure.legend(*below[0].get_legend_handles_labels(), loc="outside right lower", frameon=False)
    figure.savefig(options.picture)


main()
