"""Restarts and upgrades that are typed in `warren ssh`, under the real package manager: remote.py WARREN ROOT

Needs root, OpenSSH's client, and the Python of cross/tools.txt.
"""

import contextlib
import gzip
import sys
import zlib
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
import pack
from laptop import ADDRESS, Laptop
from router import Router

UPGRADES = 10


def offer(router: Router, release: int) -> str:
    """Writes a package whose program ends with the number of its release. Returns the command that installs it."""
    recipe = pack.Recipe("warren-router")
    recipe.version = f"{recipe.variables['PKG_VERSION']}-r{release}"
    program = router.root / "tmp/program"
    program.write_bytes(Path(router.warren).read_bytes() + b"release %02d" % release)
    entries = pack.entries_of(recipe, program, "x86_64-unknown-linux-musl")
    has_apk = (router.root / "usr/bin/apk").exists()
    command = "apk add --allow-untrusted /tmp/w.apk" if has_apk else "opkg install /tmp/w.ipk"
    make = pack.apk if has_apk else pack.ipk
    (router.root / command.partition("/")[2]).write_bytes(make(recipe, "x86_64", entries, release))
    return command


def comes_back(laptop: Laptop, command: str, release: int) -> None:
    """The shell stays open until the node hangs it up. Then the next login finds this release running and installed."""
    router, before = laptop.router, laptop.router.pid()
    said = laptop.ssh(f"{command}; echo ended with $?; sleep 99")
    assert command.startswith("service") or "ended with 0" in said, said
    router.until(lambda: router.pid() not in (None, before), "another node")
    router.until(lambda: f"release {release:02}" in laptop.ssh(f"tail -c 10 /proc/{router.pid()}/exe"), "a login")
    router.sh(f"service warren enabled && {{ opkg list-installed || apk list -I; }} | grep -w r{release}")
    print(f"release {release} is reachable after: {command}", flush=True)


def main(warren: str, root: str) -> None:
    # zopfli would take minutes.
    pack.packed = lambda data: gzip.compress(data, 1)
    pack.adb.deflated = lambda data: zlib.compress(data, 1, wbits=-15)
    with contextlib.closing(Router(root, warren, is_installed=False)) as router:
        router.sh(f"{offer(router, 1)} && uci set warren.main.listen={ADDRESS} && service warren up")
        router.until(lambda: "listening" in router.sh("warren status", None), "a node")
        with Laptop(router) as laptop:
            laptop.pair("--allow 22")
            laptop.start_dropbear()
            comes_back(laptop, "service warren restart", 1)
            for release in range(2, 2 + UPGRADES):
                command = offer(router, release)
                comes_back(laptop, command, release)
            if command.startswith("opkg"):
                comes_back(laptop, f"{command} --force-reinstall", release)


if __name__ == "__main__":
    main(*sys.argv[1:])
