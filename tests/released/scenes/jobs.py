"""Jobs on test boards: `warren exec`, `warren runner`, and the tags of boards."""

import json
import platform
import subprocess
from pathlib import Path

from facts import Facts
from pylab.checks import expect, until
from pylab.nodes import Json
from sandbox import FOLDER, PATIENCE, Node, Warren, at
from scenes.members import admit

EXEC = ["exec", "--control", "ada.sock"]

# Fields of a device that depend on which of its reports have arrived.
REPORTED = "backlog lastSeenMs version"


def start_caller(warren: Warren) -> Node:
    return Node(warren, "ada", "--nick", "ada", "--listen", at(4101))


def add_member(warren: Warren, owner: Node, name: str, *options: str) -> Node:
    """Starts a node, and admits it to the private room `family` as `lab/NAME`."""
    node = Node(warren, name, "--nick", name, "--listen", at(0), "--bootstrap", at(4101), *options)
    admit(owner, node, f"lab/{name}")
    return node


def await_device(observer: Node, device: Node, **fields: object) -> Json:
    """Waits until the answer to `devices` lists a device with these fields, and returns its entry.

    A field that is `None` must be absent. Entries for the lobby, in which nodes meet by default, are ignored.
    """

    def find() -> Json | None:
        for entry in observer.ok("devices")["devices"]:
            is_wanted = entry["peerId"] == device.id and entry["room"] != "lobby"
            if is_wanted and all(entry.get(key) == value for key, value in fields.items()):
                return entry
        return None

    return until(f"{observer.name} to list {device.name} with {fields}", find)


def add_board(warren: Warren, caller: Node, name: str, *options: str) -> Node:
    board = add_member(warren, caller, name, "--allow-exec", "room family", *options)
    await_device(caller, board, board=True)
    return board


def run_script(warren: Warren, script: str, *options: str, given: str = "") -> subprocess.CompletedProcess[str]:
    """Runs a shell script as a job."""
    Path("job.sh").write_text(f"#!/bin/sh\n{script}\n")
    return warren.run(*EXEC, *options, "job.sh", given=given)


