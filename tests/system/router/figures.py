"""The scene `figures`: idle memory and traffic, a tunnel's speed beside dropbear's, and writes to the flash."""

import argparse
import functools
import math
import os
import socket
import statistics
import time
from collections.abc import Callable
from pathlib import Path

from boards import FLASH_MB, SECTOR_BYTES
from box import Box
from pylab import script
from pylab.checks import expect, until
from pylab.machines import CARRIERS, Lab
from pylab.nodes import QUIET, Node
from pylab.spaces import Network

ROOM = "home"
MB = 1 << 20
SETTLING_SECONDS = 30
# The router's ends of the tunnel, by the direction of the data: a port of loopback, and what it runs.
ENDS = {
    "from": (5001, "read -r blocks; exec dd if=/dev/zero bs=64k count=$blocks 2>/dev/null"),
    "to": (5002, "exec dd of=/dev/null bs=64k iflag=fullblock 2>&1"),
}
BLOCKS_PER_MB = 16
READING_SECONDS = 10


def play(arguments: argparse.Namespace) -> bool:
    for part in arguments.only or PARTS:
        measure, bundles = PARTS[part]
        for bundle in bundles:
            with script.lab(arguments) as lab:
                box = Box(lab, arguments, bundle)
                box.boot()
                box.set_clock()
                print(f"{part}, bundle {bundle} on {arguments.machine}:", flush=True)
                measure(lab, box, arguments)
    return True


def outsider(lab: Lab, box: Box, carrier: str) -> Node:
    options = [f"--{carrier}-only", "--listen", f"/ip4/0.0.0.0/{CARRIERS[carrier]}", "--no-discovery", *QUIET]
    return Node.start(lab.machine(carrier, box.wan.host()), *options)


def settle(lab: Lab, box: Box, **options: str) -> Node:
    """Starts the service in a private room. Returns the other member."""
    member = outsider(lab, box, "quic")
    router = box.serve(room=[member.invite(ROOM)], bootstrap=[member.at("quic")], **options)
    member.event("member_joined", room=ROOM, peerId=router)
    time.sleep(SETTLING_SECONDS)
    return member


def memory(lab: Lab, box: Box, arguments: argparse.Namespace) -> None:
    before = box.available()
    settle(lab, box)
    idle = box.memory()
    print(f"  idle in a private room of two: {idle.node} kB anonymous or dirty, {idle.resident} kB resident")
    print(f"  programs had {before} kB before it started, and have {idle.available} kB", flush=True)


def idle_contact(lab: Lab, box: Box, arguments: argparse.Namespace) -> None:
    contact = outsider(lab, box, "quic")
    contact.event("peer_connected", peerId=box.serve(bootstrap=[contact.at("quic")], public_rooms="0"))
    box.sh(f"warren pair {contact.ok('pair')['code']}")
    time.sleep(SETTLING_SECONDS)
    idle = box.memory()
    print(f"  idle with one contact: {idle.node} kB anonymous or dirty, {idle.resident} kB resident", flush=True)
    before = wan_bytes(box)
    time.sleep(60 * arguments.minutes)
    print(f"  {(wan_bytes(box) - before) * 60 / arguments.minutes / 1000:.0f} kB an hour at the WAN", flush=True)


def wan_bytes(box: Box) -> int:
    return sum(map(int, box.sh("cat /sys/class/net/eth1/statistics/[rt]x_bytes").split()))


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
            print(f"  {direction:>4} the router, {name:<9}{speeds[name]:6.2f} MiB/s {1000 * cpu:5.0f} ms of CPU a MiB")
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


def idle_writes(lab: Lab, box: Box, arguments: argparse.Namespace) -> None:
    settle(lab, box)
    count_writes(box, arguments.minutes, lambda _: None)


def history_writes(lab: Lab, box: Box, arguments: argparse.Namespace) -> None:
    member = settle(lab, box, history="/etc/warren/history")

    def publish(number: int) -> None:
        member.ok("send", room=ROOM, subject="kitchen", text=f'{{"temperature":21.{number}}}')

    readings = count_writes(box, arguments.minutes, publish)
    member.stop()
    box.start()
    stored = box.sh(f"warren sub {ROOM}/kitchen --since 30d -n {readings} --timeout 60").count("temperature")
    expect(stored == readings, f"the flash has {stored} of {readings} readings")


def count_writes(box: Box, minutes: float, act: Callable[[int], None]) -> int:
    """Acts every READING_SECONDS, and returns how often. It ends with a stop, which writes what is still unsaved."""
    size, before, began = 0, sectors(box), time.monotonic()
    for turn in range(turns := math.ceil(60 * minutes / READING_SECONDS)):
        act(turn)
        time.sleep(max(0, began + (turn + 1) * READING_SECONDS - time.monotonic()))
        size += programmed(before, now := sectors(box))
        before = now
    seconds = turns * READING_SECONDS
    box.sh(f"kill -0 {box.pid} && /etc/init.d/warren stop")
    rest = programmed(before, sectors(box))
    least, most = (round(count * 86_400 / seconds / 1000) for count in (size, size + rest))
    print(f"  {size} bytes in {seconds} s and {rest} at the stop: between {least} and {most} kB a day", flush=True)
    return turns


def sectors(box: Box) -> list[bytes]:
    with (box.host.folder / "flash.img").open("rb") as image:
        image.seek(box.board.flash_offset)
        return [image.read(SECTOR_BYTES) for _ in range(FLASH_MB * MB // SECTOR_BYTES)]


def programmed(before: list[bytes], after: list[bytes]) -> int:
    """The bytes that have changed other than by erasing. jffs2 writes whole words."""
    size = 0
    for old, new in zip(before, after, strict=True):
        if old != new:
            words = zip(memoryview(old).cast("i"), memoryview(new).cast("i"), strict=True)
            size += 4 * sum(word not in (former, -1) for former, word in words)
    return size


# Each gets a new machine for each of its bundles.
PARTS = {
    "memory": (memory, ["router", "full"]),
    "idle-contact": (idle_contact, ["access", "router"]),
    "tunnel": (tunnel, ["router"]),
    "idle-writes": (idle_writes, ["router"]),
    "history-writes": (history_writes, ["full"]),
}
