"""Requests in programs: the upgrades `request` and `answer`, and how `warren serve` ends."""

import json
import socket
import subprocess
from pathlib import Path

from facts import Facts
from pylab.checks import until
from pylab.nodes import Json
from sandbox import PATIENCE, Warren, pair
from scenes.free_devices import Search
from scenes.jobs import add_member, await_device, start_caller
from scenes.tunnels import upgrade


class Caller:
    """A connection to ada's control socket after the upgrade `request`."""

    def __init__(self, facts: Facts) -> None:
        self.socket = upgrade(facts, "ada", "request")
        self.input = self.socket.makefile("rb")

    def send(self, payload: bytes, **fields: object) -> None:
        self.socket.sendall(json.dumps({"length": len(payload), **fields}).encode() + b"\n" + payload)

    def event(self) -> Json:
        return json.loads(self.input.readline())

    def note_response(self, facts: Facts, subject: str) -> None:
        answer = facts.fields(subject, self.event())
        facts.note(subject, self.input.read(answer["length"]).decode())


class Lane:
    """The socket on which a worker gets its requests, after the upgrade `answer` on `server`."""

    def __init__(self, server: socket.socket) -> None:
        _, descriptors, _, _ = socket.recv_fds(server, 1, 1)
        self.socket = socket.socket(fileno=descriptors[0])
        self.socket.settimeout(PATIENCE)
        self.input = self.socket.makefile("rb")

    def request(self) -> str:
        """Returns the next request, after its first line."""
        caller, length = self.input.readline().decode().split()
        return f"{caller} {length} {self.input.read(int(length)).decode()}"

    def close(self) -> None:
        self.input.close()
        self.socket.close()


def requests(warren: Warren, facts: Facts) -> None:
    ada = start_caller(warren)
    pi = add_member(warren, ada, "pi", "--tag", "camera")
    until("the tag", lambda: "camera" in await_device(ada, pi).get("tags", []))
    server = upgrade(facts, "pi", "answer", service="upper", **{"from": [ada.id]})
    server.sendall(b"\n")
    caller = Caller(facts)

    caller.send(b"first", service="upper", peer=pi.id)
    lane = Lane(server)
    facts.note("request on a lane", lane.request().replace(ada.id, "PEER"))
    lane.socket.sendall(b"5\nFIRST")
    caller.note_response(facts, "request(service peer)")

    caller.send(b"second", service="upper", room="family", tags=["camera"], progress=True, **{"except": [ada.id]})
    facts.fields("event chosen", caller.event())
    lane.request()
    lane.socket.sendall(b"6\nSECOND")
    caller.note_response(facts, "request(service room tags progress except)")

    caller.send(b"third", service="upper", peer=pi.id)
    lane.request()
    lane.socket.sendall(b"error no such thing\n")
    error = facts.fields("request(service peer) that fails", caller.event())
    facts.note("text of a request that fails", error["text"])

    caller.send(b"fourth", service="upper", peer=pi.id)
    lane.request()
    lane.close()
    facts.fields("request(service peer) whose worker ends", caller.event())

    caller.send(b"", service="nothing", peer=pi.id, timeoutMs=PATIENCE * 1000)
    facts.fields("request(service peer timeoutMs) that is not served", caller.event())
    caller.send(b"", peer=pi.id)
    facts.fields("request(peer) without a service", caller.event())
    facts.note("the node closes a connection after an invalid request", caller.input.read() == b"")
    search = Search(service="upper", waitMs=100, **{"except": [pi.id]})
    facts.fields("upgrade any(service waitMs except) that leaves no device", search.result())


def workers(warren: Warren, facts: Facts) -> None:
    """The command waits for a file, so each request runs for as long as the scene wants."""
    ada, bob = pair(warren)
    script = 'read -r word; touch "$word.running"; until [ -e "$word.done" ]; do sleep 0.05; done; [ "$word" != bad ]'
    serve = ["serve", "--control", "bob.sock", "work", "--from", ada.id, "--", "sh", "-c", script]
    server = warren.spawn(*serve, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    ask = ["ask", "--control", "ada.sock", "--json", bob.id]
    for word in "good", "bad":
        Path(f"{word}.done").touch()
    until("the service", lambda: warren.run(*ask, "work", given="good\n").returncode == 0)
    for case, service in ("the command fails", "work"), ("nobody serves the name", "nothing"):
        facts.fields(f"ask --json, if {case}", json.loads(warren.run(*ask, service, given="bad\n").stdout))

    # On a busy machine, the time can end before the request is sent. That is another error.
    def late_request() -> Json | None:
        caller = Caller(facts)
        caller.send(b"late\n", service="work", peer=bob.id, timeoutMs=500)
        error = caller.event()
        return error if error["error"] != "tunnel" else None

    facts.fields("request(service peer timeoutMs) that takes too long", until("a timeout", late_request))

    caller = Caller(facts)
    caller.send(b"last\n", service="work", peer=bob.id)
    until("the last request", Path("last.running").exists)
    server.terminate()
    for word in "late", "last":
        Path(f"{word}.done").touch()
    facts.note("request that runs when serve gets SIGTERM", caller.event()["event"])
    facts.note("exit after serve and SIGTERM", server.wait(PATIENCE))
