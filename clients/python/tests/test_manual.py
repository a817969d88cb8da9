"""The examples in the manual and the README, and the package's metadata.

A Python block runs on ada's PC, and must print what its comments `# prints: TEXT` say. A block that begins with
`# On the Pi:` runs there, and keeps running. docs/examples.py runs the shell blocks.
"""

import importlib.metadata
import importlib.resources
import os
import re
import sqlite3
import sys
import time
import unittest
from pathlib import Path

from nodes import PATIENCE, WARREN, Node, eventually, numbers

ROOT = Path(__file__).resolve().parents[3]
PAGE = (ROOT / "docs/use/programs.md").read_text()
README = (ROOT / "clients/python/README.md").read_text()


def blocks(text, language):
    """Return each code block with the line above it."""
    found = re.findall(rf"^([^\n]*)\n```{language}\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)
    assert found, f"no block is in {language}"
    return found


def code_lines(source):
    """Strip the indentation, and the comment marks of a doctest."""
    return "\n".join(line.strip().removeprefix("//!").strip() for line in source.splitlines())


class PythonExamples(unittest.TestCase):
    def setUp(self) -> None:
        self.ada = Node(self, "ada", "--remember")
        self.pi = self.ada.invite_board("pi", "--tag", "camera")
        programs = self.ada.home / "bin"
        programs.mkdir()
        (programs / "warren").symlink_to(WARREN)
        self.ada.environment["PATH"] = f"{programs}:{os.environ['PATH']}"
        # An example writes a file.
        self.addCleanup(os.chdir, Path.cwd())
        os.chdir(self.ada.home)

    def test_the_worker_of_the_clusters_guide_answers_and_exits_at_sigterm(self):
        [(_, code)] = blocks((ROOT / "docs/guides/cluster.md").read_text(), "python")
        worker = self.pi.spawn("-c", code.replace("room plant", "room den"), program=sys.executable)
        self.assertEqual(worker.stdout.readline(), b"serving\n")
        self.assertEqual(self.ada.connect().request_any("upper", b"a").data, b"A")
        worker.terminate()
        self.assertEqual(worker.wait(PATIENCE), 0)

    def test_they_print_what_they_say(self):
        for _, code in blocks(PAGE + README, "python"):
            with self.subTest(code):
                expected = re.findall(r"# prints: (.*)", code)
                is_server = code.startswith("# On the Pi:")
                node = self.pi if is_server else self.ada
                process = node.spawn("-c", code, program=sys.executable)
                if not is_server:
                    self.assertEqual(process.wait(PATIENCE), 0, (node.home / "log").read_text())
                for text in expected:
                    self.assertIn(text, process.stdout.readline().decode())


class FleetGuide(unittest.TestCase):
    def test_each_reading_is_stored_once_with_its_device_and_true_time(self):
        ((_, code),) = blocks((ROOT / "docs/guides/fleet.md").read_text(), "python")
        collector = Node(self, "collector", "--remember")
        sensor = collector.invite_leaf("cellar", "plant").connect()
        self.addCleanup(os.chdir, Path.cwd())
        os.chdir(collector.home)
        database = sqlite3.connect("readings.db", timeout=PATIENCE)
        self.addCleanup(database.close)

        def rows():
            if not database.execute("SELECT 1 FROM sqlite_master WHERE name = 'readings'").fetchall():
                return []
            return database.execute("SELECT device, taken, value FROM readings ORDER BY rowid").fetchall()

        collector.stop()
        began = time.time()
        sensor.publish_many((("plant/cellar/temp", data) for data in numbers(0, 600)), queue=True)
        ended = time.time()
        collector.start()
        # The program is killed while it works, and then once more after it has caught up.
        for count in (1, 600):
            program = collector.spawn("-c", code, program=sys.executable)
            eventually(lambda count=count: len(rows()) >= count)
            program.kill()
            program.wait()
        collector.spawn("-c", code, program=sys.executable)
        sensor.publish("plant/cellar/temp", b"\xff", queue=True)
        sensor.publish("plant/cellar/temp", b"600", queue=True)
        eventually(lambda: rows()[-1][2] == 600)

        devices, times, values = zip(*rows(), strict=True)
        self.assertEqual(set(devices), {"cellar"})
        self.assertEqual(list(values), [*range(600), "\ufffd", 600])
        first = collector.connect().subscribe("plant/+/temp", since=0).next_msg(PATIENCE)
        self.assertEqual(times[0], first.taken)
        self.assertLess(first.taken, first.time)
        for taken in times[:600]:
            self.assertAlmostEqual(taken, (began + ended) / 2, delta=(ended - began) / 2 + 1)


class Copies(unittest.TestCase):
    def test_rust_examples_are_quoted_from_code_that_is_run(self):
        for comment, code in blocks(PAGE, "rust"):
            source = re.fullmatch(r"<!-- quoted from (\S+) -->", comment)[1]
            self.assertTrue(code_lines(code) in code_lines((ROOT / source).read_text()), f"{source} lacks:\n{code}")

    def test_the_installed_package_has_the_version_of_the_crate_and_its_types(self):
        version = re.search(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[1]
        self.assertEqual(importlib.metadata.version("warren-p2p"), version)
        self.assertTrue(importlib.resources.files("warren").joinpath("py.typed").is_file())
