"""What 0.6 stores beyond 0.5. Each format has a pair of functions, `make_*` and `find_*`, with nodes of its own.

`state_0_6_leaves.py` has the formats of hubs and leaves.
"""

import contextlib
import functools
import json
import os
import shutil
import socket
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import state_0_6_leaves
from pylab.checks import expect, until
from pylab.nodes import Json
from sandbox import FOLDER, PATIENCE, Node, Warren, at, mount_small_disk, shell, stop_all
from scenes.members import admit
from scenes.mqtt_sessions import Session
from state_0_3 import Finding

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "clients/python/src"))
import warren as client_library

NAMES = ["nia", "ole", "pat", "rex", "inbox", "sam", "tom", "uma", "user", *state_0_6_leaves.NAMES]

DAY = 86_400
YEAR = 365 * DAY

SUBNETS = ["192.168.1.0/24", "192.168.2.20:8000-8100", "[fd00:1::/64]:53/udp"]
JOB = "#!/bin/sh\necho done\n"

# Once one message for each session would fill 4 MiB, an offline session reads further messages from the history.
IDLE_SESSIONS = 300
QUEUED = ("queue/queued", "q" * 6_000)
DEFERRED = ("queue/deferred", "d" * 15_000)
LAST_DEFERRED = ("queue/last", "deferred too")

DROP_IN = "user/.config/systemd/user/warren.service.d/10-warren-up.conf"
# It does what `warren up` needs of a user's systemd, and also stands in for loginctl.
SYSTEMCTL = """#!/bin/sh
case "$*" in
*restart*) XDG_RUNTIME_DIR=/run/user/0 "$WARREN" run --no-stdin >/dev/null 2>&1 & ;;
esac
"""


def make(warren: Warren) -> Json:
    known = make_private_rooms(warren) | make_contacts(warren) | make_cursors(warren)
    make_drop_in(warren)
    make_transfer(warren)
    make_mqtt_sessions(warren)
    return known | state_0_6_leaves.make(warren)


def find(warren: Warren, known: Json) -> Iterator[Finding]:
    yield from find_private_rooms(warren, known)
    yield from find_contacts(warren, known)
    yield from find_cursors(warren, known)
    yield from find_drop_in(warren)
    yield from find_transfer(warren)
    yield from find_mqtt_sessions(warren)
    yield from state_0_6_leaves.find(warren, known)


def start_nia(warren: Warren) -> Node:
    return Node(warren, "nia", "--room", "family", "--listen", at(0))


def invitations(node: Node) -> list[str]:
    """Returns the IDs of the ephemeral invitations that a member takes for valid."""
    return [one["invitationId"] for one in node.ok("members", room="family")["invitations"] if one.get("ephemeral")]


def make_private_rooms(warren: Warren) -> Json:
    """The member nia leaves a room, and sees two ephemeral invitations expire while their owner is off."""
    owner = Node(warren, "owner", "--listen", at(4112))
    nia = Node(warren, "nia", "--listen", at(0), "--bootstrap", at(4112))
    admit(owner, nia, "nia/pc")
    nia.invite("attic")
    nia.ok("leave", room="attic")
    suspended = owner.ok("invite", room="family", role="ephemeral", validFor="1y")["invitationId"]
    ended = owner.ok("invite", room="family", role="ephemeral", validFor="5s")["invitationId"]
    both_valid_at = int(time.time()) + 1
    until("both invitations at nia", lambda: ended in invitations(nia))
    owner.stop()
    until("the short invitation to end", lambda: invitations(nia) == [suspended])
    nia.stop()
    # A clock that only jumps past the end of an invitation may be wrong, so that expiry is not final.
    nia = start_nia(warren.with_clock(both_valid_at + 2 * YEAR))
    until("the long invitation to be suspended", lambda: not invitations(nia))
    nia.stop()
    return {"suspendedInvitation": suspended, "bothValidAt": both_valid_at}


