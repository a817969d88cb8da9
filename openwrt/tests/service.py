"""The service under the real procd, ujail and uci: service.py WARREN ROOT

ROOT is one of `openwrt/tests/root`, WARREN a program that runs in it. Needs root. One router is booted, for all tests.
"""

import hashlib
import json
import os
import pathlib
import re
import subprocess
import sys
import unittest
from stat import S_ISREG

sys.dont_write_bytecode = True
from router import NODE, Router  # noqa: E402

ROUTER = None
SERVICE = "/etc/init.d/warren"
CONF = "var/run/warren-service/warren.conf"
PEER = "16Uiu2HAmGHAcZdJTbyAoZARkTDFKZbzuEqFnfqX6nNpvJZoFuBmd"
OTHER = "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN"
ADDR = f"/ip4/192.0.2.7/tcp/4001/p2p/{PEER}"

# Without these a node looks for others.
QUIET = {"mdns": "0", "portmap": "0", "discovery": "0"}
TARGETS = ["22", "192.168.1.0/24", "192.168.1.20:8000-8100", "[fd00:1::/64]:53/udp"]
ALWAYS = ["state-dir /etc/warren", "log-format plain", "no-stdin"]

# What becomes of /etc/config/warren, all of it at once.
RUN = {
    "nick": ("gate house", ["nick gate house"]),
    "room": (["den", "attic"], ["room den", "room attic"]),
    "bootstrap": ([ADDR], [f"bootstrap {ADDR}"]),
    "external": (["/ip4/192.0.2.7/tcp/4001"], ["external /ip4/192.0.2.7/tcp/4001"]),
    "lan": (["10.42.0.0/16"], ["lan 10.42.0.0/16"]),
    "allow_origin": (["https://example.org"], ["allow-origin https://example.org"]),
    "allow": ([PEER], [f"allow {PEER}"]),
    "deny": ([OTHER], [f"deny {OTHER}"]),
    "mesh_degree": ("3", ["mesh-degree 3"]),
    "author_rate": ("05", ["author-rate 5"]),
    "batch_texts": (["den"], ["batch-texts den"]),
    "forward": ([f"2222 {PEER}:22"], [f"forward 2222 {PEER}:22"]),
    "lan_domain": (["home.example.net"], ["lan-domain home.example.net"]),
    "socks": ([f"1080 {PEER}"], [f"socks 1080 {PEER}"]),
    "allow_forward": ([f"{target} from {PEER}" for target in TARGETS], [f"allow-forward {target} from {PEER}" for target in TARGETS]),
    "operator": ([PEER], [f"operator {PEER}"]),
    "fleet": (["room family"], ["fleet room family"]),
    "mailbox": (ADDR, [f"mailbox {ADDR}"]),
    "mailbox_for": ([PEER], [f"mailbox-for {PEER}"]),
    "typing": ("0", ["no-typing"]),
    "dht": ("off", ["dht off"]),
    "discovery": ("0", ["no-discovery"]),
    "mdns": ("off", ["no-mdns"]),
    "mdns_interface": (["br-lan"], ["mdns-interface br-lan"]),
    "portmap": ("false", ["no-portmap"]),
    "relaying": ("0", ["no-relaying"]),
    "metered": ("1", ["metered"]),
    "ipv6": ("no", ["no-ipv6"]),
    "metrics": ("127.0.0.1:9464", ["metrics 127.0.0.1:9464"]),
    "web": ("127.0.0.1:8464", ["web 127.0.0.1:8464"]),
    "web_host": (["openwrt.lan"], ["web-host openwrt.lan"]),
    "keep": ("3d", ["keep 3d"]),
    "keep_bytes": ("512K", ["keep-bytes 512K"]),
    "history": ("/etc/warren/history", ["history /etc/warren/history"]),
    "keep_disk": ("8M", ["keep-disk 8M"]),
    "sync": ("lazy", ["sync lazy"]),
    "verbose": ("2", ["verbose", "verbose"]),
    "relay": ([ADDR], [f"relay {ADDR}"]),
    "stun_server": (["192.0.2.9:3478"], ["stun-server 192.0.2.9:3478"]),
    "allow_files": (["from room den"], ["allow-files from room den"]),
    "accept_files": (["1M from room den to /etc/warren/in"], ["accept-files 1M from room den to /etc/warren/in"]),
    "plain": ("1", ["plain"]),
    "transport": ("quic", ["quic-only"]),
    "udp_port": ("0004001", ["udp-port 4001"]),
}
MQTT = {
    **{name: RUN[name] for name in QUIET},
    "mqtt": ("127.0.0.1:1883", ["mqtt 127.0.0.1:1883"]),
    "mqtt_room": ("den", ["mqtt-room den"]),
    "mqtt_public": ("1", ["mqtt-public"]),
    "mqtt_late": ("1", ["mqtt-late"]),
    "mqtt_site": ("1", ["mqtt-site"]),
}
RELAY = {
    "mode": ("relay", []),
    "room": (["den"], ["room den"]),
    "deny": ([PEER, OTHER], [f"deny {PEER}", f"deny {OTHER}"]),
    "discovery": ("1", []),
    "mainline": ("1", ["mainline"]),
    "mainline_node": (["127.0.0.1:6881"], ["mainline-node 127.0.0.1:6881"]),
    "mdns": ("disabled", ["no-mdns"]),
    "portmap": ("0", ["no-portmap"]),
    "port": ("4002", ["port 4002"]),
    "max_reservations": ("0010", ["max-reservations 10"]),
    "max_circuits": ("089", ["max-circuits 89"]),
    "max_circuits_per_peer": ("2", ["max-circuits-per-peer 2"]),
    "circuit_minutes": ("30", ["circuit-minutes 30"]),
    "circuit_mib": ("08", ["circuit-mib 8"]),
    "network_mib": ("100", ["network-mib 100"]),
}


