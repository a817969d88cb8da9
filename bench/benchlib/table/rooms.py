"""The features of `table` that use a room: messages between two sites, and the history of one."""

import json
import sqlite3
import time
from collections.abc import Iterable, Sequence

from pylab import mqtt
from pylab.checks import expect
from pylab.nodes import Control, Json, ignore

from benchlib.sites import LINK_PORT, ROOM, Site, certificate
from benchlib.table import ways
from benchlib.table.trial import Client, Trial
from benchlib.table.ways import MOSQUITTO

SQLITE = "sqlite3"
GREP = "grep"

# The first message of a reader, which shows that its subscription works.
PROBE = b"probe"
# Long enough that two readings share neither a signature nor a packet.
READING_SECONDS = 0.005
# Before the first reading, since `mosquitto_pub -l` looks only every 100 ms whether it is connected.
CONNECT_SECONDS = 0.2
# The subjects of a history, among which a reader wants one.
SUBJECTS = 100
# Messages that are given to a node before it has answered.
WINDOW = 100


def expect_same(received: object, sent: object) -> None:
    expect(received == sent, "the data is lost, doubled, changed or out of order")


def start_reader(trial: Trial, way: str, action: str, pattern: str, count: int) -> Client:
    """Starts a reader at the far site, and waits until it has printed a message of the near one."""
    near = trial.near
    path = pattern.replace("#", "probe")
    if way == MOSQUITTO:
        expect(mqtt.publish(near, path.removeprefix(f"{ROOM}/"), PROBE, "-r"), "mosquitto refuses the probe")
    else:
        near.run(near.warren, "pub", path, *(["--retain"] if "/" in path else []), PROBE.decode())
    reader = ways.client(trial, trial.far, way, action, pattern, count + 1)
    reader.go()
    reader.await_output()
    return reader


def transfer(trial: Trial, writer: Client, reader: Client, readings: Sequence[bytes] = ()) -> bytes:
    """Returns what the reader prints after the probe."""
    with trial.measured():
        writer.go()
        if readings:
            time.sleep(CONNECT_SECONDS)
        for reading in readings:
            time.sleep(READING_SECONDS)
            trial.note_input()
            writer.write(reading)
        reader.finish()
        trial.stop_clock()
        writer.finish()
    return reader.output.read_bytes().removeprefix(PROBE)


def burst(trial: Trial, way: str, action: str, target: str, pattern: str) -> None:
    lines = trial.lines()
    ways.start_both(trial, way)
    reader = start_reader(trial, way, "subscribe", pattern, trial.count)
    writer = ways.client(trial, trial.near, way, action, target)
    expect_same(transfer(trial, writer, reader), b"\n" + b"".join(lines))


def publish(trial: Trial, way: str) -> None:
    burst(trial, way, "publish", f"{ROOM}/near/log", f"{ROOM}/near/#")


def chat(trial: Trial, way: str) -> None:
    burst(trial, way, "publish", ROOM, ROOM)


def retain(trial: Trial, way: str) -> None:
    """The nodes have just met. Until they have compared their histories, the writer asks for each subject's version."""
    burst(trial, way, "retain", f"{ROOM}/near", f"{ROOM}/near/#")


def trickle(trial: Trial, way: str) -> None:
    lines = trial.lines()
    reader = start_reader(trial, way, "subscribe", f"{ROOM}/near/#", trial.count)
    writer = ways.client(trial, trial.near, way, "trickle", f"{ROOM}/near/temp")
    expect_same(transfer(trial, writer, reader, lines), b"\n" + b"".join(lines))


def readings(trial: Trial, way: str) -> None:
    ways.start_both(trial, way)
    trickle(trial, way)


def leaf(trial: Trial, way: str) -> None:
    ways.start_leaf(trial, way)
    trickle(trial, way)


def large(trial: Trial, way: str) -> None:
    payload = trial.payload()
    ways.start_both(trial, way)
    reader = start_reader(trial, way, "get", f"{ROOM}/near/#", 1)
    writer = ways.client(trial, trial.near, way, "put", f"{ROOM}/near/image")
    expect_same(transfer(trial, writer, reader), payload)


def fill(site: Site, lines: list[bytes], fields: Iterable[Json]) -> None:
    """Stores each line at a node, with the next fields of `send`."""
    control = Control(site.name, site.folder / "warren/control", hear=ignore)
    for number, (line, more) in enumerate(zip(lines, fields, strict=False)):
        give = control.tell if (len(lines) - 1 - number) % WINDOW else control.ok
        give("send", room=ROOM, text=line.decode().rstrip(), queue=True, **more)


