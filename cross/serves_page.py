#!/usr/bin/env python3
"""Checks that a warren holds the page for browsers and serves it as /peer, with its own address.

serves_page.py WARREN PEER_HTML
"""

import http.client
import os
import re
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tests/system"))
from chat import PATIENCE, running
from pylab import script
from pylab.checks import Failed, until


def check(warren: Path, expected: bytes) -> None:
    if expected not in warren.read_bytes():
        raise Failed(f"'{warren}' does not hold the page")
    arguments = ["--listen", "/ip4/127.0.0.1/tcp/0", "--tcp-only", "--web", "127.0.0.1:0"]
    with running("installed", [str(warren)], *arguments) as node:
        node.event("listening")
        url = until("the node names a URL", lambda: re.search(r"http://127\.0\.0\.1:(\d+)/", node.log.read_text()))
        connection = http.client.HTTPConnection("127.0.0.1", int(url[1]), timeout=PATIENCE)
        connection.request("GET", "/peer")
        response = connection.getresponse()
        served = response.read()
    before, _, after = expected.partition(b"<!--config-->")
    if response.status != 200 or not served.startswith(before) or not served.endswith(after):
        raise Failed(f"/peer is not the page, but {response.status} {served[:200]!r}")
    if f"/ws/p2p/{node.id}".encode() not in served:
        raise Failed("/peer lacks the node's address")
    print(f"/peer: the page with the node's address, {len(served)} bytes")


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit("usage: serves_page.py WARREN PEER_HTML")
    os.environ.pop("WARREN_PAGE", None)
    script.run(lambda: check(Path(sys.argv[1]).resolve(), Path(sys.argv[2]).read_bytes()), PATIENCE)
