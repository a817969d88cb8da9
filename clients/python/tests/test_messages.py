"""Publishing and subscribing with the blocking API."""

import queue
import random
import time
import tracemalloc
import unittest
from concurrent.futures import ThreadPoolExecutor

from nodes import PATIENCE, Node, TwoNodes, numbers, payloads

import warren


class BetweenNodes(TwoNodes):
    def test_a_message_has_its_metadata(self):
        subscription = self.pi.connect().subscribe("den/#")
        message_id = self.ada.connect().publish("den/küche/temp", b"21.5", confirm=True)
        message = subscription.next_msg(PATIENCE)
        self.assertEqual((message.room, message.subject, message.data), ("den", "küche/temp", b"21.5"))
        self.assertEqual((message.sender, message.nick, message.id), (self.ada.peer_id, "ada", message_id))
        self.assertAlmostEqual(message.time, time.time(), delta=PATIENCE)
        self.assertEqual(message.taken, message.time)
        self.assertFalse(message.retained)

    def test_payloads_of_every_kind_arrive_unchanged_and_in_order(self):
        sizes = [16 * 1024, 16 * 1024 + 1, 64 * 1024, 64 * 1024 + 1, 3_000_000]
        sent = [b"", bytes(range(256)), "a\r\n\0\u2028\x7f😀".encode(), *map(random.randbytes, sizes), b"last"]
        subscription = self.pi.connect().subscribe("den/data")
        client = self.ada.connect()
        for data in sent:
            client.publish("den/data", data)
        self.assertTrue(payloads(subscription, len(sent)) == sent)

    def test_the_command_line_exchanges_messages_with_the_client(self):
        client = self.ada.connect()
        subscription = client.subscribe("den/in")
        large = random.randbytes(100_000)
        self.pi.run("pub", "den/in", input=b"\n".join(numbers(0, 100))).check_returncode()
        self.pi.run("pub", "den/in", "--file", "-", input=large).check_returncode()
        self.assertTrue(payloads(subscription, 101) == [*numbers(0, 100), large])
        client.publish("den/out", large, retain=True, confirm=True)
        self.assertTrue(self.pi.run("sub", "den/out", "--last", "--raw", "-n", "1").stdout == large)

    def test_queued_messages_reach_a_member_that_returns(self):
        subscription = self.pi.connect().subscribe("den/#")
        self.pi.stop()
        self.ada.connect().publish("den/log", b"queued", queue=True, wait=0)
        self.pi.start()
        self.assertEqual(payloads(subscription, 1), [b"queued"])

    def test_members_are_listed_and_watched(self):
        client = self.ada.connect()
        pi = warren.Member(self.pi.peer_id, "pi")
        self.assertEqual(client.members("den"), [pi])
        watch = client.watch_members("den")
        self.assertEqual(next(watch), warren.MemberChange("joined", pi))
        self.pi.stop()
        self.assertEqual(watch.next_change(PATIENCE), warren.MemberChange("left", pi, "goodbye"))
        self.assertEqual(client.members("den"), [])