def quote(value):
    return "'" + value.replace("'", "'\\''") + "'"


def section(options, name="main", kind="warren"):
    """As uci writes it: a list of values is a list."""
    text = f"config {kind} {quote(name)}\n" if name else f"config {kind}\n"
    for option, value in options.items():
        if isinstance(value, list):
            text += "".join(f"\tlist {option} {quote(each)}\n" for each in value)
        else:
            text += f"\toption {option} {quote(value)}\n"
    return text


class Case(unittest.TestCase):
    """Tests of the one router. Each begins without the service."""

    marks = 0

    def setUp(self):
        ROUTER.sh(f"{SERVICE} stop")
        ROUTER.until(lambda: not ROUTER.pids(), "the node's end")
        self.mark()

    def mark(self):
        Case.marks += 1
        ROUTER.sh(f"logger -t test 'mark {Case.marks}.'")

    def log(self, who="warren"):
        """What the script (`warren`), its node (`warren[...]`) or another has said since the mark."""
        ours = ROUTER.sh("logread").rsplit(f"mark {Case.marks}.\n", 1)[1].splitlines()
        return [said[1] for line in ours if (said := re.search(rf" {who}: (.*)", line))]

    def start(self, options, *more):
        """Starts it with these options, and returns what the script says."""
        self.setUp()
        ROUTER.configure("".join([section({"enabled": "1", **QUIET, **options}), *more]))
        ROUTER.sh(f"{SERVICE} start")
        self.node = ROUTER.until(ROUTER.pid, "a node")
        return self.log()

    def lines(self):
        """The node's options, without those that are always there, and without its faults."""
        lines = [line for line in (ROUTER.root / CONF).read_text().splitlines() if not line.startswith(("#", "skipped "))]
        self.assertEqual(lines[:3], ALWAYS)
        return [line for line in lines[3:] if line not in ("no-mdns", "no-portmap", "no-discovery", "no-runner")]

    def ctl(self, order):
        return ROUTER.sh(f"warren ctl {order}", None)

    def service(self):
        """What procd knows of it."""
        known = ROUTER.sh("""ubus call service list '{"name":"warren","verbose":true}'""")
        return json.loads(known).get("warren", {})

    def triggers(self):
        """What procd runs at which event, of which interface."""
        return [(event, " ".join(str(word) for word in rule[1][1:]) if rule[0] == "if" else "", " ".join(rule[-1][1:]))
                for event, rule, _ in self.service()["triggers"]]


