"""The nodes that pages are tried with: on loopback, or in homes behind NATs."""

import contextlib
import functools
import os
import re
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

from pylab.browser import Driver, Tab, find_chromium
from pylab.checks import until
from pylab.homes import behind_nat
from pylab.machines import LISTEN, PORT, Terminal
from pylab.nodes import QUIET, Node
from pylab.script import ROOT, results_folder
from pylab.spaces import Host, Network, Router

LOOPBACK = Network()
# Seconds that no step needs.
PATIENCE = 40


class Peer(Node):
    """Any peer that speaks JSON lines."""

    is_ordered = True

    def __init__(self, host: Network, log: Path, *words: str | Path) -> None:
        log.unlink(missing_ok=True)
        super().__init__(log.stem, functools.partial(host.popen, *words), log)
        first = self.event("listening")["addr"]
        self.host, self.addr = host, first if host is LOOPBACK else f"/ip4/{host.address}/tcp/{PORT}/p2p/{self.id}"

    def say(self, room: str, text: str) -> None:
        until(f"a peer for '{text}'", lambda: self.does("send", room=room, text=text))

    def reads(self, room: str, text: str) -> None:
        self.event("message", room=room, text=text)

    def knows(self, word: str) -> bool:
        """Whether a word is anywhere in the memory that it can write."""
        proc = Path(f"/proc/{self.process.pid}")
        # A process that runs may unmap a range before it is read.
        self.process.send_signal(signal.SIGSTOP)
        try:
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
            pairs = re.findall(r"^(\w+)-(\w+) rw", (proc / "maps").read_text(), re.MULTILINE)
            ranges = [[int(at, 16) for at in pair] for pair in pairs]
            with open(proc / "mem", "rb", 0) as memory:
                return any(word.encode() in os.pread(memory.fileno(), end - begin, begin) for begin, end in ranges)
        finally:
            self.process.send_signal(signal.SIGCONT)


def command(warren: str, folder: str | Path, name: str, mode: str = "run") -> list[str]:
    return [warren, mode, *QUIET, "--nick", name, "--state-dir", f"{folder}/{name}"]


def url_in(log: Path) -> str:
    """Where a node says that its page is, with the token."""
    return until("the page's address", lambda: re.search(r"the page is at (http://\S+)\n", log.read_text()))[1]


class Local(Peer):
    """A node on loopback, with its page. Only in a namespace of its own does it have discovery."""

    def __init__(
        self, warren: str, folder: str | Path, name: str, *options: str, port: int = 0, host: Network = LOOPBACK
    ) -> None:
        os.makedirs(folder, exist_ok=True)
        words = [*command(warren, folder, name), "--json", "-v", "--web", f"127.0.0.1:{port}", "--control", "off"]
        words += ["--listen", "/ip4/127.0.0.1/tcp/0"] + ["--no-discovery"] * (host is LOOPBACK)
        super().__init__(host, Path(folder, f"{name}.log"), *words, *options)
        self.url = url_in(self.log)
        # The browser keeps the token.
        self.page, self.token = self.url.split("#token=")
        self.port = int(self.page.rstrip("/").rsplit(":", 1)[1])


class AtTerminal(Terminal):
    """A node on loopback as a person runs it."""

    def __init__(self, warren: str, folder: str | Path, name: str) -> None:
        log, self.control = Path(folder, f"{name}.log"), Path(folder, name, "control")
        words = ["env", "TERM=xterm", *command(warren, folder, name), "--no-discovery", "--web", "127.0.0.1:0"]
        words += ["--control", str(self.control), "--listen", "/ip4/127.0.0.1/tcp/0"]
        with log.open("wb") as errors:
            super().__init__(lambda screen: LOOPBACK.popen(*words, stdin=screen, stdout=screen, stderr=errors))
        self.url = url_in(log)

    def texts(self) -> list[str]:
        """What others said in the first room."""
        return re.findall(r"\[lobby \(public\)\] you: ([^\r\n]+)", re.sub(r"\x1b\[[0-9;?]*[A-Za-z]", "", self.shown))

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()


@contextlib.contextmanager
def chromium(host: Network = LOOPBACK) -> Iterator[Tab]:
    with Driver(*find_chromium(), host) as driver, Tab(driver) as tab:
        yield tab


class Home:
    """A router whose own programs can be dialled, and a device behind its NAT."""

    def __init__(self, internet: Router, number: int) -> None:
        self.router = Host(internet)
        lan = self.lan = behind_nat(self.router, network=f"192.168.{number}")
        self.router.nft("flush chain ip home incoming")
        self.device, self.gateway = lan.host(has_ipv6=False), lan.gateway


class Stage:
    """Two homes. Pictures and logs go to `out`."""

    def __init__(self, warren: str, out: Path) -> None:
        self.warren, self.out, self.internet = warren, out, Router()
        self.home, self.away = Home(self.internet, 1), Home(self.internet, 2)
        out.mkdir(parents=True, exist_ok=True)
        subprocess.run([ROOT / "browser/build"], check=True)
        os.environ["WARREN_PAGE"] = str(ROOT / "browser/peer.html")

    @contextlib.contextmanager
    def scene(self) -> Iterator[None]:
        """Its nodes and their state end with it."""
        with results_folder() as self.dir, contextlib.ExitStack() as self.stack:
            yield

    def start(self, host: Network, name: str, *words: str | Path) -> Peer:
        return self.stack.enter_context(Peer(host, self.out / f"{name}.log", *words))

    def node(self, host: Network, name: str, *options: str, mode: str = "run") -> Peer:
        words = [*command(self.warren, self.dir, name, mode), "--json", "-vv", *LISTEN, *options]
        return self.start(host, name, *words, "--control", self.dir / f"{name}.control")

    def saved(self, name: str, *room: str) -> str:
        """The URL of a file from `warren page` at this node."""
        path, control = self.dir / f"{name}.html", self.dir / f"{name}.control"
        path.write_bytes(subprocess.check_output([self.warren, "page", "--control", control, *room]))
        return path.as_uri()