class OnOneNode(unittest.TestCase):
    def setUp(self):
        self.node = Node(self, "ada", "--room", "den", "--room", "attic", history=False)
        self.client = self.node.connect()

    def test_patterns_select_subjects(self):
        expected = {"a/+": ["a/b", "a/"], "a/#": ["a", "a/b", "a/b/c", "a/"], "+/b": ["a/b", "x/b"], "a": ["a"]}
        subscriptions = {pattern: self.client.subscribe(f"den/{pattern}") for pattern in expected}
        self.client.publish("attic/a/b", queue=True)
        self.node.call(cmd="send", room="den", text="a chat line")
        for subject in ["ab", "a", "a/b", "a/b/c", "x/b", "a/"]:
            self.client.publish(f"den/{subject}")
        for pattern, subjects in expected.items():
            self.assertEqual([subscriptions[pattern].next_msg(PATIENCE).subject for _ in subjects], subjects)
            self.assertRaises(warren.TimeoutError, subscriptions[pattern].next_msg, 0)

    def test_retained_messages_are_read_replaced_and_deleted(self):
        large = random.randbytes(70_000)
        for subject, data in [("b", b"old"), ("b", b"new"), ("a", large), ("gone", b"1"), ("gone", b"")]:
            self.client.publish(f"den/state/{subject}", data, retain=True)
        self.client.publish("den/other", b"1", retain=True)
        self.assertTrue([message.data for message in self.client.retained("den/state/#")] == [large, b"new"])
        subscription = self.client.subscribe("den/state/#", retained=True)
        self.client.publish("den/state/c", b"live")
        self.assertTrue(set(payloads(subscription, 2)) == {large, b"new"})
        self.assertEqual(payloads(subscription, 1), [b"live"])

    def test_a_cursor_resumes_among_the_retained_messages(self):
        values = [b"%d" % number for number in range(4)]
        for value in values:
            self.client.publish(f"den/value/{value.decode()}", value, retain=True, queue=True)
        cursor, received = None, []
        for _ in values:
            with self.client.subscribe("den/value/#", retained=True, cursor=cursor) as subscription:
                received += payloads(subscription, 1)
                cursor = subscription.cursor
        self.client.publish("den/value/0", b"new", retain=True, queue=True)
        with self.client.subscribe("den/value/#", cursor=cursor) as subscription:
            self.assertEqual(received + payloads(subscription, 1), [*values, b"new"])
            cursor = subscription.cursor
        self.client.publish("den/value/1", b"", retain=True, queue=True)
        with self.client.subscribe("den/value/#", cursor=cursor) as subscription:
            self.assertEqual(payloads(subscription, 1), [b""])
            self.assertEqual(subscription.cursor.count("="), 3)

    def test_since_replays_the_history(self):
        self.client.publish("den/log", b"earlier", queue=True)
        self.assertEqual(payloads(self.client.subscribe("den/log", since=time.time() - 60), 1), [b"earlier"])

    def test_a_room_that_the_node_has_not_joined_is_visited(self):
        subscription = self.client.subscribe("cellar/#")
        self.client.publish("cellar/temp", b"4")
        self.assertEqual(payloads(subscription, 1), [b"4"])

    def test_a_callback_outlives_its_exception_and_can_close_the_client(self):
        received = queue.Queue()

        def callback(message):
            received.put(1 / int(message.data))
            self.client.close()

        subscription = self.client.subscribe("den/n", callback)
        with self.assertLogs("warren", "ERROR"):
            self.node.run("pub", "den/n", input=b"0\n2\n")
            self.assertEqual(received.get(timeout=PATIENCE), 0.5)
        subscription.wait()
        self.assertRaises(warren.ClosedError, self.client.publish, "den/n")

    def test_closing_ends_an_iteration_in_another_thread(self):
        subscription = self.client.subscribe("den/#")
        with ThreadPoolExecutor() as pool:
            reader = pool.submit(list, subscription)
            subscription.close()
            self.assertEqual(reader.result(PATIENCE), [])

    def test_threads_share_a_client(self):
        subscription = self.client.subscribe("den/n")
        with ThreadPoolExecutor(8) as pool:
            ids = list(pool.map(lambda data: self.client.publish("den/n", data), numbers(0, 100)))
        messages = [subscription.next_msg(PATIENCE) for _ in ids]
        self.assertEqual({m.id: m.data for m in messages}, dict(zip(ids, numbers(0, 100), strict=True)))

    def test_a_timeout_of_zero_polls(self):
        subscription = self.client.subscribe("den/#")
        self.client.publish("den/large", bytes(200_000))
        deadline = time.monotonic() + PATIENCE
        while True:
            try:
                self.assertTrue(subscription.next_msg(0).data == bytes(200_000))
                break
            except warren.TimeoutError:
                self.assertLess(time.monotonic(), deadline)

    def test_the_backlog_of_a_slow_subscriber_stays_in_the_node(self):
        subscription = self.client.subscribe("den/#")
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        for number in range(300):
            self.client.publish("den/n", (b"%d" % number).ljust(10_000))
        for number in range(300):
            self.assertEqual(int(subscription.next_msg(PATIENCE).data), number)
        self.assertLess(tracemalloc.get_traced_memory()[1], 1_000_000)
