"""Cursors, restarts of the node, and gaps."""

import queue
import shutil
import signal
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from nodes import PATIENCE, Node, TwoNodes, eventually, numbers, payloads

import warren
from warren._core import limits
from warren._core.cursor import Cursor, merge


def publish_all(client, sent, **options):
    for data in sent:
        client.publish("den/n", data, **options)
        client.publish("den/other", data, **options)


class Restarts(TwoNodes):
    def test_a_subscription_resumes_without_loss_or_duplicates(self):
        publisher = self.ada.connect()
        subscription = self.pi.connect().subscribe("den/n")
        for how in (signal.SIGTERM, signal.SIGKILL):
            with self.subTest(how):
                publish_all(publisher, numbers(0, 10), confirm=True)
                received = payloads(subscription, 5)
                self.pi.stop(how)
                publish_all(publisher, numbers(10, 20), queue=True)
                self.pi.start()
                publish_all(publisher, numbers(20, 30))
                self.assertEqual(received + payloads(subscription, 25), numbers(0, 30))

    def test_a_cursor_resumes_across_restarts_of_the_sender(self):
        publisher = self.ada.connect()
        with self.pi.connect().subscribe("den/n") as subscription:
            publish_all(publisher, numbers(0, 5))
            self.ada.restart()
            publish_all(publisher, numbers(5, 10))
            self.assertEqual(payloads(subscription, 7), numbers(0, 7))
        resumed = self.pi.connect().subscribe("den/n", cursor=subscription.cursor)
        self.assertEqual(payloads(resumed, 3), numbers(7, 10))

    def test_a_watch_reports_what_changed_during_a_restart(self):
        watch = self.ada.connect().watch_members("den")
        joined = watch.next_change(PATIENCE)
        self.ada.stop(signal.SIGKILL)
        self.pi.stop()
        self.ada.start()
        self.assertEqual(watch.next_change(PATIENCE), warren.MemberChange("left", joined.member))


class OnOneNode(unittest.TestCase):
    def test_publishing_waits_for_a_node_that_restarts(self):
        node = Node(self, "ada", "--room", "den")
        client = node.connect()
        received = queue.Queue()
        client.subscribe("den/n", received.put)
        node.stop()
        self.assertRaises(warren.NodeUnavailableError, client.publish, "den/n", b"refused", wait=0)
        with ThreadPoolExecutor() as pool:
            publishing = pool.submit(client.publish, "den/n", b"1")
            node.start()
            self.assertEqual(received.get(timeout=PATIENCE).id, publishing.result(PATIENCE))

    def test_a_publish_without_an_answer_is_reported_and_not_repeated(self):
        node = Node(self, "ada", "--room", "den")
        client = node.connect()
        subscription = client.subscribe("den/n")
        client.publish("den/n", b"before")
        node.freeze()
        with mock.patch.object(limits, "ANSWER_TIMEOUT", 0.1):
            self.assertRaises(warren.OutcomeUnknownError, client.publish, "den/n", b"unknown")
        node.restart(signal.SIGKILL)
        client.publish("den/n", b"after", queue=True)
        self.assertEqual(payloads(subscription, 2), [b"before", b"after"])

    def test_a_crash_during_a_publish_is_reported(self):
        node = Node(self, "ada", "--room", "den")
        client = node.connect()
        client.publish("den/n", queue=True)
        node.freeze()
        channel = client._core.commands._current
        read_answer = channel.read_answer

        def crash_and_read(deadline):
            node.restart(signal.SIGKILL)
            return read_answer(deadline)

        with mock.patch.object(channel, "read_answer", crash_and_read):
            self.assertRaises(warren.OutcomeUnknownError, client.publish, "den/n", queue=True)

    def test_retained_messages_are_not_repeated_after_a_restart(self):
        node = Node(self, "ada", "--room", "den")
        client = node.connect()
        # Together they exceed the buffers between the node and the subscription.
        for number in range(100):
            client.publish(f"den/{number}", (b"%d" % number).ljust(10_000), retain=True)
        subscription = client.subscribe("den/#", retained=True)
        received = payloads(subscription, 3)
        node.restart(signal.SIGKILL)
        client.publish("den/live", b"100", queue=True)
        received += payloads(subscription, 98)
        self.assertEqual(sorted(map(int, received)), list(range(101)))

    def test_the_cursor_passes_messages_that_the_pattern_skips(self):
        client = Node(self, "ada", "--room", "den", history=False).connect()
        subscription = client.subscribe("den/n")
        start = subscription.cursor
        client.publish("den/other")

        def has_advanced():
            self.assertRaises(warren.TimeoutError, subscription.next_msg, 0)
            return subscription.cursor != start

        eventually(has_advanced)
        client.publish("den/n", b"1")
        self.assertEqual(payloads(client.subscribe("den/#", cursor=subscription.cursor), 1), [b"1"])

    def test_only_the_positions_of_a_cursor_count_towards_its_merging(self):
        start = "a" * (limits.CURSOR_POSITIONS_CHARS + 1)
        position = "b" * (limits.CURSOR_POSITIONS_CHARS - 1)
        cursor = Cursor(start)
        cursor.advance(position)
        self.assertFalse(cursor.needs_merging)
        cursor.advance("c")
        self.assertTrue(cursor.needs_merging)
        self.assertEqual(str(cursor).split(" "), [start, position, "c"])

    def test_merging_a_long_cursor_loses_and_repeats_nothing(self):
        client = Node(self, "ada", "--room", "den", history=False).connect()
        subscription = client.subscribe("den/n")
        publish_all(client, numbers(0, 50))
        with mock.patch.object(limits, "CURSOR_POSITIONS_CHARS", 100):
            self.assertEqual(payloads(subscription, 50), numbers(0, 50))

    def test_a_cursor_stays_short_and_exact_with_and_without_a_second_connection(self):
        client = Node(self, "ada", "--room", "den", history=False).connect()
        for refusal in (None, warren.TooManyClientsError("full")):
            with self.subTest(refusal), mock.patch("warren._core.subscription.merge", side_effect=refusal or merge):
                subscription = client.subscribe("den/n")
                client.publish_many(("den/n", data) for data in numbers(0, 2000))
                self.assertEqual(payloads(subscription, 1500), numbers(0, 1500))
                self.assertLess(len(subscription.cursor), limits.CURSOR_POSITIONS_CHARS + 1000)
                resumed = client.subscribe("den/n", cursor=subscription.cursor)
                self.assertEqual(payloads(resumed, 500), numbers(1500, 2000))

    def test_positions_are_opaque(self):
        cursor = Cursor("start")
        for position in ("a", "b c", "a"):
            cursor.advance(position)
        self.assertEqual(str(cursor), "start a b c a")

    def test_a_forgotten_private_room_is_not_replaced_by_a_public_one(self):
        node = Node(self, "ada")
        node.call(cmd="invite", room="den", role="member")
        client = node.connect()
        client.publish("den/secret", b"1", queue=True)
        node.stop()
        shutil.rmtree(node.home)
        node.home.mkdir()
        node.start()
        self.assertRaisesRegex(warren.RefusedError, "private", client.publish, "den/secret", b"2", retain=True)
        self.assertNotIn("den", node.call(cmd="whoami")["rooms"])


