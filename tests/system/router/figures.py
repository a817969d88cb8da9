"""The scene `figures`: idle memory, a tunnel's speed beside dropbear's, and writes to the flash."""

import argparse
import functools
import os
import re
import socket
import statistics
import time
from pathlib import Path

from boards import FLASH_MB, SECTOR_BYTES
from box import Box
from pylab import checks, script
from pylab.checks import expect, until
from pylab.machines import CARRIERS, Lab
from pylab.nodes import QUIET, Node
from pylab.spaces import Network

MB = 1 << 20
SETTLING_SECONDS = 30
# The router's ends of the tunnel, by the direction of the data: a port of loopback, and what it runs.
ENDS = {
    "from": (5001, "read -r blocks; exec dd if=/dev/zero bs=64k count=$blocks 2>/dev/null"),
    "to": (5002, "exec dd of=/dev/null bs=64k iflag=fullblock 2>&1"),
}
BLOCKS_PER_MB = 16
READING_SECONDS = 10
# The machine's clock counts 2 ns for an instruction, and skips the time in which the machine is idle.
SKIPPING_CLOCK = ["-icount", "shift=1,sleep=off", "-rtc", "clock=vm"]


def play(arguments: argparse.Namespace) -> bool:
    parts = {"memory": (memory, ["router", "full"]), "tunnel": (tunnel, ["router"]), "flash": (flash, ["full"])}
    for measure, bundles in [parts[name] for name in arguments.only or parts]:
        for bundle in bundles:
            with script.lab(arguments) as lab:
                box = Box(lab, arguments, bundle)
                box.boot()
                box.set_clock()
                print(f"{measure.__name__}, bundle {bundle} on {arguments.machine}:", flush=True)
                measure(lab, box, arguments)
    return True


def outsider(lab: Lab, box: Box, carrier: str) -> Node:
    options = [f"--{carrier}-only", "--listen", f"/ip4/0.0.0.0/{CARRIERS[carrier]}", "--no-discovery", *QUIET]
    return Node.start(lab.machine(carrier, box.wan.host()), *options)


def memory(lab: Lab, box: Box, arguments: argparse.Namespace) -> None:
    before, member = box.available(), outsider(lab, box, "quic")
    router = box.serve(room=[member.invite("home")], bootstrap=[member.at("quic")])
    member.event("member_joined", room="home", peerId=router)
    time.sleep(SETTLING_SECONDS)
    idle = box.memory()
    print(f"  idle in a private room of two: {idle.node} kB anonymous or dirty, {idle.resident} kB resident")
    print(f"  programs had {before} kB before it started, and have {idle.available} kB", flush=True)


def tunnel(lab: Lab, box: Box, arguments: argparse.Namespace) -> None:
    ways = open_tunnels(lab, box)
    for direction in ENDS:
        runs: dict[str, list[tuple[float, float]]] = {name: [] for name in ways}
        for space in ways.values():
            # This brings the programs into memory.
            transfer(space, direction, 1)
        for name in [*ways] * arguments.runs:
            began, used = time.monotonic(), cpu_seconds(box)
            transfer(ways[name], direction, arguments.megabytes)
            runs[name].append((time.monotonic() - began, cpu_seconds(box) - used))
        speeds = {}
        for name, own in runs.items():
            seconds, cpu = (statistics.median(column) / arguments.megabytes for column in zip(*own, strict=True))
            speeds[name] = 1 / seconds
            print(f"  {direction:>4} the router, {name:<9}{speeds[name]:6.2f} MB/s {1000 * cpu:5.0f} ms of CPU a MB")
        if behind := [name for name in speeds if speeds[name] < speeds["dropbear"]]:
            print(f"not reached: {direction} the router, dropbear is faster than {' and '.join(behind)}")


