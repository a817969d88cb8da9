"""What 0.7 stores beyond 0.6. Each format has a pair of functions, `make_*` and `find_*`, with nodes of its own.

`state_0_7_history.py` has the formats of the history, and `state_0_7_rooms.py` those of private rooms.
"""

import contextlib
import json
import shutil
import socket
import subprocess
import uuid
from collections.abc import Iterator
from pathlib import Path

import state_0_7_history
import state_0_7_rooms
from facts import Facts
from pylab.checks import expect, until
from pylab.mqtt import packet, string
from pylab.nodes import Control, Json
from sandbox import FOLDER, PATIENCE, Node, Warren, at, connect, mount_small_disk, shell, stop_all
from scenes.home_network import first_line
from scenes.jobs import await_device
from scenes.members import admit
from scenes.mqtt import PUBLISH
from scenes.mqtt_sessions import Session
from scenes.servers import request
from scenes.tunnels import upgrade
from state_0_3 import Finding
from state_0_6 import DAY, disconnect

NAMES = ["laptop", "router", "tester", "bench", "server", "etc", "broker"]
NAMES += [*state_0_7_history.NAMES, *state_0_7_rooms.NAMES]

FORWARDS = [
    {"listen": "2222", "target": "7000"},
    {"listen": "5353/udp", "target": "192.168.1.20:53/udp"},
    {"listen": "5000", "target": "nas.example.net:5000"},
    {"listen": "1080", "target": "/socks"},
    {"listen": "1081", "target": "/socks", "allUsers": True},
    {"listen": "192.168.2.1:1082", "target": "/socks", "from": "192.168.2.0/24"},
]
NETWORK, DOMAIN = "192.168.1.0", "lan.example.net"

KEY = FOLDER / "etc/server.key"
OPTION_FILES = {"config": "nick server\n", "room-file": "den\n"}

# The topics of queued MQTT messages, each with its lifetime in seconds.
LIFETIMES = {"command/brief": 3600, "command/lasting": 3 * DAY}


def make(warren: Warren) -> Json:
    known = make_forwards(warren) | make_boards(warren)
    make_backup(warren)
    make_broker(warren)
    return known | state_0_7_history.make(warren) | state_0_7_rooms.make(warren)


def find(warren: Warren, known: Json) -> Iterator[Finding]:
    yield from find_forwards(warren, known)
    yield from find_boards(warren, known)
    yield from find_backup(warren)
    yield from find_broker(warren, known)
    yield from state_0_7_history.find(warren, known)
    yield from state_0_7_rooms.find(warren, known)


def start_router(warren: Warren) -> Node:
    return Node(warren, "router", "--listen", at(4120), "--lan-domain", DOMAIN)


def start_laptop(warren: Warren) -> Node:
    shell("ip addr replace 192.168.2.1/32 dev lo")
    return Node(warren, "laptop", "--listen", at(0), "--bootstrap", at(4120))


def proxied_names() -> list[str]:
    """Returns those of the router's network and domain that the laptop's `proxy.pac` has."""
    script = request(1080, "/proxy.pac")[1]
    return [name for name in (NETWORK, DOMAIN) if name in script]


def expired_permissions(router: Node) -> list[str]:
    (laptop,) = router.ok("contacts")["peers"]
    return laptop.get("expired", [])


def make_forwards(warren: Warren) -> Json:
    """The laptop saves each kind of forward to its router, at which one of its permissions expires."""
    router = start_router(warren)
    laptop = start_laptop(warren)
    laptop.event("peer_connected")
    laptop.ok("pair", code=router.ok("pair", name="laptop")["code"], name="router")
    for node in router, laptop:
        node.event("paired")
    router.ok("allow", peer="laptop", rights=f"7000 {NETWORK}/24")
    router.ok("allow", peer="laptop", rights="22", validFor="1s")
    for forward in FORWARDS:
        laptop.ok("save_forward", peer="router", **forward)
    until("the router's networks", lambda: proxied_names() == [NETWORK, DOMAIN])
    until("the expiry", lambda: expired_permissions(router))
    known = {"forwards": forwards(laptop)}
    stop_all(laptop, router)
    return known


def forwards(node: Node) -> list[Json]:
    stored = "listen", "peerId", "target", "allUsers", "from", "saved"
    return [{field: forward.get(field) for field in stored} for forward in node.ok("forwards")["forwards"]]


def find_forwards(warren: Warren, known: Json) -> Iterator[Finding]:
    """The laptop is first asked without its router, which would report its networks again."""
    laptop = start_laptop(warren)
    yield "saved forwards", forwards(laptop), known["forwards"]
    yield "networks of a proxy", proxied_names(), [NETWORK, DOMAIN]
    router = start_router(warren)
    yield "expired permission", expired_permissions(router), ["22"]
    laptop.ok("connect", addr=f"{at(4120)}/p2p/{router.id}")
    laptop.event("peer_connected")
    with socket.create_server(("127.0.0.1", 7000)) as server:
        server.settimeout(PATIENCE)
        client = connect(2222)
        with server.accept()[0] as far:
            far.sendall(b"bytes arrive\n")
            yield "port of a saved forward", first_line(client), "bytes arrive"
    stop_all(laptop, router)


def start_tester(warren: Warren, *options: str) -> Node:
    return Node(warren, "tester", "--listen", at(4121), *options)


def start_bench(warren: Warren, *options: str) -> Node:
    board = ["--allow-exec", "room family", "--tag", "camera"]
    return Node(warren, "bench", "--listen", at(0), "--bootstrap", at(4121), *board, *options)


