"""Compares a record with the promise of docs/design/delivery.md. Pure.

Each exemption has a comment that begins with "Limit", and names the place where the manual states it.
"""

import itertools
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from record import Arrival, Gap, Line, Reading, Record

# The server stores an acknowledgement within a quarter of a second. The rest allows for a loaded machine.
UNSTORED_ACK_SECONDS = 10


class Finding(NamedTuple):
    kind: str
    where: str
    line: Line

    @property
    def is_final(self) -> bool:
        """Whether the finding stays, whatever arrives later."""
        return self.kind in ("doubled", "disordered")


def findings(record: Record) -> list[Finding]:
    rules = {"doubled": doubled, "disordered": disordered, "lost untold": lost_untold, "withheld": withheld}
    found = [
        Finding(kind, str(reading), line)
        for reading in record.readings
        for kind, rule in rules.items()
        for line in rule(record, reading)
    ]
    # Without this rule, a node that never fetches a late line would owe its readers none.
    surviving = {line for lines in record.held.values() for line in lines}
    found += [Finding("unfetched", node, line) for node in record.archives for line in surviving - record.held[node]]
    return sorted(found)


def tally(record: Record) -> Counter[str]:
    """How much there was to judge, over all readers."""
    counts: Counter[str] = Counter()
    for reading in record.readings:
        lines = dict.fromkeys(arrival.line for arrival in reading.arrivals())
        counts.update(lines=len(lines), gaps=sum(isinstance(event, Gap) for event in reading.events))
        latest: dict[str, Line] = {}
        for line in lines:
            latest[line.author] = max(line, latest.get(line.author, line))
            counts["late"] += line < latest[line.author]
    return counts


def doubled(record: Record, reading: Reading) -> Iterator[Line]:
    seen: dict[Line, Arrival] = {}
    for arrival in reading.arrivals():
        if arrival.line in seen and not is_forgotten(record, reading, seen[arrival.line], arrival):
            yield arrival.line
        seen[arrival.line] = arrival


def disordered(record: Record, reading: Reading) -> Iterator[Line]:
    """The lines that came after a later line of their author, although the reader could not expect that."""
    # Limit (mqtt.md, Persistent sessions): --mqtt-late gives up the order, and MQTT has no flag.
    if reading.is_mqtt and reading.wants_late:
        return
    seen: dict[str, dict[int, Arrival]] = {}
    for arrival in reading.arrivals():
        line, before = arrival.line, seen.setdefault(arrival.line.author, {})
        if line.number not in before:
            later = [other for number, other in before.items() if number > line.number]
            runs = {other.line.run for other in later if not is_forgotten(record, reading, other, arrival)}
            # Within a run, only a reader that asks for late lines may get any, even with the flag.
            if (runs and not arrival.is_flagged) or (line.run in runs and not reading.wants_late):
                yield line
        before[line.number] = arrival


def is_forgotten(record: Record, reading: Reading, earlier: Arrival, now: Arrival) -> bool:
    """Whether the node may have lost the reader's acknowledgement of an earlier arrival."""
    # Limit (mqtt.md, Persistent sessions): QoS 1 repeats what was acknowledged just before the node ended.
    # Limit (backup.md, When the backup is old): a restored session goes on from the time of the backup.
    return reading.is_mqtt and any(
        earlier.time > min(run.ended, run.rolled_back_to) - UNSTORED_ACK_SECONDS
        for run in record.runs[reading.node][earlier.run : now.run]
    )


def withheld(record: Record, reading: Reading) -> set[Line]:
    """The lines that a reader of late lines lacks, although its node has them."""
    return lacking(reading, record.held[reading.node]) if reading.wants_late and reading.is_alive else set()


def lacking(reading: Reading, lines: Iterable[Line]) -> set[Line]:
    return {line for line in lines if line.written > reading.began} - {arrival.line for arrival in reading.arrivals()}


def lost_untold(record: Record, reading: Reading) -> list[Line]:
    """The acknowledged lines that the reader has missed, and that no report accounts for."""
    last_read = {run_of(line): line for line in sorted(arrival.line for arrival in reading.arrivals())}
    missed = lacking(reading, record.acknowledged)
    ends = {line for line in missed if line >= last_read.get(run_of(line), line)}
    # Limit (state.md, What survives a restart): a session without a disk ends in a crash, and is owed no later line.
    if not reading.is_alive:
        missed, ends = missed - ends, set()
    # Limit (delivery.md, When an author restarts): one gap of unknown size stands for the end of an uncounted run.
    uncounted = {line for line in ends if record.runs[line.author][line.run].is_uncounted}
    tails = [list(tail) for _, tail in itertools.groupby(sorted(uncounted), lambda line: reported_as(record, line))]
    if reading.is_mqtt:
        # The server only counts its losses, and counts a gap of unknown size as one.
        told = sum(run.mqtt_losses for run in record.runs[reading.node] if run.ended > reading.began)
        return sorted(missed) if len(missed - uncounted) + len(tails) > told else []
    gaps, untold = Gaps(reading), []
    for line, after, before in skips(record, reading):
        missed.discard(line)
        if not gaps.spend(line, after, before):
            untold.append(line)
    for tail in tails:
        if gaps.spend_unknown(tail[-1]):
            missed -= set(tail)
    return untold + [line for line in sorted(missed) if not gaps.spend(line, line.written)]


def run_of(line: Line) -> tuple[str, int]:
    return line.author, line.run


def reported_as(record: Record, line: Line) -> tuple[str, int]:
    """The run whose gap of unknown size also stands for the end of this line's run."""
    # Limit (delivery.md, When an author restarts): a restore erases the record of earlier runs, so they share its gap.
    restored = [at for at, run in enumerate(record.runs[line.author]) if run.is_restored]
    return line.author, max([line.run, *restored])


def skips(record: Record, reading: Reading) -> Iterator[tuple[Line, float, float]]:
    """Each line that the reader has passed inside a run, with the times between which its gap was due."""
    latest: dict[tuple[str, int], Arrival] = {}
    for arrival in reading.arrivals():
        previous = latest.get(run_of(arrival.line), arrival)
        for number in range(previous.line.number + 1, arrival.line.number):
            if (line := record.lines[f"{arrival.line.author}:{number}"]) in record.acknowledged:
                yield line, previous.time, arrival.time
        if arrival.line >= previous.line:
            latest[run_of(arrival.line)] = arrival


class Gaps:
    """The gaps of a cursor. Each accounts for no more lines than it has counted."""

    def __init__(self, reading: Reading) -> None:
        gaps = [event for event in reading.events if isinstance(event, Gap)]
        self.unspent = {gap: gap.lines for gap in sorted(gaps, key=lambda gap: gap.author is None)}
        self.unknown = [gap for gap in gaps if gap.lines == 0]

    def spend(self, line: Line, after: float, before: float = float("inf")) -> bool:
        for gap, lines in self.unspent.items():
            if lines and gap.author in (line.author, None) and after < gap.time < before:
                self.unspent[gap] -= 1
                return True
        return False

    def spend_unknown(self, last: Line) -> bool:
        for gap in self.unknown:
            if gap.author == last.author and gap.time > last.written:
                self.unknown.remove(gap)
                return True
        return False
