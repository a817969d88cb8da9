"""People in homes, with warren."""

import contextlib
import itertools
import json
import os
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

from dht import BAN_PACKETS, BAN_SECONDS, Dht
from homes import Home
from internet import Failed, Internet, expect

T = TypeVar("T")
Event = dict[str, Any]

ROOM = "hearthside"
# For what takes no time on an idle machine, in seconds.
PROMPTLY = 30


def until(what: str, seconds: float, look: Callable[[], T | None], pause: float = 0.05) -> T:
    end = time.monotonic() + seconds
    while not (found := look()):
        expect(time.monotonic() < end, f"not within {seconds:.0f} s: {what}")
        time.sleep(pause)
    return found


class Lab:
    """What all trials share."""

    def __init__(self, warren: Path, out: Path) -> None:
        self.warren, self.out = warren, out
        self.internet = Internet()
        self.reflectors = self.internet.servers(3)
        self.dht = Dht(self.internet)
        self.programs: list[subprocess.Popen[bytes]] = []
        # The most packets that a home sent to one node in libtorrent's interval.
        self.busiest = 0

    def close(self) -> None:
        for program in self.programs:
            program.kill()


class Trial(contextlib.ExitStack):
    """Some homes, and a folder for their files."""

    def __init__(self, lab: Lab, name: str) -> None:
        super().__init__()
        self.lab, self.folder = lab, lab.out / name
        self.members: list[Member] = []

    def member(self, name: str, kind: str = "port-restricted") -> "Member":
        home = self.enter_context(contextlib.closing(Home(self.lab.internet, kind)))
        home.verify(self.lab.reflectors)
        home.line.unreachable |= self.lab.dht.dead
        self.members.append(self.enter_context(contextlib.closing(Member(self.lab, home, self.folder / name))))
        return self.members[-1]

    def verify_rate(self) -> None:
        for member in self.members:
            most = self.lab.dht.busiest(list(member.home.line.sent))
            self.lab.busiest = max(self.lab.busiest, most)
            expect(most < BAN_PACKETS, f"libtorrent bans {member.name}: {most} packets to a node in {BAN_SECONDS} s")


class Member:
    """A user's folder and programs. The folder has the file `log`, with all that they print and are told."""

    def __init__(self, lab: Lab, home: Home, folder: Path) -> None:
        self.lab, self.home, self.folder, self.name = lab, home, folder, folder.name
        folder.mkdir(mode=0o700, parents=True)
        self.log = (folder / "log").open("ab", buffering=0)
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(folder), "XDG_RUNTIME_DIR": str(folder)}
        self.environment["RUST_LOG"] = os.environ.get("RUST_LOG", "info")
        self.dht = lab.dht.options(home.has_ipv6)
        self.programs: list[subprocess.Popen[bytes]] = []
        self.readers: list[threading.Thread] = []
        self.events: list[Event] = []
        self.ids = itertools.count()

    def note(self, text: str) -> None:
        self.log.write(f"{time.strftime('%H:%M:%S', time.gmtime())}.{int(time.time() % 1 * 1000):03} {text}\n".encode())

    def spawn(self, *words: str | Path, on_line: Callable[[str], None] = lambda _: None) -> subprocess.Popen[bytes]:
        self.note(f"at {self.home.public} $ {' '.join(map(str, words))}")
        pipes: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        program = subprocess.Popen([*self.home.host.prefix, *words], env=self.environment, cwd=self.folder, **pipes)
        self.programs.append(program)
        self.lab.programs.append(program)

        def read(pipe: Any, on_line: Callable[[str], None]) -> None:
            with pipe:
                for line in pipe:
                    self.note(text := line.decode(errors="replace").rstrip())
                    on_line(text)

        for pipe in ((program.stdout, on_line), (program.stderr, lambda _: None)):
            self.readers.append(threading.Thread(target=read, args=pipe, daemon=True))
            self.readers[-1].start()
        return program

    def run(self, *words: str, seconds: float = PROMPTLY) -> str:
        """The output of a command of warren that succeeds."""
        lines: list[str] = []
        program = self.spawn(self.lab.warren, *words, on_line=lines.append)
        reader = self.readers[-2]
        assert program.stdin
        program.stdin.close()
        until(f"the end of {self.name}'s `warren {words[0]}`", seconds, lambda: program.poll() is not None)
        reader.join(PROMPTLY)
        expect(program.returncode == 0, f"{self.name}'s `warren {words[0]}` ends with {program.returncode}")
        return "\n".join(lines)

    def start(self, *options: str, command: str = "run") -> None:
        events: list[Event] = []
        self.events = events
        words = [command, "--json", "--nick", self.name, *self.dht, *options]
        self.node = self.spawn(self.lab.warren, *words, on_line=lambda line: events.append(json.loads(line)))
        self.peer_id: str = self.wait(PROMPTLY, event="started")["peerId"]

    def stop(self) -> None:
        """Ends all its programs in order."""
        for program in self.programs:
            program.terminate()
        until(f"{self.name} stops", PROMPTLY, lambda: all(program.poll() is not None for program in self.programs))

    def close(self) -> None:
        for program in self.programs:
            program.kill()
            program.wait()
            with contextlib.suppress(OSError):
                assert program.stdin
                program.stdin.close()
        for reader in self.readers:
            reader.join(1)
        self.log.close()

    def find(self, **fields: object) -> Event | None:
        found = next((event for event in self.events if fields.items() <= event.items()), None)
        expect(found or self.node.poll() is None, f"{self.name}'s node has ended with {self.node.returncode}")
        return found

    def wait(self, seconds: float, **fields: object) -> Event:
        return until(f"{fields} at {self.name}", seconds, lambda: self.find(**fields))

    def tell(self, cmd: str, **fields: object) -> int:
        assert self.node.stdin
        number = next(self.ids)
        self.note("< " + (line := json.dumps({"cmd": cmd, "id": number, **fields})))
        try:
            self.node.stdin.write(line.encode() + b"\n")
            self.node.stdin.flush()
        except BrokenPipeError:
            raise Failed(f"{self.name}'s node has ended") from None
        return number

    def ask(self, cmd: str, **fields: object) -> Event:
        answer = self.wait(PROMPTLY, id=self.tell(cmd, **fields))
        expect(answer["event"] == "ok", f"{self.name}'s {cmd}: {answer.get('message')}")
        return answer

    def invite(self) -> str:
        """To the private room, which it founds if needed."""
        return self.ask("invite", room=ROOM, role="member")["invitation"]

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
    spoke = {one: 0.0, other: 0.0}

    def have_heard() -> bool:
        deaf = [pair for pair in ((one, other), (other, one)) if not pair[1].find(event="message", text=text)]
        for speaker, listener in deaf:
            if speaker.find(event="member_joined", peerId=listener.peer_id) and time.monotonic() > spoke[speaker] + 1:
                spoke[speaker] = time.monotonic()
                speaker.tell("send", room=ROOM, text=text)
        return not deaf

    until(f"{one.name} and {other.name} hear each other", round(began + seconds - time.monotonic(), 1), have_heard)
    return time.monotonic() - began


def join(host: Member, guest: Member, invitation: str, seconds: float) -> float:
    """The time from pasting an invitation to the first line in each direction."""
    pasted = time.monotonic()
    guest.tell("join", room=invitation)
    return talk(host, guest, seconds, pasted)
