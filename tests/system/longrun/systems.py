"""Machines that boot Debian or OpenWrt, and run warren as the service of a package."""

import abc
import contextlib
import os
import shutil
import subprocess
from pathlib import Path

from pylab import checks
from pylab.checks import expect, until
from pylab.machines import Machine
from pylab.script import ROOT
from pylab.spaces import Space


class System(abc.ABC):
    """It is booted in the machine's network. The folder `downloads` is its /mnt."""

    # The program that its first process runs when it is booted.
    INIT: str
    STATE: str
    CONFIGURATION: str
    # Lines for its shell.
    ALLOW_PUBLIC_ROOMS: str
    START: str
    RELOAD: str
    IS_ENABLED: str
    PID: str
    LOG: str

    def __init__(self, machine: Machine[Space], manager: str, downloads: Path, *boot: str | Path) -> None:
        self.machine, self.name, self.manager, self.downloads = machine, machine.name, manager, downloads
        self.booter = machine.spawn("console", *boot)
        self.init = until(f"{self.name} boots", self.find_init)
        self.root = Path(f"/proc/{self.init}/root")
        machine.callback(self.power_off)

    def find_init(self) -> int | None:
        pid = self.booter.pid
        expect(self.booter.poll() is None, f"{self.name} does not boot: {self.machine.lines('console')[-3:]}")
        with contextlib.suppress(OSError):
            for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
                if Path(Path(f"/proc/{child}/cmdline").read_text().partition("\0")[0]).name == self.INIT:
                    return int(child)
        return None

    def power_off(self) -> None:
        (self.machine.folder / "node.log").write_text(self.run(self.LOG))

    def run(self, script: str) -> str:
        words = [str(shutil.which("nsenter")), f"--target={self.init}", "--all", "/bin/sh", "-ec", script]
        variables = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND": "noninteractive"}
        done = subprocess.run(words, env=variables, input="", capture_output=True, text=True, timeout=checks.patience)
        expect(done.returncode == 0, f"at {self.name}, `{script}` fails: {done.stdout[-500:]}{done.stderr[-500:]}")
        return done.stdout

    def install(self, package: Path) -> None:
        shutil.copy(package, self.downloads)
        command = {
            # To dpkg's question about a changed configuration, this is the default answer.
            "apt": "apt-get install --yes -o Dpkg::Options::=--force-confold",
            "opkg": "opkg install",
            "apk": "apk add --allow-untrusted",
        }[self.manager]
        with (self.machine.folder / "packages.log").open("a") as log:
            log.write(self.run(f"{command} /mnt/{package.name} 2>&1"))

    def version(self) -> str:
        scripts = {
            "apt": "dpkg-query --show --showformat '${Version}' warren",
            "opkg": "opkg list-installed warren | sed 's/.* - //'",
            "apk": "apk list --installed warren | sed 's/^warren-//; s/ .*//'",
        }
        return self.run(scripts[self.manager]).strip()

    def runs_the_installed(self) -> bool:
        """Whether one process of warren runs, and its program is the file that the package has brought."""
        pids = self.run(f"{self.PID} || true").split()
        return len(pids) == 1 and not self.run(f"cmp /proc/{pids[0]}/exe /usr/bin/warren 2>&1 || true")

    @property
    @abc.abstractmethod
    def control(self) -> Path: ...

    @abc.abstractmethod
    def configure(self, option: str, value: str) -> None: ...

    def store_history(self) -> None:  # noqa: B027
        """Where the package's configuration does not say so."""


def own_cgroups() -> list[Path]:
    """In the hierarchies by which systemd tells its units apart."""
    groups = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    mounts = [("", ""), ("unified", ""), ("systemd", "name=systemd")]
    paths = [Path(f"/sys/fs/cgroup/{mount}/{groups[name]}") for mount, name in mounts if name in groups]
    return [path for path in paths if (path / "cgroup.procs").exists()]


