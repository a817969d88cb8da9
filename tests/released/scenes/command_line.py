"""Subcommands, flags, configuration keys and exit codes."""

import json
import re
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import facts as fact_files
from facts import Facts
from pylab.checks import until
from pylab.nodes import QUIET
from sandbox import PATIENCE, Node, Warren, at, pair
from scenes.mqtt import write_users

UNLISTED_FLAGS = ["--disable-udp", "--ipv6", "--secret-key-seed"]

# Lines of a configuration file: each key that takes a value, in each form that is documented.
SETTINGS = """
accept-files 100M from room family to /srv/inbox; allow PEER; allow-files from PEER; allow-forward 22 from PEER;
allow-forward 53/udp from room family; allow-forward 192.168.1.9:80 from PEER; allow-origin https://example.org;
author-rate 5; bootstrap /dns4/meet.example.net/tcp/4001; bootstrap ADDR; circuit-mib 8; circuit-minutes 8;
control off; control /run/control; deny PEER; dht off; dht private; dht public; external /ip4/192.0.2.7/tcp/4001;
fleet PEER; fleet room family; history /run/history; identity /run/key; identity-out /run/key; keep 3d; keep 72h;
keep 30m; keep off; keep-bytes 4M; keep-bytes 512K; lan 10.42.0.0/16; listen /ip4/0.0.0.0/tcp/4001;
listen /ip6/::/udp/4001/quic-v1; log-format full; log-format journal; log-format plain; log-format timed;
mailbox ADDR; mailbox-for PEER; max-circuits 8; max-circuits-per-peer 8; max-reservations 8; metrics 127.0.0.1:9464;
mqtt 127.0.0.1:1883 & mqtt-room homes; mqtt 127.0.0.1:1883 & mqtt-room homes & mqtt-public;
mqtt 127.0.0.1:1883 & mqtt-room homes & mqtt-users users; network-mib 8; nick ada; nick "Ada L" # comment;
operator PEER; operator room family; port 4001; publish hello; relay ADDR; room den; room = den; room-file rooms;
secret-key-seed 1; state-dir /run/state; stun-server stun.example.net:3478; udp-port 4001; web 127.0.0.1:8080;
batch-texts den; bootstrap meet.example.net:4001; bootstrap quic://192.0.2.7:4001; forward 2222 PEER:22;
forward 5353/udp PEER:53/udp; keep 1h30m; keep 3 days; keep-bytes 1.5 MB; listen 4001;
mainline-node dht.example.org:6881; mesh-degree 4; metrics 9464; mqtt 1883 & mqtt-room homes;
stun-server public; stun-server stun.example.net; web *:8080;
keep forever; keep 2y; keep-disk 20G; sync always; sync lazy; web 8080 & web-host raspberrypi.local;
web 8080 & web-host https://chat.example.org;
offline-after 5s; mqtt 1883 & mqtt-room homes & mqtt-late; skipped a wrong setting;
allow-exec PEER; allow-exec room lab; tag camera; mqtt 1883 & mqtt-room homes & mqtt-site;
allow-forward 192.168.1.0/24 from PEER; allow-forward fd00:1::/64 from PEER; allow-forward 192.168.1.20 from PEER;
allow-forward 192.168.1.0/24:80 from PEER; allow-forward [fd00:1::/64]:443 from PEER;
allow-forward 192.168.1.20:8000-8100 from PEER; allow-forward 192.168.1.0/24:53/udp from room family;
forward 5000 PEER:nas.lan:5000;
socks 1080 PEER; socks 1080 PEER all-users; socks 192.168.2.1:1080 PEER from 192.168.2.0/24; lan-domain lan.example.net;
max-job-time 1h; max-job-time off; max-hold-time 1h; max-hold-time off
"""


def flags(warren: Warren, facts: Facts) -> None:
    """What the help hides later still counts, so the parser is asked, also about all that was ever recorded."""
    asked = dict(listed(warren, []))
    for file in Path(__file__).parents[1].glob("surface/[0-9]*.txt"):
        for subject, detail in fact_files.read(file):
            if subject.split()[0] == "warren":
                asked.setdefault(subject, set()).add(detail.split()[0])
    for subject, names in asked.items():
        words = subject.split()[1:]
        if warren.run(*words, "--help").returncode == 0:
            facts.note(subject, "--help")
            unlisted = UNLISTED_FLAGS if words in (["run"], ["relay"]) else []
            names = {"-h", "--help-all", *names, *unlisted} - {"--help"}
            facts.note(subject, *filter(None, (probe(warren, words, name) for name in names)))


def listed(warren: Warren, words: list[str]) -> Iterator[tuple[str, set[str]]]:
    """Up to 0.3, `--help` was the whole help."""
    text = warren.run(*words, "--help-all").stdout or warren.run(*words, "--help").stdout
    found = re.findall(r"^  (?:(-\w), )?(--[\w-]+)", text, re.MULTILINE)
    yield " ".join(["warren", *words]), {name for names in found for name in names if name}
    for section in text.split("\n\n"):
        if not re.match(r".*(Arguments|Options|Examples):", section):
            for command in re.findall(r"^  ([a-z][\w-]*)", section, re.MULTILINE):
                yield from listed(warren, [*words, command])


