"""A message whose `publish` raises `RefusedError` or `NodeUnavailableError` was not sent."""

import unittest

from nodes import PATIENCE, Node
from stand_in import OK, stand_in

import warren


class Outcomes(unittest.TestCase):
    def test_a_node_before_the_previous_release_is_refused(self):
        for stated in [{}, {"version": "0.6.9"}, {"version": "unknown"}]:
            path = stand_in(self, lambda command, stated=stated: {"event": "ok", "peerId": "ada", **stated})
            self.assertRaisesRegex(warren.RefusedError, "restart the node", warren.connect, path)
        for version in ["0.7.0", "0.10.0", "1.0.0-rc.1"]:
            with warren.connect(stand_in(self, lambda command, version=version: {**OK, "version": version})) as client:
                self.assertEqual(client.peer_id, "ada")

    def test_a_message_that_is_not_stored_is_not_refused(self):
        node = Node(self, "ada", "--room", "den", "--history", "/dev/null/history", history=False)
        client = node.connect()
        subscription = client.subscribe("den/#")
        self.assertRaisesRegex(warren.OutcomeUnknownError, "was sent", client.publish, "den/a", b"1", queue=True)
        self.assertEqual(subscription.next_msg(timeout=PATIENCE).data, b"1")

    def test_only_a_message_that_a_stopping_node_has_not_sent_is_repeated(self):
        answers = [{"event": "error", "error": "ended", "message": "", **more} for more in ({"unsent": True}, {})]
        path = stand_in(self, lambda command: answers.pop(0) if command["cmd"] == "send" else OK)
        with warren.connect(path) as client:
            self.assertRaises(warren.OutcomeUnknownError, client.publish, "den/a", b"1")
        self.assertEqual(answers, [])
