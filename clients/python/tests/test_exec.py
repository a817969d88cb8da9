"""Jobs on boards."""

import asyncio
import os
import random
import signal
import subprocess
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

from nodes import PATIENCE, WARREN, Node, eventually

import warren
import warren.aio


def find_process(words: str) -> Path | None:
    """Return the folder in /proc of a process whose command line has these words."""
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if words.encode() in (process / "cmdline").read_bytes():
                return process
        except OSError:
            continue
    return None


class Boards(unittest.IsolatedAsyncioTestCase):
    """Provides the node `ada` with a client, and the board `pi`. The current directory is ada's home."""

    def setUp(self) -> None:
        self.pool = ThreadPoolExecutor()
        self.addCleanup(self.pool.shutdown)
        self.ada = Node(self, "ada", "--remember")
        self.pi = self.ada.invite_board("pi")
        self.client = self.ada.connect(executable=WARREN)
        self.endless_seconds = random.randrange(10**8, 10**9)
        self.addCleanup(os.chdir, Path.cwd())
        os.chdir(self.ada.home)

    def script(self, text: str, name: str = "job.sh") -> Path:
        path = self.ada.home / name
        path.write_text(f"#!/bin/sh\n{text}\n")
        return path

    def endless_script(self) -> Path:
        """Return a script that ignores polite signals, and that `started_processes` finds by its argument."""
        return self.script(f"trap '' INT TERM HUP; exec sleep {self.endless_seconds}", "endless.sh")

    def started_processes(self) -> tuple[Path, Path]:
        """Wait for the endless script. Return the folders in /proc of `warren exec` and of the script."""
        program = eventually(lambda: find_process(f"sleep\0{self.endless_seconds}\0"))
        return eventually(lambda: find_process(f"exec\0--control={self.ada.control}\0")), program

    def assert_ended(self, caller: Path, program: Path) -> None:
        self.assertFalse(caller.exists())
        eventually(lambda: not program.exists())


class Results(Boards):
    def test_arguments_variables_outputs_and_the_exit_code_are_passed(self) -> None:
        args = [self.script('printf "[%s]" "$@" "$WORD"; echo bad >&2; exit 3'), "--help", "--", "", "a b"]
        result = self.client.exec(args, env={"WORD": "-x=\u00e4"})
        self.assertEqual(result.stdout.decode(), "[--help][--][][a b][-x=\u00e4]")
        self.assertEqual((result.args, result.returncode), (args, 3))
        self.assertEqual((result.stderr, result.board), (b"bad\n", "pi"))
        self.assertRaises(subprocess.CalledProcessError, result.check_returncode)
        self.assertEqual(self.client.exec(self.script("kill -TERM $$")).returncode, 128 + signal.SIGTERM)

    async def test_input_and_outputs_may_exceed_the_pipes(self) -> None:
        data = random.randbytes(1024 * 1024)
        script = self.script("tee copy; cat copy >&2")
        async with await warren.aio.connect(self.ada.control, executable=WARREN) as client:
            jobs = [client.exec(script, input=data), asyncio.to_thread(self.client.exec, script, input=data)]
            for result in await asyncio.gather(*jobs):
                self.assertTrue(result.stdout == data and result.stderr.endswith(data))

    def test_input_may_be_empty_or_unread(self) -> None:
        self.assertEqual(self.client.exec(self.script("cat")).stdout, b"")
        self.assertEqual(self.client.exec(self.script("true"), input=bytes(8 * 1024 * 1024)).returncode, 0)

    def test_files_are_sent_and_fetched(self) -> None:
        Path("data").mkdir()
        Path("data/input").write_text("21")
        script = self.script("mkdir logs; cp data/input logs/a; cp data/input ./-b")
        self.client.exec(script, send=Path("data"), fetch=["logs/", "-b"])
        self.assertEqual([Path("logs/a").read_text(), Path("-b").read_text()], ["21", "21"])
        self.assertRaisesRegex(warren.JobError, "cannot fetch", self.client.exec, script, send="data", fetch="none")

    def test_a_project_has_the_files_that_git_tracks(self) -> None:
        Path("project").mkdir()
        os.chdir("project")
        Path("tracked").write_text("21")
        Path("untracked").write_text("secret")
        script = self.script("cat tracked untracked")
        with mock.patch.dict(os.environ, self.ada.environment, clear=True):
            subprocess.run("git init --quiet && git add tracked", shell=True, check=True, capture_output=True)
            self.assertEqual(self.client.exec(script, project=True).stdout, b"21")
            self.assertEqual(self.client.exec(script).stdout, b"")

    def test_a_board_is_chosen_by_name_tag_and_room(self) -> None:
        camera = self.ada.invite_board("cam", "--tag", "camera")
        script = self.script("true")
        self.assertEqual(self.client.exec(script, tags="camera").board_id, camera.peer_id)
        self.assertEqual(self.client.exec(script, on="pi").board_id, self.pi.peer_id)
        self.assertEqual(self.client.exec(script, exclude="pi").board, "cam")
        self.assertRaises(warren.JobError, self.client.exec, script, exclude=["pi", "cam"])
        self.assertRaisesRegex(warren.JobError, "(?s)no board.*no tag gpu", self.client.exec, script, tags=["gpu"])
        self.ada.call(cmd="invite", room="lab", role="member")
        self.assertRaises(warren.JobError, self.client.exec, script, room="lab")
        self.assertEqual(self.client.exec(script, room="den").returncode, 0)

    def test_a_program_may_exit_with_the_codes_of_warren(self) -> None:
        for code in (2, 124, 125):
            self.assertEqual(self.client.exec(self.script(f"echo bad >&2; exit {code}")).returncode, code)
        for code in (2, 124, 125):
            script = self.script(f"echo 'warren: the program on pi took longer than --timeout' >&2; exit {code}")
            self.assertEqual(self.client.exec(script).returncode, code)
        for code in (2, 124, 125):
            self.assertEqual(self.client.exec(self.script(f"exit {code}"), fetch="none").returncode, code)
        result = self.client.exec(self.script("exit 125"), fetch="none")
        self.assertEqual(result.stderr, b"")
        self.assertIn("cannot fetch", " ".join(result.notices))

    def test_a_timeout_has_the_outputs_so_far(self) -> None:
        with self.assertRaises(warren.JobTimeoutError) as raised:
            self.client.exec(self.script("echo begun; printf partial >&2; exec sleep infinity"), timeout=1.5)
        self.assertIsInstance(raised.exception, TimeoutError)
        self.assertRegex(str(raised.exception), "^the program on pi was killed")
        self.assertEqual(raised.exception.stdout, b"begun\n")
        self.assertIn(b"partial", raised.exception.stderr)

    def test_endless_output_ends_the_job(self) -> None:
        with mock.patch("warren._core.limits.JOB_OUTPUT_BYTES", 100_000):
            self.assertRaisesRegex(warren.JobError, "more than 100000", self.client.exec, self.script("yes"))
        self.assertEqual(self.client.exec(self.script("true"), wait=PATIENCE).returncode, 0)

    def test_bad_arguments_are_refused(self) -> None:
        script = self.script("true")
        for options in ({"tags": "a b"}, {"room": "a b"}, {"fetch": "../a"}, {"timeout": 0}, {"env": {"A=B": ""}}):
            with self.subTest(options):
                self.assertRaises(warren.InvalidArgumentError, self.client.exec, script, **options)
        for args in ([], [script, "\0"]):
            self.assertRaises(warren.InvalidArgumentError, self.client.exec, args)
        for options in ({"input": "text"}, {"env": {"A": 1}}, {"send": [1]}, {"wait": "1"}):
            self.assertRaises(TypeError, self.client.exec, script, **options)
        self.assertRaisesRegex(warren.JobError, "cannot send", self.client.exec, "missing.sh")

    def test_warren_is_looked_up_in_the_path(self) -> None:
        client = self.ada.connect()
        script = self.script("true")
        Path("bin").mkdir()
        with mock.patch.dict(os.environ, PATH=str(self.ada.home / "bin")):
            self.assertRaisesRegex(warren.ExecutableNotFoundError, "'executable'", client.exec, script)
            Path("bin/warren").symlink_to(WARREN)
            self.assertEqual(client.exec(script).returncode, 0)


