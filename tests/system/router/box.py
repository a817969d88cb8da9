"""A router in qemu, between two switches that lead nowhere else.

    pc ── LAN ── eth0 [router] eth1 ── WAN ── the scene's hosts, or its provider
"""

import argparse
import contextlib
import fcntl
import os
import re
import shlex
import socket
import struct
import subprocess
import time
import weakref
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import firmware
from boards import BOARDS, SECTOR_BYTES
from pylab import checks
from pylab.checks import Failed, expect, until
from pylab.internet import TUNSETIFF, Internet, Line, packed
from pylab.machines import Lab
from pylab.script import ROOT
from pylab.spaces import Lan, Socket, Space

LAN = "192.168.77"
ADDRESS = f"{LAN}.1"
SHELL_PORT = 23
CONTROL = "/var/run/warren/control"
UP = "The router is up."
# A boot takes a quarter of a minute of CPU, of which a busy host may give it little.
BOOT_SECONDS = 600
NICE = -10
IFF_TAP_NO_PI = 0x1002
# Self-tests and tracing would take a third of the boot.
KERNEL_OPTIONS = "loglevel=4 panic=-1 cryptomgr.notests initcall_blacklist=tracer_init_tracefs,trace_eval_init"


class Memory(NamedTuple):
    """In kB of 1,024 bytes."""

    # The node's anonymous and dirty pages, which the kernel cannot drop.
    node: int
    resident: int
    # The buffers of all TCP and UDP sockets, and the bytes that wait in them.
    sockets: int
    queued: int
    # What the machine has left.
    available: int


