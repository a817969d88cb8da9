"""After a reload of the service, a laptop reaches exactly the ports that the saved settings give it: reloads.py WARREN

The service's script runs against a real node, with stand-ins for uci and procd, so this needs neither OpenWrt nor root.
"""

import contextlib
import json
import os
import pathlib
import random
import shlex
import socket
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from collections.abc import Callable

INIT = (pathlib.Path(__file__).resolve().parent.parent / "warren/files/warren.init").read_text()
PATIENCE = 30
MOST_ROOMS = 64
LOOPBACK = "/ip4/127.0.0.1/tcp/0"
QUIET = [("enabled", "1"), ("mdns", "0"), ("portmap", "0"), ("discovery", "0"), ("listen", LOOPBACK)]
STRANGER = "16Uiu2HAmGHAcZdJTbyAoZARkTDFKZbzuEqFnfqX6nNpvJZoFuBmd"

# The file `config/warren` has a line `list NAME VALUE` for each setting. procd's part is to leave the file `restart`.
OPENWRT = """
    JAIL=/dev/null STATE=$PWD/state RUN=$PWD/run OURS=$PWD/ours CONF=$PWD/ours/conf SKIPPED=$PWD/ours/skipped PROG=$1
    for name in chown hand_over reset_cb uci user_exists procd_open_instance procd_set_param procd_close_instance; do
        eval "$name() { :; }"
    done
    config_load() { CONFIG_SECTION=main; . ./config/warren; }
    list() {
        eval "length=\\$((\\${CONFIG_$1_LENGTH:-0} + 1))"
        eval "CONFIG_$1=\\$2 CONFIG_$1_LENGTH=$length CONFIG_$1_$length=\\$2"
        list_cb "$1"
    }
    config_get() { eval "$1=\\${CONFIG_$3:-\\$4}"; }
    config_list_foreach() {
        local at
        for at in $(eval "seq \\$CONFIG_$2_LENGTH"); do eval "$3 \\"\\$CONFIG_$2_$at\\" \\"\\$4\\""; done
    }
    logger() { shift 6; echo "$*" >&2; }
    as_node() { "$@"; }
    running() { [ -n "$NODE" ]; }
    start() { start_service && touch restart; }
    procd_send_signal() { kill -HUP "$NODE"; }
    reload_service
"""

Settings = list[tuple[str, str]]


def until(is_done: Callable[[], object], what: str) -> None:
    end = time.monotonic() + PATIENCE
    while not is_done():
        assert time.monotonic() < end, f"waited in vain for {what}"
        time.sleep(0.02)