def find_private_rooms(warren: Warren, known: Json) -> Iterator[Finding]:
    warren.run("backup", "--state-dir", "nia", "nia.backup")
    rooms = json.loads(warren.run("restore", "--show", "--json", "nia.backup").stdout)["rooms"]
    yield "room that was left", [room["room"] for room in rooms if room.get("left")], ["attic"]
    for what, seconds, valid in [
        ("expired invitations", known["bothValidAt"] - YEAR, []),
        ("final expiry", known["bothValidAt"], [known["suspendedInvitation"]]),
    ]:
        # Otherwise the node would know from this file that its clock is behind.
        Path("nia/clock").unlink(missing_ok=True)
        nia = start_nia(warren.with_clock(seconds))
        if valid:
            until("nia to resume an invitation", functools.partial(invitations, nia))
        yield what, invitations(nia), valid
        nia.stop()


def start_ole(warren: Warren, ip: str, rooms: tuple[str, ...] = ("--room", "family")) -> Node:
    return Node(warren, "ole", *rooms, "--listen", f"/ip4/{ip}/tcp/4113")


def start_pat(warren: Warren, ip_of_ole: str, *options: str) -> Node:
    """Starts pat with a hosts file of its own, in which ole has a name. warren looks for that below `$PREFIX`."""
    Path("prefix/etc").mkdir(parents=True, exist_ok=True)
    Path("prefix/etc/resolv.conf").write_text("nameserver 127.0.0.1\n")
    Path("prefix/etc/hosts").write_text(f"{ip_of_ole} ole.test\n")
    return Node(warren.with_variables(PREFIX=str(FOLDER / "prefix")), "pat", "--listen", at(0), *options)


def run_job(warren: Warren) -> str:
    Path("job.sh").write_text(JOB)
    done = warren.run("exec", "--control", "pat.sock", "job.sh")
    return done.stdout.strip() or done.stderr


def make_contacts(warren: Warren) -> Json:
    """pat reaches the contact ole by a DNS name, has the new kinds of permissions there, and runs a job."""
    ole = start_ole(warren, "127.0.0.2", rooms=())
    pat = start_pat(warren, "127.0.0.2", "--bootstrap", f"/dns4/ole.test/tcp/4113/p2p/{ole.id}")
    admit(ole, pat, "pat/pc")
    pat.ok("pair", code=ole.ok("pair", name="pat")["code"], name="ole")
    for node in ole, pat:
        node.event("paired")
    ole.ok("allow", peer=pat.id, rights=" ".join([*SUBNETS, "exec"]))
    ole.ok("allow", peer=pat.id, rights="22", validFor="1d")
    ole.ok("allow", peer="pat/pc", rights="80", validFor="1d")
    output = run_job(warren)
    expect(output == "done", f"the job has failed: {output}")
    stop_all(pat, ole)
    return {"ole": ole.id}


def permissions(ole: Node) -> Json:
    (pat,) = ole.ok("contacts")["peers"]
    seconds_left = {one["right"]: one["secondsLeft"] for one in pat.get("expiring", [])}
    return {right: seconds_left.get(right) for right in pat["rights"] + pat.get("byName", [])}


