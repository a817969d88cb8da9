"""Real nodes on loopback for the tests. The environment variable WARREN names the program."""

import json
import logging
import os
import signal
import socket
import subprocess
import sys
import tempfile
import textwrap
import time
import unittest
from pathlib import Path

import warren

WARREN = os.path.abspath(os.environ["WARREN"])

# Seconds after which a test gives up waiting. No passing test waits this long.
PATIENCE = 20

# Keeps the warnings about reconnections out of the tests' output.
logging.getLogger("warren").addHandler(logging.NullHandler())


def eventually(condition):
    """Poll for a state about which there is no event, and return the condition's first true result."""
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise AssertionError(f"{condition} did not become true")
        time.sleep(0.01)
    return result


class Node:
    """A node in a temporary home. It keeps its identity, rooms and port over a restart."""

    def __init__(self, test, nick, *options, history=True, memory_limit=None):
        directory = tempfile.TemporaryDirectory(prefix="warren-")
        test.addCleanup(directory.cleanup)
        self.test = test
        self.command = ["prlimit", f"--data={memory_limit}", WARREN] if memory_limit else [WARREN]
        self.home = Path(directory.name)
        self.control = self.home / "warren/control"
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(self.home), "XDG_RUNTIME_DIR": str(self.home)}
        self.environment["WARREN_CONTROL"] = str(self.control)
        self.options = ["--nick", nick, "--state-dir", self.home / "state", "--control", self.control, *options]
        if history:
            self.options += ["--history", self.home / "history"]
        self.address = "/ip4/127.0.0.1/tcp/0"
        self.start()

    def start(self):
        # TCP only also turns STUN off.
        offline = ["--listen", self.address, "--tcp-only", "--no-mdns", "--no-portmap", "--dht", "off"]
        program, *arguments = [*self.command, "run", "--no-stdin", *offline, *self.options]
        self.process = self.spawn(*arguments, program=program, stdout=subprocess.DEVNULL)
        me = eventually(self._identity)
        self.peer_id = me["peerId"]
        self.address = me["listening"][0]

    def stop(self, how=signal.SIGTERM):
        self.process.send_signal(how)
        self.process.wait(PATIENCE)

    def restart(self, how=signal.SIGTERM):
        self.stop(how)
        self.start()

    def freeze(self):
        self.process.send_signal(signal.SIGSTOP)
        os.waitpid(self.process.pid, os.WUNTRACED)

    def connect(self, **options):
        client = warren.connect(self.control, **options)
        self.test.addCleanup(client.close)
        return client

    def call(self, **command):
        """Run a JSON command without the package under test."""
        with socket.socket(socket.AF_UNIX) as sock, sock.makefile("rb") as lines:
            sock.settimeout(PATIENCE)
            sock.connect(str(self.control))
            sock.sendall(json.dumps(command).encode() + b"\n")
            answer = next(event for event in map(json.loads, lines) if "cmd" in event)
        assert answer["event"] == "ok", answer
        return answer

    def run(self, *arguments, input=b""):
        """Run a command of the program to its end."""
        command = [WARREN, *arguments]
        return subprocess.run(command, input=input, env=self.environment, capture_output=True, timeout=PATIENCE)

    def spawn(self, *arguments, program=WARREN, stdout=subprocess.PIPE):
        """Start a command that runs until the end of the test at most."""
        with open(self.home / "log", "ab") as log:
            process = subprocess.Popen(
                [program, *arguments], env=self.environment, stdin=subprocess.DEVNULL, stdout=stdout, stderr=log
            )
        self.test.addCleanup(process.communicate)
        self.test.addCleanup(process.kill)
        return process

    def run_python(self, code):
        """Run a program that uses this node, and return its output. A program that hangs shows where."""
        watchdog = f"import faulthandler; faulthandler.dump_traceback_later({2 * PATIENCE}, exit=True)\n"
        process = self.spawn("-c", watchdog + textwrap.dedent(code), program=sys.executable)
        self.test.assertEqual(process.wait(), 0, (self.home / "log").read_text())
        return process.stdout.read().decode()

    def sees(self, other):
        rooms = self.call(cmd="rooms")["rooms"]
        members = [member for room in rooms if room["room"] == "den" for member in room["members"]]
        return any(member["peerId"] == other.peer_id and "nick" in member for member in members)

    def invite(self, nick, *options):
        """Start another node, and wait until both have met in this node's private room `den`."""
        invitation = self.call(cmd="invite", room="den", role="member")["invitation"]
        guest = Node(self.test, nick, "--room", invitation, *options)
        eventually(lambda: self.sees(guest) and guest.sees(self))
        return guest

    def invite_leaf(self, nick, room):
        """Start a leaf of this node, and wait until it has enrolled in a private room."""
        invitation = self.call(cmd="invite", room=room, role="leaf")["invitation"]
        leaf = Node(self.test, nick, "--remember", "--room", invitation)
        eventually(lambda: self.device(leaf).get("online"))
        return leaf

    def invite_board(self, nick, *options):
        """Like `invite`, for a node that runs the jobs of all members. Also wait until it has announced that."""
        board = self.invite(nick, "--allow-exec", "room den", *options)
        eventually(lambda: self.device(board).get("board"))
        return board

    def device(self, other):
        """Return this node's entry for another node in the answer to `devices`."""
        devices = self.call(cmd="devices")["devices"]
        return next((device for device in devices if device["peerId"] == other.peer_id), {})

    def _identity(self):
        assert self.process.poll() is None, (self.home / "log").read_text()
        try:
            me = self.call(cmd="whoami")
        except (FileNotFoundError, ConnectionRefusedError):
            return None
        return me if me["listening"] else None


class TwoNodes(unittest.TestCase):
    """Provides the nodes `ada` and `pi`, which are in the private room `den`."""

    def setUp(self):
        self.ada = Node(self, "ada", "--remember")
        self.pi = self.ada.invite("pi")


def payloads(subscription, count):
    return [subscription.next_msg(PATIENCE).data for _ in range(count)]


def numbers(start, end):
    return [b"%d" % number for number in range(start, end)]
