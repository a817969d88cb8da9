#!/usr/bin/env python3
"""Checks that a warren holds the page for browsers and serves it as /peer, with its own address.

serves_page.py WARREN PEER_HTML
"""

import http.client
import os
import re
import sys
import tempfile
import time
from pathlib import Path

from chat import PATIENCE, Fault, Warren, is_event


def port_of_page(node: Warren) -> int:
    """The port that the node names in its log."""
    while time.monotonic() < node.deadline and node.process.poll() is None:
        # By offset, because the node writes at the file's position.
        if url := re.search(rb"http://127\.0\.0\.1:(\d+)/", os.pread(node.log.fileno(), 1 << 16, 0)):
            return int(url[1])
        time.sleep(0.1)
    raise Fault(f"the node names no URL; {node.last_words()}")


def check(warren: Path, expected: bytes) -> None:
    if expected not in warren.read_bytes():
        raise Fault(f"'{warren}' does not hold the page")
    arguments = ["--listen", "/ip4/127.0.0.1/tcp/0", "--tcp-only", "--web", "127.0.0.1:0"]
    with tempfile.TemporaryDirectory(prefix="warren-page-") as state:
        node = Warren("installed", [str(warren)], arguments, state, time.monotonic() + PATIENCE)
        try:
            node.wait("it listened", is_event("listening"))
            peer_id = node.wait("it started", is_event("started"))["peerId"]
            connection = http.client.HTTPConnection("127.0.0.1", port_of_page(node), timeout=PATIENCE)
            connection.request("GET", "/peer")
            response = connection.getresponse()
            served = response.read()
        finally:
            node.end()
    before, _, after = expected.partition(b"<!--config-->")
    if response.status != 200 or not served.startswith(before) or not served.endswith(after):
        raise Fault(f"/peer is not the page, but {response.status} {served[:200]!r}")
    if f"/ws/p2p/{peer_id}".encode() not in served:
        raise Fault("/peer lacks the node's address")
    print(f"/peer: the page with the node's address, {len(served)} bytes")


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit("usage: serves_page.py WARREN PEER_HTML")
    os.environ.pop("WARREN_PAGE", None)
    try:
        check(Path(sys.argv[1]).resolve(), Path(sys.argv[2]).read_bytes())
    except (Fault, OSError) as fault:
        sys.exit(f"serves_page.py: {fault}")
