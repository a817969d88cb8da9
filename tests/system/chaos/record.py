"""What the check has observed in a story. Times are seconds since the story's setup began."""

import math
from dataclasses import dataclass, field
from typing import NamedTuple


@dataclass
class Run:
    """The time from a node's start to its end."""

    ended: float = math.inf
    # The node was restored, or was killed without a disk, so it cannot know how many lines it wrote.
    is_uncounted: bool = False
    is_restored: bool = False
    # Time of the backup that was restored after this run.
    rolled_back_to: float = math.inf
    # Messages that the node's MQTT server has reported as lost.
    mqtt_losses: int = 0


class Line(NamedTuple):
    author: str
    # Counts through all runs of the author.
    number: int
    run: int
    written: float

    def __str__(self) -> str:
        return f"{self.author}:{self.number}"


class Arrival(NamedTuple):
    time: float
    line: Line
    is_flagged: bool = False
    # The run of the reader's node.
    run: int = 0


class Gap(NamedTuple):
    time: float
    # None if the node has forgotten whose lines these were.
    author: str | None
    # 0 if the number is unknown.
    lines: int


@dataclass
class Reading:
    """All that one cursor or one MQTT session has received, through all restarts."""

    node: str
    is_mqtt: bool
    wants_late: bool
    began: float = 0
    # False for an MQTT session that has ended with its node.
    is_alive: bool = True
    events: list[Arrival | Gap] = field(default_factory=list)

    def __str__(self) -> str:
        return f"{self.node}/{'mqtt' if self.is_mqtt else 'cursor'}{'-late' * self.wants_late}"

    def arrivals(self) -> list[Arrival]:
        return [event for event in self.events if isinstance(event, Arrival)]


@dataclass
class Record:
    # All lines that were given to a node, by their names.
    lines: dict[str, Line] = field(default_factory=dict)
    acknowledged: set[Line] = field(default_factory=set)
    runs: dict[str, list[Run]] = field(default_factory=dict)
    readings: list[Reading] = field(default_factory=list)
    # The lines in each node's history after the story.
    held: dict[str, set[Line]] = field(default_factory=dict)
    # The nodes whose disks have space for the whole story.
    archives: list[str] = field(default_factory=list)