class Node:
    """A node with its control socket in `folder`."""

    def __init__(self, folder: pathlib.Path, *options: str) -> None:
        self.env = {"HOME": str(folder), "RUNTIME_DIRECTORY": str(folder), "WARREN_CONTROL": str(folder / "control")}
        self.process = subprocess.Popen([WARREN, "run", *options], env=self.env, stdout=subprocess.DEVNULL,
                                        stderr=subprocess.DEVNULL)
        try:
            until(lambda: "/ip4/" in self.warren("status", "--json").stdout, "the node")
        except AssertionError:
            self.stop()
            raise
        status = json.loads(self.warren("status", "--json").stdout)
        self.peer: str = status["peerId"]
        self.address: str = status["listening"][0]

    def warren(self, *words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([WARREN, *words], env=self.env, input="", capture_output=True, text=True,
                              timeout=PATIENCE)

    def faults(self) -> str:
        return "\n".join(fault["message"] for fault in json.loads(self.warren("status", "--json").stdout)["faults"])

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()


class Reloads(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name in "config", "laptop":
            (self.folder / name).mkdir(mode=0o700)
        quiet = ["--no-stdin", "--no-mdns", "--no-portmap", "--no-discovery", "--listen", LOOPBACK]
        self.laptop = Node(self.folder / "laptop", *quiet)
        self.addCleanup(self.laptop.stop)
        self.router: Node | None = None

    def serve(self) -> int:
        """Returns a port that greets its clients."""
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))

        def greet() -> None:
            with contextlib.suppress(OSError):
                while True:
                    with listener.accept()[0] as client:
                        client.sendall(b"hello")

        threading.Thread(target=greet, daemon=True).start()
        return int(listener.getsockname()[1])

    def permission(self, port: int) -> tuple[str, str]:
        return "allow_forward", f"{port} from {self.laptop.peer}"

    def reload(self, settings: Settings, code: int = 0) -> Node:
        """Saves the settings, and reloads the service."""
        lines = [f"list {name} {shlex.quote(value)}\n" for name, value in QUIET + settings]
        (self.folder / "config/warren").write_text("".join(lines))
        script = "extra_command() { :; }\n" + INIT.replace("/etc/config", "config") + OPENWRT
        pid = str(self.router.process.pid) if self.router else ""
        env = {"PATH": os.environ["PATH"], "HOME": str(self.folder), "NODE": pid}
        done = subprocess.run(["sh", "-c", script, "-", WARREN], cwd=self.folder, env=env, capture_output=True,
                              text=True, timeout=PATIENCE)
        self.assertEqual(done.returncode, code, done.stderr)
        if (restart := self.folder / "restart").exists():
            restart.unlink()
            if self.router:
                self.router.stop()
            self.router = Node(self.folder / "run", "--config", str(self.folder / "ours/conf"))
            self.addCleanup(self.router.stop)
            self.laptop.warren("ctl", "connect", self.router.address).check_returncode()
        assert self.router
        return self.router

    def reaches(self, router: Node, port: int) -> bool:
        done = self.laptop.warren("forward", "--stdio", f"{router.peer}:{port}")
        self.assertTrue(done.stdout == "hello" or "not allowed" in done.stderr, done)
        return done.stdout == "hello"

    def test_a_deleted_permission_ends_and_the_others_stay_whatever_else_is_wrong(self) -> None:
        # A further setting, the exit code of the reload, and a part of the fault.
        mishaps = [(("room", "plaza"), 0, "plaza"), (("allow", "typo"), 1, "typo"),
                   (("deny", STRANGER[:-1]), 1, "deny"), (("nik", "gate"), 0, "nik"),
                   (("allow_forward", f"some from {self.laptop.peer}"), 0, "some"), (("metered", "1"), 0, "")]
        draw = random.Random(int(os.environ.get("WARREN_SEED", "0")))
        draw.shuffle(mishaps)
        saved = [self.serve() for _ in range(len(mishaps) + 1)]
        # Only the last reload restarts the node, which would hide what an earlier one has left.
        mishaps.sort(key=lambda mishap: not mishap[2])
        self.reload([("public_rooms", "0"), *map(self.permission, saved)])
        for setting, code, fault in mishaps:
            deleted = saved.pop(draw.randrange(len(saved)))
            with self.subTest(setting):
                router = self.reload([("public_rooms", "0"), setting, *map(self.permission, saved)], code)
                self.assertEqual([self.reaches(router, port) for port in (deleted, draw.choice(saved))], [False, True])
                self.assertIn(fault, router.faults())
                self.assertNotIn("not reloaded", router.faults())

    def test_a_mistyped_entry_stays_in_force_and_a_deleted_one_does_not(self) -> None:
        port = self.serve()
        denied = "QmNLei78zWmzUdbeRB3CiUfAizWUrbeeZh5K1rhAQKCh52"
        self.reload([self.permission(port), ("allow", self.laptop.peer), ("allow", STRANGER), ("deny", denied)])
        for typo in f"{port} form {self.laptop.peer}", f"{port},80 from {self.laptop.peer}":
            router = self.reload([("allow_forward", typo), ("allow", self.laptop.peer[:-1]), ("deny", "typo")], 1)
            self.assertTrue(self.reaches(router, port))
            self.assertIn("not applied", router.faults())
            lines = (self.folder / "ours/conf").read_text().splitlines()
            self.assertEqual([line for line in lines if line.startswith(("allow ", "deny "))],
                             [f"allow {self.laptop.peer}", f"deny {denied}"])

    def test_settings_that_the_node_refuses_fail_the_reload_and_the_deleted_permission_ends(self) -> None:
        port = self.serve()
        self.reload([self.permission(port)]).warren("ctl", "join", "mine").check_returncode()
        router = self.reload([("room", f"room-{number}") for number in range(MOST_ROOMS)], 1)
        self.assertFalse(self.reaches(router, port))
        self.assertIn("rooms; leave one first", router.faults())


if __name__ == "__main__":
    WARREN = str(pathlib.Path(sys.argv.pop(1)).resolve())
    unittest.main(verbosity=1)