def probe(warren: Warren, words: list[str], flag: str) -> str | None:
    """Two unknown flags follow. The parser stumbles over the first after a switch, and else takes it as a value."""
    if flag in ("-h", "--help-all"):
        return flag if warren.run(*words, flag).returncode == 0 else None
    errors = warren.run(*words, flag, "--first", "--second").stderr
    if "--second" in errors or ("--first" in errors and flag in errors.split("--first")[0]):
        return f"{flag} VALUE"
    return flag if "--first" in errors else None


def configuration(warren: Warren, facts: Facts) -> None:
    peer = warren.peer_id("bob")
    Path("rooms").write_text("den\n")
    write_users()
    settings = [setting.strip() for setting in SETTINGS.split(";")]
    for subcommand in "run", "relay":
        names = {name[2:] for name in next(listed(warren, [subcommand]))[1] | {*UNLISTED_FLAGS} if name[1] == "-"}
        keys = {line.split()[0] for setting in settings for line in setting.split(" & ")}
        for setting in [*settings, *(names - keys - {"check", "help"})]:
            text = setting.replace(" & ", "\n").replace("ADDR", f"{at(4001)}/p2p/PEER").replace("PEER", peer)
            Path("conf").write_text(text + "\n")
            if warren.run(subcommand, "--check", "--config", "conf").returncode == 0:
                facts.note(f"configuration of {subcommand}", setting)


def exit_codes(warren: Warren, facts: Facts) -> None:
    Path("junk").write_text("no such option\n")
    Path("junk").chmod(0o600)
    node = ["run", *QUIET, "--listen", at(0)]
    for case, words in {
        "--version": ["--version"],
        "an unknown subcommand": ["dance"],
        "an unknown flag": ["run", "--dance"],
        "a bad value": ["run", "--listen", "nowhere"],
        "a missing configuration": ["run", "--config", "missing"],
        "a bad configuration": ["run", "--check", "--config", "junk"],
        "a damaged key": [*node, "--identity", "junk"],
        "the end of input": node,
        "ctl without a node": ["ctl", "--control", "missing", "status"],
    }.items():
        facts.note(f"exit after {case}", warren.run(*words).returncode)
    for name in "SIGINT", "SIGTERM", "SIGHUP", "quit":
        ada = Node(warren, "ada", "--listen", at(0))
        ada.ok("whoami")
        if name == "quit":
            facts.answer(ada, "quit")
            facts.event(ada, "stopped")
        else:
            ada.process.send_signal(signal.Signals[name])
        facts.note(f"exit after {name}", ada.process.wait(PATIENCE))
    for kind in "secp256k1", "ed25519":
        facts.fields("id --json", json.loads(warren.run("id", "--json", "--identity", kind, "--key-type", kind).stdout))
    seeded = json.loads(warren.run("id", "--json", "--secret-key-seed", "1").stdout)
    facts.note("peer ID of --secret-key-seed 1", seeded["peerId"])


def clients(warren: Warren, facts: Facts) -> None:
    Path("conf").write_text("")
    ada, bob = pair(warren, ada=["--config", "conf"])
    ctl = ["ctl", "--control", "ada.sock"]
    asked = ["status", "peers", "rooms", "nat", "reload", "send hello", "join attic", "leave attic", "leave nowhere"]
    asked += ["nick ada", "connect nowhere"]
    asked += ["overview", "history den", "inbox", "files", "mute", "mute nobody", "msg --wait 50 bob hello"]
    for words in asked:
        facts.note(f"exit after ctl {words}", warren.run(*ctl, *words.split()).returncode)
    facts.fields("ctl --json rooms", json.loads(warren.run(*ctl, "--json", "rooms").stdout))
    warren.run(*ctl, "send", given="one\ntwo\n")
    facts.note("ctl send, from a pipe", *(bob.event("message", text=text)["text"] for text in ("one", "two")))

    with open("heard", "wb") as heard:
        warren.spawn(*ctl, "listen", stdout=heard, stdin=subprocess.DEVNULL)
    until("ctl listen", lambda: bob.ok("send", text="plain text") and "\n" in Path("heard").read_text())
    facts.note("ctl listen, into a pipe", Path("heard").read_text().splitlines()[0])
    pipes(warren, facts)


def pipes(warren: Warren, facts: Facts) -> None:
    for words in (
        "pub den/cellar/temp --retain 4.5",
        "sub den/+/temp --last --count 1",
        "pub --wait 0 void hello",
        "sub void --count 1 --timeout 1",
    ):
        subcommand, *rest = words.split()
        done = warren.run(subcommand, "--control", "ada.sock", *rest)
        facts.note(f"exit after {words}", done.returncode)
        facts.note(f"output of {words}", *done.stdout.splitlines())
    is_alone = warren.run("id", "--short", "--state-dir", "ada").stdout == warren.peer_id("ada") + "\n"
    facts.note("output of id --short", "the peer ID" if is_alone else "something else")
    facts.note("output of invite", warren.run("invite", "--control", "ada.sock", "den").stdout.partition("?")[0])
