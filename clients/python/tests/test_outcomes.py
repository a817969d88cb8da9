"""A message whose `publish` raises `RefusedError` or `NodeUnavailableError` was not sent."""

import json
import socket
import tempfile
import threading
import unittest
from pathlib import Path

from nodes import PATIENCE, Node

import warren


class Outcomes(unittest.TestCase):
    def test_a_message_that_is_not_stored_is_not_refused(self):
        node = Node(self, "ada", "--room", "den", "--history", "/dev/null/history", history=False)
        client = node.connect()
        subscription = client.subscribe("den/#")
        self.assertRaisesRegex(warren.OutcomeUnknownError, "was sent", client.publish, "den/a", b"1", queue=True)
        self.assertEqual(subscription.next_msg(timeout=PATIENCE).data, b"1")

    def test_only_a_message_that_a_stopping_node_has_not_sent_is_repeated(self):
        answers = [{"event": "error", "error": "ended", "message": "", **more} for more in ({"unsent": True}, {})]
        directory = tempfile.TemporaryDirectory(prefix="warren-")
        self.addCleanup(directory.cleanup)
        listener = socket.socket(socket.AF_UNIX)
        self.addCleanup(listener.close)
        path = Path(directory.name) / "control"
        listener.bind(str(path))
        listener.listen()

        def serve():
            while answers:
                with listener.accept()[0] as connection, connection.makefile("rb") as lines:
                    for command in map(json.loads, lines):
                        answer = answers.pop(0) if command["cmd"] == "send" else {"event": "ok", "peerId": "ada"}
                        connection.sendall(json.dumps({**answer, "cmd": command["cmd"]}).encode() + b"\n")

        threading.Thread(target=serve, daemon=True).start()
        with warren.connect(path) as client:
            self.assertRaises(warren.OutcomeUnknownError, client.publish, "den/a", b"1")
        self.assertEqual(answers, [])
