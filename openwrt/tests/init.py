"""The tables of the service on OpenWrt against warren's own: init.py WARREN

Quick, and without OpenWrt: what a change of warren's options breaks. What the service does, service.py asks of the real
procd.
"""

import json
import os
import pathlib
import re
import socket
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
# The function `build` is $warren without the options that the pattern $lacks names.
SMALLER_BUILD = """
    build() { if echo "$*" | grep -qE -e "--($lacks)( |$)"; then return 2; else "$warren" "$@"; fi; }
"""

# Options of warren that a router's owner does not get, and why.
LEFT_OUT = {
    "identity": "it is in /etc/warren", "identity-out": "for moving keys",
    "publish": "a router sends nothing by itself", "json": "its output is not read", "config": "the file itself",
    "check": "for the script", "skipped": "for the script",
    "control": "found in the environment", "state-dir": "always /etc/warren", "log-format": "always plain",
    "no-stdin": "always", "room-file": "the file itself is as secret",
    "piped-commands": "it reads no input",
    "no-stdout": "procd discards it", "offline-after": "for clusters",
    "live": "its output is not read, and a client of the control socket asks for that itself",
    "remember": "nickname and rooms are in UCI, and flash is spared", "no-remember": "`warren leave` ends a paired room",
    "web-grants": "a router's page is open to the whole home; `warren pair` and `warren allow` work there",
    "relay-members": "the build `router` cannot relay, and the mode `relay` serves a family too",
    **dict.fromkeys(["allow-exec", "max-hold-time", "max-job-time", "tag", "unconfined-jobs"], "for test boards"),
    "share-with-jobs": "`warren runner` has it too, and a router runs no job without that",
    "no-runner": "always, since jobs would fill the flash",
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

    def test_the_script_and_the_node_know_the_same_permissions(self) -> None:
        source = (FEED.parent / "src/app/config/reload/permissions.rs").read_text()
        of_node = set(re.findall(r'\("([a-z-]+)", &mut options', source))
        self.assertEqual(set(re.findall(r"^PERMISSIONS='(.*)'", INIT, re.M)[0].split("|")), of_node - set(LEFT_OUT))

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


class LostSettings(unittest.TestCase):
    def test_a_node_whose_file_is_blank_gets_a_fault_and_an_empty_file_of_rooms(self) -> None:
        script = SCRIPT + """
            PROG=$1
            : >"$SKIPPED"; : >"$CONF.new"
            pass_on_loss uci
        """
        for content, has_key, is_lost in [(b"", True, True), (bytes(4096), True, True), (b"\xff" * 512, True, True),
                                          (b"\xef\xbb\xbf \r\n", True, True), (b"", False, False),
                                          (b"#\n", True, False), (CONFIG.encode(), True, False)]:
            with self.subTest(content=content[:8], has_key=has_key), tempfile.TemporaryDirectory() as name:
                folder = pathlib.Path(name)
                (folder / "uci").write_bytes(content)
                if has_key:
                    (folder / "identity.key").touch()
                subprocess.run(["sh", "-c", script, "-", WARREN], cwd=folder, check=True)
                self.assertEqual("uci is empty" in (folder / "skipped").read_text(), is_lost)
                files = re.findall(r"^room-file (.*)", (folder / "conf.new").read_text(), re.M)
                self.assertEqual([pathlib.Path(file).read_bytes() for file in files], [b""] if is_lost else [])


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


class Stopping(unittest.TestCase):
    # The node runs while the file `node` exists. It ends only after procd has answered, when somebody has slept twice.
    PROCD = """
        status() { if [ -e node ]; then echo running; else echo inactive; fi; }
        sleep() { if [ -e ending ]; then rm -f node; elif [ -e signalled ]; then touch ending; fi; }
        ubus() { echo "$4" >>jobs; }
        stop() { stop_service; touch signalled; service_stopped; }
        touch node jobs
    """

    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = pathlib.Path(folder.name)

    def command(self, script: str) -> list[str]:
        own = SCRIPT.replace("/var/run/warren.upgrade", "upgrade") + "SPARE=$PWD/spare"
        return ["sh", "-c", own + self.PROCD + script]

    def jobs(self) -> str:
        """The shell commands that procd was asked to run."""
        lines = (self.folder / "jobs").read_text().splitlines()
        return "\n".join(json.loads(line)["instances"]["main"]["command"][2] for line in lines)

    def test_stop_returns_when_the_node_has_ended(self) -> None:
        subprocess.run(self.command("find_login_server() { false; }; stop"), cwd=self.folder, check=True)
        self.assertFalse((self.folder / "node").exists())

    def test_a_node_that_carries_a_login_runs_on_only_if_the_flash_has_room_for_the_new_package(self) -> None:
        script = """
            PROG=$PWD/program initscript=init PKG_UPGRADE=$1 words=$2 free=$3
            find_login_server() { false; }
            carries_login() { true; }
            pgrep() { echo "opkg $words" | grep -e "$2"; }
            df() { printf 'title\nflash 9000 1000 %s 11%% /\n' "$free"; }
            stop
        """
        (self.folder / "init").write_text(INIT)
        (self.folder / "program").write_bytes(bytes(1000 * 1024))
        for upgrade, words, free_kib, runs_on in [("0", "install --force-reinstall", "3000", True),
                                                  ("1", "install", "1100", True),
                                                  ("0", "install --force-reinstall", "500", False),
                                                  ("0", "install --force-reinstall", "1100", False),
                                                  ("1", "install --force-space", "500", False)]:
            with self.subTest(words=words, free_kib=free_kib):
                subprocess.run(["rm", "-rf", "jobs", "signalled", "ending", "spare"], cwd=self.folder, check=True)
                subprocess.run([*self.command(script), "-", upgrade, words, free_kib], cwd=self.folder, check=True,
                               stdout=subprocess.DEVNULL)
                self.assertEqual((self.folder / "node").exists(), runs_on)
                self.assertIn("/etc/init.d/warren restart" if runs_on else "spare/warren start", self.jobs())
                if not runs_on:
                    self.assertIn(f"\nPROG={self.folder}/spare/program\n", (self.folder / "spare/warren").read_text())
                    self.assertEqual((self.folder / "spare/program").stat().st_size, 1000 * 1024)

    def test_only_an_ssh_server_whose_client_is_the_node_is_kept_from_hanging_up(self) -> None:
        for name, node_user, is_held in [("dropbear", os.getuid(), True), ("sshd-session", os.getuid(), True),
                                         ("dropbear", os.getuid() + 1, False), ("uhttpd", os.getuid(), False)]:
            # An earlier ssh server, in which this test may run, must not be found.
            script = f"""
                id() {{ echo {node_user}; }}
                cat() {{ [ "$1" != /proc/$PPID/comm ] || command cat "$1"; }}
                kill() {{ echo "kill $*"; }}
                stop
            """
            with self.subTest(name=name, node_user=node_user), socket.create_server(("127.0.0.1", 0)) as listener:
                (self.folder / "jobs").write_text("")
                with socket.create_connection(listener.getsockname()), listener.accept()[0] as session:
                    server = subprocess.Popen(["sh", "-c", f'printf {name} >/proc/self/comm; "$@"; exit $?', "-",
                                               *self.command(script)],
                                              cwd=self.folder, stdin=session, stdout=subprocess.PIPE, text=True)
                    said = server.communicate()[0]
                self.assertEqual(server.returncode, 0)
                self.assertEqual(f"kill -STOP {server.pid}\n" in said, is_held)
                self.assertEqual(f"kill -CONT {server.pid}" in self.jobs(), is_held)

    def test_a_deferred_restart_waits_for_a_package_manager_but_not_for_its_zombie(self) -> None:
        subprocess.run(self.command("after_package_manager 'echo $rounds'"), cwd=self.folder, check=True)
        with subprocess.Popen(["true"]) as zombie:
            os.waitid(os.P_PID, zombie.pid, os.WEXITED | os.WNOWAIT)
            script = f"""
                sleep() {{ rounds=$((rounds + 1)); }}
                pidof() {{ [ $rounds -lt 9 ] && echo {zombie.pid} && ([ $rounds -ge 3 ] || echo $$); }}
                {self.jobs()}
            """
            self.assertEqual(subprocess.check_output(["sh", "-c", script], text=True), "3\n")

    def test_the_manual_installs_after_an_older_node_has_ended_and_has_a_way_back(self) -> None:
        managers = """
            pidof() { [ -e node ]; }
            opkg() {
                case $1 in
                remove | del) touch signalled; sh -c 'kill -HUP $PPID' ;;
                *) [ ! -e node ] && echo "$*" | grep -e "$fitting" >installed ;;
                esac
            }
            apk() { opkg "$@"; }
        """
        blocks = re.findall(r"```sh\n(\(trap .*?)\n```", (FEED.parent / "docs/use/openwrt.md").read_text(), re.S)
        self.assertEqual(len(blocks), 2, "one for opkg and one for apk")
        for block in blocks:
            for fitting, installed in [("/tmp/", "/tmp/warren"), ("/tmp/old", "/tmp/old")]:
                # opkg demands the unpacked size, which the removal has not freed. apk demands nothing.
                fitting = fitting.replace("/tmp/old", "space./tmp/old") if "opkg" in block else fitting
                with self.subTest(block=block, fitting=fitting):
                    subprocess.run(["rm", "-f", "signalled", "ending", "installed"], cwd=self.folder, check=True)
                    script = f"fitting={fitting}{self.PROCD}{managers}{block.replace('/tmp/upgrade.log', 'log')}"
                    subprocess.run(["sh", "-c", script], cwd=self.folder, check=True)
                    self.assertIn(installed, (self.folder / "installed").read_text())


class Paths(unittest.TestCase):
    def test_a_disk_that_hangs_is_left_out_of_the_jail_and_holds_up_no_start(self) -> None:
        script = SCRIPT + """
            DISK_PATIENCE=1 CONF=$PWD/conf STATE=$PWD/state RUN=$PWD/run history_dir=$PWD/$1
            ls() { case $2 in */hanging) while [ -e "$2" ]; do sleep 0.1; done ;; *) command ls "$@" ;; esac; }
            config_get() { history=$history_dir; }
            has_only_history() { echo examined; false; }
            chown() { :; }
            hand_over() { :; }
            skip() { echo "$2"; }
            echo "history $history_dir" >"$CONF.new"
            make_folders; note_mounts; cat "$CONF.new"
        """
        for name, hangs in [("hanging", True), ("working", False)]:
            with self.subTest(name), tempfile.TemporaryDirectory() as folder:
                (pathlib.Path(folder) / name).mkdir()
                said = subprocess.check_output(["sh", "-c", script, "-", name], cwd=folder, text=True, timeout=60)
                self.assertEqual("its disk does not answer" in said, hangs, said)
                self.assertEqual(["examined" in said, "# mount rw" in said], [not hangs] * 2, said)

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


class Permissions(unittest.TestCase):
    def test_subnets_and_port_ranges_reach_the_node_unchanged(self) -> None:
        script = SCRIPT + """
            PROG=$1; shift
            for rule; do line "$rule" allow-forward; done
            settle
        """
        targets = ["192.168.1.0/24", "192.168.1.20", "fd00:1::/64", "192.168.1.0/24:80", "192.168.1.20:8000-8100",
                   "192.168.1.0/24:53/udp", "[fd00:1::/64]:443"]
        rules = [f"{target} from room family" for target in targets]
        with tempfile.TemporaryDirectory() as folder:
            subprocess.run(["sh", "-c", script, "-", str(WARREN), *rules, "192.168.1.0/33 from room family"], cwd=folder, check=True)
            self.assertEqual(pathlib.Path(folder, "conf.new").read_text().splitlines(), [f"allow-forward {rule}" for rule in rules])


class Mdns(unittest.TestCase):
    def test_the_build_router_keeps_to_the_lan_unless_devices_are_named(self) -> None:
        script = SCRIPT + SMALLER_BUILD + """
            warren=$1 lacks=$2 lan=$3 PROG=build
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


class Jobs(unittest.TestCase):
    def test_the_node_starts_no_runner_and_a_cache_in_the_flash_is_removed(self) -> None:
        script = SCRIPT + SMALLER_BUILD + """
            warren=$1 lacks=$2 PROG=build
            refuse_jobs
        """
        for lacks, marker, lines, stays in [("nothing", "CACHEDIR.TAG", "no-runner\n", False),
                                            ("no-runner", "CACHEDIR.TAG", "", False), ("no-runner", "notes", "", True)]:
            with self.subTest(lacks=lacks, marker=marker), tempfile.TemporaryDirectory() as folder:
                (new := pathlib.Path(folder, "conf.new")).touch()
                (jobs := pathlib.Path(folder, "jobs")).mkdir()
                (jobs / marker).touch()
                subprocess.run(["sh", "-c", script, "-", str(WARREN), lacks], cwd=folder, check=True)
                self.assertEqual((new.read_text(), jobs.exists()), (lines, stays))


class Up(unittest.TestCase):
    def test_only_a_build_with_private_rooms_is_kept_out_of_public_ones(self) -> None:
        script = SCRIPT + SMALLER_BUILD + """
            warren=$1 lacks=$2 PROG=build
            for command in enable is_there reload touch uci; do eval "$command() { :; }"; done
            is_set() { [ "$1" = nick ]; }
            store() { echo "$@"; }
            up
        """
        full, minimal = "nothing", "allow-forward"
        for lacks, stored in [(full, "public_rooms 0\nenabled 1\n"), (minimal, "enabled 1\n")]:
            with self.subTest(lacks=lacks):
                said = subprocess.check_output(["sh", "-c", script, "-", str(WARREN), lacks], text=True)
                self.assertEqual(said, stored)


if __name__ == "__main__":
    WARREN = pathlib.Path(sys.argv.pop(1)).resolve()
    unittest.main(verbosity=1)
