"""What the members and the readers of one story share."""

import time

from pylab.machines import Lab
from pylab.spaces import Lan
from record import Line, Record
from story import Story

ROOM, SUBJECT = "den", "log"


class Stage:
    """A switch with two islands for members that are cut off, the record, and the file timeline.log."""

    def __init__(self, lab: Lab, story: Story, has_late: bool) -> None:
        self.lab, self.story, self.has_late, self.began = lab, story, has_late, time.monotonic()
        self.record = Record(archives=[role.name for role in story.roles if role.store == "disk"])
        # The members' names by their peer IDs.
        self.names: dict[str, str] = {}
        self.timeline = [f"{story._replace(steps=[])} at {time.time():.3f}\n"]
        lab.folder.mkdir()
        lab.callback(lambda: (lab.folder / "timeline.log").write_text("".join(self.timeline)))
        self.lan = Lan()
        lab.callback(self.lan.switch.close)
        self.lan.switch.ip(*(f"link add name island{island} up type bridge mcast_snooping 0" for island in (1, 2)))

    def now(self) -> float:
        return time.monotonic() - self.began

    def note(self, *words: object) -> None:
        self.timeline.append(f"{self.now():7.3f} {' '.join(map(str, words))}\n")

    def text_of(self, line: Line) -> str:
        return str(line).ljust(self.story.line_bytes, ".")

    def line_of(self, text: str) -> Line:
        return self.record.lines[text.partition(".")[0]]
