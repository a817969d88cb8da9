"""The output of `table`: its rows in Markdown, and their gaps to the peers."""

from typing import NamedTuple

from benchlib.table.trial import Cost

ROUND_TRIP_SECONDS = 0.03
# The aims: at most twice the peer's cost, and for ten times the input at most twelve times the time and the memory.
GAP_AIM = 2
GROWTH_AIM = 12


class Row(NamedTuple):
    feature: str
    way: str
    large_input: str
    small: Cost
    large: Cost
    # The times of both inputs on the link with delay, if the feature uses the link.
    distant_seconds: list[float]

    def growths(self) -> tuple[float, float, float]:
        small, large = self.small, self.large
        return large.cpu / small.cpu, large.seconds / small.seconds, large.memory / small.memory

    def gaps(self, peer: "Row") -> list[float]:
        """In CPU time, and in round trips if the feature uses the link."""
        trips = [own / other for own, other in zip(self.distant_seconds[-1:], peer.distant_seconds[-1:], strict=True)]
        return [self.large.cpu / peer.large.cpu, *trips]


def print_cells(*cells: str) -> None:
    print(f"| {' | '.join(cells)} |", flush=True)


def figures(values: list[float] | tuple[float, ...]) -> str:
    return ", ".join(f"{value:.1f}" for value in values)


def print_head() -> None:
    names = ["ms", "CPU ms, servers", "CPU ms, clients", "wire kB", "disk kB", "memory MB", "trips", "growth", "gap"]
    print_cells("feature", "large input", "way", *names)
    print("|---|---|---|" + "--:|" * len(names))


def print_rows(rows: list[Row], peer: Row) -> None:
    for row in rows:
        cost = row.large
        times = [f"{seconds * 1e3:,.0f}" for seconds in (cost.seconds, cost.server_cpu, cost.client_cpu)]
        sizes = [f"{size:,.0f}" for size in (cost.wire / 1e3, cost.disk / 1e3, cost.memory / 1e6)]
        trips = figures([seconds / ROUND_TRIP_SECONDS for seconds in row.distant_seconds])
        gaps = "" if row is peer else figures(row.gaps(peer))
        print_cells(row.feature, row.large_input, row.way, *times, *sizes, trips, figures(row.growths()), gaps)


def print_gaps(compared: list[tuple[Row, Row]]) -> None:
    """Prints each row beside its peer, the worst gap first."""
    print("\n| row | peer | times its CPU | times its round trips | worst growth | not reached |")
    print("|---|---|--:|--:|--:|---|")
    for row, peer in sorted(compared, key=lambda pair: -max(pair[0].gaps(pair[1]))):
        cpu, *trips = row.gaps(peer)
        growth = max(row.growths())
        misses = {"CPU": cpu > GAP_AIM, "trips": max(trips, default=0) > GAP_AIM, "growth": growth > GROWTH_AIM}
        missed = ", ".join(name for name, is_missed in misses.items() if is_missed)
        print_cells(f"{row.feature}/{row.way}", peer.way, f"{cpu:.1f}", figures(trips), f"{growth:.1f}", missed)
