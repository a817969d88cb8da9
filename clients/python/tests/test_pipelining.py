"""Messages that are sent together keep their order, and each gets its own result."""

import asyncio
import base64
import pickle
import signal
import threading
import unittest

from nodes import PATIENCE, Node, TwoNodes, numbers, payloads
from stand_in import OK, stand_in

import warren
import warren.aio
from warren._core import limits

NO_PEERS = {"event": "error", "error": "no_peers", "message": "nobody is there"}
UNSENT = {"event": "error", "error": "ended", "message": "stopping", "unsent": True}


def pairs(start, end, subject="den/n"):
    return [(subject, data) for data in numbers(start, end)]


class OnOneNode(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        self.node = Node(self, "ada", "--room", "den", "--room", "attic")

    async def asyncSetUp(self):
        # The debug mode makes thousands of tasks slow, and reports each blocking read.
        asyncio.get_running_loop().set_debug(False)
        self.blocking = self.node.connect()
        self.client = await warren.aio.connect(self.node.control)
        self.addAsyncCleanup(self.client.close)

    def publishing(self, messages, **options):
        return [asyncio.create_task(self.client.publish(*message, **options)) for message in messages]

    def assert_received(self, subscription, ids, messages):
        received = [subscription.next_msg(PATIENCE) for _ in ids]
        self.assertEqual([message.id for message in received], ids)
        self.assertTrue([message.data for message in received] == [data for _, data in messages])
        return received

    async def test_concurrent_calls_share_envelopes(self):
        subscription = self.blocking.subscribe("den/n")
        ids = await asyncio.gather(*self.publishing(pairs(0, 100)))
        received = self.assert_received(subscription, ids, pairs(0, 100))
        # The messages of one envelope have one time, and a sync lies between two lone messages.
        self.assertLess(len({message.time for message in received}), 10)

    async def test_messages_of_all_sizes_and_rooms_keep_their_order(self):
        sizes = [0, 5, 1024, 16_384, 7, 16_385, 9, 100_000, 3]
        messages = [(f"{room}/{size}", bytes(size)) for size in sizes * 5 for room in ("den", "attic")]
        subscriptions = [self.blocking.subscribe(f"{room}/#") for room in ("den", "attic")]
        for ids in (self.blocking.publish_many(iter(messages)), await self.client.publish_many(messages)):
            for start, subscription in enumerate(subscriptions):
                self.assert_received(subscription, ids[start::2], messages[start::2])
        self.assertEqual(await self.client.publish_many([]), [])

    async def test_a_refusal_concerns_only_its_own_message(self):
        subscription = self.blocking.subscribe("den/#")
        messages = [*pairs(0, 3), ("den/+", b""), ("den/" + "a" * 200_000, b""), *pairs(3, 6)]
        with self.assertRaisesRegex(warren.PublishManyError, "2 of 8") as raised:
            self.blocking.publish_many(messages)
        gathered = await asyncio.gather(*self.publishing(messages), return_exceptions=True)
        for results in (pickle.loads(pickle.dumps(raised.exception)).results, gathered):
            self.assertEqual([type(error) for error in results[3:5]], [warren.InvalidArgumentError] * 2)
            self.assert_received(subscription, results[:3] + results[5:], pairs(0, 6))

    async def test_waiting_messages_keep_their_order_and_hold_up_no_others(self):
        waiting = self.publishing(pairs(0, 300))
        await self.client.publish("attic/a", queue=True)
        await self.client.publish("den/a", queue=True)
        with self.assertRaises(warren.NoReceiversError):
            await self.client.publish("den/n", wait=0)
        waiting += self.publishing(pairs(300, 310))
        subscription = self.blocking.subscribe("den/n")
        self.assert_received(subscription, await asyncio.gather(*waiting), pairs(0, 310))

    async def test_cancelling_some_calls_spares_the_others(self):
        subscription = self.blocking.subscribe("den/n")
        for turns in range(1, 8):
            tasks = self.publishing(pairs(0, 200))
            for _ in range(turns):
                await asyncio.sleep(0)
            for task in tasks[::2]:
                task.cancel()
            ids = await asyncio.gather(*tasks[1::2])
            received = {}
            while ids[-1] not in received:
                message = subscription.next_msg(PATIENCE)
                received[message.id] = int(message.data)
            self.assertEqual([received[one] for one in ids], list(range(1, 200, 2)))
            self.assertEqual(list(received.values()), sorted(set(received.values())))

    async def test_results_are_true_when_the_node_stops(self):
        for how in (signal.SIGTERM, signal.SIGKILL):
            subscription = self.blocking.subscribe("den/n")
            tasks = self.publishing(pairs(0, 2000), queue=True)
            await tasks[200]
            self.node.process.send_signal(how)
            await asyncio.to_thread(self.node.restart, how)
            results = await asyncio.gather(*tasks, return_exceptions=True)
            last_id = await self.client.publish("den/n", b"2000", queue=True)
            received = {}
            while (message := subscription.next_msg(PATIENCE)).id != last_id:
                self.assertGreater(int(message.data), max(received, default=-1))
                received[int(message.data)] = message.id
            for number, result in enumerate(results):
                if not isinstance(result, warren.OutcomeUnknownError):
                    self.assertEqual(received.get(number), result)
            self.assertLessEqual(sum(not isinstance(result, str) for result in results), limits.WINDOW_MESSAGES)

    async def test_closing_ends_all_waiting_calls(self):
        tasks = self.publishing(pairs(0, 300))
        await self.client.publish("attic/a", queue=True)
        await self.client.close()
        for error in await asyncio.wait_for(asyncio.gather(*tasks, return_exceptions=True), PATIENCE):
            self.assertIsInstance(error, (warren.ClosedError, warren.OutcomeUnknownError))


class BetweenNodes(TwoNodes):
    def test_many_messages_are_confirmed(self):
        subscription = self.pi.connect().subscribe("den/n")
        self.ada.connect().publish_many(pairs(0, 300), confirm=True)
        self.assertEqual(payloads(subscription, 300), numbers(0, 300))


class WithAStandIn(unittest.IsolatedAsyncioTestCase):
    def publish_five(self, *failures):
        """Return the results and the accepted numbers. The nth attempt gets the nth failure, unless that is `None`."""
        failures = list(failures)
        accepted = []

        def answer(command):
            if command["cmd"] != "send":
                return {**OK, "queue": "disk"}
            if failure := failures.pop(0) if failures else None:
                if failure is ConnectionError:
                    raise ConnectionError
                return failure
            accepted.append(int(base64.b64decode(command["bytes"])))
            return {**OK, "messageId": str(accepted[-1])}

        with warren.connect(stand_in(self, answer)) as client:
            try:
                results = client.publish_many(pairs(0, 5))
            except warren.PublishManyError as error:
                results = error.results
        return [result if isinstance(result, str) else type(result) for result in results], accepted

    def test_a_refused_end_is_repeated_in_order(self):
        for refusal in (NO_PEERS, UNSENT):
            self.assertEqual(self.publish_five(None, None, *[refusal] * 4), (list("01234"), [0, 1, 2, 3, 4]))

    def test_a_message_that_was_overtaken_is_not_repeated(self):
        results = ["0", warren.NoReceiversError, "2", "3", "4"]
        self.assertEqual(self.publish_five(None, NO_PEERS), (results, [0, 2, 3, 4]))

    def test_messages_without_an_answer_are_not_repeated(self):
        results = ["0", "1", *[warren.OutcomeUnknownError] * 3]
        self.assertEqual(self.publish_five(None, None, ConnectionError), (results, [0, 1]))

    def test_a_stopping_node_gets_no_further_window(self):
        commands = []

        def answer(command):
            commands.append(command["cmd"])
            if command["cmd"] == "send" and commands.count("visit") == 1:
                return {**UNSENT, "unsent": False}
            return {**OK, "queue": "disk", "messageId": "1"}

        with warren.connect(stand_in(self, answer)) as client, self.assertRaises(warren.PublishManyError) as raised:
            client.publish_many(pairs(0, limits.WINDOW_MESSAGES + 5), queue=True)
        self.assertEqual(raised.exception.results[limits.WINDOW_MESSAGES :], ["1"] * 5)

    async def test_a_cancelled_confirmation_holds_up_nothing(self):
        is_confirming = threading.Event()
        has_ended = threading.Event()
        self.addCleanup(has_ended.set)

        def answer(command):
            if command["cmd"] == "confirm":
                is_confirming.set()
                has_ended.wait()
            return {**OK, "queue": "disk", "messageId": "1"}

        async with await warren.aio.connect(stand_in(self, answer)) as client:
            confirming = asyncio.create_task(client.publish("den/a", confirm=True))
            self.assertTrue(await asyncio.to_thread(is_confirming.wait, PATIENCE))
            later = asyncio.create_task(client.publish("den/b"))
            confirming.cancel()
            self.assertEqual(await asyncio.wait_for(later, PATIENCE), "1")