def open_tunnels(lab: Lab, box: Box) -> dict[str, Network]:
    """Returns hosts on the WAN, whose loopback has the ports of ENDS."""
    nodes = {carrier: outsider(lab, box, carrier) for carrier in ("quic", "tcp")}
    rules = [f"{port} from {node.id}" for port, _ in ENDS.values() for node in nodes.values()]
    router = box.serve(allow_forward=rules, bootstrap=[node.at(carrier) for carrier, node in nodes.items()])
    for node in nodes.values():
        node.event("peer_connected", peerId=router, path="direct")
    box.sh("/lab/nft insert rule inet firewall incoming tcp dport 22 accept")
    client = lab.machine("dropbear", box.wan.host())
    machines = [client, *(node.machine for node in nodes.values())]
    for port, command in ENDS.values():
        box.write(f"/tmp/{port}", command)
        box.sh(f"nc -ll -p {port} -e /lab/sh /tmp/{port} >/dev/null 2>&1 &")
        client.spawn("ssh", "ssh", *box.ssh_options(), "-N", f"-L{port}:127.0.0.1:{port}", box.public)
        for node in nodes.values():
            node.machine.spawn("forward", lab.warren, "forward", str(port), f"{router}:{port}")
        for machine in machines:
            until(f"{machine.name} forwards {port}", functools.partial(machine.space.listens, port), pause=0.5)
    return {machine.name: machine.space for machine in machines}


def transfer(space: Network, direction: str, megabytes: int) -> None:
    blocks = megabytes * BLOCKS_PER_MB
    with space.connect(ENDS[direction][0]) as end, end.makefile("rb") as answer:
        if direction == "from":
            end.sendall(b"%d\n" % blocks)
            expect(answer.read() == bytes(megabytes * MB), "a download is cut or wrong")
        else:
            end.sendall(bytes(megabytes * MB))
            end.shutdown(socket.SHUT_WR)
            expect((count := answer.read()).startswith(b"%d+0 records in" % blocks), f"an upload ends with {count!r}")


def cpu_seconds(box: Box) -> float:
    """That qemu has used. This depends less on the host's other work than the speed does."""
    return sum(map(int, Path(f"/proc/{box.qemu.pid}/stat").read_text().split()[13:15])) / os.sysconf("SC_CLK_TCK")


def flash(lab: Lab, box: Box, arguments: argparse.Namespace) -> None:
    """The other member runs on the router too, with its state in RAM, since it has to share the skipping clock."""
    address = f"/ip4/127.0.0.1/{CARRIERS['tcp']}"
    box.serve(listen=[address, f"/ip4/0.0.0.0/{CARRIERS['quic']}"])
    invitation = re.findall(r"warren:home\S+", box.sh("warren invite --private home"))[0]
    box.sh("echo list room home >>/etc/config/warren")
    settings = {"NOW": int(time.time()), "INVITATION": invitation, "ADDRESS": address}
    settings |= {"PAUSE": READING_SECONDS, "READINGS": (readings := round(arguments.hours * 3600 / READING_SECONDS))}
    box.write("/etc/lab-script", " ".join(f"{name}='{value}'" for name, value in settings.items()) + " /lab/days")
    box.pull_plug()
    box.power_on(*SKIPPING_CLOCK)
    for part, text in (("idle", "idle"), ("history", f"a history of a reading every {READING_SECONDS} s")):
        written(box, f"{part} begins", checks.patience)
        size = written(box, f"{part} ends", checks.patience + 3600 * arguments.hours)
        print(f"  {text}: {size} bytes in {arguments.hours:g} h, {size * 24 / arguments.hours / 1000:.0f} kB a day")
    written(box, "readings are stored", checks.patience)
    expect(f"\n{readings} readings are stored" in box.console(), f"of {readings}, only {box.console()[-100:]}")


def written(box: Box, end: str, seconds: float) -> int:
    """The bytes that change in the chip, other than by erasing, until the console shows a text."""

    def sectors() -> list[bytes]:
        with (box.host.folder / "flash.img").open("rb") as image:
            image.seek(box.board.flash_offset)
            return [image.read(SECTOR_BYTES) for _ in range(FLASH_MB * MB // SECTOR_BYTES)]

    size, before = 0, sectors()

    def is_over() -> bool:
        nonlocal size, before
        has_ended, now = box.is_on() and end in box.console(), sectors()
        for old, new in zip(before, now, strict=True):
            if old != new:
                # jffs2 writes whole words.
                words = zip(memoryview(old).cast("i"), memoryview(new).cast("i"), strict=True)
                size += 4 * sum(word not in (former, -1) for former, word in words)
        before = now
        return has_ended

    until(f"the router says '{end}'", is_over, seconds, pause=0.2)
    return size
