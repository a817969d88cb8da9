"""Draws DIR/metrics.csv, as `collect` or a study writes it, into PNG files in DIR, and prints their paths.

Each plot has a thin line for each node, and the median of the nodes. A plot for which the recording has no values is
named on standard error.
"""

import argparse
import bisect
import collections
import csv
import itertools
import pathlib
import statistics
import sys

from matplotlib.figure import Figure


def main():
    parser = argparse.ArgumentParser(prog="plot", description=__doc__)
    parser.add_argument("dir", type=pathlib.Path, metavar="DIR")
    folder = parser.parse_args().dir
    source = folder / "metrics.csv"
    try:
        found = plots(read(source))
    except (OSError, ValueError, csv.Error) as error:
        sys.exit(f"plot: cannot read '{source}': {error}; `collect` writes this file")
    if not any(curves for *_, curves in found):
        sys.exit(f"plot: '{source}' has no metrics of warren; record them with `collect`")
    for name, title, unit, curves in found:
        path = folder / f"{name}.png"
        if curves:
            draw(title, unit, curves).savefig(path)
            print(path)
        else:
            # It would show an earlier recording.
            path.unlink(missing_ok=True)
            print(f"plot: no values for {path.name}; record for longer", file=sys.stderr)


def read(path):
    """{metric: {node: {seconds: value}}}, summed over the labels of each metric."""
    metrics = collections.defaultdict(lambda: collections.defaultdict(collections.Counter))
    with open(path, newline="", encoding="utf-8") as file:
        rows = csv.reader(file)
        if next(rows, None) != ["at_s", "node", "value", "name"]:
            raise ValueError("its first line is not 'at_s,node,value,name'")
        # A study does not quote the commas between labels.
        for at, node, value, name, *_ in rows:
            metrics[name.split("{")[0]][node][float(at)] += float(value)
    return metrics


def plots(metrics):
    """File name, title, unit and curves of each plot. A curve is one node's [(seconds, value)], sorted and not empty."""
    def gauge(name, scale=1):
        return [[(at, value * scale) for at, value in sorted(values.items())] for values in metrics[name].values()]

    def rate(name, scale=1):
        return [[(at, rise * scale) for at, rise in slopes(values).items()]
                for values in metrics[name].values() if len(values) > 1]

    def mean(histogram, scale):
        """Of the observations between two samples."""
        pairs = [(slopes(sums), slopes(metrics[f"{histogram}_count"][node]))
                 for node, sums in metrics[f"{histogram}_sum"].items()]
        curves = [[(at, scale * sums[at] / counts[at]) for at in sums if counts.get(at)] for sums, counts in pairs]
        return [curve for curve in curves if curve]

    return [
        ("throughput", "Delivered messages", "per second", rate("warren_delivered_messages_total")),
        ("members", "Known members, in all rooms", "members", gauge("warren_room_members")),
        ("peers", "Connected peers", "peers", gauge("warren_peers")),
        ("round-trips", "Mean round trip of pings", "ms", mean("warren_ping_rtt_seconds", 1e3)),
        ("traffic", "Received gossip", "kB per second", rate("warren_gossip_received_bytes_total", 1e-3)),
        ("cpu", "CPU time", "ms per second", rate("process_cpu_seconds_total", 1e3)),
        ("memory", "Resident memory", "MB", gauge("process_resident_memory_bytes", 1e-6)),
    ]


def slopes(counter):
    """{seconds: growth per second since the sample before}. A node that has restarted counts from 0."""
    return {at: (new - old if new >= old else new) / (at - before)
            for (before, old), (at, new) in itertools.pairwise(sorted(counter.items()))}


def median(curves):
    """Nodes are sampled at different times, so each counts with its latest value, from its first sample to its last."""
    for at in sorted({at for curve in curves for at, _ in curve}):
        yield at, statistics.median(curve[bisect.bisect(curve, at, key=lambda point: point[0]) - 1][1]
                                    for curve in curves if curve[0][0] <= at <= curve[-1][0])


def draw(title, unit, curves):
    figure = Figure(figsize=(9, 5.2), layout="constrained")
    axes = figure.subplots()
    for curve in curves:
        node, = axes.plot(*zip(*curve), ".-", color="tab:blue", alpha=0.4, linewidth=0.8, markersize=3)
    middle, = axes.plot(*zip(*median(curves)), color="black", linewidth=2)
    highest = max(value for curve in curves for _, value in curve)
    axes.set(title=title, xlabel="seconds", ylabel=unit, ylim=(0, 1.2 * highest or 1))
    axes.grid(alpha=0.3)
    axes.legend([node, middle], [f"each of {len(curves)} nodes", "median"], loc="upper right", ncols=2)
    return figure


main()
