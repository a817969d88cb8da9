"""Calls from signal handlers and finalizers. Each test runs a program of its own, which fails if it hangs."""

import json
import textwrap
import unittest

from nodes import PATIENCE, Node

PRELUDE = """
import gc, json, os, random, signal, sys, threading, time, weakref, warren
from warren._core import channel, latches, limits
client = warren.connect()

def during_next_answer(action):
    '''Run `action` in a signal handler while the main thread waits for the node's answer.'''
    signal.signal(signal.SIGUSR1, lambda *_: action())
    read_answer = channel.Channel.read_answer
    def interrupted(*arguments):
        channel.Channel.read_answer = read_answer
        signal.raise_signal(signal.SIGUSR1)
        return read_answer(*arguments)
    channel.Channel.read_answer = interrupted
"""


class Interruptions(unittest.TestCase):
    def setUp(self):
        self.node = Node(self, "ada", "--room", "den", history=False)

    def run_program(self, code):
        return self.node.run_python(PRELUDE + textwrap.dedent(code))

    def assert_ids_match(self, code):
        """Run a program that fills `ids` by payload. Each ID must be its message's, and no message may come twice."""
        subscription = self.node.connect().subscribe("den/n")
        ending = 'ids["end"] = client.publish("den/n", b"end"); print(json.dumps(ids))'
        start = "ids = {}\ndef publish(name): ids[name] = client.publish('den/n', name.encode())\n"
        ids = json.loads(self.run_program(start + textwrap.dedent(code) + ending))
        received = {}
        while "end" not in received:
            message = subscription.next_msg(PATIENCE)
            self.assertNotIn(message.data.decode(), received)
            received[message.data.decode()] = message.id
        self.assertEqual({name: received.get(name) for name in ids}, ids)
        return ids

    def test_a_handler_publishes_at_any_point(self):
        ids = self.assert_ids_match("""
            for number in range(300):
                signal.signal(signal.SIGALRM, lambda *_: publish(f"handler {number}"))
                signal.setitimer(signal.ITIMER_REAL, random.uniform(0.00001, 0.0005))
                publish(f"main {number}")
                while f"handler {number}" not in ids:
                    pass
        """)
        self.assertEqual(len(ids), 601)

    def test_a_handler_raises_at_any_point(self):
        ids = self.assert_ids_match("""
            def interrupt(*_):
                raise KeyboardInterrupt
            signal.signal(signal.SIGALRM, interrupt)
            for number in range(300):
                try:
                    signal.setitimer(signal.ITIMER_REAL, random.uniform(0.00001, 0.0005))
                    publish(f"interrupted {number}")
                    signal.setitimer(signal.ITIMER_REAL, 0)
                except KeyboardInterrupt:
                    pass
                publish(f"next {number}")
        """)
        self.assertGreater(len(ids), 300)

    def test_the_error_of_a_handlers_call_is_not_taken_for_a_refusal(self):
        ids = self.assert_ids_match("""
            publish("first")
            during_next_answer(lambda: client.publish("attic/a", wait=0))
            try:
                publish("interrupted")
            except warren.OutcomeUnknownError:
                publish("next")
        """)
        self.assertIn("next", ids)

    def test_a_finalizer_publishes_during_a_call(self):
        ids = self.assert_ids_match("""
            class Garbage:
                def __del__(self):
                    publish(self.name)
            for number in range(100):
                gc.collect(0)
                garbage = Garbage()
                garbage.name = f"finalizer {number}"
                garbage.cycle = garbage
                del garbage
                gc.set_threshold(number + 1)
                publish(f"main {number}")
                gc.set_threshold(1000)
            gc.collect()
        """)
        self.assertEqual(len(ids), 201)

    def test_a_handler_waits_for_a_thread_that_publishes(self):
        ids = self.assert_ids_match("""
            thread = threading.Thread(target=publish, args=["thread"])
            during_next_answer(lambda: (thread.start(), thread.join()))
            publish("main")
        """)
        self.assertEqual(set(ids), {"thread", "main", "end"})

    def test_a_handler_closes_at_any_point(self):
        program = """
            for _ in range(200):
                client = warren.connect()
                subscription = client.subscribe("den/n")
                client.subscribe("den/n", lambda message: None)
                signal.signal(signal.SIGALRM, lambda *_: (subscription.cursor, client.close()))
                signal.setitimer(signal.ITIMER_REAL, random.uniform(0.0001, 0.003))
                try:
                    while True:
                        client.publish("den/n")
                        subscription.next_msg(20)
                except (warren.ClosedError, warren.OutcomeUnknownError):
                    pass
            print("done")
        """
        self.assertEqual(self.run_program(program), "done\n")

    def test_closing_gives_up_on_a_callback_that_needs_the_interrupted_code(self):
        program = """
            limits.INTERRUPTING_CLOSE_WAIT = 0.01
            class Owner:
                def __del__(self):
                    client.close()
            def by_signal():
                signal.signal(signal.SIGUSR1, lambda number, frame: client.close())
                signal.raise_signal(signal.SIGUSR1)
            for interrupt in (by_signal, Owner, lambda: weakref.finalize(set(), client.close)):
                client = warren.connect()
                lock = threading.Lock()
                has_begun = threading.Event()
                subscription = client.subscribe("den/n", lambda message: (has_begun.set(), lock.acquire()))
                with lock:
                    client.publish("den/n")
                    has_begun.wait()
                    interrupt()
                subscription.wait()
                print("closed")
        """
        self.assertEqual(self.run_program(program), "closed\n" * 3)

    def test_an_ordinary_close_waits_for_a_slow_callback(self):
        program = """
            limits.INTERRUPTING_CLOSE_WAIT = 0
            has_begun = threading.Event()
            client.subscribe("den/n", lambda message: (has_begun.set(), time.sleep(0.2), print("callback")))
            client.publish("den/n")
            has_begun.wait()
            client.close()
            print("closed")
        """
        self.assertEqual(self.run_program(program), "callback\nclosed\n")

    def test_a_handler_that_interrupts_wait_lets_a_slow_callback_finish(self):
        program = """
            limits.INTERRUPTING_CLOSE_WAIT = 0
            def callback(message):
                main = threading.main_thread().ident
                while sys._current_frames()[main].f_code is not latches.ThreadLatch.wait.__code__:
                    time.sleep(0.01)
                signal.pthread_kill(main, signal.SIGUSR1)
                time.sleep(0.2)
                print("callback")
            signal.signal(signal.SIGUSR1, lambda *_: (client.close(), print("closed")))
            subscription = client.subscribe("den/n", callback)
            client.publish("den/n")
            subscription.wait()
        """
        self.assertEqual(self.run_program(program), "callback\nclosed\n")

    def test_a_finalizer_publishes_and_closes_while_the_interpreter_exits(self):
        subscription = self.node.connect().subscribe("den/state")
        self.run_program("""
            class Sensor:
                def __init__(self):
                    self.client = warren.connect()
                    self.client.subscribe("den/n", print)
                def __del__(self):
                    self.client.publish("den/state", b"offline")
                    self.client.close()
            sensor = Sensor()
        """)
        self.assertEqual(subscription.next_msg(PATIENCE).data, b"offline")
