"""Very long and infinite timeouts."""

import math
import threading
import unittest
from unittest import mock

from nodes import Node

import warren.aio
from warren._core import limits

LONG_TIMEOUTS = [30 * 86_400, 1e18, 10**400, math.inf]


class LongTimeouts(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        self.ada = Node(self, "ada", "--remember")
        self.pi = self.ada.invite_board("pi")
        self.pi.connect().serve("echo", lambda request: request.data, allow="room den")

    def test_the_blocking_api_accepts_them(self):
        client = self.ada.connect(executable=self.ada.command[-1])
        subscription = client.subscribe("den/n")
        script = self.ada.home / "job.sh"
        script.write_text("#!/bin/sh\nexit 7\n")
        for seconds in LONG_TIMEOUTS:
            self.assertEqual(client.publish("den/n", wait=seconds), subscription.next_msg(seconds).id)
            self.assertEqual(client.watch_members("den").next_change(seconds).kind, "joined")
            self.assertEqual(client.request("pi", "echo", b"1", timeout=seconds), b"1")
            self.assertEqual(client.request_any("echo", b"1", timeout=seconds).data, b"1")
            self.assertEqual(client.exec(script, timeout=seconds, wait=seconds).returncode, 7)

    async def test_the_asyncio_api_accepts_them(self):
        async with await warren.aio.connect(self.ada.control) as client:
            subscription = await client.subscribe("den/n")
            for seconds in LONG_TIMEOUTS:
                self.assertEqual(await client.publish("den/n", wait=seconds), (await subscription.next_msg(seconds)).id)
                self.assertEqual(await client.request("pi", "echo", b"1", timeout=seconds), b"1")

    def test_a_timeout_outlasts_the_longest_single_wait(self):
        client = self.ada.connect()
        subscription = client.subscribe("den/n")
        publisher = threading.Timer(0.1, client.publish, ["den/n", b"1"])
        publisher.start()
        self.addCleanup(publisher.join)
        with mock.patch.object(limits, "LONGEST_WAIT", 0.001):
            self.assertEqual(subscription.next_msg(LONG_TIMEOUTS[0]).data, b"1")
