"""What an owner does by clicks in the real LuCI, in Chromium: clicks.py WARREN ROOT PICTURES

Needs root and OpenSSH's client. The folder PICTURES gets screenshots for a phone and a desktop.
"""

import contextlib
import json
import os
import socket
import subprocess
import sys
import threading
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "tests/system"))
from laptop import ADDRESS, Laptop
from pylab.browser import Driver, Tab, find_chromium
from pylab.spaces import CLONE_NEWNET, LIBC, Space
from router import FEED, Router

PAGE = "http://127.0.0.1/cgi-bin/luci/admin/services/warren"
MARKUP = "<img src=x>"
START = """
uci add rpcd login; uci rename rpcd.@login[-1]=guest
uci set rpcd.guest.username=guest; uci set rpcd.guest.password='$p$root'; uci add_list rpcd.guest.read='*'; uci commit
sh /etc/uci-defaults/*luci-theme*; service rpcd start; ubus wait_for luci file
uhttpd -p 127.0.0.1:80 -h /www -x /cgi-bin -u /ubus
"""
# The LAN is not OpenWrt's default one, so that the page has to look it up. The last lease is in another network.
SUBNET = "192.168.6.0/23"
NAS = "192.168.7.20"
START_LAN = f"""
cat >/etc/config/network <<END
config interface lan
    option device lan0
    option proto static
    list ipaddr 192.168.7.1/23
END
echo '0 02:00:00:00:00:20 {NAS} nas *' >/tmp/dhcp.leases
echo '0 02:00:00:00:00:03 192.168.7.3 <b>camera *' >>/tmp/dhcp.leases
echo '0 02:00:00:00:00:09 192.168.9.9 visitor *' >>/tmp/dhcp.leases
touch /etc/config/dhcp
netifd >/dev/null 2>&1 &
ubus wait_for network.interface.lan
"""
FIND_BUTTON = """const top = document.querySelector('.modal-overlay-active .modal')
        ?? document.querySelector('#view') ?? document;
    const button = [...top.querySelectorAll('button')]
        .find(e => (e.ariaLabel ?? e.textContent) == arguments[0] && (arguments[1] || !e.disabled));"""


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
            self.until(title, f"{FIND_BUTTON} button?.click(); return button != null", title, False)

    def has_button(self, title: str) -> None:
        """Waits for a button, which may be disabled."""
        self.until(title, f"{FIND_BUTTON} return button != null", title, True)

    def allow(self, target: str, ports: str = "", duration: str = "") -> None:
        """Fills in the dialog for access. `target` and `duration` are the values of choices."""
        self.press("Allow access")
        self.has_button("Allow")
        self.click(f".modal p:nth-of-type(1) option[value='{target}']")
        self.click(f".modal p:nth-of-type(4) option[value='{duration}']")
        if ports:
            self.type(".modal p:nth-of-type(3) input", ports)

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
        luci.has_button(f"{then} ssh")
        assert ("uid=0" in laptop.ssh("id")) == has_ssh


def greet(listener: socket.socket) -> None:
    while True:
        with listener.accept()[0] as connection:
            connection.sendall(b"nas")


def start_lan(router: Router) -> None:
    """Connects a NAS with two open ports to the router, in whose network namespace this process is."""
    nas = Space()
    subprocess.run(["ip", "link", "add", "lan0", "type", "veth", "peer", "eth0", "netns", nas.path], check=True)
    nas.number(NAS)
    for port in 80, 5000:
        threading.Thread(target=greet, args=[nas.listen(port, NAS)], daemon=True).start()
    router.sh(START_LAN)


def open_ports(laptop: Laptop) -> list[int]:
    return [port for port in (80, 5000) if laptop.warren("forward", "--stdio", f"router:{NAS}:{port}").stdout == "nas"]


def allow_lan(luci: Luci, laptop: Laptop, pictures: str) -> None:
    assert open_ports(laptop) == []
    luci.allow(SUBNET, duration="1d")
    choices = luci.run("return [...document.querySelector('.modal select').options].map(e => e.textContent)")
    devices = ["<b>camera (192.168.7.3)", f"nas ({NAS})"]
    assert choices == [f"The whole LAN ({SUBNET})", *devices, "ssh on this router", "Another address"], choices
    luci.fits(f"{pictures}/allow")
    luci.press("Allow")
    luci.shows("#view", f"The whole LAN ({SUBNET})expires in ")
    [expiry] = json.loads(laptop.router.sh("warren allow --json"))["peers"][0]["expiring"]
    assert expiry["right"] == SUBNET and 86_000 < expiry["secondsLeft"] <= 86_400, expiry
    assert open_ports(laptop) == [80, 5000]
    luci.press(f"Withdraw The whole LAN ({SUBNET})")
    laptop.router.until(lambda: SUBNET not in luci.text("#view .cbi-section"), "a list without the LAN")
    assert open_ports(laptop) == []