def find_contacts(warren: Warren, known: Json) -> Iterator[Finding]:
    """ole has moved, so only its name leads there. pat is asked with one file at a time, since both have the name."""
    ole = start_ole(warren.with_clock(known["made"] - YEAR), "127.0.0.3")
    granted = permissions(ole)
    yield "subnets and exec", {right for right, left in granted.items() if left is None}, {*SUBNETS, "exec"}
    # The clock is behind, so only the stored running time can limit these permissions.
    limited = {right for right, left in granted.items() if left and DAY - 3600 < left <= DAY}
    yield "time left of permissions", limited, {"22", "80"}
    ole.stop()

    ole = start_ole(warren, "127.0.0.3")
    shutil.copytree("pat", "pat-as-stored")
    for what, other_file in ("DNS name of a contact", "peers"), ("DNS name in the address book", "contacts"):
        shutil.rmtree("pat")
        shutil.copytree("pat-as-stored", "pat")
        Path("pat", other_file).unlink()
        pat = start_pat(warren, "127.0.0.3", "--room", "family")
        yield what, pat.answer("ping", peerId=known["ole"]).get("path"), "direct"
        pat.stop()

    pat = start_pat(warren, "127.0.0.3", "--room", "family")
    (cached,) = Path("ole/jobs/cache").iterdir()
    inode = cached.stat().st_ino
    yield "directory of jobs", run_job(warren), "done"
    # An upload would have replaced the file.
    yield "cached program", {file.stat().st_ino for file in cached.parent.iterdir()}, {inode}
    stop_all(pat, ole)

    ole = start_ole(warren.with_clock(known["made"] + 2 * DAY), "127.0.0.3")
    yield "end of permissions", set(permissions(ole)), {*SUBNETS, "exec"}
    ole.stop()


def start_sam(warren: Warren) -> Node:
    return Node(warren, "sam", "--room", "den", "--history", str(FOLDER / "sam/history"), "--listen", at(4114))


def start_tom(warren: Warren) -> Node:
    options = ["--history", str(FOLDER / "tom/history"), "--listen", at(0), "--bootstrap", at(4114)]
    return Node(warren, "tom", "--room", "den", *options)


def make_cursors(warren: Warren) -> Json:
    """Returns a cursor with a floor, and a cursor of the Python client from the middle of the retained messages."""
    for name in "sam", "tom":
        mount_small_disk(name)
    sam = start_sam(warren)
    for subject in "config/a", "config/b":
        sam.ok("send", room="den", subject=subject, text=subject, retain=True, queue=True)
    with client_library.connect("sam.sock") as client, client.subscribe("den/config/#", retained=True) as subscription:
        read = subscription.next_msg(PATIENCE).subject
        known = {"pythonCursor": subscription.cursor, "readByPython": read}

    # A floor matters if the node loses messages that were read, and fetches them again. This copy lacks them.
    shutil.copytree("sam/history", "sam-earlier-history")
    cursor = sam.ok("follow", room="den")["cursor"]
    for text in "first run", "second run":
        tom = start_tom(warren)
        tom.insist("send", room="den", subject="log", text=text)
        position = sam.event("data", text=text)["position"]
        cursor = sam.ok("follow", room="den", cursor=f"{cursor} {position}")["cursor"]
        tom.stop()
    sam.stop()
    shutil.rmtree("sam/history")
    shutil.copytree("sam-earlier-history", "sam/history")
    return known | {"cursorWithFloor": cursor}


def find_cursors(warren: Warren, known: Json) -> Iterator[Finding]:
    sam = start_sam(warren)
    with client_library.connect("sam.sock") as client:
        with client.subscribe("den/config/#", cursor=known["pythonCursor"]) as subscription:
            sam.ok("send", room="den", subject="config/new", text="new")
            subjects = iter(lambda: subscription.next_msg(PATIENCE).subject, "config/new")
            read = sorted([known["readByPython"], *subjects])
    yield "cursor of the Python client", read, ["config/a", "config/b"]

    tom = start_tom(warren)
    until("the lost messages", lambda: len(sam.ok("history", room="den", subject="log")["messages"]) == 2)
    tom.insist("send", room="den", subject="log", text="unread")
    with client_library.connect("sam.sock") as client:
        with client.subscribe("den/log", cursor=known["cursorWithFloor"], on_gap=lambda gap: None) as subscription:
            yield "floor of a cursor", subscription.next_msg(PATIENCE).data, b"unread"
    stop_all(tom, sam)


