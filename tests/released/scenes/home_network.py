"""Access to a whole network through a router: subnets, local names, SOCKS5, Wake-on-LAN, and expiry.

ada ── loopback ── bob, the router 192.168.1.1 ══ nas.lan 192.168.1.20
"""

import json
import socket
import subprocess
import sys
from pathlib import Path

from facts import Facts
from pylab.checks import expect, until
from sandbox import Warren, connect, pair, shell
from scenes.servers import request
from scenes.tunnels import upgrade

NAS = "192.168.1.20"
SOCKS_PORT = 1080
MAC = "00:11:22:33:44:55"

# The program of the NAS. It greets each client of port 80, and prints each Wake-on-LAN packet.
NAS_PROGRAM = """
import socket, threading

def print_packets():
    while True:
        print(wake.recv(1024).hex(), flush=True)

wake = socket.socket(type=socket.SOCK_DGRAM)
wake.bind(("", 9))
threading.Thread(target=print_packets).start()
server = socket.create_server(("", 80))
while True:
    with server.accept()[0] as client:
        client.sendall(b"bytes arrive\\n")
"""


def start_nas() -> None:
    """Makes the network and the name `nas.lan`, both only in the sandbox. The NAS prints to the file `packets`."""
    Path("hosts").write_text(f"127.0.0.1 localhost\n{NAS} nas.lan\n")
    shell(f"""
        mount --bind hosts /etc/hosts
        ip netns add nas
        ip link add lan type veth peer name eth0 netns nas
        ip addr add 192.168.1.1/24 dev lan; ip link set lan up
        ip -n nas addr add {NAS}/24 dev eth0; ip -n nas link set eth0 up
    """)
    with open("packets", "wb") as packets:
        subprocess.Popen(["ip", "netns", "exec", "nas", sys.executable, "-c", NAS_PROGRAM], stdout=packets)
    connect(80, NAS).close()


def first_line(client: socket.socket) -> str:
    with client:
        return client.makefile().readline().strip()


def through_socks(proxy_port: int, host: str, port: int) -> str:
    """Connects through a SOCKS5 proxy (RFC 1928). Returns the reply's code, and after a success the greeting."""
    address = b"\1" + socket.inet_aton(host) if host[0].isdigit() else bytes([3, len(host)]) + host.encode()
    with connect(proxy_port) as client:
        replies = client.makefile("rb")
        client.sendall(b"\5\1\0")
        expect(replies.read(2) == b"\5\0", "the proxy does not accept a client without authentication")
        client.sendall(b"\5\1\0" + address + port.to_bytes(2))
        code = replies.read(10)[1]
        return f"reply {code} {replies.readline().decode()}".strip()


def subnets(warren: Warren, facts: Facts) -> None:
    start_nas()
    ada, bob = pair(warren)
    wake = ["wake", "--control", "ada.sock", bob.id]
    facts.note("exit after wake without a permission", warren.run(*wake, MAC).returncode)
    facts.answer(bob, "allow", "of a subnet", peer=ada.id, rights="192.168.1.0/24")

    for service in f"{NAS}:80", "/lan/nas.lan:80":
        client = upgrade(facts, "ada", "open", f"of {service}", peer=bob.id, service=service)
        facts.note(f"upgrade open(peer service) of {service}", first_line(client))
    warren.spawn("forward", "--control", "ada.sock", "7003", f"{bob.id}:nas.lan:80", stdout=subprocess.DEVNULL)
    facts.note("forward PORT PEER:NAME:PORT", first_line(connect(7003)))
    with upgrade(facts, "ada", "forward", "of /socks", peer=bob.id, service="/socks", listen="1081"):
        facts.note("upgrade forward(peer service listen) of /socks", through_socks(1081, NAS, 80))
    note_proxy(warren, facts, bob.id)

    facts.note("exit after wake", warren.run(*wake, MAC).returncode)
    packet = until("a packet at the NAS", lambda: Path("packets").read_text()).strip()
    facts.note("wake sends a magic packet to port 9", packet == "ff" * 6 + MAC.replace(":", "") * 16)
    facts.note("exit after wake with an invalid address", warren.run(*wake, "nonsense").returncode)
    facts.fields("wake --json", json.loads(warren.run(*wake, MAC, "--json").stdout))
    upgrade(facts, "ada", "open", "of /wake/MAC", peer=bob.id, service=f"/wake/{MAC}").close()


def note_proxy(warren: Warren, facts: Facts, router_id: str) -> None:
    words = ["forward", "--control", "ada.sock", "--json", "--socks", str(SOCKS_PORT), router_id]
    proxy = warren.spawn(*words, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    assert proxy.stdout
    facts.fields("forward --socks --json", json.loads(proxy.stdout.readline()), "sockets")
    for case, (host, port) in {
        "an address": (NAS, 80),
        "a local name": ("nas.lan", 80),
        "a closed port": (NAS, 81),
        "the router itself": ("192.168.1.1", 80),
        "another subnet": ("192.168.2.20", 80),
        "a name that is not local": ("nas.example", 80),
    }.items():
        facts.note(f"SOCKS5 to {case}", through_socks(SOCKS_PORT, host, port))

    status, script = request(SOCKS_PORT, "/proxy.pac")
    facts.note("SOCKS5 port GET /proxy.pac", status)
    for text in "FindProxyForURL", f"SOCKS5 127.0.0.1:{SOCKS_PORT}":
        facts.note("SOCKS5 port GET /proxy.pac", f"{'has' if text in script else 'lacks'} {text}")
    foreign = request(SOCKS_PORT, "/proxy.pac", {"Host": "example.org"})[0]
    facts.note("SOCKS5 port GET /proxy.pac by a foreign name", foreign)


def expiry(warren: Warren, facts: Facts) -> None:
    """Notes how permissions for subnets are spelled in answers, and that a permission expires."""
    ada, bob = pair(warren)

    def permissions() -> list[str]:
        return [right for peer in ada.ok("allow")["peers"] for right in peer["rights"]]

    forms = "192.168.1.0/24 fd00:1::/64 192.168.2.20 192.168.3.0/24:80 [fd00:2::/64]:443 192.168.4.20:8000-8100"
    ada.ok("allow", peer=bob.id, rights=f"{forms} 192.168.5.0/24:53/udp exec")
    facts.note("permissions in the answer to allow", *permissions())
    ada.ok("disallow", peer=bob.id)

    facts.answer(ada, "allow", peer=bob.id, rights="22", validFor="1d")
    facts.answer(ada, "allow", "with an invalid time", peer=bob.id, rights="22", validFor="soon")
    for time in "1s", "soon":
        done = warren.run("allow", "--control", "ada.sock", "--for", time, bob.id, "80")
        facts.note(f"exit after allow --for {time}", done.returncode)
    until("the expiry", lambda: "80" not in permissions())
    facts.note("permissions after allow --for has expired", " ".join(permissions()))
