"""A client that is used on both sides of a fork. Each test runs a program of its own."""

import json
import textwrap
import unittest

from nodes import PATIENCE, Node, TwoNodes, eventually

PRELUDE = """
import asyncio, json, multiprocessing, os, queue, signal, threading, time, warren, warren.aio

def in_child(work):
    child = multiprocessing.get_context("fork").Process(target=work, daemon=True)
    child.start()
    child.join(20)
    assert child.exitcode == 0, child.exitcode
"""


def run(node, code):
    return node.run_python(PRELUDE + textwrap.dedent(code))


class OnOneNode(unittest.TestCase):
    def setUp(self):
        self.node = Node(self, "ada", "--room", "den", history=False)

    def test_each_worker_gets_its_own_answers(self):
        apis = {"warren.connect()": "", "asyncio.run(warren.aio.connect())": "asyncio.run"}
        for connect, finish in apis.items():
            with self.subTest(connect), self.node.connect().subscribe("den/n") as subscription:
                program = f"""
                    client = {connect}
                    def publish(number):
                        return {finish}(client.publish("den/n", b"%d" % number))
                    ids = [publish(0)]
                    with multiprocessing.get_context("fork").Pool(4) as pool:
                        ids += pool.map(publish, range(1, 199), 5)
                    print(json.dumps([*ids, publish(199)]))
                """
                ids = json.loads(run(self.node, program))
                messages = [subscription.next_msg(PATIENCE) for _ in ids]
                self.assertEqual({int(message.data): message.id for message in messages}, dict(enumerate(ids)))

    def test_a_fork_while_other_threads_use_the_client(self):
        program = """
            client = warren.connect()
            subscription = client.subscribe("den/rare")
            def keep_publishing():
                while True:
                    client.publish("den/n", queue=True)
            threading.Thread(target=keep_publishing, daemon=True).start()
            threading.Thread(target=lambda: list(subscription), daemon=True).start()
            def work():
                sent = client.publish("den/rare", queue=True)
                while subscription.next_msg(20).id != sent:
                    pass
            for _ in range(10):
                in_child(work)
            print("done")
        """
        self.assertEqual(run(self.node, program), "done\n")

    def test_both_sides_read_on_from_the_same_point(self):
        program = """
            client = warren.connect()
            subscription = client.subscribe("den/n")
            client.publish_many([("den/n", b"0"), ("den/n", b"1"), ("den/n", b"2")])
            subscription.next_msg(20)
            def read():
                print(int(subscription.next_msg(20).data), int(subscription.next_msg(20).data), flush=True)
                client.close()
            in_child(read)
            read()
        """
        self.assertEqual(run(self.node, program), "1 2\n1 2\n")


class Services(TwoNodes):
    def test_callbacks_and_services_stay_with_the_parent_when_the_child_closes(self):
        program = """
            import logging, unittest
            client = warren.connect()
            received = queue.Queue()
            subscription = client.subscribe("den/n", received.put)
            service = client.serve("echo", lambda request: request.data, allow="room den")
            def work():
                for resource in (subscription, service):
                    unittest.TestCase().assertRaisesRegex(RuntimeError, "fork", resource.wait)
                client.close()
            with unittest.TestCase().assertNoLogs("warren"):
                in_child(work)
                client.publish("den/n", b"1")
                print(received.get(timeout=20).data, warren.connect(%r).request("ada", "echo", b"2"))
        """
        self.assertEqual(run(self.ada, program % str(self.pi.control)), "b'1' b'2'\n")

    def test_a_child_does_not_keep_the_visit_of_a_dead_parent(self):
        node = Node(self, "bob", "--room", "den")
        fifo = node.home / "fifo"
        program = f"""
            os.mkfifo("{fifo}")
            subscription = warren.connect().subscribe("cellar/#")
            if os.fork() == 0:
                os.close(1)
                open("{fifo}").close()
            os._exit(0)
        """
        run(node, program)
        self.addCleanup(fifo.write_text, "")
        eventually(lambda: "cellar" not in node.call(cmd="whoami")["rooms"])