class Options(Case):
    def test_each_option_becomes_its_lines_and_the_node_runs_with_them(self):
        for mode, options in (("run", RUN), ("run", MQTT), ("relay", RELAY)):
            self.assertEqual(self.start({name: value for name, (value, _) in options.items()}), [])
            text = [line for line in (ROUTER.root / CONF).read_text().splitlines() if line != "no-runner"]
            self.assertEqual(text[2:5], ALWAYS)
            self.assertEqual(sorted(text[5:]), sorted(line for _, lines in options.values() for line in lines))
            ROUTER.until(lambda: "den" in self.ctl("rooms"), "an answer")
            command = (ROUTER.root / f"proc/{self.node}/cmdline").read_text().split("\0")[:-1]
            self.assertEqual(command, ["/usr/bin/warren", mode, "--config", f"/{CONF}"])

    def test_the_packages_own_file_starts_nothing_until_it_is_enabled(self):
        default = (pathlib.Path(__file__).parent.parent / "warren/files/warren.config").read_text()
        # A first installation has no private room of another test to return to.
        ROUTER.sh("rm -rf /etc/warren")
        ROUTER.configure(default)
        ROUTER.sh(f"{SERVICE} start")
        self.assertEqual((self.log(), ROUTER.pid()), ([], None))
        # The way of docs/use/openwrt.md, but without traffic.
        ROUTER.sh("uci set warren.main.enabled=1; uci add_list warren.main.room=home; uci set warren.main.mdns=0\n"
                  f"uci set warren.main.portmap=0; uci commit warren; {SERVICE} start")
        ROUTER.until(ROUTER.pid, "a node")
        self.assertEqual((self.log(), self.lines()), ([], ["room home"]))
        ROUTER.until(lambda: re.search(r"rooms +home$", self.ctl("status"), re.M), "one room, where `send` speaks")

    def test_memory_is_a_part_of_the_routers_or_as_said(self):
        total = int(re.search(r"\d+", pathlib.Path("/proc/meminfo").read_text())[0]) // 1024
        for options, mib in (({}, min(64, max(24, total // 3))), ({"memory": "0089"}, 89), ({"memory": "16"}, 16)):
            with self.subTest(options):
                self.assertEqual(self.start(options), [])
                limits = (ROUTER.root / f"proc/{self.node}/limits").read_text()
                self.assertRegex(limits, rf"Max data size +{mib << 20} +{mib << 20} ")
                ROUTER.until(lambda: "up" in self.ctl("status"), "an answer with so little memory")

    def test_an_invitation_arrives_whole_and_nobody_else_reads_it(self):
        self.start({"room": ["first"]})
        ROUTER.until(lambda: "first" in self.ctl("rooms"), "an answer")
        line = ROUTER.sh("warren invite --private den 2>/dev/null").strip()
        secret = line.split("#")[1]
        # As people set it. `uci` writes a new file.
        ROUTER.sh(f"uci add_list warren.main.room={quote(line)}; uci commit warren; {SERVICE} reload")
        self.assertEqual((self.log(), self.lines()), ([], ["room first", f"room {line}"]))
        # Damaged, and in the wrong places.
        options = {"room": ["first", line[:-1], line.replace("#", "#A "), f"{line}\n"], "nick": line, "dht": line,
                   "memory": line, "rom": line}
        ROUTER.configure(section({"enabled": "1", **QUIET, **options}))
        ROUTER.sh(f"{SERVICE} reload")
        self.assertEqual((self.lines(), len(self.log())), (["room first"], 7), self.log())
        self.assertNotIn(secret[:20], ROUTER.sh("logread"))
        self.assertNotIn(secret[-20:-1], ROUTER.sh("logread"))
        ROUTER.configure(section({"enabled": "1", **QUIET, "room": [line]}))
        ROUTER.sh(f"{SERVICE} reload")
        search = ["/bin/grep", "-rls", secret[:20], "/etc/config", "/tmp"]
        found = [subprocess.run(["chroot", f"--userspec={user}:{user}", ROUTER.root, *search], capture_output=True, text=True)
                 for user in (0, 65534)]
        files = ["/etc/config/warren", "/tmp/run/warren-service/warren.conf"]
        self.assertEqual([sorted(said.stdout.split()) for said in found], [files, []], found)


class Refused(Case):
    def check(self, options, *parts, more=()):
        """The node runs with the rest, and each of `parts` is in a line of its own."""
        said = self.start({"room": ["kept"], **options}, *more)
        self.assertEqual(len(said), len(parts), said)
        for part in parts:
            self.assertEqual(sum(part in line for line in said), 1, (part, said))
        lines = self.lines()
        self.assertIn("room kept", lines)
        return [line for line in lines if line != "room kept"]

    def test_a_bad_value_is_named_and_costs_itself_only(self):
        long = "x" * 33
        bad = {"nick": long, "bootstrap": ["nowhere", ADDR, "/ip4/0.0.0.0/tcp/1"], "relay": ["/ip4/192.0.2.7/tcp/4001"],
               "stun_server": ["a b"], "listen": ["/ip4/300.0.0.1/tcp/0"], "external": ["here"], "lan": ["10.0.0.0/40"],
               "deny": ["mallory"], "dht": "some", "mdns": "maybe", "transport": "sctp", "udp_port": "70000", "verbose": "9",
               "metrics": "localhost", "memory": "much", "plain": "2", "open_port": "wan"}
        parts = [long, "bootstrap nowhere", "'bootstrap /ip4/0.0.0.0", "'relay", "'stun-server a b", "300.0.0.1",
                 "external here", "lan 10.0.0.0/40", "mallory", "some", "maybe", "sctp", "70000", "'9'", "localhost", "much",
                 "'2'", "'wan'"]
        self.assertEqual(self.check(bad, *parts), [f"bootstrap {ADDR}"])
        bad = {"mode": "relay", "max_circuits": "0", "circuit_mib": "-5", "port": "65536", "dht": "public",
               "memory": "99999999999999999999"}
        self.assertEqual(self.check(bad, "max-circuits", "-5", "65536", "public", "9999999"), [])
        self.assertEqual(self.check({"mode": "server; reboot"}, "server;reboot"), [])

    def test_of_options_that_exclude_each_other_the_first_stays(self):
        listen = "/ip4/127.0.0.1/tcp/0"
        self.assertEqual(self.check({"listen": [listen], "udp_port": "4001"}, "udp-port 4001"), [f"listen {listen}"])
        self.assertEqual(self.check({"transport": "tcp", "udp_port": "4001"}, "udp-port 4001"), ["tcp-only"])
        self.assertEqual(self.check({"metrics": "127.0.0.1:9464", "web": "127.0.0.1:9464"}, "web 127.0.0.1:9464"),
                         ["metrics 127.0.0.1:9464"])

    def test_too_many_of_one_kind_are_left_out(self):
        said = self.start({"room": [f"r{n}" for n in range(70)]})
        self.assertEqual((len(said), len(self.lines())), (6, 64), said)

    def test_what_is_in_the_wrong_place_is_named(self):
        wrong = {"nik": "x", "bootstraps": ["a", "b"]}
        self.assertEqual(self.check(wrong, "option nik 'x'", "option bootstraps 'a b'"), [])
        self.assertEqual(self.check({"port": "4001"}, "port '4001'"), [])
        self.assertEqual(self.check({"mode": "relay", "relay": [ADDR], "plain": "1"}, "relay '/ip4", "plain '1'"), [])
        other = [section({"room": ["a"]}, None), section({"nick": "x"}, "second"), section({"a": "b"}, "third", "room")]
        self.assertEqual(self.check({}, "section cfg", "section second", "section third", more=other), [])
        broken = ["\topion nick 'x'\n\toption my-nick 'x'\n"]
        self.assertEqual(self.check({}, "invalid command", "invalid character", more=broken), [])
        self.assertEqual(self.check({}, "too many arguments", more=["\toption nick my router\n"]), ["nick my"])

    def test_a_list_may_be_an_option_and_an_option_a_list_of_one(self):
        self.assertEqual(self.start({"room": "den", "nick": ["gate"], "interface": "wan"}), [])
        self.assertEqual(self.lines(), ["nick gate", "room den"])
        self.assertEqual(self.check({"nick": ["a", "b"], "mdns": ["0", "1"]}, "nick 'a b'", "mdns '0 1'"), [])

    def test_a_file_that_is_not_there_is_named(self):
        (ROUTER.root / "etc/config/warren").unlink()
        ROUTER.sh(f"{SERVICE} start")
        self.assertIn("not found", self.log()[0])

    def test_a_value_is_never_a_command(self):
        names = ["nick", "dht", "mdns", "udp_port", "transport", "metrics", "verbose", "memory", "mode", "open_port",
                 "nik"]
        lists = ["room", "bootstrap", "lan", "listen", "interface"]
        for value in ["$(touch /tmp/owned)", "`touch /tmp/owned`", "x; touch /tmp/owned", "'; touch /tmp/owned; '",
                      '"; touch /tmp/owned; "', "x\ncontrol /tmp/x", "*", "$HOME", "-n", "--config /etc/shadow", "%s%n",
                      "\\", "\\n", "${IFS}touch${IFS}/tmp/owned", "a\tb", "\x1b[2J", "é"]:
            with self.subTest(value):
                self.start({**dict.fromkeys(names, value), **dict.fromkeys(lists, [value])})
                self.assertFalse((ROUTER.root / "tmp/owned").exists())
                for line in self.lines():
                    no_room = "room-file /var/run/warren-service/no-rooms"
                    self.assertIn(line, [f"room {value}", f"nick {value}", f"listen {value}", no_room], "whole, or not at all")
                self.assertNotIn("\x1b", "".join(self.log()))
                self.assertNotIn("interface", {about.split(" ")[0] for _, about, _ in self.triggers()})


class Running(Case):
    QUIETLY = {"room": ["first"], "listen": ["/ip4/127.0.0.1/tcp/0"]}

    def change(self, options, how=f"{SERVICE} reload"):
        ROUTER.configure(section({"enabled": "1", **QUIET, **self.QUIETLY, **options}))
        ROUTER.sh(how)

    def test_the_jail_has_the_page_for_browsers(self):
        self.start({**self.QUIETLY, "web": "127.0.0.1:8464"})
        ROUTER.until(lambda: "@noble" in ROUTER.sh("wget -qO- http://127.0.0.1:8464/peer | grep ^@", None), "the page")

    def test_the_jail_has_the_directories_that_options_name(self):
        ROUTER.sh("mkdir -p /mnt/usb/history /mnt/usb/in; chown warren /mnt/usb/*; ln -s /etc /mnt/usb/history/link")
        self.addCleanup(ROUTER.sh, f"{SERVICE} stop; rm -r /mnt/usb")
        self.assertEqual(self.start({**self.QUIETLY, "history": "/mnt/usb/history/"}), [])
        (ROUTER.root / f"proc/{self.node}/root" / "mnt/usb/history/written").touch()
        self.change({"allow_files": [f"from {PEER} to /mnt/usb/{name}" for name in ("in", "history/link", "none", "*")]})
        self.assertEqual(sum("cannot see" in line for line in self.log()), 3, self.log())
        ROUTER.until(lambda: ROUTER.pid() not in (None, self.node), "another process")
        jail = ROUTER.root / f"proc/{ROUTER.pid()}/root" / "mnt/usb"
        self.assertEqual(os.listdir(jail), ["in"])
        (jail / "in/written").touch()
        ROUTER.sh("ls /mnt/usb/history/written /mnt/usb/in/written")

    def test_no_mount_lies_in_a_directory_that_the_node_can_change(self):
        ROUTER.sh("mkdir -p /mnt/usb/in; chown -R warren /mnt/usb")
        self.addCleanup(ROUTER.sh, f"{SERVICE} stop; rm -r /mnt/usb")
        self.start({**self.QUIETLY, "history": "/mnt/usb", "allow_files": [f"from {PEER} to /mnt/usb/in"]})
        self.assertEqual(re.findall(r"# mount (.*)", (ROUTER.root / CONF).read_text()), ["rw /mnt/usb"])

    def test_the_node_runs_while_the_disk_for_its_history_is_missing(self):
        self.assertIn("cannot see '/mnt/none'", self.start({**self.QUIETLY, "history": "/mnt/none"})[0])
        ROUTER.until(lambda: "first" in self.ctl("rooms"), "an answer")

    def test_reload_keeps_the_process_where_it_can(self):
        self.start(self.QUIETLY)
        ROUTER.until(lambda: "first" in self.ctl("rooms"), "the first room")
        self.change({"room": ["first", "second"], "nick": "gate"})
        ROUTER.until(lambda: "second" in self.ctl("rooms"), "the second room")
        self.assertIn("gate", self.ctl("status"))
        self.assertEqual((ROUTER.pid(), self.log()), (self.node, []), "the same process, and nothing to say")

    def test_reload_restarts_it_where_it_must(self):
        self.start(self.QUIETLY)
        for options in ({"dht": "off"}, {"memory": "99"}, {"mode": "relay"}, {"open_port": "1", "udp_port": "4001"}):
            with self.subTest(options):
                before = ROUTER.pid()
                self.change(options)
                self.assertIn("options have changed that need a restart", self.log())
                ROUTER.until(lambda: ROUTER.pid() not in (None, before), "another process")
                ROUTER.until(lambda: "first" in self.ctl("rooms"), "its room")
                self.assertEqual(self.log("procd"), [])

    def test_a_committed_change_starts_and_ends_it(self):
        """As `uci commit` and `reload_config` do, and LuCI's button."""
        ROUTER.sh("reload_config")
        ROUTER.configure(section({"enabled": "0", **QUIET, **self.QUIETLY}))
        ROUTER.sh(f"{SERVICE} start; reload_config")
        for _ in range(2):
            ROUTER.sh("uci set warren.main.enabled=1; uci commit warren; reload_config")
            ROUTER.until(ROUTER.pid, "a node")
            ROUTER.sh("uci set warren.main.enabled=0; uci commit warren; reload_config")
            ROUTER.until(lambda: not ROUTER.pid(), "its end")

    def test_a_crashed_node_comes_back(self):
        self.start(self.QUIETLY)
        ROUTER.sh(f"kill -9 {self.node}")
        ROUTER.until(lambda: ROUTER.pid() not in (None, self.node), "another one")
        self.assertEqual(self.service()["instances"]["main"]["respawn"], {"threshold": 3600, "timeout": 15, "retry": 0},
                         "for ever")

    def test_an_upgrade_starts_the_new_program(self):
        """Of opkg, which stops the service before, and of apk, which does not."""
        self.start(self.QUIETLY)
        peer = self.ctl("status").split()[1]
        for upgrade in (ROUTER.upgrade, ROUTER.upgrade_by_apk):
            before = ROUTER.pid()
            upgrade()
            ROUTER.until(lambda: ROUTER.pid() not in (None, before), "another process")
            ROUTER.until(lambda: peer in self.ctl("status"), "the same peer")

    def test_an_upgrade_from_0_1_starts_what_opkg_has_stopped(self):
        """What 0.1 has in RAM stays until a reboot, but starts no service that is stopped later."""
        self.start(self.QUIETLY)
        ROUTER.sh(f"{SERVICE} stop; rm -r /var/run/warren-service; touch /var/run/warren/lasting")
        self.addCleanup(ROUTER.sh, "rm -f /var/run/warren/lasting")
        ROUTER.until(lambda: not ROUTER.pids(), "the end of the node")
        ROUTER.upgrade()
        ROUTER.until(ROUTER.pid, "a node")
        ROUTER.sh(f"{SERVICE} stop")
        ROUTER.until(lambda: not ROUTER.pids(), "the end of the node")
        ROUTER.upgrade()
        ROUTER.sh(f"{SERVICE} running", code=1)

    def test_an_upgrade_from_0_1_replaces_what_apk_has_left_running(self):
        self.start(self.QUIETLY)
        ROUTER.sh(f"{SERVICE} stop; rm -r /var/run/warren-service; touch /var/run/warren/lasting")
        self.addCleanup(ROUTER.sh, "rm -f /var/run/warren/lasting")
        ROUTER.until(lambda: not ROUTER.pids(), "the end of the node")
        old = '{"command": ["/bin/sh", "-c", "trap : HUP; while :; do sleep 1; done"], "reload_signal": 1}'
        ROUTER.sh(f"""ubus call service set '{{"name": "warren", "instances": {{"main": {old}}}}}'; sleep 1""")
        ROUTER.upgrade_by_apk()
        ROUTER.until(ROUTER.pid, "a node")

    def test_an_interface_that_comes_up_makes_it_look_again(self):
        self.start({**self.QUIETLY, "interface": ["wan", "lan"]})
        reload = f"{SERVICE} reload"
        about = [about for event, about, run in self.triggers() if (event, run) == ("interface.*", reload)]
        self.assertEqual(about, ["interface wan", "interface lan"])
        self.change({"room": ["after"], "interface": ["wan", "lan"]}, how=event("wan6"))
        ROUTER.sh(f"sleep 2; {event('wan')}")
        ROUTER.until(lambda: "after" in self.ctl("rooms"), "a reload")
        self.start(self.QUIETLY)
        about = [about for event, about, run in self.triggers() if (event, run) == ("interface.*", reload)]
        self.assertEqual(about, ["interface wan", "interface wan6"])

    def test_without_ujail_it_is_the_nodes_user_too(self):
        ROUTER.sh("mv /sbin/ujail /sbin/other")
        try:
            self.start(self.QUIETLY)
            self.assertNotIn("jail", self.service()["instances"]["main"])
            self.assertEqual(self.service()["instances"]["main"]["pid"], self.node)
            ROUTER.until(lambda: "first" in self.ctl("rooms"), "an answer")
        finally:
            ROUTER.sh("mv /sbin/other /sbin/ujail")

    def test_without_its_user_it_does_not_run_as_root(self):
        ROUTER.sh("sed -i.old /^warren:/d /etc/passwd")
        try:
            ROUTER.configure(section({"enabled": "1", **QUIET}))
            ROUTER.sh(f"{SERVICE} start")
            self.assertIn("no user 'warren'", self.log()[0])
            self.assertNotIn("instances", self.service())
        finally:
            ROUTER.sh("mv /etc/passwd.old /etc/passwd")

    def test_a_port_is_opened_where_that_is_wanted_and_known(self):
        def rules():
            return json.loads(ROUTER.sh("""ubus call service get_data '{"type":"firewall"}'"""))

        # The firewall reloads when procd says so.
        ROUTER.sh("""ubus call service set '{"name":"firewall","triggers":[["config.change",["if",
            ["eq","package","firewall"],["run_script","touch","/tmp/firewall"]],1]]}'""")
        told = ROUTER.root / "tmp/firewall"
        for options, rule in [
            ({"mode": "relay"}, ("tcp udp", "4001")), ({"mode": "relay", "port": "04002"}, ("tcp udp", "4002")),
            ({"udp_port": "4003"}, ("udp", "4003")),
        ]:
            with self.subTest(options):
                self.assertEqual(self.start({"open_port": "1", **options}), [])
                rule = {"type": "rule", "name": "warren", "src": "wan", "proto": rule[0], "dest_port": rule[1],
                        "target": "ACCEPT"}
                self.assertEqual(rules(), {"warren": {"main": {"firewall": [rule]}}})
                ROUTER.until(told.exists, "a word to the firewall")
                self.mark()
                ROUTER.configure(section({"enabled": "1", **QUIET, **options}))
                told.unlink()
                ROUTER.sh(f"{SERVICE} start")
                self.assertEqual(rules(), {})
                ROUTER.until(told.exists, "another one")
                told.unlink()
        self.assertIn("no port is opened", self.start({"open_port": "1"})[0])

    def test_the_node_sees_name_servers_and_hosts_that_were_put_in_place_since(self):
        resolv, auto = ROUTER.root / "tmp/resolv.conf", ROUTER.root / "tmp/resolv.conf.d/resolv.conf.auto"
        # As /etc/init.d/boot leaves them, without dnsmasq.
        ROUTER.sh("mkdir -p /tmp/resolv.conf.d; echo 'nameserver 192.0.2.1' >/tmp/resolv.conf.d/resolv.conf.auto\n"
                  "ln -sf /tmp/resolv.conf.d/resolv.conf.auto /tmp/resolv.conf")
        self.start(self.QUIETLY)

        def seen(file):
            return (ROUTER.root / f"proc/{self.node}/root" / "etc" / file).read_text()

        self.assertEqual(seen("resolv.conf"), "nameserver 192.0.2.1\n")
        # netifd renames, and says so.
        auto.with_suffix(".tmp").write_text("nameserver 192.0.2.2\n")
        auto.with_suffix(".tmp").rename(auto)
        ROUTER.sh(event("lan"))
        ROUTER.until(lambda: seen("resolv.conf") == "nameserver 192.0.2.2\n", "netifd's name server")
        # dnsmasq removes and writes, and becomes a service.
        resolv.unlink()
        resolv.write_text("search lan\nnameserver 127.0.0.1\n")
        (ROUTER.root / "etc/hosts.new").write_text("192.0.2.3 gate\n")
        (ROUTER.root / "etc/hosts.new").rename(ROUTER.root / "etc/hosts")
        ROUTER.sh("""ubus call service set '{"name":"other","instances":{"main":{"command":["sleep","9"]}}}'""")
        ROUTER.until(lambda: seen("resolv.conf") == "search lan\nnameserver 127.0.0.1\n", "dnsmasq's")
        self.assertEqual(seen("hosts"), "192.0.2.3 gate\n")
        self.assertEqual(ROUTER.pid(), self.node)

    def test_the_clock_that_is_set_reloads_it_once_after_boot_and_at_each_step(self):
        ROUTER.sh("rm -f /var/run/warren-service/clock-set")
        self.start({**self.QUIETLY, "verbose": "1"})
        ROUTER.until(lambda: "first" in self.ctl("rooms"), "an answer")

        def reloaded():
            return [line for line in self.log(r"warren\[\d+\]") if "reloaded" in line]

        for action, has_to in (("stratum", 1), ("stratum", 0), ("periodic", 0), ("unsync", 0), ("step", 1)):
            with self.subTest(action):
                self.mark()
                ROUTER.sh(f"ACTION={action} hotplug-call ntp; sleep 1")
                if has_to:
                    ROUTER.until(reloaded, "a reload")
                self.assertEqual(len(reloaded()), has_to)


class Safe(Case):
    """The node's user plants what it can, and root does all that it does with the service."""

    # Names that the service, its hook or the node has ever used in one of the node's folders, and one that a careless
    # loop takes for two.
    NAMES = ["warren.conf", "warren.conf.new", "lasting", "clock-set", "control", "identity.key", "clock", "peers",
             "history", "web-token", "private-rooms", "private-rooms.names", "history.typed", "muted", "mail",
             "hosts", "resolv.conf", "a\nsecret"]
    PLACES = ["etc/warren", "var/run/warren"]
    OWN = ["etc/warren", "tmp/run/warren", "tmp/run/warren-service", "tmp/lock", "proc", "sys", "dev", "usr/bin/warren"]

    def plant(self, way):
        """WAY is a command that makes {}, as the node's user; `ln` makes links as root."""
        paths = [f"/{place}/{name}" for place in self.PLACES for name in self.NAMES]
        if way == "ln":
            # The kernel forbids the node this one, unless it is told otherwise.
            for path in paths:
                (ROUTER.root / path[1:]).unlink(missing_ok=True)
                secret = "etc/secret" if path.startswith("/etc") else "tmp/secret"
                os.link(ROUTER.root / secret, ROUTER.root / path[1:])
            return
        script = "\n".join(f"rm -rf {quote(path)}; {way.format(quote(path))} || exit" for path in paths)
        subprocess.run(["chroot", f"--userspec={NODE}:{NODE}", ROUTER.root, "/bin/ash", "-c", script], check=True)

    def outside(self):
        """Content, owner and mode of all that is not the service's."""
        found, root = {}, str(ROUTER.root)
        for folder, folders, files in os.walk(root):
            inside = os.path.relpath(folder, root)
            folders[:] = [name for name in folders if os.path.normpath(f"{inside}/{name}") not in self.OWN]
            for name in folders + files:
                path = os.path.normpath(f"{inside}/{name}")
                stat = os.lstat(f"{root}/{path}")
                # ujail makes a folder for a moment.
                if path not in self.OWN and not path.startswith("tmp/ujail-"):
                    text = pathlib.Path(root, path).read_bytes() if S_ISREG(stat.st_mode) else b""
                    found[path] = (stat.st_mode, stat.st_uid, stat.st_gid, hashlib.sha256(text).hexdigest())
        return found

    def test_no_planted_file_makes_root_write_or_read_elsewhere(self):
        for secret in (ROUTER.root / "etc/secret", ROUTER.root / "tmp/secret"):
            secret.write_text("room password\n")
            secret.chmod(0o600)
        # The node cannot run with such files: that is its own affair.
        self.addCleanup(lambda: ROUTER.sh(f"{SERVICE} stop; rm -rf /etc/warren /var/run/warren"))
        for way in ("ln -s /etc/secret {}", "ln -s /etc/new {}", "ln -s /etc/config {}", "mkfifo {}", "mkdir {}", "ln"):
            with self.subTest(way):
                ROUTER.sh("rm -rf /etc/warren/* /var/run/warren/*")
                self.start(Running.QUIETLY)
                ROUTER.sh(f"kill -STOP {self.node}")
                self.plant(way)
                ROUTER.sh(f"kill -CONT {self.node}")
                before = self.outside()
                for action in ("reload", "restart", "start"):
                    ROUTER.sh(f"cd /etc; {SERVICE} {action}; ACTION=step hotplug-call ntp")
                ROUTER.upgrade_by_apk()
                ROUTER.sh(f"{SERVICE} stop")
                # ujail loses a SIGTERM that comes before its child, and procd sends only one.
                term = """ubus call service signal '{"name":"warren","signal":15}'"""
                ROUTER.until(lambda: not ROUTER.pids() or ROUTER.sh(term, None) is None, "its end")
                self.plant(way)
                ROUTER.sh(f"cd /etc; {SERVICE} start")
                ROUTER.upgrade()
                after = self.outside()
                self.assertEqual({path: (before.get(path), after.get(path)) for path in before.keys() | after.keys()
                                  if before.get(path) != after.get(path)}, {})
                self.assertNotIn("password", ROUTER.sh(f"logread; cat /{CONF}"))

    def test_a_key_that_root_puts_there_is_the_nodes(self):
        self.start(Running.QUIETLY)
        peer = ROUTER.until(lambda: self.ctl("status"), "an answer").split()[1]
        ROUTER.sh(f"{SERVICE} stop; cp /etc/warren/identity.key /tmp/key; rm -r /etc/warren; mkdir /etc/warren\n"
                  f"cp /tmp/key /etc/warren/identity.key; chmod 600 /etc/warren/identity.key; {SERVICE} start")
        ROUTER.until(lambda: peer in self.ctl("status"), "the same peer")


def event(interface):
    """The command by which procd learns what netifd says of an interface."""
    return f"""ubus call service event '{{"type":"interface.update","data":{{"interface":"{interface}"}}}}'"""


if __name__ == "__main__":
    ROUTER = Router(sys.argv.pop(2), sys.argv.pop(1))
    try:
        unittest.main(verbosity=2)
    finally:
        ROUTER.close()
