"""Requests and services, between clients and with the command line."""

import random
import threading
from concurrent.futures import ThreadPoolExecutor

from nodes import PATIENCE, Node, TwoNodes, eventually, numbers

import warren


def echo(request):
    return request.data


class Requests(TwoNodes):
    def setUp(self):
        super().setUp()
        self.caller = self.ada.connect()
        self.server = self.pi.connect()

    def test_payloads_up_to_the_limit_are_exchanged(self):
        self.server.serve("echo", echo, allow="room den")
        for data in (b"", b"error 1\n", random.randbytes(1024 * 1024)):
            self.assertTrue(self.caller.request("pi", "echo", data) == data)
        self.assertRaises(warren.PayloadTooLargeError, self.caller.request, "pi", "echo", bytes(1024 * 1024 + 1))

    def test_warren_ask_calls_a_handler(self):
        def greet(request):
            if not request.data:
                raise warren.ServiceError("say\nsomething")
            return request.data + request.sender.encode()

        self.server.serve("greet", greet, allow=[self.ada.peer_id])
        self.assertEqual(self.ada.run("ask", "pi", "greet", input=b"hi ").stdout.decode(), f"hi {self.ada.peer_id}")
        self.assertIn(b"say something", self.ada.run("ask", "pi", "greet").stderr)

    def test_a_request_reaches_warren_serve(self):
        server = self.pi.spawn("serve", "find", "--from", self.ada.peer_id, "--", "grep", "a")
        self.assertEqual(server.stdout.readline(), b"serving find\n")
        self.assertEqual(self.caller.request("pi", "find", b"a\nb\n"), b"a\n")
        self.assertRaisesRegex(warren.ServiceError, "status 1", self.caller.request, "pi", "find", b"b\n")

    def test_only_allowed_peers_can_call(self):
        self.ada.call(cmd="rename", room="den", peerId=self.pi.peer_id, name="bob/pi")
        self.caller.serve("echo", echo, allow="bob/pi")
        self.assertEqual(self.server.request("ada", "echo", b"1"), b"1")
        self.caller.serve("closed", echo, allow=Node(self, "stranger").peer_id)
        self.assertRaises(warren.ServiceUnavailableError, self.server.request, "ada", "closed")
        self.assertRaises(warren.ServiceUnavailableError, self.server.request, "nobody", "echo")
        self.assertRaises(warren.RefusedError, self.caller.serve, "other", echo, allow="nobody")

    def test_an_exception_reaches_the_caller_without_its_text(self):
        self.server.serve("number", lambda request: b"%d" % int(request.data), allow="room den")
        with self.assertLogs("warren", "ERROR"), self.assertRaisesRegex(warren.ServiceError, "ValueError") as raised:
            self.caller.request("pi", "number", b"secret")
        self.assertNotIn("secret", str(raised.exception))
        self.assertEqual(self.caller.request("pi", "number", b"07"), b"7")

    def test_many_requests_are_handled_at_once(self):
        together = threading.Barrier(16, timeout=PATIENCE)

        def meet(request):
            together.wait()
            return request.data

        self.server.serve("meet", meet, allow="room den", jobs=16)
        with ThreadPoolExecutor(32) as pool:
            responses = pool.map(lambda data: self.caller.request("pi", "meet", data), numbers(0, 32))
            self.assertEqual(list(responses), numbers(0, 32))

    def test_a_request_times_out(self):
        finished = threading.Event()
        self.server.serve("slow", lambda request: b"%d" % finished.wait(PATIENCE), allow="room den")

        def times_out():
            # On a busy machine, the request may not even leave in this time.
            with self.assertRaises((warren.TimeoutError, warren.ServiceUnavailableError)) as raised:
                self.caller.request("pi", "slow", timeout=0.1)
            return isinstance(raised.exception, warren.TimeoutError)

        eventually(times_out)
        finished.set()

    def test_a_request_whose_node_stops_has_an_unknown_outcome(self):
        self.server.serve("stop", lambda request: self.ada.stop() or b"", allow="room den")
        self.assertRaises(warren.OutcomeUnknownError, self.caller.request, "pi", "stop")

    def test_a_service_is_offered_again_after_a_restart_until_it_is_closed(self):
        def is_served():
            try:
                return self.caller.request(self.pi.peer_id, "echo", b"1", timeout=1) == b"1"
            except (warren.ServiceUnavailableError, warren.OutcomeUnknownError, warren.TimeoutError):
                return False

        with self.server.serve("echo", echo, allow="room den"):
            self.pi.restart()
            eventually(is_served)
        self.assertFalse(is_served())
