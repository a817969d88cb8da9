"""Restarts and upgrades that are typed in `warren ssh`, under the real package manager: remote.py WARREN ROOT

They run on a flash with room for one program only, and on a large one. Needs root, OpenSSH's client, the history of
this repository, and the Python of cross/tools.txt.
"""

import contextlib
import gzip
import re
import subprocess
import sys
import zlib
from collections.abc import Iterator
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
import pack
from laptop import ADDRESS, Laptop
from router import FEED, Router

UPGRADES = 10
# The commit of release 0.5.0, whose init script does not wait for the node.
RELEASE_0_5 = "43036a30"
MANUAL = (FEED.parent / "docs/use/openwrt.md").read_text()


def has_apk(router: Router) -> bool:
    return (router.root / "usr/bin/apk").exists()


def offer(router: Router, release: int, name: str = "warren", copies: int = 1, is_0_5: bool = False) -> str:
    """Writes a package whose program ends with the number of its release. Returns the command that installs it.

    `copies` multiplies the size of the program. With `is_0_5`, the package has the init script of that release.
    """
    recipe = pack.Recipe("warren-router")
    recipe.version = f"{recipe.variables['PKG_VERSION']}-r{release}"
    program = router.root / "tmp/program"
    program.write_bytes(Path(router.warren).read_bytes() * copies + b"release %02d" % release)
    entries = pack.entries_of(recipe, program, "x86_64-unknown-linux-musl")
    if is_0_5:
        script = subprocess.check_output(["git", "show", f"{RELEASE_0_5}:openwrt/warren/files/warren.init"], cwd=FEED)
        entries = [(path, mode, script if path == "etc/init.d/warren" else data) for path, mode, data in entries]
    command = f"apk add --allow-untrusted /tmp/{name}.apk" if has_apk(router) else f"opkg install /tmp/{name}.ipk"
    make = pack.apk if has_apk(router) else pack.ipk
    (router.root / command.partition("/")[2]).write_bytes(make(recipe, "x86_64", entries, release))
    return command


def comes_back(laptop: Laptop, command: str, release: int) -> str:
    """The shell stays open until the node hangs it up. Then the next login finds this release running and installed.

    Returns the output of the first session.
    """
    router, before = laptop.router, laptop.router.pid()
    said = laptop.ssh(f"{command}; echo ended with $?; sleep 99")
    router.until(lambda: router.pid() not in (None, before), f"another node after: {said}")
    router.until(lambda: f"release {release:02}" in laptop.ssh(f"tail -c 10 /proc/{router.pid()}/exe"), "a login")
    is_listed = f"service warren enabled && {{ opkg list-installed || apk list -I; }} | grep -w r{release}"
    router.until(lambda: "listed" in router.sh(f"{is_listed} && echo is listed", None).split(), "the package")
    print(f"release {release} is reachable after: {' '.join(command.split())}", flush=True)
    return said


@contextlib.contextmanager
def paired_laptop(router: Router, install: str) -> Iterator[Laptop]:
    router.sh(f"{install} && uci set warren.main.listen={ADDRESS} && service warren up")
    router.until(lambda: "listening" in router.sh("warren status", None), "a node")
    with Laptop(router) as laptop:
        laptop.pair("--allow 22")
        laptop.start_dropbear()
        yield laptop


def with_room(router: Router) -> None:
    with paired_laptop(router, offer(router, 1)) as laptop:
        comes_back(laptop, "service warren restart", 1)
        comes_back(laptop, "service warren stop; service warren start", 1)
        for release in range(2, 2 + UPGRADES):
            command = offer(router, release)
            assert "ended with 0" in comes_back(laptop, command, release)
        if not has_apk(router):
            assert "ended with 0" in comes_back(laptop, f"{command} --force-reinstall", release)


def with_room_for_one(router: Router) -> None:
    """/usr/bin is an overlay, as on a router, with room for one program and a half."""
    size = Path(router.warren).stat().st_size * 3 // 2
    router.sh(f"""mkdir -p /overlay && mount -t tmpfs -o size={size} flash /overlay &&
        mkdir /overlay/upper /overlay/work &&
        mount -t overlay -o lowerdir=/usr/bin,upperdir=/overlay/upper,workdir=/overlay/work overlay /usr/bin""")
    remove = "apk del" if has_apk(router) else "opkg remove"
    by_manual = next(block for block in re.findall(r"```sh\n(\(trap .*?)\n```", MANUAL, re.S) if remove in block)
    with paired_laptop(router, offer(router, 1, is_0_5=True)) as laptop:
        offer(router, 2)
        comes_back(laptop, by_manual, 2)
        assert "ended with 0" not in laptop.ssh(f"{offer(router, 3)}; echo ended with $?"), "the flash is too large"
        router.until(lambda: "release 02" in laptop.ssh("tail -c 10 /usr/bin/warren"), "a login to the old program")
        router.until(lambda: "sleep 2" not in router.sh("ps w"), "the end of a deferred restart")
        router.until(lambda: "uid=0" in laptop.ssh("id"), "a login")
        comes_back(laptop, f"{remove} warren-router; {offer(router, 4)}", 4)
        offer(router, 4, name="old")
        offer(router, 5, copies=2)
        comes_back(laptop, by_manual, 4)
        if not has_apk(router):
            force_with_room_for_one(laptop, by_manual)


def force_with_room_for_one(laptop: Laptop, by_manual: str) -> None:
    router = laptop.router
    comes_back(laptop, f"{offer(router, 6)} --force-reinstall", 6)
    comes_back(laptop, f"{offer(router, 7)} --force-space", 7)

    laptop.ssh(f"{offer(router, 8, copies=2)} --force-reinstall; sleep 99")
    router.until(lambda: "spare/program" in laptop.ssh("ps w"), "a login to the copy in RAM")
    print("the old program is reachable after a reinstallation that does not fit", flush=True)
    comes_back(laptop, offer(router, 9), 9)
    router.sh("test ! -e /var/run/warren-service/spare")

    # The script of 0.5 keeps the node running, so the installation fails. The manual's command also works after that.
    comes_back(laptop, f"{offer(router, 10, is_0_5=True)} --force-reinstall", 10)
    assert "Only have" in laptop.ssh(f"{offer(router, 11)} --force-reinstall")
    comes_back(laptop, by_manual, 11)


def main(warren: str, root: str) -> None:
    # zopfli would take minutes.
    pack.packed = lambda data: gzip.compress(data, 1)
    pack.adb.deflated = lambda data: zlib.compress(data, 1, wbits=-15)
    for scene in with_room_for_one, with_room:
        with contextlib.closing(Router(root, warren, is_installed=False)) as router:
            scene(router)


if __name__ == "__main__":
    main(*sys.argv[1:])
