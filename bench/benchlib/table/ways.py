"""The ways of `table`: for each of warren's interfaces and each peer, its servers and the command of each action.

An *action* is what a client does. It has a target and a count, reads the file `input`, and prints what it receives.

publish     Sends all lines to a subject, or to a room's chat, as fast as the interface allows.
trickle     Sends each line of standard input as it comes.
retain      Retains each line under a subject of its own.
put         Sends the whole file as one payload.
subscribe   Prints so many messages as lines, beginning with the stored ones.
get         The same, without line breaks.
retained    Prints so many retained messages.
history     Prints so many stored messages.
search      Prints the chat messages with a word.
request     Sends each line to a peer's service `echo`, and prints the response before it sends the next.
direct      Sends each line as a direct message, and waits until the last one is delivered.
send-file   Sends a file or a folder, and waits until it has arrived.
job         Runs the script `job` so many times at a peer.
"""

import shlex
import sys
from pathlib import Path

from pylab import checks, mqtt, script, servers
from pylab.checks import until

from benchlib import sites
from benchlib.sites import LINK_PORT, ROOM, Site
from benchlib.table.trial import Client, Trial

CLI = "command line"
JSON = "JSON"
PAGE = "page"
PYTHON = "Python"
RUST = "Rust"
MQTT = "MQTT"
MOSQUITTO = "mosquitto"
NATS = "NATS"

WEB_PORT = 8080
# Makes a shell command a `Client`.
GATE = ': >"$READY"; read -r _; '

CLI_ACTIONS = {
    "publish": "$WARREN pub {target} <input",
    "trickle": "$WARREN pub {target}",
    "put": "$WARREN pub {target} --file input",
    "subscribe": "$WARREN sub {target} --since 1h -n {count}",
    "history": "$WARREN sub {target} --since 1h -n {count}",
    "get": "$WARREN sub {target} --since 1h -n {count} --raw",
    "retained": "$WARREN sub {target} --last -n {count}",
    "search": f"$WARREN search --room {ROOM} {{target}}",
    "request": 'while read -r line; do echo "$line" | $WARREN ask {target} echo; done <input',
    "direct": 'head -n -1 input | while read -r line; do $WARREN msg {target} "$line"; done\n'
    '$WARREN msg --wait 60 {target} "$(tail -n 1 input)"',
    "send-file": "$WARREN send-file {target} input",
    "job": "for _ in $(seq {count}); do $WARREN exec --on {target} job <input; done",
}
# All with QoS 1, since warren's other interfaces acknowledge each message, too.
MQTT_ACTIONS = {
    "publish": "mosquitto_pub -h 127.0.0.1 -q 1 -t {target} -l <input",
    "trickle": "mosquitto_pub -h 127.0.0.1 -q 1 -t {target} -l",
    "put": "mosquitto_pub -h 127.0.0.1 -q 1 -t {target} -f input",
    "subscribe": "mosquitto_sub -h 127.0.0.1 -q 1 -t {target} -C {count}",
    "get": "mosquitto_sub -h 127.0.0.1 -q 1 -t {target} -C {count} -N",
    "retained": "mosquitto_sub -h 127.0.0.1 -q 1 -t {target} -C {count}",
}


def start_node(trial: Trial, site: Site, way: str, *options: str) -> None:
    """Starts a node that stores its history on disk and syncs it, as a service does."""
    frontends = {PAGE: ["--web", f"127.0.0.1:{WEB_PORT}"], MQTT: mqtt.broker(ROOM)}
    common = ["--remember", "--no-public-rooms"]
    trial.nodes[site.name] = sites.warren(site, *common, *frontends.get(way, []), *options)


def start_mosquitto(site: Site, *lines: str) -> None:
    servers.mosquitto(site, mqtt.PORT, servers.NO_LIMIT, "max_inflight_messages 0", "set_tcp_nodelay true", *lines)


def start_one(trial: Trial, way: str) -> None:
    """Starts a server at the near site alone."""
    if way == MOSQUITTO:
        start_mosquitto(trial.near)
    else:
        start_node(trial, trial.near, way)
        trial.near.run(trial.near.warren, "invite", "--private", ROOM)


