"""Debian's packages of each version, and machines that boot Debian to run them."""

import contextlib
import os
import shutil
import subprocess
from pathlib import Path

from dht import CACHE
from internet import expect
from programs import PATIENCE, Machine, until

ROOT = Path(__file__).resolve().parents[2]
TARGET = "x86_64-unknown-linux-musl"
RELEASES = {"0.1": "4240648", "0.2": "ade20ac"}
CONFIGURATION = "/etc/warren/warren.conf"


def made(source: Path, script: str, **variables: str) -> Path:
    """The file that a script in `cross` makes."""
    said = subprocess.check_output([source / "cross" / script, TARGET], env=os.environ | variables, text=True)
    return Path(said.splitlines()[-1].rpartition(" ")[0])


def package_of_release(commit: str) -> Path | None:
    """Made once, by the release's own scripts. None if this clone does not reach back to it."""
    older = [str(ROOT / "bench/interop/older"), "--source"]
    said = subprocess.check_output(older, env=os.environ | {"WARREN_OLDER": commit}, text=True).strip()
    if said.startswith("skipped"):
        return None
    target = Path(said).with_name("target")
    if package := next(target.glob("cross/packages/*_amd64.deb"), None):
        return package
    date = subprocess.check_output(["git", "-C", ROOT, "log", "-1", "--format=%ct", commit], text=True).strip()
    return made(Path(said), "deb", CARGO_TARGET_DIR=str(target), SOURCE_DATE_EPOCH=date)


def package_of(warren: Path, folder: Path) -> Path:
    """Made by this checkout's scripts."""
    place = folder / f"cross/{TARGET}/full"
    place.mkdir(parents=True)
    shutil.copy(warren, place / "warren")
    return made(ROOT, "deb", CARGO_TARGET_DIR=str(folder))


def system() -> Path | None:
    """The tree that cross/debian/boot keeps."""
    if not (CACHE / "debian.complete").exists():
        subprocess.run([ROOT / "cross/debian/boot", os.devnull], check=False)
    return CACHE / "debian" if (CACHE / "debian.complete").exists() else None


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


class Debian:
    """It boots with its own systemd, in the machine's network, under a layer that is thrown away."""

    def __init__(self, machine: Machine, tree: Path) -> None:
        self.machine, self.name = machine, machine.folder.name
        self.downloads = machine.folder / "downloads"
        self.downloads.mkdir()
        label = f"warren-{self.name}-{os.getpid()}"
        # Two systemds in one cgroup would take each other's services for their own.
        enter = ""
        for parent in own_cgroups():
            (parent / label).mkdir()
            machine.callback(remove_cgroup, parent / label)
            enter += f"echo $$ >'{parent / label}/cgroup.procs'; "
        words = ["systemd-nspawn", "--quiet", f"--directory={tree}", "--volatile=overlay", "--boot", "--register=no"]
        words += ["--keep-unit", f"--machine={label}", "--link-journal=no", "--console=pipe", "--resolv-conf=off"]
        words += [f"--network-namespace-path={machine.space.path}", f"--bind-ro={self.downloads}:/mnt"]
        self.nspawn = machine.spawn("console", "sh", "-ec", enter + 'exec "$@"', "-", *words)
        self.init = until(f"{self.name} boots", self.find_init)
        machine.callback(self.power_off)
        self.root = Path(f"/proc/{self.init}/root")
        self.control = self.root / "run/warren/control"
        until(f"the systemd of {self.name}", (self.root / "run/systemd/private").exists)
        self.run("systemctl is-system-running --wait || true")

    def find_init(self) -> int | None:
        pid = self.nspawn.pid
        expect(self.nspawn.poll() is None, f"{self.name} does not boot: {self.machine.lines('console')[-3:]}")
        with contextlib.suppress(OSError):
            for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
                if Path(f"/proc/{child}/comm").read_text() == "systemd\n":
                    return int(child)
        return None

    def power_off(self) -> None:
        try:
            (self.machine.folder / "node.log").write_text(self.run("journalctl -q -o short-precise -u warren"))
        finally:
            # The first signal asks systemd to stop, and the second kills it.
            for _ in range(2):
                self.nspawn.terminate()
                with contextlib.suppress(subprocess.TimeoutExpired):
                    self.nspawn.wait(30)

    def run(self, script: str) -> str:
        words = ["nsenter", f"--target={self.init}", "--all", "sh", "-ec", script]
        variables = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND": "noninteractive"}
        done = subprocess.run(words, env=variables, input="", capture_output=True, text=True, timeout=PATIENCE)
        expect(done.returncode == 0, f"at {self.name}, `{script}` fails: {done.stdout[-500:]}{done.stderr[-500:]}")
        return done.stdout

    def install(self, package: Path) -> None:
        """To dpkg's question about a changed configuration, it gives the default answer."""
        shutil.copy(package, self.downloads)
        said = self.run(f"apt-get install --yes -o Dpkg::Options::=--force-confold /mnt/{package.name} 2>&1")
        with (self.machine.folder / "apt.log").open("a") as log:
            log.write(said)

    def configure(self, *lines: str) -> None:
        with (self.root / CONFIGURATION[1:]).open("a") as file:
            print(*lines, sep="\n", file=file)

    def pid(self) -> str:
        return self.run("systemctl show -P MainPID warren").strip()

    def version(self) -> str:
        return self.run("dpkg-query --show --showformat '${Version}' warren")