@contextlib.contextmanager
def without_system_service() -> Iterator[None]:
    """Hides the files of a package that is installed on this machine, since `warren up` would prefer its service."""
    folders = [folder for folder in ("/etc/warren", "/var/lib") if Path(folder).is_dir()]
    for folder in folders:
        shell(f"mount -t tmpfs tmpfs {folder}")
    try:
        yield
    finally:
        for folder in folders:
            shell(f"umount {folder}")


def make_drop_in(warren: Warren) -> None:
    """Runs `warren up` in a shell whose state directory is not the default one."""
    shell("mkdir -p mocks user/.config/warren /run/systemd/system /run/user/0/systemd/private")
    for name in "systemctl", "loginctl":
        Path("mocks", name).write_text(SYSTEMCTL)
        Path("mocks", name).chmod(0o755)
    Path("user/.config/warren/warren.conf").write_text(f"nick user\nlisten {at(0)}\nno-mdns\nno-portmap\n")
    user = warren.with_variables(
        HOME=str(FOLDER / "user"),
        XDG_STATE_HOME=str(FOLDER / "user/moved"),
        PATH=f"{FOLDER}/mocks:{os.environ['PATH']}",
        WARREN=warren.path,
    )
    with without_system_service():
        done = user.run("up")
        expect(Path(DROP_IN).is_file() and done.returncode == 0, f"`warren up` has failed: {done.stderr}")
        user.run("quit", "--control", "/run/user/0/warren/control")
    shell("rm -r /run/systemd /run/user")
    # The unit has the path of the program on this machine, and the history is like any other.
    Path("user/.config/systemd/user/warren.service").unlink()
    shutil.rmtree("user/moved/warren/conversation", ignore_errors=True)


def find_drop_in(warren: Warren) -> Iterator[Finding]:
    """In a shell without the variable, `warren up` must name the service's key instead of making a second one."""
    with without_system_service():
        done = warren.with_variables(HOME=str(FOLDER / "user")).run("up")
    key = FOLDER / "user/moved/warren/identity.key"
    yield "drop-in of a service", (done.returncode, str(key) in done.stderr), (1, True)


def start_rex(warren: Warren) -> Node:
    rules = ["--allow-files", f"from {warren.peer_id('sender')}"]
    rules += ["--allow-files", f"from {warren.peer_id('neighbour')} to {FOLDER}/inbox"]
    return Node(warren, "rex", "--listen", at(4115), *rules)


def offer_file(warren: Warren, sender_name: str, rex: Node, file: str) -> Node:
    """Starts a node that offers a file to rex, and returns that node."""
    sender = Node(warren, sender_name, "--listen", at(0), "--bootstrap", f"{at(4115)}/p2p/{rex.id}")
    sender.event("peer_connected")
    sender.ok("send_file", peerId=rex.id, path=str(FOLDER / file))
    return sender


def transfer_numbers(rex: Node) -> dict[str, int]:
    return {transfer["name"]: transfer["transfer"] for transfer in rex.ok("files")["files"]}


def hidden_files() -> list[Path]:
    return list(Path("rex/files").glob(".warren-*-*"))


def make_transfer(warren: Warren) -> None:
    """rex has an inbox on a disk of its own, and an interrupted download that has got a new number."""
    mount_small_disk("inbox")
    shell("truncate -s 1G film && echo text >note")
    rex = start_rex(warren)
    sender = offer_file(warren, "sender", rex, "film")
    first_number = rex.event("file", name="film")["transfer"]
    stop_all(sender, rex)

    # While the record is unreadable, another transfer takes its number.
    shell("mv rex/transfers/0 record && mkdir rex/transfers/0")
    rex = start_rex(warren)
    neighbour = offer_file(warren, "neighbour", rex, "note")
    rex.event("file", name="note", transfer=first_number)
    shell("rmdir rex/transfers/0 && mv record rex/transfers/0")
    # `status` checks the faults, and so reads the record again.
    number = until("the film's new number", lambda: rex.ok("status") and transfer_numbers(rex).get("film"))

    rex.ok("accept_file", transfer=number)
    sender = Node(warren, "sender", "--listen", at(0), "--bootstrap", at(4115))
    until("the partial file", hidden_files, pause=0.005)
    sender.crash()
    stop_all(neighbour, rex)
    # The content does not matter, and would make the fixture large.
    for file in hidden_files():
        os.truncate(file, 0)
    prefix = f".warren-{first_number}-"
    expect(any(file.name.startswith(prefix) for file in hidden_files()), "no partial file has the first number")


