"""Finding the node, and the errors for wrong calls."""

import os
import resource
import unittest
from unittest import mock

from nodes import Node

import warren
from warren._core import protocol


def setUpModule():
    # The node must reach its limit of clients before it or this process runs out of files.
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))


class Errors(unittest.TestCase):
    def setUp(self):
        self.node = Node(self, "ada", "--room", "den", history=False)
        self.client = self.node.connect()

    def test_the_socket_is_found_through_the_environment(self):
        for variables in ({"WARREN_CONTROL": str(self.node.control)}, {"XDG_RUNTIME_DIR": str(self.node.home)}):
            with mock.patch.dict(os.environ, variables, clear=True), warren.connect() as client:
                self.assertEqual(client.peer_id, self.node.peer_id)

    def test_a_missing_node_is_named(self):
        self.assertRaisesRegex(
            warren.NodeUnavailableError, "nowhere.*warren up", warren.connect, self.node.home / "nowhere"
        )

    def test_invalid_arguments(self):
        for subject in ("den", "den/", "/a", "den/+", "den/" + "a" * 300, "den/" + "a" * 200_000):
            with self.subTest(subject[:10]):
                self.assertRaises(warren.InvalidArgumentError, self.client.publish, subject, queue=True)
        for pattern in ("den/a+", "den/#/a", "+/temp", "#"):
            self.assertRaises(warren.InvalidArgumentError, self.client.subscribe, pattern)
        self.assertRaisesRegex(ValueError, "'den/#'", self.client.subscribe, "den")
        self.assertRaises(warren.InvalidArgumentError, self.client.subscribe, "den/#", cursor="milk")
        self.assertRaises(warren.InvalidArgumentError, self.client.serve, "echo", bytes, allow=[])
        self.client.publish("den/still/usable", queue=True)

    def test_wrong_types_are_explained(self):
        async def callback(message):
            pass

        self.assertRaisesRegex(TypeError, "bytes, not int", self.client.publish, "den/a", 21)
        self.assertRaisesRegex(TypeError, "bytes, not str", self.client.request, "pi", "echo", "text")
        self.assertRaisesRegex(TypeError, "since='1h'", self.client.subscribe, "den/a", since="1h")
        self.assertRaisesRegex(TypeError, "warren.aio", self.client.subscribe, "den/a", callback)

    def test_an_asterisk_gets_a_hint(self):
        with self.assertLogs("warren", "WARNING") as logged:
            self.client.subscribe("den/*/temp").close()
        self.assertIn("use '+'", logged.output[0])

    def test_refusals_have_their_own_types(self):
        for data in (b"", bytes(100_000)):
            self.assertRaisesRegex(warren.NoReceiversError, "queue=True", self.client.publish, "den/a", data, wait=0)
        self.assertRaises(warren.PayloadTooLargeError, self.client.publish, "den/a", bytes(16 * 1024 * 1024 + 1))
        self.assertRaises(warren.NotInRoomError, self.client.members, "attic")
        self.assertRaises(warren.NotInRoomError, self.client.retained, "attic/#")
        self.assertRaises(warren.NoQueueError, self.client.publish, "attic/a", queue=True)

    def test_private_only_refuses_a_public_room(self):
        client = self.node.connect(private_only=True)
        self.assertRaisesRegex(warren.RefusedError, "private", client.publish, "den/a", queue=True)
        self.assertRaisesRegex(warren.RefusedError, "private", client.subscribe, "den/#")

    def test_a_mistyped_name_is_refused_beside_a_private_room(self):
        self.node.call(cmd="invite", room="family", role="member")
        self.assertRaisesRegex(warren.RefusedError, "room 'family'", self.client.publish, "famly/alarm", b"4711")
        self.assertRaisesRegex(warren.RefusedError, "room 'family'", self.client.subscribe, "Family/#")
        self.client.publish("den/a", queue=True)

    def test_a_client_past_the_limit_is_refused(self):
        client = Node(self, "router", "--room", "den", history=False, memory_limit=24 << 20).connect()
        for number in range(8):
            client.subscribe(f"den/{number}")
        self.assertRaisesRegex(warren.TooManyClientsError, "memory budget", client.subscribe, "den/ninth")

    def test_a_gap_may_have_no_sender(self):
        gap = protocol.gap_from({"event": "gap", "room": "den", "count": 3, "unordered": True})
        self.assertEqual(str(gap), "missed 3 message(s) of unknown senders in 'den'")
