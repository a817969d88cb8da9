#!/usr/bin/env python3
"""Proves the build `access` beside a full warren, on loopback: access.py FULL [EMULATOR...] ACCESS

It takes over the state and the options of a full node, pairs, forwards a port, and hands the state back.
"""

import contextlib
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tests/system"))
from pylab import script
from pylab.checks import check, until
from pylab.machines import Lab, Machine
from pylab.nodes import QUIET, Node
from pylab.spaces import Network

OPTIONS = [*QUIET, "--listen", "/ip4/127.0.0.1/tcp/0", "--listen", "/ip4/127.0.0.1/udp/0/quic-v1"]
# The files that `access` writes itself.
OWN_FILES = {"contacts", "peers"}


def files(machine: Machine[Network]) -> dict[Path, bytes]:
    paths = [path for path in machine.state.rglob("*") if path.is_file() and path.name not in OWN_FILES]
    return {path: path.read_bytes() for path in paths}


def forward(laptop: Node, port: int) -> int:
    """Returns the port of the laptop that leads to this port of the router."""
    with Network().listen(0) as free:
        local: int = free.getsockname()[1]
    laptop.machine.spawn("forward", laptop.machine.warren, "forward", str(local), f"router:{port}")
    until("the laptop forwards", lambda: any(str(local) in line for line in laptop.machine.lines("forward")))
    return local


def prove(lab: Lab, access: list[str]) -> None:
    machine = lab.machine("router", Network())
    full = Node.start(machine, *OPTIONS, "--no-public-rooms", "--remember")
    invitation = full.invite("den")
    full.ok("allow", peer="room den", rights="22")
    full.stop()
    before = files(machine)

    config = machine.folder / "warren.conf"
    config.write_text(f"room {invitation}\nremember\nkeep 3d\nno-public-rooms\nallow-forward 80 from room den\n")
    machine.warren = access[-1]
    router = Node.start(machine, *OPTIONS, "--config", config, "--mqtt", "127.0.0.1:1883", emulator=access[:-1])
    faults = " ".join(fault["message"] for fault in router.ok("status")["faults"])
    names = "room, remember, keep, mqtt, allow-forward '80 from room den'"
    check("it starts with the options of rooms, and names them", router.id == full.id and names in faults, faults)
    check("the fault has no secret", invitation.partition("#")[2] not in faults)
    for command in "pub", "join", "members", "backup", "ask":
        machine.attempt(*access, command, "den")
        error = machine.lines("errors")[-1]
        check(f"{command} names the build that has it", "'router'" in error, error)

    server = lab.enter_context(Network().listen(0))
    port = server.getsockname()[1]
    laptop = Node.start(lab.machine("laptop", Network()), *OPTIONS, "--bootstrap", router.event("listening")["addr"])
    router.event("peer_connected", peerId=laptop.id)
    router.ok("pair", code=laptop.ok("pair", name="router", room="family")["code"], name="laptop", allow=str(port))
    outcome = router.event("paired", peerId=laptop.id)
    laptop.event("paired", peerId=router.id)
    check("it pairs, and says why it joins no room", "without rooms" in outcome["message"], outcome)
    with Network().connect(forward(laptop, port)) as near, server.accept()[0] as far:
        near.sendall(b"?")
        far.sendall(b"!")
        check("it forwards a port", (far.recv(1), near.recv(1)) == (b"?", b"!"))
        for command in "devices", "contacts", "allow", "ping laptop":
            shown = machine.run(*access, *command.split())
            check(f"{command} shows the laptop", "laptop" in shown, shown)
        has_failed = machine.attempt(*access, "remove", "laptop") is None
        error = machine.lines("errors")[-1]
        check("a removal fails while a room has permissions", has_failed and "--undo 'room den'" in error, error)
        with contextlib.suppress(ConnectionResetError):
            check("the removal ends the connection", far.recv(1) == b"")

    router.stop()
    check("the other files are untouched", files(machine) == before)
    machine.warren = lab.warren
    full = Node.start(machine, *OPTIONS, "--no-public-rooms", "--remember")
    holders = [(holder.get("room"), holder["rights"]) for holder in full.ok("allow")["peers"]]
    check("the full build has its room and permission again", "den" in full.rooms() and holders == [("den", ["22"])])


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit("usage: access.py FULL [EMULATOR...] ACCESS")
    with script.results_folder() as folder, Lab(folder, script.program(sys.argv[1])) as lab:
        prove(lab, [*sys.argv[2:-1], script.program(sys.argv[-1])])


script.run(main, patience=120)
