"""Ports, requests and the fleet: the lines with `upgrade`, and the subcommands that use them."""

import json
import socket
import subprocess

from facts import Facts
from pylab.checks import until
from pylab.nodes import control_socket
from sandbox import PATIENCE, Warren, connect, pair
from scenes.servers import METRICS, request


def upgrade(facts: Facts, node: str, kind: str, case: str = "", **fields: object) -> socket.socket:
    client = control_socket(f"{node}.sock")
    client.sendall(json.dumps({"upgrade": kind, **fields}).encode() + b"\n")
    # Unbuffered, since what follows the answer is the tunnel's.
    answer = next(line for line in map(json.loads, client.makefile("rb", 0)) if line.get("cmd") == "upgrade")
    facts.fields(f"upgrade {kind}({' '.join(fields)}) {case}".rstrip(), answer)
    return client


def ports_and_requests(warren: Warren, facts: Facts) -> None:
    ada_id = warren.peer_id("ada")
    rights = ["--allow-forward", f"7000 from {ada_id}", "--operator", ada_id]
    _, bob = pair(warren, ada=["--metrics", f"127.0.0.1:{METRICS}", "--fleet", warren.peer_id("bob")], bob=rights)
    server = socket.create_server(("127.0.0.1", 7000))
    server.settimeout(PATIENCE)

    def carries(client: socket.socket) -> str:
        with client, server.accept()[0] as far:
            far.sendall(b"bytes arrive\n")
            return client.makefile().readline().strip()

    facts.note("upgrade open(peer service)", carries(upgrade(facts, "ada", "open", peer=bob.id, service="7000")))
    upgrade(facts, "ada", "open", "without the right", peer=bob.id, service="7001").close()
    with upgrade(facts, "ada", "forward", peer=bob.id, service="7000", listen="7002"):
        facts.note("upgrade forward(peer service listen)", carries(connect(7002)))
    upgrade(facts, "bob", "serve", service="idle", **{"from": [ada_id]}).close()
    upgrade(facts, "ada", "resolve", peer="bob").close()
    for kind in "fleet", "members":
        upgrade(facts, "ada", kind).close()

    warren.spawn("forward", "--control", "ada.sock", "7003", f"{bob.id}:7000", stdout=subprocess.DEVNULL)
    facts.note("forward PORT PEER:PORT", carries(connect(7003)))
    script = 'read -r word && echo "$word $WARREN_PEER"'
    serve = ["serve", "--control", "bob.sock", "echo", "--from", ada_id, "--", "sh", "-c", script]
    warren.spawn(*serve, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    ask = ["ask", "--control", "ada.sock", bob.id, "echo"]
    response = until("a response", lambda: warren.run(*ask, given="hello\n").stdout)
    facts.note("output of ask", response.strip().replace(ada_id, "PEER"))
    facts.note("exit after ask, if the command fails", warren.run(*ask).returncode)

    ctl = ["ctl", "--control", "ada.sock", "--json", "--timeout", str(PATIENCE - 10)]
    for whom in ["--peer", "bob"], ["--all"]:
        done = warren.run(*ctl, *whom, "rooms")
        facts.note(f"exit after ctl {whom[0]}", done.returncode)
        for line in done.stdout.splitlines():
            facts.fields(f"ctl --json {whom[0]} rooms", json.loads(line))
    status, targets = request(METRICS, "/fleet")
    facts.note("metrics GET /fleet", status)
    facts.fields("metrics GET /fleet", {"targets": json.loads(targets)})
    facts.note("metrics GET /fleet/PEER", request(METRICS, f"/fleet/{bob.id}")[0])