class Gaps(unittest.TestCase):
    COUNT = 150

    def setUp(self):
        """Publish more than the node can keep, after taking a cursor."""
        self.node = Node(self, "ada", "--room", "den", "--keep-bytes", "512K", history=False)
        self.client = self.node.connect()
        with self.client.subscribe("den/n") as subscription:
            self.cursor = subscription.cursor
            for number in range(self.COUNT):
                self.client.publish("den/n", (b"%d" % number).ljust(10_000))

    def test_reading_raises_a_gap_and_then_continues(self):
        subscription = self.client.subscribe("den/n", cursor=self.cursor)
        with self.assertRaises(warren.GapError) as raised:
            subscription.next_msg(PATIENCE)
        gap = raised.exception.gap
        self.assertEqual((gap.room, gap.sender), ("den", self.node.peer_id))
        rest = payloads(subscription, self.COUNT - gap.count)
        self.assertEqual(list(map(int, rest)), list(range(gap.count, self.COUNT)))

    def test_on_gap_replaces_the_error(self):
        gaps = []
        message = self.client.subscribe("den/n", cursor=self.cursor, on_gap=gaps.append).next_msg(PATIENCE)
        self.assertEqual([gap.count for gap in gaps], [int(message.data)])

    def test_a_gap_is_logged_if_there_is_only_a_callback(self):
        received = []
        with self.assertLogs("warren", "WARNING") as logs:
            self.client.subscribe("den/n", received.append, cursor=self.cursor)
            eventually(lambda: received)
        self.assertIn(f"missed {int(received[0].data)} message(s)", logs.output[0])

    def test_a_large_payload_that_is_gone_is_a_gap(self):
        subscription = self.client.subscribe("den/large")
        for number in range(5):
            self.client.publish("den/large", bytes([number]) * 200_000)
        with self.assertRaises(warren.GapError) as raised:
            # The node first waits 20 s for a member that has the payload.
            subscription.next_msg(20 + PATIENCE)
        self.assertEqual(raised.exception.gap.count, 1)
        self.assertIn("large", raised.exception.gap.reason)