class Box:
    """It is off until `boot`, and ends with the lab."""

    def __init__(self, lab: Lab, arguments: argparse.Namespace, bundle: str, wan: Lan | None = None) -> None:
        self.board = BOARDS[arguments.machine]
        self.host = lab.machine("router", Space())
        self.lan, self.wan = Lan(network=LAN), wan or Lan(Space(), "20.0.0")
        self.public = f"{self.wan.network}.100"
        self.pc = lab.machine("pc", self.lan.host())
        self.taps = [self.tap(self.lan), self.tap(self.wan)]
        self.pid = 0
        self.shells: weakref.WeakSet[Socket] = weakref.WeakSet()
        tree = Path(last_line(firmware.HERE / "fetch", *self.board.debian))
        warren = getattr(arguments, bundle)
        warren = warren or last_line(ROOT / "cross/build", self.board.target, bundle).rpartition(" ")[0]
        openwrt = os.environ.get(f"WARREN_OPENWRT_{arguments.machine.upper()}")
        firmware.make(self.host, self.board, tree, warren, openwrt)

    def tap(self, lan: Lan) -> int:
        fd = lan.switch.call(lambda: os.open("/dev/net/tun", os.O_RDWR))
        self.host.callback(os.close, fd)
        fcntl.ioctl(fd, TUNSETIFF, struct.pack("16sH22x", b"router", IFF_TAP_NO_PI))
        lan.switch.ip("link set router master lan up")
        return fd

    def boot(self, more_mb: int = 0) -> None:
        hardware, kernel = self.board.options(self.board.memory_mb + more_mb)
        kernel += f" {KERNEL_OPTIONS} LAN={LAN} WAN={self.wan.network}"
        words = f"{hardware} -display none -monitor none -serial stdio -no-reboot -kernel kernel -initrd initrd".split()
        for fd in self.taps:
            words += ["-nic", f"tap,fd={fd},model={self.board.network_card}"]
        if self.board.device_tree:
            # As qemu does for Malta. The kernel would otherwise spin for entropy.
            self.host.run("fdtput", "--type=bx", "dtb", "/chosen", "rng-seed", *os.urandom(32).hex(" ").split())
        boots = self.console().count(UP)
        words = [self.board.qemu, *words, "-append", kernel]
        self.qemu = self.host.spawn("console", *words, pass_fds=self.taps, start_new_session=True)
        # A real router has a CPU of its own. Linux shares a busy one among sessions, if it has this file.
        with contextlib.suppress(OSError):
            Path(f"/proc/{self.qemu.pid}/autogroup").write_text(str(NICE))
        until("the router boots", lambda: self.is_on() and self.console().count(UP) > boots, BOOT_SECONDS, pause=0.2)
        until("the router has a shell", lambda: self.pc.space.listens(SHELL_PORT, ADDRESS))
        expect(self.sh("date +%Y") == "1970", "the router knows the time when it boots")
        expect(f'{SECTOR_BYTES:08x} "pnor"' in self.sh("cat /proc/mtd"), "the flash is formatted for other sectors")

    def pull_plug(self) -> None:
        """The kernel gets no notice. Unlike SIGKILL, this lets qemu store what the flash has already confirmed."""
        self.qemu.terminate()
        self.qemu.wait()
        # Their readers would wait in vain. Some are closed already.
        for shell in list(self.shells):
            with contextlib.suppress(OSError):
                shell.shutdown(socket.SHUT_RD)

    def is_on(self) -> bool:
        """Fails if it is not."""
        last_words = self.console().partition("Kernel panic")[0][-500:]
        expect(self.qemu.poll() is None, f"the router has stopped: {last_words}")
        return True

    def console(self) -> str:
        return "\n".join(self.host.lines("console")) if self.host.log("console").exists() else ""

    def open(self, script: str, seconds: float | None = None) -> Socket:
        """Runs it as root in a new shell. The socket has its output, and then a line with its exit code."""
        self.shells.add(shell := self.pc.space.connect(SHELL_PORT, ADDRESS, seconds))
        shell.sendall(f"({script}\n) </dev/null 2>&1; printf '\\n%s' $?; exit\n".encode())
        return shell

    def sh(self, script: str, seconds: float | None = None) -> str:
        """The output of a script that has to succeed."""
        try:
            with self.open(script, seconds) as shell, shell.makefile(errors="replace") as text:
                output, _, code = text.read().rpartition("\n")
        except OSError as error:
            raise Failed(f"the router does not answer `{script}`: {error}") from None
        expect(code == "0", f"on the router, `{script}` ends with '{code}': {output[-500:]}")
        return output.strip()

    def write(self, path: str, text: str) -> None:
        self.sh(f"printf '%s\\n' {shlex.quote(text)} >{path} && sync")

    def serve(self, **options: str | Sequence[str]) -> str:
        """Starts the service with these options of /etc/config/warren. Returns its peer ID."""
        lines = ["config warren main", "option enabled 1"]
        for name, value in options.items():
            kind, items = ("option", [value]) if isinstance(value, str) else ("list", value)
            lines += [f"{kind} {name} {shlex.quote(item)}" for item in items]
        self.write("/etc/config/warren", "\n".join(lines))
        return self.start()

    def start(self) -> str:
        self.sh("/etc/init.d/warren start")
        refused = re.findall(r".* is left out: .*", self.console())
        expect(not refused, f"the service refuses options: {refused}")
        return self.find_node()

    def find_node(self) -> str:
        """Waits until the service answers, also after a boot. Returns its peer ID."""
        tries = f"$(seq {checks.patience // 4:.0f})"
        answer = self.sh(f"for _ in {tries}; do sleep 1; warren ctl --json status && exit; done")
        self.pid = int(self.sh("for pid in $(pidof warren); do [ -O /proc/$pid ] || echo $pid; done"))
        return re.findall(r'"peerId":"(\w+)"', answer)[0]

    def control(self) -> Socket:
        """A connection to the node's control socket."""
        self.shells.add(shell := self.pc.space.connect(SHELL_PORT, ADDRESS))
        shell.sendall(f"echo; exec /lab/nc.openbsd -U {CONTROL}\n".encode())
        # Until then, the shell would read what is meant for the node.
        shell.recv(1)
        return shell

    def set_clock(self) -> None:
        """As ntpd does."""
        self.sh(f"date -s @{time.time():.0f} && ACTION=step /etc/hotplug.d/ntp/warren")

    def ssh_options(self) -> list[str]:
        """With these, ssh gets into dropbear as root, and keeps away from the user's own files."""
        key = self.host.folder / "ssh-key"
        settings = ["User=root", "BatchMode=yes", "StrictHostKeyChecking=accept-new", f"UserKnownHostsFile={key}.known"]
        return ["-F", os.devnull, "-i", str(key), *(f"-o{setting}" for setting in settings)]

    def available(self) -> int:
        """The kB that programs can have."""
        return int(self.sh("grep MemAvailable /proc/meminfo").split()[1])

    def memory(self) -> Memory:
        """Fails if the node that `serve` started has ended."""
        text = self.sh(f"cd /proc && cat {self.pid}/smaps_rollup && cat meminfo net/sockstat net/tcp* net/udp net/udp6")
        sizes = {name: int(size) for name, size in re.findall(r"(\w+): +(\d+) kB", text)}
        node = max(sizes["Anonymous"], sizes["Private_Dirty"] + sizes["Shared_Dirty"])
        queues = re.findall(r":\w{4} \w\w (\w{8}):(\w{8}) ", text)
        queued = sum(int(size, 16) for pair in queues for size in pair) // 1024
        # The kernel adds to this count in steps of 1 MB, so it can be less than what the queues hold.
        pages = sum(map(int, re.findall(r" mem (\d+)", text)))
        return Memory(node, sizes["Rss"], max(4 * pages, queued), queued, sizes["MemAvailable"])


def online(lab: Lab, arguments: argparse.Namespace, bundle: str, internet: Internet) -> tuple[Box, Line]:
    """A router with a public address, and the line of its provider."""
    provider = Space()
    line = internet.connect(provider, is_recorded=False)
    provider.forward()
    provider.ip("route add default dev wan")
    box = Box(lab, arguments, bundle, Lan(provider, internet.networks()[0].rstrip(".")))
    internet.routes[packed(box.public)] = line
    return box, line


def last_line(*command: str | Path) -> str:
    return subprocess.check_output(command, text=True).splitlines()[-1]
