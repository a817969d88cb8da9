"""Pairing by clicks in the real LuCI with a laptop in another network, and ssh from there: away.py WARREN ROOT PICTURES

    router, browser, phone ── NAT ──┐            ┌── name server, relay.example.net
                                    ├─ Internet ─┤
                    laptop ── NAT ──┘        └── the lab's mainline DHT

The laptop has no node and no settings, and types only what LuCI shows. Needs root, nftables, npm, dnsmasq, OpenSSH's
client and zbarimg. The folder PICTURES gets screenshots for a phone and a desktop.
"""

import contextlib
import json
import shlex
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "tests/system"))
from clicks import Luci, start_luci
from laptop import Computer
from pylab import script
from pylab.browser import Driver, Tab, find_chromium
from pylab.checks import check, until
from pylab.homes import LAN
from pylab.internet import Internet
from pylab.machines import PORT, Lab
from pylab.mainline import Dht
from router import Router

RELAY_NAME = "relay.example.net"
RELAY = f"/dns4/{RELAY_NAME}/tcp/{PORT}"


class World:
    """The lab's Internet and its servers. All names but the relay's lead to the DHT, also warren's built-in ones."""

    def __init__(self, lab: Lab, root: str, pictures: str) -> None:
        self.warren = lab.warren
        self.root = root
        self.pictures = pictures
        internet = Internet()
        self.dht = Dht(internet)
        relay_home = self.dht.home("forwarded")
        words = ["relay", "--no-stdin", "--no-portmap", "--external", f"/ip4/{relay_home.public}/tcp/{PORT}"]
        lab.machine("relay", relay_home.host).spawn("relay", lab.warren, *words)
        name_server = internet.servers(1)[0][0]
        self.resolv_conf = f"nameserver {name_server}\n"
        options = ["--keep-in-foreground", "--conf-file=/dev/null", "--pid-file=", "--no-resolv", "--no-hosts"]
        options += ["--bind-interfaces", f"--listen-address={name_server}", "--local=/#/"]
        options += [f"--address=/{RELAY_NAME}/{relay_home.public}"]
        options += [f"--address=/#/{ip}" for ip, _ in self.dht.live[:3]]
        lab.machine("names", internet.backbone).spawn("dnsmasq", "dnsmasq", *options)
        until("the name server listens", lambda: internet.backbone.listens(53, name_server))
        until("the relay listens", lambda: relay_home.host.listens(PORT))

    @contextlib.contextmanager
    def luci(self, *settings: str) -> Iterator[tuple[Router, Luci]]:
        """Boots a router behind a NAT, and switches warren on in its LuCI."""
        home = self.dht.home("port-restricted")
        with contextlib.closing(Router(self.root, self.warren, network=home.host.path)) as router:
            router.sh(f"printf '{self.resolv_conf}' >/etc/resolv.conf")
            for setting in settings:
                router.sh(f"uci set warren.main.{setting}")
            start_luci(router)
            with Driver(*find_chromium(), home.host) as driver, Luci(driver) as luci:
                luci.log_in("root")
                luci.press("Switch on")
                luci.shows("#view", "Nobody has access")
                yield router, luci

    def laptop(self, router: Router) -> Computer:
        laptop = Computer(router, self.dht.home("port-restricted").host.path)
        (laptop.home / "etc").mkdir()
        (laptop.home / "etc/resolv.conf").write_text(self.resolv_conf)
        return laptop


def pair_and_log_in(world: World, router: Router, luci: Luci, way: str, option: str) -> None:
    """The dialog for pairing is open. `option` has to be in the command that it then shows."""
    luci.type(".modal input", "laptop")
    luci.run("document.querySelectorAll('.modal input[type=checkbox]').forEach(box => box.click())")
    luci.press("Show the code")
    luci.shows(".modal pre", "warren pair")
    luci.fits(f"{world.pictures}/code-{way}")
    command = luci.text(".modal pre")
    check(f"{way}: the command has {option}", option in command, command)
    with world.laptop(router) as laptop:
        laptop.start_dropbear()
        began = time.monotonic()
        paired = laptop.warren(*shlex.split(command)[1:], "--name", "router")
        check(f"{way}: paired after {time.monotonic() - began:.1f} s", paired.returncode == 0, paired.stderr)
        luci.shows(".modal", "paired with laptop")
        luci.press("Close")
        began = time.monotonic()
        said = laptop.ssh("id")
        check(f"{way}: ssh from another network after {time.monotonic() - began:.1f} s", "uid=0" in said, said)
        luci.has_button("Withdraw ssh")
        luci.fits(f"{world.pictures}/paired-{way}")


def invite_phone(world: World, router: Router, luci: Luci) -> None:
    luci.press("Invite to a room")
    luci.type(".modal p:nth-of-type(2) input", "ada")
    luci.press("Show the invitation")
    luci.until("the QR code", "return document.querySelector('.modal img')?.complete")
    luci.fits(f"{world.pictures}/phone")
    scan = ["zbarimg", "-q", "--nodbus", "--raw", f"{world.pictures}/phone-390.png"]
    link = subprocess.check_output(scan, text=True).strip()
    check("the QR code is a link to the member page", link.startswith(f"http://{LAN}:8080/peer#warren:family"), link)
    with Tab(luci.driver, is_confined=True) as phone:
        phone.go(link)
        phone.shows("#accept", "Join as ada")
        phone.click("#accept")
        router.until(lambda: len(json.loads(router.sh("warren members --json family"))["devices"]) == 2, "a new member")
    check("a phone joins by that link")


def by_relay(world: World) -> None:
    with_page = [world.warren, "run", "--config", "/dev/null", "--check", "--web", "8080"]
    has_page = subprocess.run(with_page, capture_output=True, check=False).returncode == 0
    with world.luci(f"bootstrap={RELAY}", *([f"web={LAN}:8080"] if has_page else [])) as (router, luci):
        luci.shows("details", "p2p-circuit")
        luci.press("Pair a device")
        # Without the box for the DHT, only the relay can bring the two together.
        luci.run("document.querySelectorAll('.modal input[type=checkbox]')[1].remove()")
        pair_and_log_in(world, router, luci, "relay", f"--bootstrap {RELAY}")
        if has_page:
            invite_phone(world, router, luci)


def by_dht(world: World) -> None:
    with world.luci() as (router, luci):
        luci.press("Pair a device", "Show the code")
        luci.shows(".modal", "only in the network of this router")
        luci.fits(f"{world.pictures}/code-local")
        luci.press("Cancel", "Pair a device")
        pair_and_log_in(world, router, luci, "dht", "--mainline")


def main() -> None:
    warren, root, pictures = sys.argv[1:]
    with script.results_folder() as folder, Lab(folder, Path(warren).resolve()) as lab:
        world = World(lab, root, pictures)
        by_relay(world)
        by_dht(world)


if __name__ == "__main__":
    script.run(main)
