"""Services that drain, and several processes that serve one name."""

import asyncio
import collections
import queue
import signal
import sys
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from nodes import PATIENCE, TwoNodes, eventually, numbers

import warren
import warren.aio
from warren._core import limits

# Each prints the requests that it handles, answers with its process ID, and drains at SIGTERM.
BLOCKING_WORKER = """
import os, signal, time, warren
def work(request):
    os.write(1, request.data + b"\\n")
    time.sleep(0.02)
    return b"%d" % os.getpid()
with warren.connect() as client:
    signal.signal(signal.SIGTERM, lambda *_: service.drain())
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    service = client.serve("work", work, allow="room den", jobs=2)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
    service.wait()
"""
ASYNCIO_WORKER = """
import asyncio, os, signal, warren.aio
async def work(request):
    os.write(1, request.data + b"\\n")
    await asyncio.sleep(0.02)
    return b"%d" % os.getpid()
async def main():
    is_stopped = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, is_stopped.set)
    async with await warren.aio.connect() as client:
        service = await client.serve("work", work, allow="room den", jobs=2)
        await is_stopped.wait()
        assert await service.drain(20)
asyncio.run(main())
"""


class Draining(TwoNodes, unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        super().setUp()
        self.pool = ThreadPoolExecutor(8)
        self.addCleanup(self.pool.shutdown)
        self.caller = self.ada.connect()
        self.server = self.pi.connect()
        self.started = queue.Queue()
        self.may_finish = threading.Event()
        self.addCleanup(self.may_finish.set)

    def slow(self, request):
        self.started.put(request.data)
        self.may_finish.wait(PATIENCE)
        return request.data

    def begin_request(self):
        response = self.pool.submit(self.caller.request, "pi", "work", b"old")
        self.started.get(timeout=PATIENCE)
        return response

    def test_each_way_to_close_answers_the_running_request_and_leaves_new_ones_to_others(self):
        for way in ("drain", "close", "__exit__", "client"):
            with self.subTest(way):
                self.may_finish.clear()
                client = self.pi.connect()
                service = client.serve("work", self.slow, allow="room den")
                response = self.begin_request()
                closing = self.pool.submit(client.close if way == "client" else getattr(service, way))
                eventually(lambda service=service: service._core._offer._control is None)
                with self.server.serve("work", lambda request: b"new", allow="room den"):
                    self.assertEqual([self.caller.request("pi", "work") for _ in range(3)], [b"new"] * 3)
                self.assertFalse(closing.done())
                self.may_finish.set()
                self.assertEqual(response.result(PATIENCE), b"old")
                self.assertIs(closing.result(PATIENCE), True if way == "drain" else None)

    def test_a_drain_that_times_out_drops_the_request_and_waits_for_no_handler(self):
        service = self.server.serve("work", self.slow, allow="room den")
        response = self.begin_request()
        self.assertFalse(service.drain(0.05))
        self.assertRaises(warren.OutcomeUnknownError, response.result, PATIENCE)
        self.pool.submit(lambda: (service.wait(), self.server.close())).result(PATIENCE / 2)

    async def test_a_drain_times_out_in_asyncio(self):
        async def never(request):
            self.started.put(request.data)
            await asyncio.Event().wait()

        async with await warren.aio.connect(self.pi.control) as client:
            service = await client.serve("work", never, allow="room den")
            response = await asyncio.to_thread(self.begin_request)
            self.assertFalse(await service.drain(0.05))
            await service.wait()
        self.assertRaises(warren.OutcomeUnknownError, response.result, PATIENCE)

    def test_a_handler_can_close_its_own_client_and_still_answer(self):
        service = self.server.serve("work", lambda request: self.server.close() or b"last", allow="room den")
        self.assertEqual(self.caller.request("pi", "work"), b"last")
        service.wait()

    def test_a_service_closes_while_its_node_is_frozen_or_away(self):
        frozen, away = (self.server.serve(name, self.slow, allow="room den") for name in ("work", "rest"))
        self.pi.freeze()
        with mock.patch.object(limits, "IDLE_DRAIN_WAIT", 0.05):
            self.assertTrue(frozen.drain())
        self.pi.stop(signal.SIGKILL)
        self.assertTrue(away.drain(PATIENCE))

    def test_all_workers_return_after_their_callers_have_left_and_after_a_restart(self):
        together = threading.Barrier(3, timeout=PATIENCE)

        def work(request):
            if request.data == b"old":
                return self.slow(request)
            together.wait()
            return request.data

        def assert_all_work():
            responses = self.pool.map(lambda data: self.caller.request_any("work", data).data, numbers(0, 3))
            self.assertEqual(list(responses), numbers(0, 3))

        self.server.serve("work", work, allow="room den", jobs=3)
        response = self.begin_request()
        self.caller.close()
        self.assertRaises(warren.OutcomeUnknownError, response.result, PATIENCE)
        self.may_finish.set()
        self.caller = self.pi.connect()
        assert_all_work()
        self.pi.restart()
        assert_all_work()

    def test_an_idle_service_uses_no_cpu(self):
        program = """
            import re, threading, time, warren
            client = warren.connect()
            client.serve("echo", lambda request: request.data, allow="room den")
            client.request(client.peer_id, "echo")
            def switches():
                others = [thread for thread in threading.enumerate() if thread is not threading.main_thread()]
                texts = [open(f"/proc/self/task/{thread.native_id}/status").read() for thread in others]
                return re.findall(r"ctxt_switches.*", "".join(texts))
            before = None
            while before != (before := switches()):
                time.sleep(1)
            print(len(before))
        """
        self.assertEqual(self.ada.run_python(program), f"{2 * limits.SERVICE_JOBS}\n")


class Processes(TwoNodes):
    def test_forked_processes_serve_one_name(self):
        program = """
            import multiprocessing, os, warren
            client = warren.connect()
            def serve():
                client.serve("pid", lambda request: b"%d" % os.getpid(), allow="room den").wait()
            children = [multiprocessing.get_context("fork").Process(target=serve, daemon=True) for _ in range(3)]
            for child in children:
                child.start()
            seen = set()
            while len(seen) < len(children):
                seen.add(int(client.request_any("pid").data))
            print(seen == {child.pid for child in children})
        """
        self.assertEqual(self.pi.run_python(program), "True\n")

    def test_four_workers_on_two_nodes_restart_in_turn_and_no_request_fails(self):
        caller = self.ada.connect()
        nodes = (self.pi, self.ada.invite("bo"))
        places = [(node, code) for node in nodes for code in (BLOCKING_WORKER, ASYNCIO_WORKER)]
        answered_by = collections.Counter()
        is_over = threading.Event()

        def keep_asking(name):
            sent = []
            while not is_over.is_set():
                sent.append(b"%d.%d" % (name, len(sent)))
                answered_by[int(caller.request_any("work", sent[-1], timeout=PATIENCE).data)] += 1
            return sent

        def start(node, code):
            with open(self.ada.home / "handled", "ab") as handled:
                process = node.spawn("-c", code, program=sys.executable, stdout=handled)
            eventually(lambda: answered_by[process.pid] or any(load.done() for load in loads))
            return process

        with ThreadPoolExecutor(6) as pool:
            loads = [pool.submit(keep_asking, name) for name in range(6)]
            try:
                workers = [start(*place) for place in places]
                for worker, place in zip(workers, places, strict=True):
                    worker.terminate()
                    self.assertEqual(worker.wait(PATIENCE), 0, (place[0].home / "log").read_text())
                    start(*place)
            finally:
                is_over.set()
        sent = [data for load in loads for data in load.result()]
        self.assertCountEqual((self.ada.home / "handled").read_bytes().split(), sent)
        self.assertEqual(len(answered_by), 2 * len(places))
