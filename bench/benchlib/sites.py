"""The servers that `bus` and `table` measure: one at each site, joined with encryption."""

import importlib.metadata
import importlib.util
import json
import subprocess
import sys
import time
from pathlib import Path

from pylab.checks import until
from pylab.machines import Machine
from pylab.servers import Service
from pylab.spaces import Process, Space

Site = Machine[Space]

ROOM = "den"
# Where the near server of NATS or zenoh dials the far one, and where each takes clients on loopback.
LINK_PORT = 7000
CLIENT_PORT = 7001

# The version with which the client in `bus.clients` was tried.
ZENOH_PACKAGE = "eclipse-zenoh==1.10.2"
# Debian has no zenohd. Python's package has the same router, which runs on threads of its own while Python waits.
ZENOH_ROUTER = "import signal, sys, zenoh; router = zenoh.open(zenoh.Config.from_json5(sys.argv[1])); signal.pause()"


def warren(site: Site, *options: str) -> Process:
    """A node that answers commands. It prints no events, which would count as its work."""
    common = ["--no-stdin", "--no-stdout", "--no-mdns", "--no-portmap", "--nick", site.name]
    node = site.spawn("node", site.warren, "run", *common, "--listen", site.at("quic"), *options)
    until("the node starts", lambda: site.attempt(site.warren, "ctl", "status"))
    return node


def warrens(*sites: Site) -> list[Process]:
    """Nodes that have met in the last one's private room."""
    nodes = [warren(site) for site in sites]
    meet(*sites)
    return nodes


def meet(*sites: Site) -> None:
    """Has the last site's node invite the others to its private room, and waits until all know each other."""
    *guests, owner = sites
    for guest in guests:
        guest.run(guest.warren, "ctl", "join", owner.run(owner.warren, "invite", "--private", ROOM).strip())

    def knows_others(site: Site) -> bool:
        rooms = json.loads(site.run(site.warren, "ctl", "--json", "rooms"))["rooms"]
        members = [member for room in rooms if room["room"] == ROOM for member in room["members"]]
        return sum("nick" in member for member in members) == len(guests)

    until("the nodes meet", lambda: all(map(knows_others, sites)))


def certificate(site: Site) -> tuple[Path, Path]:
    """A certificate for the site's address, and its key. openssl's usual settings make a CA's, which zenoh refuses."""
    cert, key = site.folder / "cert", site.folder / "key"
    request = "openssl req -config /dev/null -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=far"
    site.run(*request.split(), "-addext", f"subjectAltName=IP:{site.space.address}", "-keyout", key, "-out", cert)
    return cert, key


def nats(*sites: Site) -> list[Process]:
    """A hub at the last site, and its leaf nodes at the others."""
    *others, far = sites
    cert, key = certificate(far)

    def start(site: Site, link: str) -> Process:
        (site.folder / "conf").write_text(f'listen: "127.0.0.1:{CLIENT_PORT}"\nleafnodes {{ {link} }}\n')
        return Service(site, "nats", CLIENT_PORT, "nats-server", "-c", "conf").program

    hub = start(far, f'port: {LINK_PORT}, tls {{ cert_file: "{cert}", key_file: "{key}" }}')
    remote = f'remotes: [{{ url: "tls://{far.space.address}:{LINK_PORT}", tls {{ ca_file: "{cert}" }} }}]'
    return [*(start(site, remote) for site in others), hub]


def zenoh_folder() -> Path | None:
    """The folder from which Python would import zenoh, if it is installed."""
    found = importlib.util.find_spec("zenoh")
    return Path(found.origin).parents[1] if found and found.origin else None


def zenoh(near: Site, far: Site) -> list[Process]:
    """Two routers that look for no others."""
    cert, key = certificate(far)
    tls = {"root_ca_certificate": str(cert), "listen_certificate": str(cert), "listen_private_key": str(key)}

    def start(site: Site, listen: list[str], connect: list[str]) -> Process:
        configuration = {
            "mode": "router",
            "listen": {"endpoints": [*listen, f"tcp/127.0.0.1:{CLIENT_PORT}"]},
            "connect": {"endpoints": connect},
            "scouting": {"multicast": {"enabled": False}, "gossip": {"enabled": False}},
            "transport": {"shared_memory": {"enabled": False}, "link": {"tls": tls}},
        }
        # A site has a home of its own, so its Python would not find a package in the user's.
        python = ["env", f"PYTHONPATH={zenoh_folder()}", sys.executable]
        return Service(site, "zenoh", CLIENT_PORT, *python, "-c", ZENOH_ROUTER, json.dumps(configuration)).program

    link = f"tls/{far.space.address}:{LINK_PORT}"
    listener = start(far, [link], [])
    return [start(near, [], [link]), listener]


def versions() -> list[str]:
    """The names and versions of the peers that are installed."""
    found = [subprocess.check_output(["nats-server", "-v"], text=True).strip()]
    if zenoh_folder():
        found.append(f"zenoh: {importlib.metadata.version('eclipse-zenoh')}")
    return found


def cpu_microseconds(servers: list[Process]) -> float:
    """From each process's CPU clock, which is finer than the ticks in /proc and includes threads that have ended."""
    # The number that clock_getcpuclockid(3) gives on Linux. Python lacks that function.
    clocks = [~server.pid << 3 | 2 for server in servers]
    return sum(time.clock_gettime_ns(clock) for clock in clocks) / 1000
