"""What a wrong setting, a restored backup or a late disk costs, under the real procd: mishaps.py WARREN ROOT [Both]

The class Both holds for the builds `router` and `full`. The class Full needs the latter.
"""

import hashlib
import json
import sys
import unittest
from base64 import b64encode
from typing import Any

import service
from laptop import ADDRESS, Laptop
from router import Router
from service import PEER, SERVICE


class Case(service.Case):
    def begin(self, **options: str | list[str]) -> None:
        self.start({"listen": ADDRESS, **options})
        self.status()

    def tearDown(self) -> None:
        ROUTER.sh(f"{SERVICE} down && rm -rf /etc/warren /mnt/*")

    def status(self) -> dict[str, Any]:
        return json.loads(ROUTER.until(lambda: self.ctl("--json status 2>&1 | grep uptimeMs"), "an answer"))

    def faults(self) -> str:
        return "\n".join(fault["message"] for fault in self.status()["faults"])

    def change(self, uci: str, code: int = 0) -> None:
        ROUTER.sh(f"uci {uci}; uci commit; {SERVICE} reload", code)


class Both(Case):
    def test_up_adds_to_the_settings_once_and_down_keeps_them(self) -> None:
        ROUTER.configure(service.section({"bootstrap": "127.0.0.1:1", "mdns": "0"}))
        ROUTER.sh(f"{SERVICE} disable; {SERVICE} up nick gate bootstrap ''", 2)
        up = f"{SERVICE} up bootstrap 127.0.0.1:1 bootstrap 127.0.0.1:2 bootstrap 127.0.0.1:2 && {SERVICE} enabled"
        self.assertEqual([line.split()[1] for line in ROUTER.sh(up).splitlines()],
                         ["bootstrap", "nick", "public_rooms", "enabled"])
        self.assertEqual((self.status()["rooms"], ROUTER.sh(up)), ([], ""))
        ROUTER.sh(f"{SERVICE} down && {SERVICE} boot && ! {SERVICE} running")
        self.assertEqual(ROUTER.sh("uci get warren.main.bootstrap"), "127.0.0.1:1 127.0.0.1:2\n")

    def test_warren_up_joins_a_room_for_good(self) -> None:
        ROUTER.configure(service.section({"listen": ADDRESS, "mdns": "0"}))
        invitation = self.enterContext(Laptop(ROUTER)).warren("invite", "--private", "den").stdout.strip()
        self.assertIn("wrote enabled", ROUTER.sh(f"warren up --nick gate '{invitation}'"))
        ROUTER.sh(f"warren down && ! {SERVICE} running && warren up")
        self.assertEqual((self.status()["nick"], self.status()["rooms"]), ("gate", ["den"]))

    def test_a_setting_that_would_end_the_node_is_a_fault_until_it_is_gone(self) -> None:
        self.begin(listen=[], public_rooms="0")
        for name, value in ("web", "127.0.0.1:80"), ("udp_port", "443"), ("room", "plaza"), ("nik", "gate"):
            self.change(f"set warren.main.{name}='{value}'")
            ROUTER.until(lambda value=value: value in self.faults(), "the fault")
            self.change(f"delete warren.main.{name}")
            ROUTER.until(lambda: not self.faults(), "its end")
        self.assertEqual(ROUTER.pid(), self.node)

    def test_a_mistyped_switch_neither_ends_nor_opens_the_node(self) -> None:
        self.begin(public_rooms="0")
        for name, value in ("public_rooms", "nope"), ("enabled", "ture"):
            self.change(f"set warren.main.{name}={value}")
            ROUTER.until(lambda value=value: value in self.faults(), "the fault")
            self.assertEqual(self.status()["rooms"], [])

    def test_a_stray_quote_costs_only_its_line(self) -> None:
        self.begin(public_rooms="0", allow=PEER)
        lines = self.lines()
        ROUTER.sh("""sed -i "/^config/a option nick 'Bob's router'" /etc/config/warren""")
        for action in "reload", "restart":
            ROUTER.sh(f"{SERVICE} {action}")
            ROUTER.until(lambda: "(nick) is left out: a quote" in self.faults(), "the fault")
            self.assertEqual(self.lines(), lines)
        ROUTER.sh("sed -i /Bob/d /etc/config/warren")

    def test_pairing_names_the_right_that_a_setting_gives_to_the_name(self) -> None:
        self.begin()
        self.enterContext(Laptop(ROUTER)).pair()
        self.begin(allow_forward="22 from laptop")
        ROUTER.sh("warren contacts remove laptop")
        self.enterContext(Laptop(ROUTER)).pair()
        self.assertIn("may use here: port 22", ROUTER.sh("cat /tmp/code"))

    def test_down_asks_before_it_locks_its_own_login_out(self) -> None:
        self.begin()
        laptop = self.enterContext(Laptop(ROUTER))
        laptop.pair("--allow 22")
        laptop.start_dropbear()
        self.assertIn("nothing was changed", laptop.ssh("warren down", typed="n\n"))
        self.assertIn("Switch off?", laptop.ssh(f"{SERVICE} down", typed="n\n"))
        self.assertEqual(ROUTER.pid(), self.node)
        laptop.ssh(f"{SERVICE} down", typed="y\n")
        self.assertEqual(ROUTER.sh("uci get warren.main.enabled"), "0\n")

    def test_the_name_of_a_private_room_stays(self) -> None:
        self.begin(public_rooms="0")
        ROUTER.sh("warren invite --private Den")
        self.begin(public_rooms="0", room="Den")
        self.assertEqual((self.status()["rooms"], self.faults()), (["Den"], ""))

    def test_a_reload_keeps_a_mistyped_restriction(self) -> None:
        for name in "allow", "deny":
            self.begin(**{name: PEER})
            self.change(f"set warren.main.{name}={PEER[:-1]}", code=1)
            ROUTER.until(lambda: "not applied" in self.faults(), "the fault")
            self.assertEqual((ROUTER.pid(), self.lines()), (self.node, [f"listen {ADDRESS}", f"{name} {PEER}"]))
            self.change(f"set warren.main.{name}={PEER}")
            ROUTER.until(lambda: not self.faults(), "its end")

    def test_a_start_with_a_bad_allow_admits_only_valid_entries_and_contacts(self) -> None:
        def admitted(*allow: str) -> list[bool]:
            self.begin(allow=list(allow))
            for laptop in laptops:
                laptop.warren("ctl", "connect", ADDRESS)
            return [laptop.id in self.ctl("--json peers") for laptop in laptops]

        laptops = [self.enterContext(Laptop(ROUTER)) for _ in range(3)]
        self.assertEqual(admitted("typo"), [False, False, False])
        self.assertEqual(admitted(), [True, True, True])
        laptops[0].pair()
        self.assertEqual(admitted("typo", laptops[1].id), [True, True, False])
        self.assertIn("typo", self.faults())

    def test_the_state_is_the_nodes_after_a_start_and_a_reload(self) -> None:
        self.begin()
        for action in "reload", "restart":
            ROUTER.sh(f"cd /etc/warren; mkdir -p a/.b; touch a/.b/c; chown -R root a; {SERVICE} {action}")
            self.assertEqual(ROUTER.sh("find /etc/warren ! -user warren"), "")
            self.status()

    def test_mdns_stays_in_the_lan(self) -> None:
        self.begin(mdns="1", mdns_everywhere="0")
        self.assertIn("mdns-interface br-lan", self.lines())