def allow_devices(luci: Luci, laptop: Laptop, pictures: str) -> None:
    luci.allow(NAS, "70000")
    luci.press("Allow")
    luci.shows(".modal [role=alert]", "70000")
    luci.press("Cancel")
    luci.allow(NAS, "5000, 8000-8100, 53/udp", "1h")
    luci.press("Allow")
    luci.shows("#view", f"nas ({NAS}:5000)expires in ")
    assert open_ports(laptop) == [5000]
    luci.allow("192.168.7.3", duration="7d")
    luci.press("Allow")
    luci.shows("#view", "<b>camera (192.168.7.3)expires in ")
    luci.allow("", "443")
    luci.type(".modal p:nth-of-type(2) input", "fd00:1234:5678:9abc::/64")
    luci.press("Allow")
    luci.shows("#view", "[fd00:1234:5678:9abc::/64]:443does not expire")
    luci.allow(SUBNET, "631")
    luci.press("Allow")
    luci.until("seven permissions", "return document.querySelectorAll('#view [role=listitem]').length == 7")
    luci.fits(f"{pictures}/permissions")
    luci.press(f"Withdraw nas ({NAS}:5000)")
    luci.until("six permissions", "return document.querySelectorAll('#view [role=listitem]').length == 6")
    assert open_ports(laptop) == []


def invite(luci: Luci, laptop: Laptop, pictures: str) -> None:
    luci.press("Invite to a room", "Show the invitation")
    luci.shows(".modal pre", "warren:family")
    luci.fits(f"{pictures}/invite")
    assert luci.run("return document.querySelector('.modal img')") is None, "no phone could open that code"
    laptop.warren("ctl", "join", luci.text(".modal pre")).check_returncode()
    laptop.router.until(lambda: laptop.id in laptop.router.sh("warren ctl --json members family"), "the member")
    luci.press("Close")
    luci.shows(".modal", "Write this down")
    luci.press("Close")


def only_read(luci: Luci) -> None:
    luci.log_in("guest")
    luci.has_button("Withdraw ssh")
    assert luci.run("return document.querySelector('#view button:enabled')") is None
    for action in "off", "pairing":
        call = "return L.require('fs').then(fs => fs.exec(...arguments)).catch(e => e.name)"
        assert luci.run(call, "/usr/libexec/luci-warren", [action]) == "PermissionError"


def main(warren: str, root: str, pictures: str) -> None:
    with contextlib.closing(Router(root, warren)) as router:
        assert LIBC.setns(os.open(router.root.parent / "ns/net", os.O_RDONLY), CLONE_NEWNET) == 0
        router.sh(f"uci set warren.main.listen={ADDRESS}")
        start_lan(router)
        start_luci(router)
        with Driver(*find_chromium()) as driver, Luci(driver) as luci:
            luci.log_in("root")
            luci.press("Switch on")
            luci.shows("#view", "Nobody has access")
            with Laptop(router) as laptop, Laptop(router, "--nick", MARKUP) as guest:
                laptop.start_dropbear()
                pair(luci, laptop, pictures)
                allow_lan(luci, laptop, pictures)
                allow_devices(luci, laptop, pictures)
                invite(luci, laptop, pictures)
                invite(luci, guest, pictures)
                luci.shows("#view .cbi-section", MARKUP)
                luci.fits(f"{pictures}/overview")
                luci.click("summary")
                luci.fits(f"{pictures}/details")
                only_read(luci)
                luci.log_in("root")
                luci.press("Remove", "Remove", "Close")
                assert "uid=0" not in laptop.ssh("id")
                router.until(lambda: laptop.id[-6:] not in luci.text("#view .cbi-section"), "a list without the laptop")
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
    print("by clicks in LuCI: switched on, paired, ssh and LAN given and withdrawn, invited, removed, switched off")


if __name__ == "__main__":
    main(*sys.argv[1:])