def start_long_job(warren: Warren, *options: str) -> subprocess.Popen[bytes]:
    """Starts a job that lasts until its input ends or SIGTERM arrives, and returns when it runs."""
    Path("long.sh").write_text("#!/bin/sh\ntrap 'exit 42' TERM\necho running\nread -r line\n")
    job = warren.spawn(*EXEC, *options, "long.sh", stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert job.stdout
    expect(job.stdout.readline() == b"running\n", "the long job has not started")
    return job


def programs(warren: Warren, facts: Facts) -> None:
    """Notes what a job gets from its caller, and what the caller gets back."""
    ada = start_caller(warren)
    add_board(warren, ada, "pi")

    Path("echo.sh").write_text('#!/bin/sh\nread -r line\necho "$line $*"\necho complaint >&2\n')
    done = warren.run(*EXEC, "echo.sh", "--tag", "argument", given="input\n")
    facts.note("exit after exec", done.returncode)
    facts.note("output of exec", *done.stdout.splitlines())
    facts.note("exec passes standard error on", "complaint" in done.stderr)

    facts.note("exit after exec, if the program exits with 7", run_script(warren, "exit 7").returncode)
    facts.note("exit after exec, if SIGKILL ends the program", run_script(warren, "kill -KILL $$").returncode)
    facts.note("exit after exec --timeout", run_script(warren, "sleep 600", "--timeout", "1").returncode)
    facts.note("exit after exec with an invalid option", run_script(warren, "true", "--env", "=").returncode)
    facts.note("exit after exec of a missing program", warren.run(*EXEC, "missing").returncode)
    facts.note("exit after exec without a node", warren.run("exec", "--control", "missing", "echo.sh").returncode)
    job = start_long_job(warren)
    job.terminate()
    facts.note("exit after exec, if the program answers SIGTERM with 42", job.wait(PATIENCE))

    note_files(warren, facts)
    note_variables(warren, facts, ada.id)


def note_files(warren: Warren, facts: Facts) -> None:
    Path("data").mkdir()
    Path("data/input").write_text("21\n")
    script = "cp data/input result; mkdir reports; cp data/input reports/first"
    done = run_script(warren, script, "--send", "data", "--fetch", "result", "--fetch", "reports/")
    facts.note("exit after exec --send --fetch", done.returncode)
    for name in "result", "reports/first":
        facts.note("files of exec --fetch", f"{name}={Path(name).read_text().strip()}")
    facts.note("exit after exec --fetch of nothing", run_script(warren, "true", "--fetch", "nothing").returncode)


def note_variables(warren: Warren, facts: Facts, caller_id: str) -> None:
    implicit = ["CARGO_PKG_NAME", "NEXTEST_RUN_ID", "RUST_BACKTRACE", "RUST_MIN_STACK", "RUST_TEST_THREADS"]
    for name in *implicit, "CARGO_MANIFEST_DIR", "CARGO_REGISTRY_TOKEN", "NAMED":
        warren.environment[name] = "1"
    done = run_script(warren, "env", "--env", "NAMED", "--env", "FACTOR=2")
    variables = dict(line.split("=", 1) for line in done.stdout.splitlines())
    for name in *implicit, "CARGO_REGISTRY_TOKEN", "NAMED", "FACTOR":
        facts.note("variables of a job", f"{name}={variables.get(name, 'unset')}")
    facts.note("variables of a job", *variables.keys() & {"CARGO_MANIFEST_DIR", "HOME", "PATH", "TMPDIR"})
    facts.note("variables of a job", "WARREN_PEER=" + variables["WARREN_PEER"].replace(caller_id, "CALLER"))


def boards(warren: Warren, facts: Facts) -> None:
    """Notes how `exec` chooses among several boards, and how `devices` shows them."""
    ada = start_caller(warren)
    pi = add_board(warren, ada, "pi", "--tag", "camera")
    nuc = add_member(warren, ada, "nuc")
    facts.answer(nuc, "allow", "of exec", peer="room family", rights="exec")
    await_device(ada, nuc, board=True)

    entry = facts.fields("device that is a free board", await_device(ada, pi, busy=None), REPORTED)
    facts.note("tags of a board", *set(entry["tags"]) & {"camera"})
    # Rust and the kernel have the same name for x86_64 and aarch64, on which this guard runs.
    facts.note("a board has its architecture as a tag", platform.machine() in entry["tags"])
    for options in "--on lab/nuc", "--tag camera --room family", "--tag missing", "--on nobody":
        facts.note(f"exit after exec {options}", run_script(warren, "true", *options.split()).returncode)

    done = run_script(warren, "echo hello | tee result; exit 3", "--all", "--fetch", "result")
    facts.note("exit after exec --all, if the programs exit with 3", done.returncode)
    facts.note("output of exec --all", *done.stdout.splitlines())
    for file in FOLDER.glob("*/result"):
        folder = file.parent.name.replace(pi.id[-6:], "ID").replace(nuc.id[-6:], "ID")
        facts.note("folders of exec --all --fetch", folder)

    job = start_long_job(warren, "--tag", "camera")
    facts.fields("device that is a busy board", await_device(ada, pi, busy=True, callerId=ada.id), REPORTED)
    done = run_script(warren, "true", "--tag", "camera", "--wait", "1")
    facts.note("exit after exec --wait, if the board stays busy", done.returncode)
    facts.note("exit after exec, if another board is free", run_script(warren, "true").returncode)
    pi.stop()
    facts.note("exit after exec, if the board stops", job.wait(PATIENCE))

    done = warren.run("devices", "--control", "ada.sock", "--json", "family")
    facts.note("exit after devices --json", done.returncode)
    facts.note("fields of devices --json", *json.loads(done.stdout))


def runner(warren: Warren, facts: Facts) -> None:
    """Runs a job in `warren runner`. `--user` is left out, since a user namespace has only one user."""
    ada = start_caller(warren)
    pi = add_member(warren, ada, "pi", "--allow-exec", ada.id, "--no-runner")
    words = ["runner", "--control", "pi.sock", "--dir", "jobs", "--cache", "10M"]
    process = warren.spawn(*words, stdout=subprocess.DEVNULL)
    await_device(ada, pi, board=True)
    facts.note("exit after exec with a runner", run_script(warren, "true").returncode)
    job = start_long_job(warren)
    facts.note("a job works under --dir of its runner", any((FOLDER / "jobs").glob("job-*")))
    job.communicate(b"\n", PATIENCE)
    process.terminate()
    facts.note("exit after runner and SIGTERM", process.wait(PATIENCE))
