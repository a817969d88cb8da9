"""Keeping jobs off a test board: `warren hold`, `warren drain`, `--except` and time limits. Also what a job can be."""

import json
import subprocess
from pathlib import Path

from facts import Facts
from pylab.checks import expect
from sandbox import PATIENCE, Warren, shell
from scenes.jobs import EXEC, REPORTED, add_board, await_device, run_script, start_caller

HOLD = ["hold", "--control", "ada.sock"]


def hold_and_drain(warren: Warren, facts: Facts) -> None:
    ada = start_caller(warren)
    pi = add_board(warren, ada, "pi", "--tag", "camera")
    Path("job.sh").write_text("#!/bin/sh\necho inside\n")
    script = f'echo "$WARREN_BOARD"; "$0" {" ".join(EXEC)} job.sh; exit 7'
    done = warren.run(*HOLD, "--tag", "camera", "--", "sh", "-c", script, warren.path)
    facts.note("exit after hold, if the command exits with 7", done.returncode)
    facts.note("output of hold, with $WARREN_BOARD and a job", *done.stdout.splitlines())
    for line in "--on lab/pi -- true", "--room family -- ./missing", "-- /dev/null", "--except lab/pi -- true":
        facts.note(f"exit after hold {line}", warren.run(*HOLD, *line.split()).returncode)
    facts.note("exit after exec --except the only board", run_script(warren, "true", "--except", "lab/pi").returncode)

    hold = warren.spawn(*HOLD, "--", "sh", "-c", "echo held; cat", stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert hold.stdout
    expect(hold.stdout.readline() == b"held\n", "the hold has not begun")
    facts.fields("device that is a held board", await_device(ada, pi, held=True, callerId=ada.id), REPORTED)
    facts.note("exit after exec --wait, if the board stays held", run_script(warren, "true", "--wait", "1").returncode)
    hold.communicate(b"", PATIENCE)

    facts.answer(pi, "drain")
    facts.fields("device that is a drained board", await_device(ada, pi, drained=True, busy=None), REPORTED)
    facts.note("exit after exec, if the board is drained", run_script(warren, "true").returncode)
    facts.note("exit after exec --all, if it misses a board", run_script(warren, "true", "--all").returncode)
    facts.answer(pi, "drain", undo=True)
    for line in "drain", "drain --undo":
        facts.note(f"exit after {line}", warren.run(*line.split(), "--control", "pi.sock").returncode)
    facts.note("exit after exec --wait, after drain --undo", run_script(warren, "true", "--wait", "60").returncode)


def job_options(warren: Warren, facts: Facts) -> None:
    ada = start_caller(warren)
    add_board(warren, ada, "pi")
    facts.note("output of exec --shell", warren.run(*EXEC, "--shell", "echo", "installed").stdout.strip())
    facts.note("output of exec -n", run_script(warren, "cat; echo end", "-n", given="input\n").stdout.strip())
    for option in "-t", "-T":
        done = run_script(warren, "test -t 1", option)
        facts.note(f"a job of exec {option} has a terminal", done.returncode == 0)
    facts.note("variables of a job", run_script(warren, 'echo "${WARREN_JOB+WARREN_JOB}"').stdout.strip())

    run_script(warren, "exit 7", "--report", "report")
    run_script(warren, "true", "--report", "failure", "--tag", "missing")
    for line in (Path("report").read_text() + Path("failure").read_text()).splitlines():
        event = json.loads(line)
        facts.fields(f"event {event['event']} of exec --report", event)

    shell("git init --quiet && touch tracked ignored && echo ignored >.gitignore && git add tracked")
    # A home directory is never a project.
    done = run_script(warren.with_variables(HOME="/run/elsewhere"), "ls tracked ignored", "--project")
    facts.note("files of exec --project", " ".join(done.stdout.split()))


def time_limits(warren: Warren, facts: Facts) -> None:
    ada = start_caller(warren)
    add_board(warren, ada, "pi", "--max-job-time", "1s", "--max-hold-time", "1s")
    facts.note("exit after exec past --max-job-time", run_script(warren, "sleep 600").returncode)
    facts.note("exit after hold past --max-hold-time", warren.run(*HOLD, "--", "sleep", "600").returncode)
