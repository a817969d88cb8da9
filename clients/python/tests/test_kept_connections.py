"""The connections that a client keeps for its requests."""

import asyncio
import os
import queue
import signal
import threading
import unittest
from array import array
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from nodes import PATIENCE, Node, TwoNodes, numbers

import warren
import warren.aio
from warren._core import limits
from warren._core.connection import Connection


def echo(request):
    return request.data


class KeptConnections(TwoNodes, unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        super().setUp()
        self.caller = self.ada.connect()
        self.server = self.pi.connect()
        self.server.serve("echo", echo, allow="room den")

    def serve_slowly(self):
        """Serve `slow`, which echoes once the returned event is set. The queue gets each request."""
        started = queue.Queue()
        may_finish = threading.Event()
        self.addCleanup(may_finish.set)

        def slow(request):
            started.put(request.data)
            may_finish.wait(PATIENCE)
            return request.data

        self.server.serve("slow", slow, allow="room den")
        return started, may_finish

    def test_one_connection_carries_responses_and_errors(self):
        with mock.patch.object(Connection, "open", wraps=Connection.open) as opened:
            for data in numbers(0, 5):
                self.assertEqual(self.caller.request("pi", "echo", data), data)
                self.assertRaises(warren.ServiceUnavailableError, self.caller.request, "nobody", "echo")
                self.assertEqual(self.caller.request_any("echo", data).data, data)
        self.assertEqual(opened.call_count, 1)

    def test_bad_arguments_leave_the_next_request_alone(self):
        self.assertRaises(TypeError, self.caller.request, None, "echo")
        self.assertRaises(warren.RefusedError, self.caller.request, "", "echo")
        self.assertRaises(warren.InvalidArgumentError, self.caller.request, "pi", "two words")
        wide = array("I", [1, 2])
        self.assertEqual(self.caller.request("pi", "echo", memoryview(wide)), wide.tobytes())

    async def test_bursts_of_any_size_share_a_limited_number_of_connections(self):
        sent = numbers(0, 400)
        with mock.patch.object(limits, "RUNNING_REQUESTS", 8):
            client = await warren.aio.connect(self.ada.control)
        async with client:
            with mock.patch.object(Connection, "open", wraps=Connection.open) as opened:
                for _ in range(2):
                    self.assertEqual(await asyncio.gather(*(client.request("pi", "echo", data) for data in sent)), sent)
        self.assertEqual(opened.call_count, 8)

    async def test_requests_wait_in_order_and_one_that_gives_up_is_not_sent(self):
        started, may_finish = self.serve_slowly()
        with mock.patch.object(limits, "RUNNING_REQUESTS", 1):
            client = await warren.aio.connect(self.ada.control)

        async def ask(*payloads):
            for data in payloads:
                await client.request("pi", "slow", data)

        async with client:
            first, cancelled, second = map(asyncio.create_task, [ask(b"1", b"3"), ask(b"cancelled"), ask(b"2")])
            self.assertEqual(await asyncio.to_thread(started.get, timeout=PATIENCE), b"1")
            with self.assertRaisesRegex(warren.TooManyClientsError, "not sent"):
                await client.request("pi", "slow", b"late", timeout=0.01)
            cancelled.cancel()
            may_finish.set()
            await asyncio.gather(first, second)
        self.assertEqual(list(started.queue), [b"2", b"3"])

    def test_a_handler_does_not_wait_behind_the_requests_that_wait_for_it(self):
        with mock.patch.object(limits, "RUNNING_REQUESTS", 1):
            client = self.ada.connect()
        client.serve("relay", lambda request: client.request("pi", "echo", request.data), allow="room den")
        self.assertEqual(client.request(self.ada.peer_id, "relay", b"1", timeout=PATIENCE), b"1")

    def test_threads_take_turns_and_a_child_waits_for_none_of_them(self):
        self.serve_slowly()
        program = """
            import os, threading, warren
            from concurrent.futures import ThreadPoolExecutor
            warren._core.limits.RUNNING_REQUESTS = 2
            client = warren.connect()
            sent = [b"%d" % number for number in range(200)]
            with ThreadPoolExecutor(8) as pool:
                print(list(pool.map(lambda data: client.request("pi", "echo", data), sent)) == sent, flush=True)
            for _ in range(3):
                threading.Thread(target=client.request, args=["pi", "slow"], daemon=True).start()
            while len(client._core.requester._turns.queue) < 3:
                os.sched_yield()
            if os.fork() == 0:
                print(client.request("pi", "echo", b"child", timeout=10), flush=True)
            else:
                os.wait()
            os._exit(0)
        """
        self.assertEqual(self.ada.run_python(program), "True\nb'child'\n")

    def test_a_lack_of_descriptors_delays_requests_and_is_an_error_of_the_package(self):
        program = """
            import asyncio, resource, warren.aio
            async def main():
                client = await warren.aio.connect()
                resource.setrlimit(resource.RLIMIT_NOFILE, (16, 16))
                print(set(await asyncio.gather(*(client.request("pi", "echo", b"1") for _ in range(50)))))
                try:
                    await warren.aio.connect()
                except warren.TooManyClientsError as error:
                    print(error)
            asyncio.run(main())
        """
        expected = "{b'1'}\ncannot open a socket (Too many open files); check 'ulimit -n'\n"
        self.assertEqual(self.ada.run_python(program), expected)

    def test_idle_connections_give_way_to_other_clients(self):
        # A node accepts 256 connections for requests.
        clients = [self.ada.connect() for _ in range(260)]
        for client in clients + clients[:2]:
            self.assertEqual(client.request("pi", "echo", b"1", timeout=PATIENCE), b"1")

    def test_a_request_waits_for_the_restart_of_its_node(self):
        for how in (signal.SIGTERM, signal.SIGKILL):
            self.assertEqual(self.caller.request(self.pi.peer_id, "echo", b"1"), b"1")
            self.ada.stop(how)
            self.assertRaises(warren.NodeUnavailableError, self.caller.request, "pi", "echo", timeout=0.1)
            with ThreadPoolExecutor() as pool:
                response = pool.submit(self.caller.request_any, "echo", b"2", timeout=PATIENCE)
                self.ada.start()
                self.assertEqual(response.result().data, b"2")

    def test_a_kept_connection_to_a_former_node_is_replaced(self):
        self.caller.request("pi", "echo")
        self.ada.restart()
        self.assertEqual(self.caller.request_any("echo", b"1").data, b"1")

    def test_a_request_that_no_device_has_got_outlasts_its_node(self):
        self.caller.request_any("echo")
        is_written = threading.Event()
        read_line = Connection.read_line

        def report(*arguments):
            if threading.current_thread().name.startswith("caller"):
                is_written.set()
            return read_line(*arguments)

        pool = ThreadPoolExecutor(thread_name_prefix="caller")
        with pool, mock.patch.object(Connection, "read_line", report):
            response = pool.submit(self.caller.request_any, "later", b"1", timeout=PATIENCE)
            self.assertTrue(is_written.wait(PATIENCE))
            self.ada.restart(signal.SIGKILL)
            self.server.serve("later", echo, allow="room den")
            self.assertEqual(response.result().data, b"1")

    def test_the_late_answer_of_a_frozen_node_reaches_no_other_request(self):
        self.caller.request("pi", "echo")
        self.ada.freeze()
        with mock.patch.object(limits, "REQUEST_GRACE", 0.01):
            self.assertRaises(warren.TimeoutError, self.caller.request, "pi", "echo", b"1", timeout=0.05)
        os.kill(self.ada.process.pid, signal.SIGCONT)
        self.assertEqual(self.caller.request("pi", "echo", b"2"), b"2")

    async def test_the_response_to_a_cancelled_request_reaches_no_other(self):
        started, may_finish = self.serve_slowly()
        async with await warren.aio.connect(self.ada.control) as client:
            request = asyncio.create_task(client.request("pi", "slow", b"1"))
            await asyncio.to_thread(started.get, timeout=PATIENCE)
            request.cancel()
            await asyncio.wait([request])
            may_finish.set()
            self.assertEqual(await client.request("pi", "slow", b"2"), b"2")

    def test_a_withdrawn_permission_ends_the_requests_on_a_kept_stream(self):
        handled = []
        self.caller.serve("note", lambda request: handled.append(request.data) or b"", allow="room den")
        self.server.request(self.ada.peer_id, "note", b"1")
        self.server.request(self.ada.peer_id, "note", b"2")
        self.ada.call(cmd="remove", room="den", peerId=self.pi.peer_id)
        with self.assertRaises((warren.ServiceUnavailableError, warren.OutcomeUnknownError)):
            self.server.request(self.ada.peer_id, "note", b"3", timeout=PATIENCE)
        self.assertEqual(handled, [b"1", b"2"])

    def test_forked_children_get_their_own_responses(self):
        program = """
            import multiprocessing, warren
            client = warren.connect()
            def is_echoed(number):
                return client.request("pi", "echo", b"%d" % number) == b"%d" % number
            is_echoed(0)
            with multiprocessing.get_context("fork").Pool(4) as pool:
                print(all(pool.map(is_echoed, range(200), 5)), is_echoed(200))
        """
        self.assertEqual(self.ada.run_python(program), "True True\n")

    def test_a_signal_handler_sends_a_request_or_raises_at_any_point(self):
        program = """
            import random, signal, warren
            client = warren.connect()
            def ask(data):
                assert client.request("pi", "echo", data) == data
            def handler(*_):
                ask(b"handler")
                done.append(None)
                if number % 2:
                    raise KeyboardInterrupt
            signal.signal(signal.SIGALRM, handler)
            for number in range(200):
                done = []
                try:
                    signal.setitimer(signal.ITIMER_REAL, random.uniform(0.00001, 0.0005))
                    while not done:
                        ask(b"%d" % number)
                except KeyboardInterrupt:
                    pass
            print("done")
        """
        self.assertEqual(self.ada.run_python(program), "done\n")


class OtherNodes(unittest.TestCase):
    def test_the_own_node_is_a_worker(self):
        node = Node(self, "ada", "--remember")
        node.call(cmd="invite", room="den", role="member")
        client = node.connect()
        client.serve("who", lambda request: request.sender.encode(), allow="room den")
        self.assertEqual(client.request(node.peer_id, "who").decode(), node.peer_id)
        response = client.request_any("who")
        self.assertEqual((response.data.decode(), response.sender), (node.peer_id, node.peer_id))
