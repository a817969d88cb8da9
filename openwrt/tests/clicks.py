"""What an owner does by clicks in the real LuCI, in Chromium: clicks.py WARREN ROOT PICTURES

Needs root and OpenSSH's client. The folder PICTURES gets screenshots for a phone and a desktop.
"""

import contextlib
import os
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "tests/system"))
from laptop import ADDRESS, Laptop
from pylab.browser import Driver, Tab, find_chromium
from pylab.spaces import CLONE_NEWNET, LIBC
from router import FEED, Router

PAGE = "http://127.0.0.1/cgi-bin/luci/admin/services/warren"
MARKUP = "<img src=x>"
START = """
uci add rpcd login; uci rename rpcd.@login[-1]=guest
uci set rpcd.guest.username=guest; uci set rpcd.guest.password='$p$root'; uci add_list rpcd.guest.read='*'; uci commit
sh /etc/uci-defaults/*luci-theme*; service rpcd start; ubus wait_for luci file
uhttpd -p 127.0.0.1:80 -h /www -x /cgi-bin -u /ubus
"""


class Luci(Tab):
    def log_in(self, user: str) -> None:
        self.cdp("Network.clearBrowserCookies")
        self.go(PAGE)
        self.until("the login", "return document.querySelector('.modal [name=luci_username]') != null")
        self.run("document.querySelector('[name=luci_username]').value = arguments[0]", user)
        self.press("Log in")

    def press(self, *titles: str) -> None:
        for title in titles:
            # In one script, since the page may be redrawn between two.
            self.until(title, """const top = document.querySelector('.modal-overlay-active .modal')
                    ?? document.querySelector('#view') ?? document;
                const button = [...top.querySelectorAll('button:enabled')].find(e => e.textContent == arguments[0]);
                button?.click();
                return button != null""", title)

    def fits(self, picture: str) -> None:
        for width in 390, 1280:
            self.look(width, 900, dark=False, is_phone=width < 400)
            self.picture(f"{picture}-{width}.png")
            assert self.run("return document.documentElement.scrollWidth") <= width, f"{picture} overflows {width}"


def start_luci(router: Router) -> None:
    for source, target in ("root", ""), ("htdocs", "www"):
        subprocess.run(["cp", "-r", f"{FEED}/luci-app-warren/{source}/.", f"{router.root}/{target}"], check=True)
    router.sh(START)


def pair(luci: Luci, laptop: Laptop, pictures: str) -> None:
    luci.press("Pair a device", "Show the code")
    luci.shows(".modal pre", "warren pair")
    luci.press("Cancel")
    laptop.router.until(lambda: "warren pair" not in laptop.router.sh("ps w"), "the end of that pairing")
    luci.press("Pair a device")
    luci.type(".modal input", "laptop")
    luci.fits(f"{pictures}/pair")
    luci.press("Show the code")
    luci.shows(".modal pre", "warren pair")
    laptop.warren(*luci.text(".modal pre").split()[1:], "--name", "router").check_returncode()
    luci.shows(".modal", "paired with laptop")
    luci.press("Close")
    assert "uid=0" not in laptop.ssh("id")
    for title, then, has_ssh in ("Allow", "Withdraw", True), ("Withdraw", "Allow", False), ("Allow", "Withdraw", True):
        luci.press(f"{title} ssh")
        luci.shows("#view", f"{then} ssh")
        assert ("uid=0" in laptop.ssh("id")) == has_ssh


def invite(luci: Luci, laptop: Laptop, pictures: str) -> None:
    luci.press("Invite to a room", "Show the invitation")
    luci.shows(".modal pre", "warren:family")
    luci.fits(f"{pictures}/invite")
    assert luci.run("return document.querySelector('.modal img')") is None, "no phone could open that code"
    laptop.warren("ctl", "join", luci.text(".modal pre")).check_returncode()
    laptop.router.until(lambda: laptop.id in laptop.router.sh("warren ctl --json members family"), "the member")
    luci.press("Close")


def only_read(luci: Luci) -> None:
    luci.log_in("guest")
    luci.shows("#view", "Withdraw ssh")
    assert luci.run("return document.querySelector('#view button:enabled')") is None
    for action in "off", "pairing":
        call = "return L.require('fs').then(fs => fs.exec(...arguments)).catch(e => e.name)"
        assert luci.run(call, "/usr/libexec/luci-warren", [action]) == "PermissionError"


def main(warren: str, root: str, pictures: str) -> None:
    with contextlib.closing(Router(root, warren)) as router:
        assert LIBC.setns(os.open(router.root.parent / "ns/net", os.O_RDONLY), CLONE_NEWNET) == 0
        router.sh(f"uci set warren.main.listen={ADDRESS}")
        start_luci(router)
        with Driver(*find_chromium()) as driver, Luci(driver) as luci:
            luci.log_in("root")
            luci.press("Switch on")
            luci.shows("#view", "Nobody has access")
            with Laptop(router) as laptop, Laptop(router, "--nick", MARKUP) as guest:
                laptop.start_dropbear()
                pair(luci, laptop, pictures)
                invite(luci, laptop, pictures)
                invite(luci, guest, pictures)
                luci.shows("#view table", MARKUP)
                luci.fits(f"{pictures}/overview")
                luci.click("summary")
                luci.fits(f"{pictures}/details")
                only_read(luci)
                luci.log_in("root")
                luci.press("Remove", "Remove", "Close")
                assert "uid=0" not in laptop.ssh("id")
                router.until(lambda: laptop.id[-6:] not in luci.text("#view table"), "a list without the laptop")
            luci.press("Recovery code for family", "Close")
            luci.press("Invite to a room", "Show the invitation", "Close", "Revoke")
            router.until(lambda: '"invitations":[]' in router.sh("warren ctl --json members"), "no invitation")
            before = router.pid()
            luci.press("Restart")
            router.until(lambda: router.pid() not in (None, before), "another node")
            luci.press("Switch off", "Switch off", "Close")
            luci.shows("#view", "warren is off")
            luci.go(f"{PAGE}/settings")
            luci.shows("#view", "Files in the flash")
            assert luci.run("return document.querySelector('select[id$=mdns_everywhere]').value") == ""
    print("by clicks in LuCI: switched on, paired, ssh given and withdrawn, invited, removed, switched off")


if __name__ == "__main__":
    main(*sys.argv[1:])