def start_both(trial: Trial, way: str, *far_options: str) -> None:
    """Starts a server at each site, and joins them with encryption."""
    near, far = trial.near, trial.far
    if way == MOSQUITTO:
        cert, key = sites.certificate(far)
        start_mosquitto(far, f"listener {LINK_PORT}", f"certfile {cert}", f"keyfile {key}")
        address = f"address {far.space.address}:{LINK_PORT}"
        start_mosquitto(near, "connection far", address, f"bridge_cafile {cert}", "topic # out 1")
        # A retained message from before this moment would arrive twice.
        far.run("mosquitto_sub", "-h", "127.0.0.1", "-t", "$SYS/broker/connection/+/state", "-C", "1")
    elif way == NATS:
        sites.nats(near, far)
    else:
        start_node(trial, near, way)
        start_node(trial, far, way, *far_options)
        sites.meet(near, far)


def start_leaf(trial: Trial, way: str) -> None:
    """Makes the near node a leaf of the far one."""
    near, far = trial.near, trial.far
    if way == MOSQUITTO:
        start_both(trial, way)
        return
    start_node(trial, far, way)
    far.run(far.warren, "invite", "--private", ROOM)
    invitation = far.run(far.warren, "invite", "--leaf", "--as", "sensor", ROOM).strip()
    start_node(trial, near, way, "--room", invitation)


def start_ssh(trial: Trial, *options: str) -> None:
    """Opens a connection that `ssh $SSH far` shares, since the nodes have met before a trial, too."""
    near, far = trial.near, trial.far
    # In an empty home, the shell has no .bashrc to run for each call.
    common = servers.sshd(far, far.space.address, f"-oSetEnv=HOME={far.folder}", "-oSubsystem=sftp internal-sftp")
    common += [f"-oHostName={far.space.address}", f"-oControlPath={near.folder}/master"]
    near.spawn("ssh", "ssh", *common, *options, "-oControlMaster=yes", "-N", "far")
    until("ssh shares its connection", (near.folder / "master").exists)
    near.environment["SSH"] = " ".join(common)


def python_client(name: str, *arguments: str) -> list[str]:
    module = Path(__file__).with_name(f"{name}_client.py")
    paths = f"{script.ROOT}/bench:{script.ROOT}/tests/system:{script.ROOT}/clients/python/src"
    return ["env", f"PYTHONPATH={paths}", sys.executable, str(module), *arguments]


def take_over_node(trial: Trial, site: Site) -> list[str]:
    """Stops a site's node, and returns the command of a Rust program that embeds a node with the same state."""
    node = trial.nodes[site.name]
    node.terminate()
    node.wait(checks.patience)
    others = [other.at("quic") for other in (trial.near, trial.far) if other is not site and other.name in trial.nodes]
    return [site.environment["EMBEDDED"], str(site.state), site.at("quic"), *(others or ["alone"])]


def client(trial: Trial, site: Site, way: str, action: str, target: str, count: int = 0) -> Client:
    """Starts the client of an action. A target with a subject begins with the room."""
    if way in (MQTT, MOSQUITTO):
        target = target.removeprefix(f"{ROOM}/")
    actions = {CLI: CLI_ACTIONS, MQTT: MQTT_ACTIONS, MOSQUITTO: MQTT_ACTIONS}.get(way, {})
    if action in actions:
        return trial.client(site, action, GATE + actions[action].format(target=shlex.quote(target), count=count))
    if way == RUST:
        program = take_over_node(trial, site)
    elif way == PYTHON:
        program = python_client("python")
    elif way == JSON:
        program = python_client("json", f"{site.folder}/warren/control")
    elif way == PAGE:
        program = python_client("json", f"{WEB_PORT}:{(site.state / 'web-token').read_text().strip()}")
    else:
        program = python_client("broker")
    return trial.client(site, action, shlex.join(["exec", *program, action, target, str(count)]))


def shell(trial: Trial, command: str) -> Client:
    """Starts a client at the near site."""
    return trial.client(trial.near, "client", GATE + command)
