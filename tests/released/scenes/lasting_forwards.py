"""Forwards and proxies that the node keeps open, and the proxy's clients that know only HTTP.

The proxy's scene uses the network of `home_network`.
"""

import json
import socket
from pathlib import Path

from facts import Facts
from pylab.checks import until
from sandbox import PATIENCE, Warren, connect, pair, shell
from scenes.conversation import note_exits
from scenes.home_network import NAS, SOCKS_PORT, first_line, start_nas, through_socks
from scenes.servers import request
from scenes.tunnels import upgrade


def saved_forwards(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren, ada=["--forward", f"7001 {warren.peer_id('bob')}:7000"])
    bob.ok("pair", code=ada.ok("pair", name="pi")["code"], name="laptop", allow="7000")
    for node in ada, bob:
        node.event("paired")
    until("the configured forward", lambda: not any("error" in one for one in ada.ok("forwards")["forwards"]))
    facts.answer(ada, "forwards", "from the configuration")
    with socket.create_server(("127.0.0.1", 7000)) as server:
        server.settimeout(PATIENCE)
        facts.answer(ada, "save_forward", listen="7002", peer="pi", target="7000")
        client = connect(7002)
        with server.accept()[0] as far:
            far.sendall(b"bytes arrive\n")
            facts.note("port of a saved forward", first_line(client))
        facts.answer(ada, "save_forward", "at a port that is taken", listen="7000", peer="pi", target="22")
    facts.answer(ada, "save_forward", listen="1080", peer="pi", target="/socks", allUsers=True)
    shell("ip addr add 192.168.2.1/32 dev lo")
    facts.answer(
        ada, "save_forward", listen="192.168.2.1:1081", peer="pi", target="/socks", **{"from": "192.168.2.0/24"}
    )
    facts.answer(ada, "forwards")
    facts.answer(ada, "remove_forward", listen="7002")
    facts.answer(ada, "remove_forward", "that is not saved", listen="7002")
    note_exits(warren, facts, "forward --save 7003 pi:22", "forward --save --socks 1082 --all-users pi", "forward")
    note_exits(warren, facts, "forward --undo 7003", "forward --undo 7004", "forward --save 7001 nobody:22")
    facts.fields("forward --json", json.loads(warren.run("forward", "--control", "ada.sock", "--json").stdout))


def through_http(request_line: str) -> tuple[str, socket.socket]:
    """Sends a request to the proxy. Returns the response's status, and the connection after the response's head."""
    client = connect(SOCKS_PORT)
    client.sendall(f"{request_line} HTTP/1.1\r\nHost: nas.lan\r\n\r\n".encode())
    # The file is unbuffered, since what follows the head is the tunnel's.
    head = list(iter(client.makefile("rb", 0).readline, b"\r\n"))
    return head[0].split()[1].decode(), client


def http_proxy(warren: Warren, facts: Facts) -> None:
    start_nas()
    with Path("hosts").open("a") as hosts:
        hosts.write(f"{NAS} nas.lan.example.net nas.example\n")
    proxy = ["--socks", f"{SOCKS_PORT} {warren.peer_id('bob')}"]
    ada, bob = pair(warren, ada=proxy, bob=["--lan-domain", "lan.example.net"])
    bob.ok("allow", peer=ada.id, rights="192.168.1.0/24 8000")

    status, tunnel = through_http("CONNECT nas.lan:80")
    facts.note("HTTP proxy CONNECT", status, first_line(tunnel))
    facts.note("SOCKS5 to a name in --lan-domain", through_socks(SOCKS_PORT, "nas.lan.example.net", 80))
    until("the domain in proxy.pac", lambda: "lan.example.net" in request(SOCKS_PORT, "/proxy.pac")[1])
    client = upgrade(facts, "ada", "open", "of /dns/NAME:PORT", peer=bob.id, service="/dns/nas.example:80")
    facts.note("upgrade open(peer service) of /dns/NAME:PORT", first_line(client))
    upgrade(facts, "ada", "forward", peer=bob.id, service="/socks", listen="1081", allUsers=True).close()

    # The permission for a plain port also covers the router's own address, and leads to its loopback.
    with socket.create_server(("127.0.0.1", 8000)) as server, connect(SOCKS_PORT) as client:
        server.settimeout(PATIENCE)
        client.sendall(b"GET http://192.168.1.1:8000/page HTTP/1.1\r\nHost: 192.168.1.1:8000\r\n\r\n")
        facts.note("HTTP proxy passes a GET on as", first_line(server.accept()[0]))