class Endings(Boards):
    def test_waiting_for_a_busy_board_and_losing_it_are_failures_of_warren(self) -> None:
        job = self.pool.submit(self.client.exec, self.endless_script())
        processes = self.started_processes()
        self.assertRaisesRegex(warren.JobError, "gave up", self.client.exec, self.script("true"), wait=0)
        self.pi.stop()
        self.assertIs(type(job.exception(PATIENCE)), warren.JobError)
        self.assert_ended(*processes)

    def test_closing_the_client_ends_the_job(self) -> None:
        job = self.pool.submit(self.client.exec, self.endless_script())
        processes = self.started_processes()
        self.client.close()
        self.assert_ended(*processes)
        self.assertRaises(warren.ClosedError, job.result, PATIENCE)
        self.assertRaises(warren.ClosedError, self.client.exec, self.script("true"))

    def test_closing_the_client_ends_the_job_of_a_callback(self) -> None:
        self.client.subscribe("den/run", lambda message: self.client.exec(self.endless_script()))
        self.client.publish("den/run")
        processes = self.started_processes()
        self.pool.submit(self.client.close).result(PATIENCE)
        self.assert_ended(*processes)

    def test_a_keyboard_interrupt_ends_the_job(self) -> None:
        code = f"import sys, warren; warren.connect(executable={WARREN!r}).exec(sys.argv[1])"
        # A shell has the processes that it starts in the background ignore SIGINT.
        prelude = "import signal; signal.signal(signal.SIGINT, signal.default_int_handler)"
        python = self.ada.spawn("-c", f"{prelude}; {code}", self.endless_script(), program=sys.executable)
        processes = self.started_processes()
        python.send_signal(signal.SIGINT)
        self.assertEqual(python.wait(PATIENCE), -signal.SIGINT)
        self.assert_ended(*processes)

    async def test_cancelling_the_task_ends_the_job(self) -> None:
        async with await warren.aio.connect(self.ada.control, executable=WARREN) as client:
            task = asyncio.create_task(client.exec(self.endless_script()))
            processes = await asyncio.to_thread(self.started_processes)
            task.cancel()
            with self.assertRaises(asyncio.CancelledError):
                await task
            self.assert_ended(*processes)
            self.assertEqual((await client.exec(self.script("echo next"))).stdout, b"next\n")

    async def test_closing_the_asyncio_client_ends_the_job(self) -> None:
        async with await warren.aio.connect(self.ada.control, executable=WARREN) as client:
            task = asyncio.create_task(client.exec(self.endless_script()))
            processes = await asyncio.to_thread(self.started_processes)
        self.assert_ended(*processes)
        with self.assertRaises(warren.ClosedError):
            await task
