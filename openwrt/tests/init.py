"""The tables of the service on OpenWrt against warren's own: init.py WARREN

Quick, and without OpenWrt: what a change of warren's options breaks. What the service does, service.py asks of the real
procd.
"""

import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

FEED = pathlib.Path(__file__).resolve().parent.parent
INIT = (FEED / "warren/files/warren.init").read_text()
CONFIG = (FEED / "warren/files/warren.config").read_text()
MANUAL = (FEED.parent / "docs/reference/openwrt-options.md").read_text()
PAGE = (FEED / "luci-app-warren/htdocs/luci-static/resources/view/warren/settings.js").read_text()
OPTIONS = (FEED.parent / "src/app/cli/table.rs").read_text()
WARREN = None
# The script for a machine that is no router, and has no user warren.
SCRIPT = "extra_command() { :; }\n" + INIT + """
    logger() { :; }; as_node() { "$@"; }
    OURS=$PWD CONF=$PWD/conf SKIPPED=$PWD/skipped STATE=$PWD mode=run
"""

# Options of warren that a router's owner does not get, and why.
LEFT_OUT = {
    "identity": "it is in /etc/warren", "identity-out": "for moving keys",
    "publish": "a router sends nothing by itself", "json": "its output is not read", "config": "the file itself",
    "check": "for the script", "skipped": "for the script",
    "control": "found in the environment", "state-dir": "always /etc/warren", "log-format": "always plain",
    "no-stdin": "always", "room-file": "the file itself is as secret",
    "no-stdout": "procd discards it", "offline-after": "for clusters",
    "live": "its output is not read, and a client of the control socket asks for that itself",
    "remember": "nickname and rooms are in UCI, and flash is spared", "no-remember": "`warren leave` ends a paired room",
    "web-grants": "a router's page is open to the whole home; `warren pair` and `warren allow` work there",
}


def table():
    """Of each option in /etc/config/warren its mode and warren's names for it."""
    lines = [line.split() for line in re.search(r"^OPTIONS='\n(.*?)'", INIT, re.M | re.S)[1].splitlines()]
    names = {"none": [], "transport": ["tcp-only", "quic-only"]}
    return {uci: (mode, names.get(kind, rest)) for uci, mode, kind, *rest in lines}


class Tables(unittest.TestCase):
    def test_the_script_the_manual_and_the_page_have_the_same_options(self):
        self.assertEqual(set(re.findall(r"^\| `(\w+)`", MANUAL, re.M)), set(table()))
        self.assertEqual(set(re.findall(r"\[ form\.\w+, '(\w+)'", PAGE)), set(table()))

    def test_lists_are_lists_in_all_three(self):
        lists = {uci for uci in table() if re.search(rf"^{uci} \w+ list ", INIT, re.M)} | {"interface"}
        self.assertEqual(set(re.findall(r"^\| `(\w+)` \(list\)", MANUAL, re.M)), lists)
        self.assertEqual(set(re.findall(r"\[ form\.DynamicList, '(\w+)'", PAGE)), lists)

    def test_each_mode_has_its_options_and_each_option_of_warren_is_there_or_left_out_by_name(self):
        for mode in ("run", "relay"):
            text = subprocess.run([WARREN, mode, "--help-all"], capture_output=True, text=True, check=True).stdout
            options = set(re.findall(r"^\s+(?:-\w, )?--([a-z0-9-]+)", text, re.M))
            self.assertGreater(len(options), 20, text)
            written = {name for modes, names in table().values() if modes in ("both", mode) for name in names}
            self.assertEqual(written - options, set(), f"warren {mode} does not know them")
            self.assertEqual(options - written - set(LEFT_OUT), set(), "put it into OPTIONS, or say here why not")

    def test_a_running_node_takes_over_what_the_script_thinks(self):
        live = {name.replace("_", "-") for name in re.findall(r"^    (\w+): .*\.reloads\(\)", OPTIONS, re.M)}
        self.assertGreater(len(live), 10)
        self.assertEqual(live,
                         {name for line in re.findall(r"""^LIVE=['"](?:\$LIVE\|)?(.*)['"]""", INIT, re.M)
                          for name in line.split("|")})


