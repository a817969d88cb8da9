"""The scene `distance` of `bus`: commands and forwarded ports between two sites on a link with delay."""

import statistics
import time
from collections.abc import Callable
from functools import partial

from pylab import servers
from pylab.checks import expect, until
from pylab.internet import Internet, packed
from pylab.machines import Lab
from pylab.spaces import Socket, Space

from benchlib import sites
from benchlib.sites import ROOM, Site

ASK = "`warren ask`"
FORWARD = "`warren forward`"
SSH = "`ssh -L`"
SERVER_PORT = 7100
LOCAL_PORTS = {FORWARD: 7101, SSH: 7102}
SMALL_BYTES = 128
LARGE_BYTES = 300_000
# Enough to open the windows of both tunnels.
WARM_UP_BYTES = 3_000_000
# Longer than a tunnel takes to consider a connection idle.
PAUSE_SECONDS = 3
# Samples for one median. Those after a pause are fewer, because each takes seconds.
SAMPLES = 9
PAUSED_SAMPLES = 3


def distant_site(lab: Lab, internet: Internet, name: str) -> Site:
    space = Space(has_ipv6=False)
    space.address = f"{internet.networks()[0]}1"
    internet.routes[packed(space.address)] = internet.connect(space, is_recorded=False)
    # ssh leaves Nagle's algorithm on, so it gains from immediate acknowledgements. TCP also keeps its window.
    space.ip(f"addr add {space.address} dev wan", "route add default dev wan quickack 1")
    space.set({"ipv4/tcp_slow_start_after_idle": 0})
    return lab.machine(name, space)


def send_requested_bytes(client: Socket) -> None:
    with client.makefile("rb") as lines:
        for line in lines:
            client.sendall(bytes(int(line)))


def fetch(connection: Socket, length: int) -> None:
    connection.sendall(b"%d\n" % length)
    while length:
        data = connection.recv(length)
        expect(data, "a forwarded connection has closed")
        length -= len(data)


def median_seconds(action: Callable[[], object], samples: int = SAMPLES, pause: float = 0) -> float:
    times = []
    for _ in range(samples):
        time.sleep(pause)
        began = time.monotonic()
        action()
        times.append(time.monotonic() - began)
    return statistics.median(times)


def start_tunnels(near: Site, far: Site) -> None:
    servers.serve(far, SERVER_PORT, send_requested_bytes)
    far.run(far.warren, "allow", f"room {ROOM}", str(SERVER_PORT))
    near.spawn("forward", near.warren, "forward", str(LOCAL_PORTS[FORWARD]), f"{far.name}:{SERVER_PORT}")
    options = servers.sshd(far, far.space.address)
    near.spawn("ssh", "ssh", *options, "-N", "-L", f"{LOCAL_PORTS[SSH]}:127.0.0.1:{SERVER_PORT}", far.space.address)
    until("the ports are forwarded", lambda: all(map(near.space.listens, LOCAL_PORTS.values())))


def measure(lab: Lab, round_trip: float) -> dict[tuple[str, str], float]:
    """Returns times in round trips, by the way and by the load: `small`, `large` or `paused`."""
    internet = Internet(round_trip / 2)
    near = distant_site(lab, internet, "near")
    far = distant_site(lab, internet, "far")
    sites.warrens(near, far)
    far.spawn("serve", far.warren, "serve", "echo", "--from", f"room {ROOM}", "--", "cat")
    until("the command is served", lambda: "serving echo" in far.lines("serve"))
    start_tunnels(near, far)

    def ask() -> None:
        request = "x" * SMALL_BYTES
        expect(near.run(near.warren, "ask", far.name, "echo", data=request.encode()) == request, "a response is wrong")

    seconds = {(ASK, "small"): median_seconds(ask)}
    for way, port in LOCAL_PORTS.items():
        with near.space.connect(port) as connection:
            fetch(connection, WARM_UP_BYTES)
            fetch_large = partial(fetch, connection, LARGE_BYTES)
            seconds[way, "small"] = median_seconds(partial(fetch, connection, SMALL_BYTES))
            seconds[way, "large"] = median_seconds(fetch_large)
            seconds[way, "paused"] = median_seconds(fetch_large, PAUSED_SAMPLES, PAUSE_SECONDS)
    return {case: value / round_trip for case, value in seconds.items()}
