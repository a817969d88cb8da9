#!/usr/bin/env python3
"""Lets two warrens chat: chat.py tcp|quic COMMAND... -- COMMAND...

Each command line starts a warren (an emulator may stand before it). The second dials the first over
127.0.0.1; then each sends a few lines to the room, and at the end each must have shown every line of the
other exactly once, with the right author. Exit code 0: so it was. Waits for events, never for time to pass;
ends what it started, and nothing else.
"""

import contextlib
import functools
import sys
import time
from collections.abc import Iterator
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tests/system"))
from pylab import script
from pylab.checks import expect, until
from pylab.machines import kill
from pylab.nodes import QUIET, Node
from pylab.spaces import Network

# Seconds for everything: an emulated 24KEc on a busy two-core machine needs about ten of them.
PATIENCE = 120
# Lines each way: more than one, since the first also finds out whether the mesh stands.
LINES = 3
ROOM = "smoke"
# By the name of the transport: where to listen, and the option that leaves the other one out.
TRANSPORTS = {
    "tcp": ("/ip4/127.0.0.1/tcp/0", "--tcp-only"),
    "quic": ("/ip4/127.0.0.1/udp/0/quic-v1", "--quic-only"),
}


@contextlib.contextmanager
def running(name: str, command: list[str], *options: str) -> Iterator[Node]:
    with script.results_folder() as folder:
        words = [*command, "run", *QUIET, "--json", "--room", ROOM, "--nick", name, "--state-dir", f"{folder}/state"]
        node = Node(name, functools.partial(Network().popen, *words, *options), folder / "log")
        try:
            yield node
        finally:
            kill(node.process)


def end(node: Node) -> None:
    """Ends the program as a user would, and reads all that it has printed."""
    node.tell("quit")
    until(f"{node.name} ends", lambda: node.has_ended and node.process.poll() is not None)
    expect(node.process.returncode == 0 and not node.garbage, f"{node.name} ended badly; {node.last_words()}")


def chat(transport: str, first: list[str], second: list[str]) -> None:
    options, begin = ["--listen", *TRANSPORTS[transport]], time.monotonic()
    with (
        running("native", first, *options) as native,
        running("cross", second, *options, "--bootstrap", native.event("listening")["addr"]) as cross,
    ):
        pairs = [(native, cross), (cross, native)]
        for reader, author in pairs:
            reader.event("member_joined", room=ROOM, peerId=author.id)
        for line in range(1, LINES + 1):
            for reader, author in pairs:
                text = f"{author.name} says {line}"
                # No event reports when the mesh has a peer.
                author.insist("send", ["no_peers"], room=ROOM, text=text)
                reader.event("message", room=ROOM, peerId=author.id, text=text)
        for reader, author in pairs:
            end(reader)
            # The waits have taken each line once.
            more = reader.find("message", peerId=author.id)
            expect(not more, f"{reader.name} showed more than each line of {author.name} once: {more}")
    seconds = time.monotonic() - begin
    expect(seconds <= PATIENCE, f"the chat took {seconds:.0f} s")
    print(f"chat over {transport}: {LINES} messages each way, each shown once, {seconds:.1f} s")


def main() -> None:
    words = sys.argv[1:]
    if "--" not in words[2:-1] or words[0] not in TRANSPORTS:
        sys.exit("usage: chat.py tcp|quic COMMAND... -- COMMAND...")
    middle = words.index("--")
    chat(words[0], words[1:middle], words[middle + 1 :])


if __name__ == "__main__":
    script.run(main, PATIENCE)
