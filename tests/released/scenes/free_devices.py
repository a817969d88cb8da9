"""Requests to any free device: `warren ask --any`, and the upgrade `any`."""

import json
import socket
import subprocess
from collections.abc import Iterator

from facts import Facts
from pylab.checks import until
from pylab.nodes import Json, control_socket
from sandbox import PATIENCE, Warren
from scenes.jobs import add_member, await_device, start_caller


class Search:
    """A connection to ada's control socket that has sent the upgrade `any`."""

    def __init__(self, **fields: object) -> None:
        self.socket = control_socket("ada.sock")
        self.socket.sendall(json.dumps({"upgrade": "any", **fields}).encode() + b"\n")

    def answers(self) -> Iterator[Json]:
        # The file is unbuffered, so that it does not read the byte that carries the call's socket.
        for line in self.socket.makefile("rb", 0):
            event = json.loads(line)
            if event.get("cmd") == "upgrade":
                yield event

    def result(self) -> Json:
        """Returns the answer that ends the search."""
        return next(answer for answer in self.answers() if "waiting" not in answer)

    def call(self, request: bytes) -> str:
        """Sends a request to the device that the search has found, and returns the framed response."""
        self.socket.sendall(b"\n")
        _, descriptors, _, _ = socket.recv_fds(self.socket, 1, 1)
        with socket.socket(fileno=descriptors[0]) as call:
            call.settimeout(PATIENCE)
            call.sendall(b"%d\n%b" % (len(request), request))
            response = call.makefile("rb")
            length = int(response.readline())
            return f"{length} {response.read(length).decode()}"


def any_device(warren: Warren, facts: Facts) -> None:
    ada = start_caller(warren)
    pi = add_member(warren, ada, "pi", "--tag", "camera")
    until("the tag", lambda: "camera" in await_device(ada, pi).get("tags", []))
    serve = ["serve", "--control", "pi.sock", "upper", "--from", "room family", "--jobs", "1", "--", "tr", "a-z", "A-Z"]
    warren.spawn(*serve, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    ask = ["ask", "--control", "ada.sock"]
    until("the service", lambda: warren.run(*ask, pi.id, "upper").returncode == 0)

    for options in "upper", "upper --tag camera --room family", "upper --tag missing", "nothing":
        # A request waits until its timeout for a device that fits.
        timeout = "3" if options.endswith(("missing", "nothing")) else "60"
        done = warren.run(*ask, "--any", "--timeout", timeout, *options.split(), given="hello")
        facts.note(f"exit after ask --any {options}", done.returncode)
        facts.note(f"output of ask --any {options}", *done.stdout.splitlines())
    facts.fields("ask --any --json", json.loads(warren.run(*ask, "--any", "--json", "upper", given="hello").stdout))

    # The first search holds the only worker, so the second one has to wait.
    first = Search(service="upper")
    facts.note("name in the answer to upgrade any", facts.fields("upgrade any(service)", first.result())["name"])
    second = Search(service="upper", room="family", tags=["camera"])
    facts.fields("upgrade any(service room tags) while no device is free", next(second.answers()))
    facts.note("upgrade any(service)", first.call(b"first"))
    facts.fields("upgrade any(service room tags)", second.result())
    facts.note("upgrade any(service room tags)", second.call(b"second"))
    facts.fields("upgrade any(service) that nobody serves", Search(service="nothing").result())
    facts.fields("upgrade any() without a service", Search().result())
