"""The packages of each version, made by that version's scripts, and the systems that take them."""

import os
import platform
import shutil
import subprocess
from pathlib import Path
from typing import NamedTuple

from pylab.script import ROOT, Skipped

TARGET = "x86_64-unknown-linux-musl"
# For each package manager: the script that makes its package, and where that leaves it.
SCRIPTS = {
    "apt": ("cross/deb", "cross/packages/warren_*_amd64.deb"),
    "opkg": ("openwrt/pack", "cross/openwrt/**/warren_*.ipk"),
    "apk": ("openwrt/pack", "cross/openwrt/**/warren[-_]*.apk"),
}


class Supplies(NamedTuple):
    # By package manager.
    roots: dict[str, Path]
    # By "older" or "today", and by package manager.
    packages: dict[str, dict[str, Path]]


def supplies() -> Supplies:
    """The systems, and the packages of the previous release."""
    if platform.machine() != "x86_64" or "apt" not in (found := roots()):
        raise Skipped("the homes, which need x86_64 and a Debian to boot")
    if "opkg" not in found:
        print("skipped: the upgrades by opkg and apk, which need OpenWrt's file systems", flush=True)
    return Supplies(found, {"older": of_release(list(found))})


def build() -> Path:
    said = subprocess.check_output([ROOT / "cross/build", TARGET], text=True)
    return Path(said.splitlines()[-1].rpartition(" ")[0])


def pack(source: Path, target: Path, managers: list[str], **variables: str) -> dict[str, Path]:
    """Makes those that the folder `target` does not have yet."""
    environment = os.environ | variables | {"CARGO_TARGET_DIR": str(target)}
    for script, pattern in map(SCRIPTS.__getitem__, managers):
        if not any(target.glob(pattern)):
            subprocess.run([source / script, TARGET], env=environment, check=True)
    return {manager: next(target.glob(SCRIPTS[manager][1])) for manager in managers}


def of_release(managers: list[str]) -> dict[str, Path]:
    said = subprocess.check_output([ROOT / "tests/system/interop/older", "--source"], text=True).strip()
    if said.startswith("skipped: "):
        raise Skipped(said.removeprefix("skipped: "))
    # The files have the time of their commit.
    date = str(int(Path(said, "Cargo.toml").stat().st_mtime))
    return pack(Path(said), Path(said).with_name("target"), managers, SOURCE_DATE_EPOCH=date)


def of_today(warren: Path, target: Path, managers: list[str]) -> dict[str, Path]:
    place = target / f"cross/{TARGET}/full"
    place.mkdir(parents=True)
    shutil.copy(warren, place / "warren")
    return pack(ROOT, target, managers, WARREN_BUILT="1")


def roots() -> dict[str, Path]:
    """The root file systems that there are, by their package manager. apt comes first: its script builds warren."""
    debian = subprocess.run([ROOT / "cross/debian/boot", "--tree"], stdout=subprocess.PIPE, text=True).stdout.strip()
    found = {"apt": Path(debian)} if os.path.isdir(debian) else {}
    if debian.startswith("skipped"):
        print(debian)
    if openwrt := subprocess.run([ROOT / "openwrt/tests/root"], stdout=subprocess.PIPE, text=True).stdout.strip():
        found |= {manager: Path(openwrt, manager) for manager in ("opkg", "apk")}
    return found