class Full(Case):
    def put_user(self, path: str, name: str, mode: int) -> None:
        """Replaces the password file as root. The password is `p`."""
        salt, digest = (b64encode(raw).decode() for raw in (bytes(12), hashlib.sha512(b"p" + bytes(12)).digest()))
        ROUTER.sh(f"echo '{name}:$6${salt}${digest}' >{path}.new; chmod {mode} {path}.new; mv {path}.new {path}")

    def logs_in(self, letter: str) -> bool:
        connect = rf"\020\022\0\4MQTT\4\302\0\0\0\0\0\1{letter}\0\1p"
        return ROUTER.sh(f"(printf '{connect}'; sleep 1) | nc 127.0.0.1 1883", None) == " \2\0\0"

    def test_a_replaced_password_file_counts_and_an_unreadable_one_costs_only_mqtt(self) -> None:
        ROUTER.sh("mkdir -pm 700 /etc/warren /mnt/closed")
        for path, mode in ("/etc/warren/users", 600), ("/mnt/closed/users", 644):
            self.put_user(path, "x", mode)
            self.begin(mqtt="127.0.0.1:1883", mqtt_room="den", mqtt_public="1", mqtt_users=path)
            ROUTER.until(lambda: self.logs_in("x"), "the first user")
            self.put_user(path, "y", mode)
            ROUTER.sh(f"{SERVICE} reload")
            ROUTER.until(lambda: self.logs_in("y"), "the second user")
            self.assertFalse(self.logs_in("x"))
        ROUTER.sh(f"chmod 600 {path}; {SERVICE} reload")
        ROUTER.until(lambda: path in self.faults(), "the fault")
        self.assertFalse(self.logs_in("y"))

    def test_a_restored_history_is_the_nodes_but_no_directory_with_other_files(self) -> None:
        ROUTER.sh("mkdir /mnt/first; chown warren /mnt/first")
        self.begin(history="/mnt/first")
        with Laptop(ROUTER) as laptop:
            laptop.pair("--room den")
            ROUTER.sh("warren pub den kept")
        ROUTER.sh(f"{SERVICE} down; warren backup --state-dir /etc/warren >/mnt/backup &&\n"
                  "warren restore --replace --state-dir /etc/warren --history /mnt/new /mnt/backup")
        self.begin(room="den", history="/mnt/new")
        self.assertEqual(("kept" in self.ctl("history den"), self.faults()), (True, ""))
        ROUTER.sh(f"touch /mnt/new/other; {SERVICE} reload; test -O /mnt/new/other")

    def test_a_late_disk_is_used_and_an_ejected_one_is_let_go(self) -> None:
        ROUTER.sh("mkdir /mnt/usb")
        self.begin(history="/mnt/usb")
        for event in "ACTION=add hotplug-call block", """ubus call service event '{"type":"mount.add","data":{}}'""":
            ROUTER.until(lambda: "/mnt/usb" in self.faults(), "a node without its disk")
            ROUTER.sh(f"mount -t tmpfs -o uid=855,mode=700 stick /mnt/usb; {event}")
            ROUTER.until(lambda: (ROUTER.root / "mnt/usb/history.db").exists() and not self.faults(), "a history")
            ROUTER.sh(f"{SERVICE} eject /mnt/usb && ! grep -s ^stick /proc/[0-9]*/mounts | grep .")
        self.status()

    def test_files_arrive_in_the_flash_only_if_that_is_allowed(self) -> None:
        self.begin(files_in_flash="0")
        laptop = self.enterContext(Laptop(ROUTER))
        laptop.pair("--allow files")
        self.assertEqual(laptop.warren("send-file", "router", __file__).returncode, 1)
        self.change("delete warren.main.files_in_flash")
        laptop.warren("send-file", "router", __file__).check_returncode()
        self.assertEqual(ROUTER.sh("ls /etc/warren/files"), "mishaps.py\n")


if __name__ == "__main__":
    ROUTER = service.ROUTER = Router(sys.argv.pop(2), sys.argv.pop(1))
    try:
        unittest.main(verbosity=2)
    finally:
        ROUTER.close()