def find_transfer(warren: Warren) -> Iterator[Finding]:
    # systemd's ReadWritePaths= does this. Only a confirmed note shows that such a mount is not the disk.
    shell("mkdir -p inbox && mount --bind inbox inbox")
    rex = start_rex(warren)

    def misses_disk() -> bool:
        return any("disk is missing" in fault["message"] for fault in rex.ok("status").get("faults", []))

    yield "confirmed disk of an inbox", until("the fault of the inbox's disk", misses_disk), True
    expect(hidden_files(), "the fixture has no partial file")
    rex.ok("cancel_file", transfer=transfer_numbers(rex)["film"])
    yield "first number of a download", until("the partial file to be removed", lambda: not hidden_files()), True
    rex.stop()


def start_uma(warren: Warren) -> Node:
    broker = ["--mqtt", "127.0.0.1:1883", "--mqtt-room", "attic", "--mqtt-public"]
    return Node(warren, "uma", "--room", "attic", "--history", str(FOLDER / "uma/history"), "--listen", at(0), *broker)


def make_mqtt_sessions(warren: Warren) -> None:
    """Leaves a session that is behind in both of its files, as a crash at the end of a stop would."""
    mount_small_disk("uma")
    uma = start_uma(warren)
    sleeper = Session("sleeper", flags=0)
    sleeper.subscribe("queue/#", qos=1)
    disconnect(sleeper)
    idle = [Session(f"idle-{number}") for number in range(IDLE_SESSIONS)]
    sensor = Session("sensor")
    for message in QUEUED, DEFERRED, ("other/early", "before its subscription"), LAST_DEFERRED:
        sensor.publish(*message)
        uma.event("data", subject=message[0])
    # The session stays behind, since it does not acknowledge the queued message.
    sleeper = Session("sleeper", flags=0)
    expect(sleeper.delivery() == QUEUED, "the session's first message is another one")
    expect(sleeper.subscribe("other/#", qos=1) == 1, "the session has caught up")
    disconnect(sleeper)
    journal = Path("uma/history/mqtt-journal").read_bytes()
    uma.stop()
    Path("uma/history/mqtt-journal").write_bytes(journal)
    for session in sensor, *idle:
        session.socket.close()
    expect(Path("uma/mqtt-sessions").stat().st_size < len(DEFERRED[1]), "the broker has not deferred the messages")


def disconnect(session: Session) -> None:
    """Sends DISCONNECT, and waits until the broker has closed the connection."""
    session.socket.sendall(b"\xe0\0")
    session.input.read()


def find_mqtt_sessions(warren: Warren) -> Iterator[Finding]:
    shutil.copytree("uma", "uma-as-stored")
    for what, other_file in ("session file", "history/mqtt-journal"), ("journal", "mqtt-sessions"):
        shutil.rmtree("uma")
        shutil.copytree("uma-as-stored", "uma")
        Path("uma", other_file).unlink()
        uma = start_uma(warren)
        sleeper = Session("sleeper", flags=0)
        sensor = Session("sensor")
        sensor.publish("other/end", "")
        topics = [topic for topic, _ in iter(sleeper.delivery, ("other/end", ""))]
        yield f"MQTT backlog in the {what}", topics, [topic for topic, _ in (QUEUED, DEFERRED, LAST_DEFERRED)]
        for session in sleeper, sensor:
            session.socket.shutdown(socket.SHUT_RDWR)
        uma.stop()
