"""No exception of a callback or a handler ends a subscription or a service silently."""

import asyncio
import queue
import sys
import unittest

from nodes import PATIENCE, TwoNodes

import warren
import warren.aio


class Unusual(BaseException):
    pass


SURVIVED = [ValueError, asyncio.CancelledError, Unusual, warren.ClosedError, StopAsyncIteration]


def fail_or_echo(data):
    """Raise the exception whose index is the payload."""
    if data.isdigit():
        raise SURVIVED[int(data)]()
    return data


class Callbacks(TwoNodes, unittest.IsolatedAsyncioTestCase):
    def assert_survives(self, received):
        """Make the subscription to `den/n` and the service `echo` of ada fail in each way, and then use them."""
        client = self.pi.connect()
        for index, kind in enumerate(SURVIVED):
            with self.assertLogs("warren", "ERROR") as logs:
                client.publish_many([("den/n", b"%d" % index), ("den/n", b"next")])
                self.assertEqual(received.get(timeout=PATIENCE), b"next")
                self.assertRaisesRegex(warren.ServiceError, kind.__name__, client.request, "ada", "echo", b"%d" % index)
                self.assertEqual(client.request("ada", "echo", b"next"), b"next")
            self.assertEqual([record.exc_info[0] for record in logs.records], [kind, kind])

    def test_threads_continue(self):
        received = queue.Queue()
        client = self.ada.connect()
        client.subscribe("den/n", lambda message: received.put(fail_or_echo(message.data)))
        client.serve("echo", lambda request: fail_or_echo(request.data), allow="room den", jobs=1)
        self.assert_survives(received)

    async def test_tasks_continue(self):
        received = queue.Queue()

        async def callback(message):
            received.put(fail_or_echo(message.data))

        async def handler(request):
            return fail_or_echo(request.data)

        async with await warren.aio.connect(self.ada.control) as client:
            await client.subscribe("den/n", callback)
            await client.serve("echo", handler, allow="room den", jobs=1)
            await asyncio.to_thread(self.assert_survives, received)

    def test_an_exit_is_logged_and_passed_to_wait(self):
        client = self.ada.connect()
        subscription = client.subscribe("den/n", lambda message: sys.exit(3))
        with self.assertLogs("warren", "ERROR"), self.assertRaises(SystemExit) as raised:
            client.publish("den/n")
            subscription.wait()
        self.assertEqual(raised.exception.code, 3)

    async def test_cancelling_the_task_itself_is_logged_and_passed_to_wait(self):
        async def callback(message):
            asyncio.current_task().cancel()
            await asyncio.Event().wait()

        async with await warren.aio.connect(self.ada.control) as client:
            subscription = await client.subscribe("den/n", callback)
            with self.assertLogs("warren", "ERROR"), self.assertRaisesRegex(warren.ClosedError, "cancelled"):
                await client.publish("den/n")
                await asyncio.wait_for(subscription.wait(), PATIENCE)

    def test_an_event_loop_can_end_during_a_callback(self):
        program = """
            import asyncio, warren.aio
            async def main():
                client = await warren.aio.connect()
                has_begun = asyncio.Event()
                async def callback(message):
                    has_begun.set()
                    await asyncio.Event().wait()
                await client.subscribe("den/n", callback)
                await client.publish("den/n")
                await has_begun.wait()
            asyncio.run(main())
            print("ended")
        """
        self.assertEqual(self.ada.run_python(program), "ended\n")
