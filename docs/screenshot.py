#!/usr/bin/env python3
"""Makes the picture in README.md: runs a session between two homes, and draws the laptop's terminal.

    docs/screenshot.py --warren PATH      writes docs/two-homes.png

    the laptop ─ NAT ─┬─ NAT ─ the Pi
                  the relay

The machines are network namespaces, from which nothing leads out. Neither NAT forwards a port. The picture has the
complete output of each command. Needs root, ip, nft, OpenSSH, Chromium and chromedriver.
"""

import html
import re
import shlex
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tests/system"))
from pylab import script
from pylab.browser import Driver, Tab, find_chromium
from pylab.checks import expect, until
from pylab.homes import behind_nat
from pylab.machines import LISTEN, PORT, Lab, Terminal
from pylab.servers import sshd
from pylab.spaces import Host, Space

PICTURE = script.ROOT / "docs/two-homes.png"
WIDTH_PIXELS = 720
PATIENCE_SECONDS = 60
PAIRING_CODE = re.compile(r"\b\w{4}(-\w{4}){3}\b")
ESCAPE_SEQUENCE = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")
STYLE = """
body { margin: 0; background: #14181d; color: #c9d1d9; font: 13px/1.4 "DejaVu Sans Mono", monospace; }
h1 { margin: 0; padding: 5px 14px; background: #2b333d; font: bold 13px/1.4 "DejaVu Sans", sans-serif; }
pre { margin: 0; padding: 8px 14px; font: inherit; white-space: pre-wrap; word-break: break-all; }
span { color: #7ee787; }
b { color: white; }
"""


class Window:
    """The terminal of a machine that is behind a NAT of its own, and runs a node."""

    def __init__(self, lab: Lab, name: str, network: str, relay: str) -> None:
        self.machine = lab.machine(name, behind_nat(Host(lab.internet), network=network).host())
        self.commands: list[tuple[str, Terminal]] = []
        self.programs = self.machine.folder / "bin"
        self.programs.mkdir()
        (self.programs / "warren").symlink_to(lab.warren)
        self.machine.environment["PATH"] = f"{self.programs}:{self.machine.environment['PATH']}"
        self.machine.environment |= {"LANG": "C.UTF-8", "TERM": "xterm", "RUST_LOG": "warn"}
        options = ["--no-stdin", "--no-public-rooms", "--nick", name, "--bootstrap", relay]
        self.machine.spawn("node", lab.warren, "run", *options)
        until(f"{name} has a reservation at the relay", self.has_reservation, pause=0.5)

    def has_reservation(self) -> bool:
        return "p2p-circuit" in (self.machine.attempt(self.machine.warren, "status") or "")

    def start(self, command: str) -> Terminal:
        terminal = Terminal(lambda pty: self.machine.popen("sh", "-c", command, stdin=pty, stdout=pty, stderr=pty))
        self.commands.append((command, terminal))
        return terminal

    def run(self, command: str) -> None:
        self.start(command)
        self.wait()

    def wait(self) -> None:
        """Waits for the latest command, which has to succeed."""
        command, terminal = self.commands[-1]
        until(f"`{command}` exits", lambda: terminal.process.poll() is not None)
        expect(terminal.process.returncode == 0, f"`{command}` has failed: {terminal.shown}")

    def as_html(self, title: str) -> str:
        text = ""
        for command, terminal in self.commands:
            output = ESCAPE_SEQUENCE.sub("", terminal.shown).replace("\r", "")
            text += f"<span>{self.machine.name}$</span> <b>{html.escape(command)}</b>\n{html.escape(output)}"
        return f"<h1>{title}</h1><pre>{text}</pre>"


def record(lab: Lab) -> str:
    """Runs the session, and returns the laptop's terminal as HTML."""
    relay = lab.site("relay")
    relay.spawn("node", lab.warren, "relay", "--no-stdin", *LISTEN)
    until("the relay listens", lambda: relay.space.listens(PORT))
    pi = Window(lab, "pi", "192.168.1", relay.at("quic"))
    laptop = Window(lab, "laptop", "192.168.2", relay.at("quic"))

    # ssh ignores $HOME, so this wrapper keeps it away from the user's own files.
    options = shlex.join([*sshd(pi.machine), "-oLogLevel=ERROR"])
    (laptop.programs / "ssh").write_text(f'#!/bin/sh\nexec /usr/bin/ssh {options} "$@"\n')
    (laptop.programs / "ssh").chmod(0o755)

    pairing = pi.start("warren pair --name laptop --allow 22 --room home")
    code = until("a pairing code", lambda: PAIRING_CODE.search(pairing.shown))[0]
    laptop.run(f"warren pair {code}")
    pi.wait()
    pi.run("warren pub --retain home/cellar/temperature 11.5")
    laptop.run("warren ping pi")
    laptop.run("warren ssh root@pi 'echo hello from the Pi'")
    laptop.run("warren sub --last --count 1 home/cellar/temperature")
    return laptop.as_html("A laptop reaches a Pi in another home. Neither router has an open port.")


def draw(body: str, folder: Path) -> None:
    page = folder / "page.html"
    page.write_text(f'<!doctype html><meta charset="utf-8"><style>{STYLE}</style>{body}')
    with Driver(*find_chromium(), Space()) as driver, Tab(driver) as tab:
        tab.go(page.as_uri())
        tab.look(WIDTH_PIXELS, 100, dark=True)
        height = tab.run("return document.body.scrollHeight")
        tab.cdp("Emulation.setDeviceMetricsOverride", width=WIDTH_PIXELS, height=height, mobile=False,
                deviceScaleFactor=2)
        tab.picture(PICTURE)


def main() -> None:
    arguments = script.parser(__doc__).parse_args()
    script.need_namespaces("ip", "nft", "ssh", "sshd")
    with script.lab(arguments) as lab:
        draw(record(lab), lab.folder)


script.run(main, PATIENCE_SECONDS)
