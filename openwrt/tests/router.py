"""A router that is booted for tests: OpenWrt's own files and programs, in namespaces of its own (see `boot`)."""

import os
import pathlib
import shutil
import subprocess
import tempfile
import threading
import time

FEED = pathlib.Path(__file__).resolve().parent.parent
FILES = FEED / "warren/files"
INSTALLED = {"usr/bin/warren": 0o755, "etc/init.d/warren": 0o755, "etc/hotplug.d/ntp/80-warren": 0o755,
             "etc/config/warren": 0o600, "usr/share/warren/peer.html": 0o644, "etc/hotplug.d/block/80-warren": 0o755}
# The user of the node.
NODE = 855
# Seconds that a command may take. The machine may be busy.
PATIENCE = 60


class Router:
    """A shell as root in a copy of ROOT, with warren installed as opkg does it.

    It has only loopback, unless `network` is the path of a network namespace."""

    def __init__(self, root, warren, is_installed=True, network=None):
        self.copy = tempfile.TemporaryDirectory(prefix="warren-router-")
        place = pathlib.Path(self.copy.name) / "root"
        subprocess.run(["cp", "-a", root, place], check=True)
        (place / "shell").write_text("exec /bin/ash\n")
        self.warren = warren
        boot = ["nsenter", f"--net={network}", FEED / "tests/boot", "--this-network"] if network else [FEED / "tests/boot"]
        self.boot = subprocess.Popen([*boot, place, place / "shell"], text=True,
                                     stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.sh("true")
        # As the machine sees it: with what is mounted in there. The shell is the only child of `unshare`.
        children = pathlib.Path(f"/proc/{self.boot.pid}/task/{self.boot.pid}/children")
        self.root = pathlib.Path(f"/proc/{children.read_text().split()[0]}/root")
        if is_installed:
            self.install()

    def close(self):
        self.boot.stdin.close()
        self.boot.wait(PATIENCE)
        self.copy.cleanup()

    def sh(self, command, code=0):
        """What a command says, on both ways. CODE is how it has to end, None if that is all the same."""
        timer = threading.Timer(PATIENCE, self.boot.kill)
        timer.start()
        try:
            self.boot.stdin.write(f"(\n{command}\n) 2>&1 </dev/null; printf '\\n<%s>\\n' $?\n")
            self.boot.stdin.flush()
            said = ""
            for line in self.boot.stdout:
                said += line
                if line.startswith("<") and line.endswith(">\n"):
                    break
            else:
                raise AssertionError(f"the router ended during: {command}\n{said}")
        finally:
            timer.cancel()
        said, ended = said[:-2].rsplit("\n<", 1)
        assert code is None or int(ended) == code, f"{command}: {ended}\n{said}"
        return said

    def lay_out(self):
        """What the package has."""
        info = self.root / "usr/lib/opkg/info"
        info.mkdir(parents=True, exist_ok=True)
        (info / "warren.control").write_text("Require-User: warren=855:warren=855\n")
        (info / "warren.list").write_text("".join(f"/{path}\n" for path in INSTALLED))
        subprocess.run([FEED.parent / "browser/build"], check=True)
        sources = [self.warren, FILES / "warren.init", FILES / "warren.ntp", FILES / "warren.config",
                   FEED.parent / "browser/peer.html", FILES / "warren.block"]
        for (path, mode), source in zip(INSTALLED.items(), sources):
            target = self.root / path
            if path.startswith("etc/config/") and target.exists():
                continue
            target.parent.mkdir(parents=True, exist_ok=True)
            # Another file, as opkg does it: the old program may be running.
            shutil.copyfile(source, f"{target}.new")
            (self.root / f"{path}.new").chmod(mode)
            if path == "usr/bin/warren":
                # A program of its own: what comes after the last section means nothing.
                with open(f"{target}.new", "ab") as program:
                    program.write(os.urandom(8))
            (self.root / f"{path}.new").rename(target)

    def install(self):
        self.lay_out()
        self.sh(". /lib/functions.sh; default_postinst warren.postinst")

    def upgrade(self):
        """To the same version."""
        self.sh("export PKG_UPGRADE=1; . /lib/functions.sh; default_prerm warren.prerm")
        self.lay_out()
        self.sh("export PKG_UPGRADE=1; . /lib/functions.sh; default_postinst warren.postinst")

    def upgrade_by_apk(self):
        """The same without a word to the old package."""
        self.lay_out()
        self.sh("export PKG_UPGRADE=1; . /lib/functions.sh; default_postinst warren.postinst")

    def configure(self, text):
        """Writes /etc/config/warren."""
        (self.root / "etc/config/warren").write_text(text)

    def pids(self):
        """Of the node's processes, and of its jail's, whose arguments have the program too."""
        return [pid for pid, _, _ in self.processes()]

    def pid(self):
        """The node's, None without one. Its jail, which builds itself as long, is not yet the node."""
        node = (NODE, "/usr/bin/warren")
        return next((pid for pid, *what in self.processes() if tuple(what) == node), None)

    def processes(self):
        """Of each that has the program in its arguments: its number, user and first argument."""
        for process in self.root.glob("proc/[0-9]*"):
            try:
                command = (process / "cmdline").read_text().split("\0")
                if "/usr/bin/warren" in command:
                    yield int(process.name), process.stat().st_uid, command[0]
            except OSError:
                pass  # it has ended since

    def until(self, condition, what):
        """Waits for it, and returns it."""
        deadline = time.monotonic() + PATIENCE
        while not (found := condition()):
            assert time.monotonic() < deadline, f"in vain: {what}\n{self.sh('logread -e warren | tail -n 20')}"
            time.sleep(0.1)
        return found
