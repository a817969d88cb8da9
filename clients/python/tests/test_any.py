"""Requests to any free device."""

import asyncio
import queue
import random
import signal
import threading
import time
import unittest
from concurrent.futures import Future, ThreadPoolExecutor

from nodes import PATIENCE, Node, eventually

import warren
import warren.aio


def echo(request: warren.Request) -> bytes:
    return request.data


class AnyDevice(unittest.IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        self.pool = ThreadPoolExecutor()
        self.addCleanup(self.pool.shutdown)
        self.ada = Node(self, "ada", "--remember")
        self.nodes = {"one": self.ada.invite("one"), "two": self.ada.invite("two", "--tag", "gpu", "--tag", "big")}
        self.caller = self.ada.connect()
        self.servers = {name: node.connect() for name, node in self.nodes.items()}
        self.started: queue.Queue[tuple[str, bytes]] = queue.Queue()
        self.may_finish = threading.Event()
        self.addCleanup(self.may_finish.set)

    def serve_work(self, name: str) -> None:
        """Serve `work` with one worker, which reports to `started` and then waits for `may_finish`."""

        def work(request: warren.Request) -> bytes:
            self.started.put((name, request.data))
            self.may_finish.wait(PATIENCE)
            return name.encode()

        self.servers[name].serve("work", work, allow="room den", jobs=1)

    def ask(self, data: bytes) -> Future[warren.Response]:
        return self.pool.submit(self.caller.request_any, "work", data, timeout=PATIENCE)

    def test_a_service_of_the_client_is_reached(self) -> None:
        self.servers["one"].serve("echo", echo, allow="room den")
        for data in (b"", random.randbytes(1024 * 1024)):
            response = self.caller.request_any("echo", data, room="den")
            self.assertTrue(response == warren.Response(data, self.nodes["one"].peer_id, "one"))
        self.assertEqual(self.ada.run("ask", "--any", "echo", input=b"hi").stdout, b"hi")

    def test_a_device_that_fails_at_once_gets_few_requests(self) -> None:
        def fail(request: warren.Request) -> bytes:
            raise warren.ServiceError("broken")

        self.servers["one"].serve("work", lambda request: time.sleep(0.3) or b"", allow="room den", jobs=1)
        self.servers["two"].serve("work", fail, allow="room den", jobs=1)
        with ThreadPoolExecutor(2) as pool:
            requests = [pool.submit(self.caller.request_any, "work", b"", timeout=PATIENCE) for _ in range(16)]
        self.assertIn(sum(request.exception() is not None for request in requests), range(1, 6))

    def test_an_error_of_warren_serve_names_its_device(self) -> None:
        server = self.nodes["two"].spawn("serve", "find", "--from", "room den", "--", "grep", "a")
        self.assertEqual(server.stdout.readline(), b"serving find\n")
        self.assertEqual(self.caller.request_any("find", b"a\nb\n").data, b"a\n")
        with self.assertRaisesRegex(warren.ServiceError, "status 1") as raised:
            self.caller.request_any("find", b"b\n")
        self.assertEqual(raised.exception.sender, self.nodes["two"].peer_id)

    def test_tags_and_the_room_narrow_the_choice(self) -> None:
        for server in self.servers.values():
            server.serve("echo", echo, allow="room den")
        for tags in ("gpu", ["gpu", "big"]) * 3:
            self.assertEqual(self.caller.request_any("echo", tags=tags).name, "two")
        with self.assertRaisesRegex(warren.ServiceUnavailableError, "has no tag small"):
            self.caller.request_any("echo", tags=["gpu", "small"], timeout=2)
        self.ada.call(cmd="invite", room="lab", role="member")
        self.assertRaises(warren.ServiceUnavailableError, self.caller.request_any, "echo", room="lab", timeout=0.3)
        self.assertEqual(self.caller.request_any("echo", b"1", room="den").data, b"1")

    def test_bad_arguments_are_refused(self) -> None:
        self.assertRaises(warren.ServiceUnavailableError, self.caller.request_any, "rest", timeout=0.3)
        self.assertRaises(warren.InvalidArgumentError, self.caller.request_any, "echo", tags=["gpu"] * 2000)
        self.assertRaises(warren.InvalidArgumentError, self.caller.request_any, "/exec")
        self.assertRaises(warren.InvalidArgumentError, self.caller.request_any, "echo", tags="two words")
        self.assertRaises(TypeError, self.caller.request_any, "echo", tags=[1])
        self.assertRaises(warren.PayloadTooLargeError, self.caller.request_any, "echo", bytes(1024 * 1024 + 1))

    def test_simultaneous_requests_spread_over_servers_and_each_is_sent_once(self) -> None:
        for name in self.servers:
            self.serve_work(name)
        sent = [b"1", b"2", b"3"]
        requests = [self.ask(data) for data in sent]
        handled = [self.started.get(timeout=PATIENCE) for _ in self.servers]
        self.assertCountEqual([name for name, _ in handled], self.servers)
        with self.assertRaisesRegex(warren.ServiceUnavailableError, "waiting for a"):
            self.caller.request_any("work", b"4", timeout=0.7)
        self.may_finish.set()
        responses = [request.result(PATIENCE) for request in requests]
        handled.append(self.started.get_nowait())
        self.assertCountEqual(handled, zip([response.name for response in responses], sent, strict=True))
        self.assertTrue(self.started.empty())

    def test_a_request_is_not_repeated_after_its_device_fails(self) -> None:
        for name in self.servers:
            self.serve_work(name)
        request = self.ask(b"1")
        name, _ = self.started.get(timeout=PATIENCE)
        # A stream outlasts a lost connection, and closes only when the device returns without it.
        self.nodes[name].restart(signal.SIGKILL)
        self.assertRaises(warren.OutcomeUnknownError, request.result, PATIENCE)
        self.assertTrue(self.started.empty())

    def test_a_request_that_was_sent_times_out(self) -> None:
        self.serve_work("one")

        def times_out() -> bool:
            # On a slow machine, the time can pass during the search already.
            with self.assertRaises((warren.TimeoutError, warren.ServiceUnavailableError)) as raised:
                self.caller.request_any("work", timeout=0.3)
            return isinstance(raised.exception, warren.TimeoutError)

        eventually(times_out)

    async def test_tasks_spread_over_servers(self) -> None:
        for name in self.servers:
            self.serve_work(name)
        async with await warren.aio.connect(self.ada.control) as client:
            responses = asyncio.gather(client.request_any("work"), client.request_any("work"))
            for _ in self.servers:
                await asyncio.to_thread(self.started.get, timeout=PATIENCE)
            self.may_finish.set()
            self.assertCountEqual([response.name for response in await responses], self.servers)

    async def test_closing_the_client_ends_a_sent_request_and_a_waiting_one(self) -> None:
        self.serve_work("one")
        async with await warren.aio.connect(self.ada.control) as client:
            sent = asyncio.create_task(client.request_any("work"))
            await asyncio.to_thread(self.started.get, timeout=PATIENCE)
            waiting = asyncio.create_task(client.request_any("work"))
            await asyncio.sleep(0)
        with self.assertRaises(warren.OutcomeUnknownError):
            await sent
        with self.assertRaises(warren.ClosedError):
            await waiting
