"""People in homes, with warren."""

import contextlib
import itertools
import os
import time
from pathlib import Path

from pylab.checks import expect, until
from pylab.homes import Home
from pylab.machines import Lab, Machine
from pylab.mainline import BAN_PACKETS, BAN_SECONDS, Dht
from pylab.nodes import Node
from pylab.spaces import Space

ROOM = "hearthside"
# For what takes no time on an idle machine, in seconds.
PROMPTLY = 30


class Trial(Lab):
    """Some homes at the DHT that all trials share. It ends with `lab` at the latest."""

    # The most packets that a home of any trial sent to one node in libtorrent's interval.
    busiest = 0

    def __init__(self, lab: Lab, dht: Dht, name: str) -> None:
        super().__init__(lab.folder / name, lab.warren)
        self.dht = dht
        self.members: list[Member] = []
        self.callback(self.members.clear)
        lab.push(self)

    def member(self, name: str, kind: str = "port-restricted") -> "Member":
        home = self.enter_context(contextlib.closing(self.dht.home(kind)))
        self.members.append(self.enter_context(Member(self, home, name)))
        return self.members[-1]

    def verify_rate(self) -> None:
        for member in self.members:
            most = self.dht.busiest(list(member.home.line.sent))
            Trial.busiest = max(Trial.busiest, most)
            expect(most < BAN_PACKETS, f"libtorrent bans {member.name}: {most} packets to a node in {BAN_SECONDS} s")


class Member(Machine[Space]):
    """The machine in a home."""

    def __init__(self, trial: Trial, home: Home, name: str) -> None:
        super().__init__(home.host, trial.folder / name, trial.warren)
        self.home, self.dht = home, trial.dht.options(home.has_ipv6)

    def start(self, *options: str, mode: str = "run") -> None:
        self.node = Node.start(self, "--log-format", "timed", *self.dht, *options, mode=mode)

    def stop(self) -> None:
        """Ends all its programs in order."""
        for program in self.programs:
            program.terminate()
        until(f"{self.name} stops", lambda: all(program.poll() is not None for program in self.programs))

    def invite(self) -> str:
        return self.node.invite(ROOM)

    def set_clock(self, offset: str) -> None:
        """Of the programs that it starts from now on, and of those that it started since the first call."""
        library = next(Path("/usr/lib").glob("**/faketime/libfaketimeMT.so.1"), None)
        expect(library, "libfaketime is not installed")
        (self.folder / "clock.new").write_text(offset + "\n")
        (self.folder / "clock.new").replace(self.folder / "clock")
        self.environment |= {"LD_PRELOAD": str(library), "FAKETIME_TIMESTAMP_FILE": str(self.folder / "clock")}
        self.environment |= {"FAKETIME_CACHE_DURATION": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}


def talk(one: Member, other: Member, seconds: float, since: float | None = None) -> float:
    """Both speak until each has heard the other. Returns how long after `since` that was."""
    began, text = since or time.monotonic(), f"hello {os.urandom(4).hex()}"
    spoke = {one.node: 0.0, other.node: 0.0}

    def have_heard() -> bool:
        deaf = [pair for pair in itertools.permutations(spoke) if text not in pair[1].heard]
        for speaker, listener in deaf:
            expect(not listener.has_ended, f"{listener.name}'s node has ended")
            if speaker.find("member_joined", peerId=listener.id) and time.monotonic() > spoke[speaker] + 1:
                spoke[speaker] = time.monotonic()
                speaker.tell("send", room=ROOM, text=text)
        return not deaf

    until(f"{one.name} and {other.name} hear each other", have_heard, began + seconds - time.monotonic())
    return time.monotonic() - began


def join(host: Member, guest: Member, invitation: str, seconds: float) -> float:
    """The time from pasting an invitation to the first line in each direction."""
    pasted = time.monotonic()
    guest.node.tell("join", room=invitation)
    return talk(host, guest, seconds, pasted)
