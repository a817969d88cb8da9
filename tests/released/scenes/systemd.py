"""`warren restart` and `warren logs`, with shell scripts in place of systemd's programs."""

import json
import os
import shlex
from pathlib import Path

from facts import Facts
from pylab.nodes import QUIET
from sandbox import FOLDER, Warren, at, shell

# The service is enabled once the file `enabled` exists. A restart starts a node, unless the file `broken` exists.
SYSTEMCTL = """
cd {folder}
case "$*" in
*is-enabled*) test -e enabled ;;
*is-active*) test -e running ;;
*restart*)
    if test -e running; then {warren} quit >/dev/null; rm running; flock .local/state/warren/identity.key true; fi
    if test -e broken; then exit 1; fi
    {warren} run --no-stdin {options} >>service.log 2>&1 &
    touch running ;;
esac
"""


def install(name: str, script: str) -> None:
    program = FOLDER / "bin" / name
    program.parent.mkdir(exist_ok=True)
    program.write_text(f"#!/bin/sh\n{script}\n")
    program.chmod(0o755)


def restart_and_logs(warren: Warren, facts: Facts) -> None:
    for command in "restart", "logs":
        facts.note(f"exit after {command} without a service manager", warren.run(command).returncode)

    # warren detects systemd by /run/systemd/system, and a system service by /etc/warren. The sandbox has its own /run
    # and its own mounts, so the scene meets a user's service on any machine.
    shell(f"mkdir -p /run/systemd/system /run/user/{os.geteuid()}")
    if Path("/etc/warren").is_dir():
        shell("mount -t tmpfs tmpfs /etc/warren")
    warren.environment["PATH"] = f"{FOLDER}/bin:{warren.environment['PATH']}"
    options = shlex.join([*QUIET, "--listen", at(0)])
    install("systemctl", SYSTEMCTL.format(folder=FOLDER, warren=shlex.quote(warren.path), options=options))
    install("journalctl", "echo a line of the log")

    facts.note("exit after restart of a service that is switched off", warren.run("restart").returncode)
    Path("enabled").touch()
    facts.note("exit after restart", warren.run("restart").returncode)
    facts.fields("restart --json", json.loads(warren.run("restart", "--json").stdout))
    Path("broken").touch()
    facts.note("exit after restart, if the node does not start", warren.run("restart").returncode)

    for line in "logs", "logs --lines 5 --follow":
        done = warren.run(*line.split())
        facts.note(f"exit after {line}", done.returncode)
        facts.note(f"output of {line}", *done.stdout.splitlines())
    install("journalctl", "exit 7")
    facts.note("exit after logs, if journalctl exits with 7", warren.run("logs").returncode)
