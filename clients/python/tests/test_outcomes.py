"""A message whose `publish` raises `RefusedError` or `NodeUnavailableError` was not sent."""

import json
import socket
import tempfile
import threading
import unittest
from contextlib import suppress
from pathlib import Path

from nodes import PATIENCE, Node

import warren

OK = {"event": "ok", "peerId": "ada"}


class Outcomes(unittest.TestCase):
    def stand_in(self, answer):
        """Return the path of a control socket that passes each command to the function `answer`."""
        directory = tempfile.TemporaryDirectory(prefix="warren-")
        self.addCleanup(directory.cleanup)
        listener = socket.socket(socket.AF_UNIX)
        self.addCleanup(listener.close)
        path = Path(directory.name) / "control"
        listener.bind(str(path))
        listener.listen()

        def serve(connection):
            # The client may close before it has read all.
            with suppress(ConnectionError), connection, connection.makefile("rb") as lines:
                for command in map(json.loads, lines):
                    connection.sendall(json.dumps({**answer(command), "cmd": command["cmd"]}).encode() + b"\n")

        def accept():
            # The listener is closed after the test.
            with suppress(OSError):
                while True:
                    threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()
        return path

    def test_a_node_that_would_ignore_the_pattern_is_refused(self):
        with warren.connect(self.stand_in(lambda command: OK)) as client:
            self.assertRaisesRegex(warren.WarrenError, "restart the node", client.subscribe, "den/a")

    def test_a_message_that_is_not_stored_is_not_refused(self):
        node = Node(self, "ada", "--room", "den", "--history", "/dev/null/history", history=False)
        client = node.connect()
        subscription = client.subscribe("den/#")
        self.assertRaisesRegex(warren.OutcomeUnknownError, "was sent", client.publish, "den/a", b"1", queue=True)
        self.assertEqual(subscription.next_msg(timeout=PATIENCE).data, b"1")

    def test_only_a_message_that_a_stopping_node_has_not_sent_is_repeated(self):
        answers = [{"event": "error", "error": "ended", "message": "", **more} for more in ({"unsent": True}, {})]
        path = self.stand_in(lambda command: answers.pop(0) if command["cmd"] == "send" else OK)
        with warren.connect(path) as client:
            self.assertRaises(warren.OutcomeUnknownError, client.publish, "den/a", b"1")
        self.assertEqual(answers, [])
