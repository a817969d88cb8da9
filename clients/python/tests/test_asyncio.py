"""The asyncio API."""

import asyncio
import inspect
import random
import unittest

from nodes import PATIENCE, TwoNodes, numbers

import warren
import warren.aio


class Asyncio(TwoNodes, unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        self.here = await warren.aio.connect(self.ada.control)
        self.there = await warren.aio.connect(self.pi.control)
        self.addAsyncCleanup(self.here.close)
        self.addAsyncCleanup(self.there.close)

    async def test_tasks_publish_while_another_iterates(self):
        sent = [*numbers(0, 20), random.randbytes(500_000)]
        subscription = await self.there.subscribe("den/n")

        async def collect():
            received = []
            async for message in subscription:
                received.append(message.data)
                if len(received) == len(sent):
                    await subscription.close()
            return received

        publishing = [self.here.publish("den/n", data, retain=True) for data in sent]
        received, *_ = await asyncio.wait_for(asyncio.gather(collect(), *publishing), PATIENCE)
        self.assertTrue(received == sent)
        self.assertTrue([message.data for message in await self.there.retained("den/#")] == sent[-1:])

    async def test_cancelled_reads_lose_nothing(self):
        sent = [b"1", random.randbytes(300_000), b"2"]
        subscription = await self.there.subscribe("den/n")
        for data in sent:
            await self.here.publish("den/n", data, confirm=True)

        async def read_impatiently():
            while True:
                reader = asyncio.create_task(subscription.next_msg())
                for _ in range(random.randint(1, 4)):
                    await asyncio.sleep(0)
                reader.cancel()
                await asyncio.wait([reader])
                if not reader.cancelled():
                    return reader.result().data

        self.assertTrue([await asyncio.wait_for(read_impatiently(), PATIENCE) for _ in sent] == sent)

    async def test_the_answer_to_a_cancelled_publish_is_not_taken_for_the_next(self):
        subscription = await self.there.subscribe("den/second")
        await self.here.publish("den/first")
        publishing = asyncio.create_task(self.here.publish("den/first"))
        await asyncio.sleep(0)
        publishing.cancel()
        message_id = await self.here.publish("den/second")
        self.assertEqual((await subscription.next_msg(PATIENCE)).id, message_id)

    async def test_a_callback_resumes_after_a_restart(self):
        received = asyncio.Queue()
        await self.there.subscribe("den/n", received.put)
        await self.here.publish("den/n", b"0", confirm=True)
        await asyncio.to_thread(self.pi.stop)
        await self.here.publish("den/n", b"1", queue=True)
        await asyncio.to_thread(self.pi.start)
        await self.here.publish("den/n", b"2")
        self.assertEqual([(await asyncio.wait_for(received.get(), PATIENCE)).data for _ in range(3)], numbers(0, 3))

    async def test_requests_are_answered(self):
        async def double(request):
            return request.data * 2

        sent = [*numbers(0, 20), random.randbytes(500_000)]
        async with await self.there.serve("double", double, allow="room den", jobs=4):
            responses = await asyncio.gather(*(self.here.request("pi", "double", data) for data in sent))
        self.assertTrue(responses == [data * 2 for data in sent])

    async def test_closing_the_client_wakes_its_readers(self):
        watch = await self.here.watch_members("den")
        self.assertEqual([(await anext(watch)).member], await self.here.members("den"))
        subscription = await self.here.subscribe("den/#")
        with self.assertRaises(warren.TimeoutError):
            await subscription.next_msg(0.01)
        readers = [asyncio.create_task(subscription.next_msg()), asyncio.create_task(watch.next_change())]
        await asyncio.sleep(0)
        await self.here.close()
        for reader in readers:
            with self.assertRaises(warren.ClosedError):
                await asyncio.wait_for(reader, PATIENCE)


class Mirror(unittest.TestCase):
    def test_both_apis_have_the_same_methods_and_defaults(self):
        def methods(cls):
            return {
                name: [(p.name, p.kind, p.default) for p in inspect.signature(method).parameters.values()]
                for name, method in inspect.getmembers(cls, inspect.isfunction)
                if not name.startswith("_")
            }

        for name in ("Client", "Subscription", "MemberWatch", "Service"):
            self.assertEqual(methods(getattr(warren, name)), methods(getattr(warren.aio, name)))