def fill_sqlite(site: Site, lines: list[bytes]) -> None:
    database = sqlite3.connect(site.folder / "history.db")
    with database:
        database.execute("CREATE TABLE messages (timeMs, subject, text)")
        database.execute("CREATE INDEX subjects ON messages (subject)")
        rows = [(number, f"s{number % SUBJECTS}", line.decode().rstrip()) for number, line in enumerate(lines)]
        database.executemany("INSERT INTO messages VALUES (?, ?, ?)", rows)
    database.close()


def retained(trial: Trial, way: str) -> None:
    lines = trial.lines()
    ways.start_one(trial, way)
    if way == MOSQUITTO:
        trial.near.run(*ways.python_client("broker", "retain", "near", "0"), data=b"\n")
    else:
        fill(trial.near, lines, ({"subject": f"near/{number}", "retain": True} for number in range(trial.count)))
    output = trial.run(ways.client(trial, trial.near, way, "retained", f"{ROOM}/near/#", trial.count))
    expect_same(sorted(output.splitlines(keepends=True)), sorted(lines))


def replay(trial: Trial, way: str) -> None:
    lines = trial.lines()
    if way == SQLITE:
        fill_sqlite(trial.near, lines)
        reader = ways.shell(trial, "sqlite3 history.db 'SELECT text FROM messages'")
    else:
        ways.start_one(trial, way)
        trial.near.run(trial.near.warren, "pub", "--queue", f"{ROOM}/log", data=b"".join(lines))
        reader = ways.client(trial, trial.near, way, "subscribe", f"{ROOM}/log", trial.count)
    expect_same(trial.run(reader), b"".join(lines))


def one_subject(trial: Trial, way: str) -> None:
    lines = trial.lines()
    wanted = lines[::SUBJECTS]
    if way == SQLITE:
        fill_sqlite(trial.near, lines)
        reader = ways.shell(trial, """sqlite3 history.db "SELECT text FROM messages WHERE subject = 's0'" """)
    else:
        ways.start_one(trial, way)
        fill(trial.near, lines, ({"subject": f"s{number % SUBJECTS}"} for number in range(trial.count)))
        reader = ways.client(trial, trial.near, way, "history", f"{ROOM}/s0", len(wanted))
    expect_same(trial.run(reader), b"".join(wanted))


def catch_up(trial: Trial, way: str) -> None:
    """The near site connects, and reads what the far one has stored. mosquitto stores it in a persistent session."""
    near, far, data = trial.near, trial.far, b"".join(trial.lines())
    if way == MOSQUITTO:
        cert, key = certificate(far)
        ways.start_mosquitto(far, f"listener {LINK_PORT}", f"certfile {cert}", f"keyfile {key}")
        session = f"mosquitto_sub -h {far.space.address} -p {LINK_PORT} --cafile {cert} -c -i near -q 1 -t log"
        near.run(*session.split(), "-E")
        far.run("mosquitto_pub", "-h", "127.0.0.1", "-q", "1", "-t", "log", "-l", data=data)
        command = f"{session} -C {trial.count}"
    else:
        ways.start_node(trial, near, way)
        ways.start_node(trial, far, way)
        near.environment["INVITATION"] = far.run(far.warren, "invite", "--private", ROOM).strip()
        far.run(far.warren, "pub", "--queue", f"{ROOM}/log", data=data)
        command = f'$WARREN join "$INVITATION" >&2; $WARREN sub {ROOM}/log --since 1h -n {trial.count}'
    expect_same(trial.run(ways.shell(trial, command)), data)


def start_chat_history(trial: Trial, way: str) -> list[bytes]:
    lines = trial.lines()
    if way == SQLITE:
        fill_sqlite(trial.near, lines)
    elif way != GREP:
        ways.start_one(trial, way)
        fill(trial.near, lines, ({} for _ in lines))
    return lines


def search(trial: Trial, way: str) -> None:
    """Looks for a word of the oldest message."""
    lines = start_chat_history(trial, way)
    word = lines[0].split()[1]
    if way == GREP:
        reader = ways.shell(trial, f"LC_ALL=C.UTF-8 grep -iF {word.decode()} input")
    else:
        reader = ways.client(trial, trial.near, way, "search", word.decode())
    # The command line prints the time and the author before each text.
    found = [line[-len(lines[0]) :] for line in trial.run(reader).splitlines(keepends=True)]
    expect_same(found, [line for line in lines if word in line])


def export(trial: Trial, way: str) -> None:
    lines = start_chat_history(trial, way)
    query = "SELECT json_object('timeMs', timeMs, 'subject', subject, 'text', text) FROM messages"
    by_sqlite = f'mkdir export; sqlite3 history.db "{query}" >export/messages.jsonl'
    trial.run(ways.shell(trial, by_sqlite if way == SQLITE else f"$WARREN export --room {ROOM} export"))
    messages = (trial.near.folder / "export/messages.jsonl").read_text().splitlines()
    expect_same([json.loads(message)["text"].encode() + b"\n" for message in messages], lines)
