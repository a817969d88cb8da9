"""A node that has more clients than it can serve."""

import contextlib
import json
import resource

from facts import Facts
from pylab.nodes import control_socket
from sandbox import Node, Warren, at

# A node serves fewer clients than it may open files, so this limit keeps the crowd small.
OPEN_FILES = 512


def too_many_clients(warren: Warren, facts: Facts) -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, OPEN_FILES))
    Node(warren, "ada", "--room", "den", "--listen", at(0))
    # The list keeps the connections open.
    crowd = []
    for _ in range(OPEN_FILES):
        client = control_socket("ada.sock")
        crowd.append(client)
        # The node may already have refused this client. Its error can then still be read.
        with contextlib.suppress(BrokenPipeError):
            client.sendall(b'{"cmd":"follow","room":"den"}\n')
        answer = next(event for event in map(json.loads, client.makefile("rb")) if event["event"] in ("ok", "error"))
        if answer["event"] == "error":
            break
    facts.fields("event error, for a client past the limit", answer)
    facts.note("exit after sub past the limit of clients", warren.run("sub", "--control", "ada.sock", "den").returncode)
