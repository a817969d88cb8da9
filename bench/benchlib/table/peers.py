"""The features of `table` that use one peer: requests, ports, files, direct messages and jobs."""

import json
from pathlib import Path

from pylab import servers
from pylab.checks import until
from pylab.spaces import Socket

from benchlib.sites import ROOM, Site
from benchlib.table import ways
from benchlib.table.rooms import expect_same
from benchlib.table.trial import Trial
from benchlib.table.ways import CLI, NATS, RUST

SSH = "ssh"
SCP = "scp"
RSYNC = "rsync"

SERVER_PORT = 7100
LOCAL_PORT = 7101
MEMBERS = f"room {ROOM}"
# Of a short connection's response, and at most of a file in a folder.
PAGE_BYTES = 1000
FILE_BYTES = 8000
FILES_IN_FOLDER = 50


def peer_id(site: Site) -> str:
    return json.loads(site.run(site.warren, "status", "--json"))["peerId"]


def requests(trial: Trial, way: str) -> None:
    """The service is a Python program. The Rust library offers none, and in JSON it would be the same program."""
    far, lines = trial.far, trial.lines()
    ways.start_both(trial, way)
    far.environment["READY"] = str(ready := far.folder / "service.ready")
    far.spawn("service", *ways.python_client("broker" if way == NATS else "python", "serve", MEMBERS, "0"))
    until("the service is ready", ready.exists)
    caller = ways.client(trial, trial.near, way, "request", "echo" if way == NATS else peer_id(far))
    expect_same(trial.run(caller), b"".join(lines))


def commands(trial: Trial, way: str) -> None:
    """Each request starts a process at both sites."""
    far, lines = trial.far, trial.lines()
    if way == SSH:
        ways.start_ssh(trial)
        caller = ways.shell(trial, 'while read -r line; do echo "$line" | ssh $SSH far cat; done <input')
    else:
        ways.start_both(trial, way)
        far.spawn("serve", far.warren, "serve", "echo", "--from", MEMBERS, "--", "cat")
        until("the command is served", lambda: "serving echo" in far.lines("serve"))
        caller = ways.client(trial, trial.near, way, "request", far.name)
    expect_same(trial.run(caller), b"".join(lines))


def jobs(trial: Trial, way: str) -> None:
    """warren sends the script with the first call, and ssh finds it at the peer."""
    lines = trial.lines()
    (trial.near.folder / "input").write_bytes(lines[0])
    job = trial.near.folder / "job"
    job.write_text("#!/bin/sh\nexec cat\n")
    job.chmod(0o755)
    if way == SSH:
        ways.start_ssh(trial)
        caller = ways.shell(trial, f"for _ in $(seq {trial.count}); do ssh $SSH far {job} <input; done")
    else:
        ways.start_both(trial, way, "--allow-exec", MEMBERS)
        caller = ways.client(trial, trial.near, way, "job", trial.far.name, trial.count)
    expect_same(trial.run(caller), lines[0] * trial.count)


def direct(trial: Trial, way: str) -> None:
    far, lines = trial.far, trial.lines()
    ways.start_both(trial, way)
    trial.run(ways.client(trial, trial.near, way, "direct", peer_id(far)))
    messages = json.loads(far.run(far.warren, "inbox", "--json"))["messages"]
    expect_same([message["text"].encode() + b"\n" for message in messages], lines)


def download(trial: Trial, way: str, body: bytes, times: int, is_proxied: bool) -> None:
    """curl fetches the body through a tunnel, each time on a new connection. The web server's costs do not count."""
    near, far = trial.near, trial.far
    response = b"HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body)

    def respond(client: Socket) -> None:
        with client.makefile("rb") as request:
            if any(line == b"\r\n" for line in request):
                client.sendall(response)

    servers.serve(far, SERVER_PORT, respond)
    if way == SSH:
        ways.start_ssh(trial, f"-D{LOCAL_PORT}" if is_proxied else f"-L{LOCAL_PORT}:127.0.0.1:{SERVER_PORT}")
    else:
        ways.start_both(trial, way, "--allow-forward", f"{SERVER_PORT} from {MEMBERS}")
        proxy, port = ["--socks", str(LOCAL_PORT), far.name], [str(LOCAL_PORT), f"{far.name}:{SERVER_PORT}"]
        near.run(near.warren, "forward", "--save", *(proxy if is_proxied else port))
    until("the tunnel listens", lambda: near.space.listens(LOCAL_PORT))
    server = f"--socks5 127.0.0.1:{LOCAL_PORT} 127.0.0.1:{SERVER_PORT}" if is_proxied else f"127.0.0.1:{LOCAL_PORT}"
    expect_same(trial.run(ways.shell(trial, f"curl --silent --show-error {server}/'[1-{times}]'")), body * times)


def port(trial: Trial, way: str) -> None:
    payload = trial.payload()
    if way == RUST:
        ways.start_both(trial, way)
        near_id = peer_id(trial.near)
        server = ways.client(trial, trial.near, way, "offer", ROOM)
        server.go()
        reader = ways.client(trial, trial.far, way, "download", near_id)
        with trial.measured():
            reader.go()
            reader.finish()
            trial.stop_clock()
            server.finish()
        expect_same(reader.output.read_bytes(), payload)
    else:
        download(trial, way, payload, 1, is_proxied=False)


def connections(trial: Trial, way: str) -> None:
    download(trial, way, trial.random.randbytes(PAGE_BYTES), trial.count, is_proxied=False)


def proxy(trial: Trial, way: str) -> None:
    download(trial, way, trial.random.randbytes(PAGE_BYTES), trial.count, is_proxied=True)


def contents(path: Path) -> dict[Path, bytes]:
    return {file.relative_to(path): file.read_bytes() for file in [path, *path.rglob("*")] if file.is_file()}


def send_input(trial: Trial, way: str) -> None:
    inbox = trial.far.folder / "inbox"
    inbox.mkdir()
    if way in (SCP, RSYNC):
        ways.start_ssh(trial)
        program = "scp $SSH" if way == SCP else 'rsync --archive --rsh "ssh $SSH"'
        sender = ways.shell(trial, f"{program} input far:{inbox}")
    else:
        ways.start_both(trial, way, "--accept-files", f"from {MEMBERS} to {inbox}")
        target = trial.far.name if way == CLI else peer_id(trial.far)
        sender = ways.client(trial, trial.near, way, "send-file", target)
    trial.run(sender)
    expect_same(contents(inbox / "input"), contents(trial.near.folder / "input"))


def file(trial: Trial, way: str) -> None:
    trial.payload()
    send_input(trial, way)


def folder(trial: Trial, way: str) -> None:
    for number in range(trial.count):
        path = trial.near.folder / f"input/{number // FILES_IN_FOLDER}/{number}"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(trial.random.randbytes(trial.random.randrange(FILE_BYTES)))
    send_input(trial, way)