class Rooms(unittest.TestCase):
    def test_rooms_that_are_empty_or_damaged_do_not_become_the_lobby(self) -> None:
        script = SCRIPT + """
            config_get() { value=; }
            PROG=$1
            settle; avoid_lobby uci
        """
        for uci, lines, wanted in [("#list room 'home'", "", []), ("list room 'den'", "room den\n", ["room"]),
                                   ("option room ''", "", ["room-file"]), ("list room ''", "room\n", ["room-file"]),
                                   ("list room 'warren:den?p'", "room warren:den?p\n", ["room-file"])]:
            with self.subTest(uci), tempfile.TemporaryDirectory() as folder:
                pathlib.Path(folder, "uci").write_text(f"\t{uci}\n")
                (new := pathlib.Path(folder, "conf.new")).write_text(lines)
                subprocess.run(["sh", "-c", script, "-", WARREN], cwd=folder, check=True)
                self.assertEqual([line.split()[0] for line in new.read_text().splitlines()], wanted)


class Installation(unittest.TestCase):
    def test_only_a_first_one_gets_the_safe_defaults(self) -> None:
        recipe = (FEED / "warren/Makefile").read_text()
        script = recipe.partition("define Package/warren/postinst")[2].partition("endef")[0].replace("$$", "$")
        for upgrade, has_key, is_first in [("", False, True), ("0", False, True), ("1", False, False), ("0", True, False)]:
            with self.subTest(upgrade=upgrade, has_key=has_key), tempfile.TemporaryDirectory() as root:
                for folder in ("config", "warren"):
                    pathlib.Path(root, "etc", folder).mkdir(parents=True)
                (config := pathlib.Path(root, "etc/config/warren")).write_text(CONFIG)
                if has_key:
                    pathlib.Path(root, "etc/warren/identity.key").touch()
                subprocess.run(["sh", "-c", script], env={"IPKG_INSTROOT": root, "PKG_UPGRADE": upgrade}, check=True)
                for name in "public_rooms", "files_in_flash", "mdns_everywhere":
                    self.assertEqual(f"\toption {name} '0'\n" in config.read_text(), is_first)


class Paths(unittest.TestCase):
    def test_a_disk_or_a_certificate_that_is_missing_costs_no_line(self) -> None:
        script = SCRIPT + "PROG=$1; settle"
        lines = "history /dev/null/disk\nmqtt-room den\nmqtt-cert missing\nmqtt-key missing\nmqtt 8883\n"
        with tempfile.TemporaryDirectory() as folder:
            (new := pathlib.Path(folder, "conf.new")).write_text(f"{lines}udp-port 70000\n")
            subprocess.run(["sh", "-c", script, "-", str(WARREN)], cwd=folder, check=True)
            self.assertEqual(new.read_text(), lines)


class Ports(unittest.TestCase):
    def test_one_that_needs_root_is_found_in_each_spelling(self) -> None:
        script = SCRIPT + 'cat() { echo 1024; }; echo "$1" | has_allowed_ports -'
        for form in ("web 192.168.1.1:{}", "web http://[::1]:{}/", "metrics {}", "mqtt localhost:{}", "udp-port {}", "port {}",
                     "listen :{}", "listen /ip6/::1/UDP/{}/quic-v1", "listen /ip4/0.0.0.0/tcp/{}/ws"):
            codes = [subprocess.run(["sh", "-c", script, "-", form.format(port)]).returncode for port in (0, 80, 1023, 1024)]
            self.assertEqual(codes, [0, 1, 1, 0], form)


class Mdns(unittest.TestCase):
    def test_the_build_router_keeps_to_the_lan_unless_devices_are_named(self) -> None:
        script = SCRIPT + """
            warren=$1 lacks=$2 lan=$3 PROG=build
            build() { if echo "$*" | grep -qE -e "--($lacks) "; then return 2; else "$warren" "$@"; fi; }
            read_switch() { value=$2; }
            uci() { [ -n "$lan" ] && echo "$lan"; }
            keep_mdns_at_home
        """
        full, router, minimal = "nothing", "dht", "dht|mdns-interface"
        for lacks, lan, lines, added in [(router, "eth0.1", "", "mdns-interface eth0.1\n"),
                                         (router, "", "", "mdns-interface br-lan\n"),
                                         (router, "eth0 eth1", "", "mdns-interface br-lan\n"),
                                         (router, "eth0", "mdns-interface wan\n", ""),
                                         (full, "eth0", "", ""), (minimal, "eth0", "", "")]:
            with self.subTest(lacks=lacks, lan=lan), tempfile.TemporaryDirectory() as folder:
                (new := pathlib.Path(folder, "conf.new")).write_text(lines)
                subprocess.run(["sh", "-c", script, "-", str(WARREN), lacks, lan],
                               cwd=folder, check=True)
                self.assertEqual(new.read_text(), lines + added)


if __name__ == "__main__":
    WARREN = pathlib.Path(sys.argv.pop(1)).resolve()
    unittest.main(verbosity=1)
