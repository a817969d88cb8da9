"""The scene `pair`: a laptop in another home pairs with the router, and gets in again after a power cut."""

import argparse
import re
import time

from box import LAN, Box, online
from pylab import script
from pylab.checks import check, expect, until
from pylab.homes import Home
from pylab.internet import Internet
from pylab.machines import CARRIERS
from pylab.mainline import Dht
from pylab.nodes import Node

ROOM = "family"
# For so long after a boot, the node is online in 1970.
NTP_SECONDS = 15


def play(arguments: argparse.Namespace) -> bool:
    internet = Internet()
    with script.lab(arguments) as lab:
        box, line = online(lab, arguments, arguments.bundle, internet)
        home = Home(internet, "port-restricted", is_recorded=False)
        if arguments.through == "dht":
            dht = Dht(internet)
            line.unreachable = home.line.unreachable = dht.dead
            options = dht.options(has_ipv6=False)
        else:
            ip = internet.servers(1)[0][0]
            addresses = [f"/ip4/{ip}/{CARRIERS[carrier]}" for carrier in ("tcp", "quic")]
            listen = [word for address in addresses for word in ("--listen", address, "--external", address)]
            relay = Node.start(lab.machine("relay", internet.backbone), *listen, mode="relay")
            options = ["--bootstrap", f"{addresses[1]}/p2p/{relay.id}"]
        laptop = Node.start(lab.machine("laptop", home.host), *options)

        def ntp() -> None:
            if arguments.through == "dht":
                time.sleep(NTP_SECONDS)
                box.set_clock()

        box.boot()
        check("the firewall keeps the WAN from dropbear", not home.host.listens(22, box.public))
        router = box.serve(**{options[0].removeprefix("--").replace("-", "_"): options[1::2]})
        ntp()
        has_room = arguments.bundle != "access"
        began = pair(box, laptop, has_room)
        use(box, laptop, router, "the code", began, has_room)
        box.pull_plug()
        box.boot()
        began = time.monotonic()
        ntp()
        use(box, laptop, router, "the power cut and the boot", began, has_room)
    return True


def pair(box: Box, laptop: Node, has_room: bool) -> float:
    """Returns when the code was typed."""
    room = f"--room {ROOM}" if has_room else ""
    command = f"warren pair --name laptop --allow 22 --allow {LAN}.0/24 {room}"
    with box.open(command) as shell, shell.makefile() as output:
        shown = ""
        while not (code := re.search(r"\b\w{4}(-\w{4}){3}\b", shown)):
            expect(line := output.readline(), f"the router prints no code: {shown}")
            shown += line
        began = time.monotonic()
        laptop.machine.run(laptop.machine.warren, "pair", code[0], "--name", "router")
        check("both ends have paired", (shown := output.read()).endswith("\n0"), shown)
    return began


def use(box: Box, laptop: Node, router: str, when: str, began: float, has_room: bool) -> None:
    machine, tries = laptop.machine, []

    def ssh(command: str) -> str | None:
        tries.append(command)
        return machine.attempt(machine.warren, "ssh", "router", *box.ssh_options(), command)

    answer = until(f"ssh works after {when}", lambda: ssh("echo $(hostname) in $(date +%Y)"), pause=1).strip()
    took = f"{time.monotonic() - began:.0f} s after {when}, at try {len(tries)}"
    check(f"ssh reaches the {answer}, {took}", answer.startswith("router in "))
    machine.run(machine.warren, "wake", "router", "00:11:22:33:44:55")
    check(f"the router lists the laptop after {when}", "laptop" in box.sh("warren devices"))
    if not has_room:
        return
    # Unlike `warren pub`, these commands do not visit a room that the node is not in.
    laptop.insist("send", room=ROOM, text=f"question after {when}")
    until("the router hears the room", lambda: when in box.sh(f"warren ctl history {ROOM}"), pause=2)
    # It refuses until it has seen the laptop in the room.
    box.sh(f"for _ in $(seq 30); do sleep 1; warren ctl send --room {ROOM} answer after {when} && exit; done")
    laptop.event("message", room=ROOM, private=True, peerId=router, text=f"answer after {when}")
    check(f"the router reads and writes in its room after {when}")
