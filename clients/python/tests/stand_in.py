"""A stand-in for a node, for answers that a real one gives only by chance."""

import json
import socket
import tempfile
import threading
from contextlib import suppress
from pathlib import Path

OK = {"event": "ok", "peerId": "ada", "version": "0.7.0"}


def stand_in(test, answer):
    """Return the path of a control socket that passes each command to the function `answer`.

    If that raises `ConnectionError`, the connection closes.
    """
    directory = tempfile.TemporaryDirectory(prefix="warren-")
    test.addCleanup(directory.cleanup)
    listener = socket.socket(socket.AF_UNIX)
    test.addCleanup(listener.close)
    path = Path(directory.name) / "control"
    listener.bind(str(path))
    listener.listen()

    def serve(connection):
        # The client may close before it has read all.
        with suppress(ConnectionError), connection, connection.makefile("rb") as lines:
            for command in map(json.loads, lines):
                event = {**answer(command), "cmd": command.get("cmd", "upgrade")}
                connection.sendall(json.dumps(event).encode() + b"\n")

    def accept():
        # The listener is closed after the test.
        with suppress(OSError):
            while True:
                threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    return path