def remove_cgroup(path: Path) -> None:
    for folder, _, _ in os.walk(path, topdown=False):
        with contextlib.suppress(OSError):
            os.rmdir(folder)


class Debian(System):
    """It has its own systemd, and a layer over `tree` that is thrown away."""

    INIT, STATE, CONFIGURATION = "systemd", "/var/lib/warren", "/etc/warren/warren.conf"
    ALLOW_PUBLIC_ROOMS = "rm /etc/warren/warren.env"
    START, RELOAD = "systemctl enable --now warren", "systemctl reload warren"
    IS_ENABLED, PID = "systemctl is-enabled warren", "systemctl show -P MainPID warren"
    LOG = "journalctl -q -o short-precise -u warren"

    def __init__(self, machine: Machine[Space], tree: Path) -> None:
        (downloads := machine.folder / "downloads").mkdir()
        label = f"warren-{machine.name}-{os.getpid()}"
        # Two systemds in one cgroup would take each other's services for their own.
        enter = ""
        for parent in own_cgroups():
            (parent / label).mkdir()
            machine.callback(remove_cgroup, parent / label)
            enter += f"echo $$ >'{parent / label}/cgroup.procs'; "
        words = ["systemd-nspawn", "--quiet", f"--directory={tree}", "--volatile=overlay", "--boot", "--register=no"]
        words += ["--keep-unit", f"--machine={label}", "--link-journal=no", "--console=pipe", "--resolv-conf=off"]
        words += [f"--network-namespace-path={machine.space.path}", f"--bind-ro={downloads}:/mnt"]
        super().__init__(machine, "apt", downloads, "sh", "-ec", enter + 'exec "$@"', "-", *words)
        until(f"the systemd of {self.name}", (self.root / "run/systemd/private").exists)
        self.run("systemctl is-system-running --wait || true")

    def power_off(self) -> None:
        try:
            super().power_off()
        finally:
            # The first signal asks systemd to stop, and the second kills it.
            for _ in range(2):
                self.booter.terminate()
                with contextlib.suppress(subprocess.TimeoutExpired):
                    self.booter.wait(30)

    @property
    def control(self) -> Path:
        return self.root / "run/warren/control"

    def configure(self, option: str, value: str) -> None:
        self.run(f"echo '{option} {value}' >>{self.CONFIGURATION}")


class OpenWrt(System):
    """A copy of a root of openwrt/tests/root, with its procd."""

    INIT, STATE, CONFIGURATION = "tail", "/etc/warren", "/etc/config/warren"
    ALLOW_PUBLIC_ROOMS = "uci set warren.main.public_rooms=1; uci commit"
    START = "uci set warren.main.enabled=1; uci del_list warren.main.room=lobby; uci commit; /etc/init.d/warren start"
    RELOAD, IS_ENABLED = "/etc/init.d/warren reload", "/etc/init.d/warren enabled && echo enabled"
    # The jail around it has the same name.
    PID = "ls -l /proc/[0-9]*/exe 2>/dev/null | sed -n 's#.*/proc/\\([0-9]*\\)/exe -> /usr/bin/warren.*#\\1#p'"
    LOG = "/sbin/logread"

    def __init__(self, machine: Machine[Space], manager: str, root: Path) -> None:
        copy, script = machine.folder / "root", machine.folder / "idle"
        subprocess.run(["cp", "-a", root, copy], check=True)
        script.write_text("exec tail -f /dev/null\n")
        super().__init__(machine, manager, copy / "mnt", ROOT / "openwrt/tests/boot", "--this-network", copy, script)

    @property
    def control(self) -> Path:
        return self.root / "tmp/run/warren/control"

    def configure(self, option: str, value: str) -> None:
        self.run(f"uci {'add_list' if option == 'room' else 'set'} warren.main.{option}={value}; uci commit")

    def store_history(self) -> None:
        self.configure("history", f"{self.STATE}/history")
