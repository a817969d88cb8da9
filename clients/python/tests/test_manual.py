"""The examples in the manual and the README, and the package's metadata.

A Python block runs on ada's PC, and must print what its comments `# prints: TEXT` say. A block that begins with
`# On the Pi:` runs there, and keeps running. docs/examples.py runs the shell blocks.
"""

import importlib.metadata
import importlib.resources
import os
import re
import sys
import unittest
from pathlib import Path

from nodes import PATIENCE, WARREN, Node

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


class Copies(unittest.TestCase):
    def test_rust_examples_are_quoted_from_code_that_is_run(self):
        for comment, code in blocks(PAGE, "rust"):
            source = re.fullmatch(r"<!-- quoted from (\S+) -->", comment)[1]
            self.assertTrue(code_lines(code) in code_lines((ROOT / source).read_text()), f"{source} lacks:\n{code}")

    def test_the_installed_package_has_the_version_of_the_crate_and_its_types(self):
        version = re.search(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[1]
        self.assertEqual(importlib.metadata.version("warren-p2p"), version)
        self.assertTrue(importlib.resources.files("warren").joinpath("py.typed").is_file())
