"""Store and forward, backups, and standing faults."""

import json
from pathlib import Path

from facts import Facts
from pylab.checks import until
from sandbox import Node, Warren, at, control
from scenes.conversation import note_exits
from scenes.servers import METRICS, request


def queue(warren: Warren, facts: Facts) -> None:
    for case, options in {
        "in memory": [],
        "without a history": ["--keep-bytes", "0"],
        "with a lazy disk": ["--history", "lazy", "--sync", "lazy"],
        "with a disk": ["--history", "history"],
    }.items():
        ada = Node(warren, "ada", "--room", "den", "--listen", at(0), *options)
        visit = facts.answer(control("ada"), "visit", case, room="den", sendOnly=True)
        facts.note(f"queue {case}", visit.get("queue", "none"))
        facts.answer(ada, "send", case, subject="cellar/temp", text="4.5", queue=True)
        facts.answer(ada, "send_lines", case, room="den", text="one\ntwo", queue=True)
        facts.answer(ada, "send_lines", case, room="den", text="three", queue=True, chained=True)
        facts.answer(ada, "send_lines", case, room="den", text="counted", queue=True, brief=True)
        facts.answer(ada, "confirm_queued", case, room="den")
        done = warren.run("pub", "--control", "ada.sock", "--queue", "den", "four")
        facts.note(f"exit after pub --queue {case}", done.returncode)
        facts.fields(f"command status() {case}", {"histories": ada.ok("status")["histories"]}, "oldestMs")
        ada.stop()
    note_exits(warren, facts, "pub --queue den without a node")


def backups(warren: Warren, facts: Facts) -> None:
    ada = Node(warren, "ada", "--remember", "--room", "den", "--listen", at(0))
    ada.invite("family")
    Path("junk").write_text("no backup\n")
    for line in (
        "backup --state-dir ada file",
        "backup --state-dir ada junk",
        "backup --state-dir nowhere other",
        "restore --show file",
        "restore --show junk",
        "restore --state-dir ada --replace file",
        "restore --state-dir new file",
    ):
        facts.note(f"exit after {line}", warren.run(*line.split()).returncode)
    again = ["restore", "--json", "--state-dir", "new", "file"]
    facts.note("exit after restore into a directory with files", warren.run(*again).returncode)
    facts.fields("restore --json", json.loads(warren.run(*again, "--replace").stdout))
    facts.note("peer ID after a restore", "the same" if warren.peer_id("new") == ada.id else "another")


def backup_of_options(warren: Warren, facts: Facts) -> None:
    Path("conf").write_text("room den\n")
    ada = Node(warren, "ada", "--config", "conf", "--listen", at(0))
    ada.invite("family")
    ada.ok("allow", peer=warren.peer_id("bob"), rights="22", validFor="1d")
    ada.ok("allow", peer="room family", rights="80")
    ada.stop()
    summary = json.loads(warren.run("backup", "--json", "--state-dir", "ada", "file").stdout)
    facts.fields("backup --json, with a configuration and permissions", summary)
    warren.run("restore", "--state-dir", "new", "file")
    facts.note("files in restored-configuration", *(file.name for file in Path("new/restored-configuration").iterdir()))


def left_rooms(warren: Warren, facts: Facts) -> None:
    """A backup still has the key of a private room that the node has left."""
    ada = Node(warren, "ada", "--remember", "--room", "den", "--listen", at(0))
    ada.invite("family")
    ada.ok("leave", room="family")
    ada.stop()
    summary = json.loads(warren.run("backup", "--json", "--state-dir", "ada", "file").stdout)
    facts.fields("backup --json, after a private room was left", summary)


def faults(warren: Warren, facts: Facts) -> None:
    ada = Node(warren, "ada", "--listen", at(0), "--web", "192.0.2.1:8080", "--metrics", f"127.0.0.1:{METRICS}")
    facts.fields("command status() with a fault", {"faults": until("a fault", lambda: ada.ok("status").get("faults"))})
    facts.note("metrics GET /healthz with a fault", request(METRICS, "/healthz")[0])
    counted = 'warren_faults{kind="not_listening"} 1'
    facts.note("metric of a fault", until("the metric", lambda: counted in request(METRICS, "/metrics")[1] and counted))