def make_boards(warren: Warren) -> Json:
    """The board `bench` stops while it is drained, and held by `tester`."""
    tester = start_tester(warren)
    bench = start_bench(warren)
    admit(tester, bench, "lab/bench")
    tester.invite("attic")
    await_device(tester, bench, board=True)
    hold = warren.spawn("hold", "--control", "tester.sock", "--room", "family", "--", "cat", stdin=subprocess.PIPE)
    await_device(tester, bench, held=True)
    bench.ok("drain")
    bench.stop()
    hold.communicate(b"", PATIENCE)
    tester.stop()
    return {"tester": tester.id}


def find_boards(warren: Warren, known: Json) -> Iterator[Finding]:
    """Each node is asked without the other."""
    bench = start_bench(warren, "--room", "family")
    entry = await_device(bench, bench, board=True)
    yield "drained board", entry.get("drained"), True
    yield "hold of a board", (entry.get("held"), entry.get("callerId")), (True, known["tester"])
    bench.stop()

    tester = start_tester(warren, "--room", "family")
    Path("job.sh").write_text("#!/bin/sh\n")
    # A caller names an offline member as a board that it waits for only if the node knows it as one, with that tag.
    job = ["exec", "--control", "tester.sock", "--wait", "1", "--tag", "camera", "job.sh"]
    yield "known board", until("a wait for the board", lambda: "lab/bench" in warren.run(*job).stderr), True
    tester.stop()

    # Without this file, only the room's own record says that an operator must not invite to it.
    Path("tester/known-boards").unlink()
    tester = start_tester(warren, "--room", "family", "--room", "attic", "--operator", warren.peer_id("operator"))
    operator = Node(warren, "operator", "--listen", at(0), "--bootstrap", f"{at(4121)}/p2p/{tester.id}")
    operator.event("peer_connected")
    remote = Control("tester", upgrade(Facts(), "operator", "open", peer=tester.id, service="/control"))
    may_invite = [room for room in ("attic", "family") if remote.does("invite", room=room, role="member")]
    yield "room that had a board", may_invite, ["attic"]
    stop_all(operator, tester)


def make_backup(warren: Warren) -> None:
    """The node `server` has its key, the files of its options and a backup in `etc`, outside its state directory."""
    Path("etc").mkdir(0o700)
    options = []
    for option, text in OPTION_FILES.items():
        Path("etc", option).write_text(text)
        options += [f"--{option}", str(FOLDER / "etc" / option)]
    server = Node(warren, "server", "--identity", str(KEY), "--listen", at(0), *options)
    server.invite("family")
    server.stop()
    done = warren.run("backup", "--identity", str(KEY), "etc/server.backup")
    expect(done.returncode == 0, f"the backup has failed: {done.stderr}")


def find_backup(warren: Warren) -> Iterator[Finding]:
    summary = json.loads(warren.run("backup", "--json", "--identity", str(KEY), "new.backup").stdout or "{}")
    yield "state directory of a key", [room["room"] for room in summary.get("rooms", []) if room["private"]], ["family"]
    yield "places of the options' files", {file["option"] for file in summary["optionFiles"]}, set(OPTION_FILES)
    warren.run("restore", "--state-dir", "restored-server", "etc/server.backup")
    restored = {file.name: file.read_text() for file in Path("restored-server/restored-configuration").glob("*")}
    yield "configuration in a backup", restored, OPTION_FILES


@contextlib.contextmanager
def after_reboot() -> Iterator[None]:
    """Shows the sandbox's processes a machine that has just booted."""
    files = {"/proc/sys/kernel/random/boot_id": uuid.uuid4(), "/proc/uptime": "10.00 10.00"}
    for path, text in files.items():
        stand_in = Path(Path(path).name)
        stand_in.write_text(f"{text}\n")
        shell(f"mount --bind {stand_in} {path}")
    try:
        yield
    finally:
        shell(f"umount --lazy {' '.join(files)}")


def start_broker(warren: Warren) -> Node:
    options = ["--mqtt", "127.0.0.1:1883", "--mqtt-room", "attic", "--mqtt-public"]
    return Node(warren, "broker", "--room", "attic", "--listen", at(0), *options)


def make_broker(warren: Warren) -> None:
    """Leaves a broker without `--history`, whose two files both have a session with messages that expire."""
    mount_small_disk("broker")
    broker = start_broker(warren)
    sleeper = Session("sleeper", flags=0)
    sleeper.subscribe("command/#", qos=1)
    disconnect(sleeper)
    sender = Session("sender", level=5)
    for topic, seconds in LIFETIMES.items():
        expiry = b"\5\2" + seconds.to_bytes(4)
        sender.socket.sendall(packet(PUBLISH | 2, string(topic), b"\0\1", expiry, b"on"))
        sender.receive()
    disconnect(sender)
    journal = Path("broker/conversation/mqtt-journal")
    before_the_stop = journal.read_bytes()
    broker.stop()
    journal.write_bytes(before_the_stop)


def find_broker(warren: Warren, known: Json) -> Iterator[Finding]:
    """The machine was off for a day, which only the times in the files can tell."""
    shutil.copytree("broker", "broker-as-stored")
    for what, other_file in ("session file", "conversation/mqtt-journal"), ("journal", "mqtt-sessions"):
        shutil.rmtree("broker")
        shutil.copytree("broker-as-stored", "broker")
        Path("broker", other_file).unlink()
        with after_reboot():
            broker = start_broker(warren.with_clock(known["made"] + DAY))
            sleeper = Session("sleeper", flags=0)
            sender = Session("sender")
            sender.publish("command/end", "")
            topics = [topic for topic, _ in iter(sleeper.delivery, ("command/end", ""))]
            yield f"time of the MQTT {what}", topics, ["command/lasting"]
            for session in sleeper, sender:
                session.socket.shutdown(socket.SHUT_RDWR)
            broker.stop()
