#!/usr/bin/env python3
"""Runs the shell examples of the manual as they stand, in network namespaces, and checks their outcome.

    docs/examples.py --warren PATH [PAGE...]      all Markdown files, if no page is given

      ada's PC ─┬─ NAT ─┬─ the Internet ─ the server, relay.example.net
        the Pi ─┤       └─ NAT, the second router ─┬─ bob's PC
    the new PC ─┘                                  └─ the TV, or the phone

ada's home is home.example.net, and its router forwards port 4001 to the Pi. The server's firewall admits only that
port and WireGuard's. Before a node is stopped, and at the end of a page, its connections must all become direct.
Each page gets a new lab, from which nothing leads out, and its `sh` blocks run in order, line by line. The server
runs `warren relay` unless the page has commands for the server. The Pi runs sshd. In a page:

    # On bob's PC:          the following commands run on that machine; a block begins on ada's PC
    COMMAND                 must exit with 0
    COMMAND  # prints: TEXT must also print TEXT; it is repeated for a while, as a reader would do
    <!-- not run: WHY -->   on the line above a block that this lab cannot run
    <!-- set-up             begins a block that the reader does not see, and so does `<!-- check`; a line `-->` ends it

A command that keeps running, such as `warren run`, gets a terminal of its own. It must print its TEXT before the block
ends, and must still run when the page ends, unless `quit` or `down` has stopped it. A `conf` block is saved under the
name in its first line, as `# FILE` or `# FILE, on the Pi`. $ADA, $BOB and $PI are peer IDs, $INVITATION is the latest
invitation that a command printed, and $CODE the code of the latest `warren pair`. $STICK and $IMAGE are a
folder that all machines share. `hostname` prints `cellar`.

`cargo run --` starts the program of --warren instead of building one. The lab hides the host's systemd and
procd, so `warren up` finds no service manager. The lab stands in for the service: after `up`, it runs the command line
of the user unit, and restarts that if `up` says so. `up` sees the host name `laptop` on ada's PC, `pi` on the Pi,
and `pc` elsewhere.

Needs root, ip, nft, curl, OpenSSH, wireguard-go, wg and mosquitto's tools. Without namespaces it prints
"skipped: ...". Exit code 0 or 1.
"""

import argparse
import os
import re
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tests/system"))
from pylab import machines, script
from pylab.checks import Failed, soon
from pylab.homes import behind_nat, forward_ports
from pylab.script import ROOT
from pylab.servers import sshd
from pylab.spaces import Host, Process

MACHINES = {"ada's PC": "ada", "bob's PC": "bob", "the Pi": "pi", "the server": "server"}
# The guides call the same machines by their roles.
MACHINES |= {"the laptop": "ada", "the router": "pi", "the new PC": "new"}
MACHINES |= {"the sensor": "pi", "the collector": "server"}
MACHINES |= {"the second router": "gateway", "the TV": "tv", "the phone": "tv"}
HOST_NAMES = {"ada": "laptop", "pi": "pi"}
PATIENCE_SECONDS = 45
NODE = re.compile(r"(warren|cargo run --) (run|relay)\b(?!.* --check)")
PAIRING = re.compile(r"warren pair(?!.*\$CODE)")
CODE = re.compile(r"(?<=warren pair )\w{4}(-\w{4}){3}\b")
CLIENT_THAT_STAYS = re.compile(r"warren (sub(?!.* -n )|serve|forward(?! --save| --undo|$))\b|mosquitto_sub\b")

# When the first process in these namespaces ends, the kernel ends all others and removes the network.
UNSHARE = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]

FIREWALL = f"""
table ip server {{ chain incoming {{ type filter hook input priority 0
    iifname "wan" meta l4proto {{ tcp, udp }} th dport != {{ {machines.PORT}, 51820 }} ct state new drop
}}
}}
"""

# Runs in the lab's folder.
SETUP = r"""
printf '127.0.0.1 localhost\n%s relay.example.net collector.example.net\n' "$RELAY" >hosts
printf '%s home.example.net\n' "$ADAS_HOME" >>hosts
mount --bind hosts /etc/hosts
# Hides the init script through which `warren up` would reach procd.
[ ! -d /etc/init.d ] || mount -t tmpfs tmpfs /etc/init.d
mkdir bin stick
ln -s "$WARREN" bin/warren
printf '#!/bin/sh\n[ "$1 $2" = "run --" ] && shift 2 && exec warren "$@"\n' >bin/cargo
# ssh ignores $HOME, so this keeps it away from the user's own files.
printf '#!/bin/sh\nexec %s %s "$@"\n' "$(command -v ssh)" "$SSH_OPTIONS" >bin/ssh
printf '#!/bin/sh\necho cellar\n' >bin/hostname
chmod +x bin/cargo bin/ssh bin/hostname
"""


@dataclass(frozen=True)
class Command:
    place: str
    machine: str
    text: str
    prints: str = ""

    def failed(self, why: str, output: str) -> Failed:
        return Failed(f"{self.place}: on {self.machine}, `{self.text}` {why}. Its output:\n{output}")


def blocks(page: Path) -> Iterator[list[Command]]:
    """The commands of each block that is to be run."""
    hidden = r"^<!-- (?:set-up|check)\n(.*?)^-->$"
    text = re.sub(hidden, r"```sh\n\1```", page.read_text(), flags=re.MULTILINE | re.DOTALL)
    pattern = r"^(?:<!-- not run: ([^\n]+) -->\n)?```(sh|bash|shell|console|conf)\n(.*?)^```$"
    for block in re.finditer(pattern, text, re.MULTILINE | re.DOTALL):
        excuse, language, body = block.groups()
        first = text.count("\n", 0, block.start(3)) + 1
        name = os.path.relpath(page, ROOT)
        if excuse:
            print(f"not run  {name}:{first}: {excuse}")
        elif language == "conf":
            file, _, where = body.splitlines()[0].removeprefix("# ").partition(", on ")
            machine = machine_called(where or "ada's PC", f"{name}:{first}")
            yield [Command(f"{name}:{first}", machine, f"mkdir -p $(dirname {file}); cat >{file} <<'END'\n{body}END")]
        else:
            yield list(commands(name, first, body))


def commands(name: str, first: int, body: str) -> Iterator[Command]:
    machine, begun = "ada", ""
    for number, line in enumerate(body.splitlines(), first):
        if heading := re.fullmatch(r"# On (.+):", line):
            machine = machine_called(heading[1], f"{name}:{number}")
        elif line.endswith("\\"):
            begun += line + "\n"
        elif line and not line.startswith("#"):
            text, _, prints = (begun + line).partition(" # prints: ")
            yield Command(f"{name}:{number}", machine, text.strip(), prints)
            begun = ""


def machine_called(words: str, place: str) -> str:
    if words not in MACHINES:
        raise Failed(f"{place}: '{words}' is none of: {', '.join(MACHINES)}")
    return MACHINES[words]


def user_service() -> str:
    unit = ROOT / "cross/debian/warren-user.service"
    if start := re.search(r"^ExecStart=.*/(warren run[^'\n]*)", unit.read_text(), re.MULTILINE):
        return start[1]
    raise Failed(f"{unit} does not start `warren run`")


class Terminal(machines.Terminal):
    """A command that keeps running, and what it has printed."""

    def __init__(self, lab: "Lab", command: Command) -> None:
        self.command = command
        super().__init__(lambda screen: lab.start(command.machine, command.text, screen, screen))

    def expect(self, what: str, condition: Callable[[], bool]) -> None:
        is_met = soon(lambda: self.process.poll() is not None or condition(), pause=0.3)
        if self.process.poll() is not None:
            raise self.command.failed(f"ended with {self.process.returncode}", self.shown)
        if not is_met:
            raise self.command.failed(f"did not {what}", self.shown)

    def check(self) -> None:
        self.expect(f"print '{self.command.prints}'", lambda: self.command.prints in self.shown)


class Lab(machines.Lab):
    """The machines of one page."""

    def __init__(self, folder: Path, warren: Path) -> None:
        super().__init__(folder, warren)
        home, away = (behind_nat(Host(self.internet), network=f"192.168.{number}") for number in (2, 3))
        spaces = {"ada": home.host(), "pi": home.host(), "bob": away.host(), "server": Host(self.internet)}
        spaces |= {"new": home.host(), "tv": away.host(), "gateway": away.switch}
        forward_ports(home, spaces["pi"], machines.PORT)
        spaces["server"].nft(FIREWALL)
        self.machines = {name: self.machine(name, space) for name, space in spaces.items()}
        self.terminals: list[Terminal] = []
        self.variables = {"PATH": f"{folder}/bin:/usr/sbin:/usr/bin:/sbin:/bin", "TERM": "xterm", "LANG": "C.UTF-8"}
        self.variables["WARREN_PAGE"] = str(ROOT / "browser/peer.html")
        self.variables["STICK"] = self.variables["IMAGE"] = str(folder / "stick")
        # This also hides the host's systemd from `warren up` and `warren down`.
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)
        login = self.machines["pi"].environment | {"PATH": self.variables["PATH"]}
        setting = " ".join(f"{name}={login[name]}" for name in ("HOME", "XDG_RUNTIME_DIR", "PATH"))
        ssh = shlex.join(sshd(self.machines["pi"], "127.0.0.1", f"-oSetEnv={setting}"))
        given = {"WARREN": self.warren, "RELAY": spaces["server"].address, "SSH_OPTIONS": ssh}
        given["ADAS_HOME"] = home.switch.address
        subprocess.run(["sh", "-ec", SETUP], cwd=folder, env=self.variables | given, check=True)
        for machine in ("ada", "bob", "pi"):
            self.variables[machine.upper()] = self.call(machine, "warren id --short")[1].split()[-1]

    def start(self, name: str, text: str, stdin: int, stdout: int) -> Process:
        machine, words = self.machines[name], ["bash", "-uo", "pipefail", "-c", text]
        machine.environment |= self.variables
        machine.environment.pop("RUST_LOG", None)
        return machine.popen(*words, stdin=stdin, stdout=stdout, stderr=subprocess.STDOUT, start_new_session=True)

    def call(self, machine: str, text: str) -> tuple[bool, str]:
        """Whether a command succeeded, and its output."""
        process = self.start(machine, text, subprocess.DEVNULL, subprocess.PIPE)
        try:
            output = process.communicate(timeout=PATIENCE_SECONDS)[0]
        except subprocess.TimeoutExpired as late:
            return False, (late.output or b"").decode(errors="replace") + "(it did not end)"
        return process.returncode == 0, output.decode(errors="replace")

    def has_node(self, machine: str) -> bool:
        return self.call(machine, "warren status")[0]

    def run(self, command: Command) -> None:
        if NODE.match(command.text):
            self.terminals.append(Terminal(self, command))
            self.terminals[-1].expect("start a node", lambda: self.has_node(command.machine))
        elif PAIRING.match(command.text):
            self.pair(command)
        elif CLIENT_THAT_STAYS.match(command.text):
            self.terminals.append(Terminal(self, command))
        elif command.text.split()[:2] == ["warren", "up"]:
            self.up(command)
        elif command.text in ("warren quit", "warren down"):
            self.stop_node(command)
        else:
            self.finish(command)

    def up(self, command: Command) -> None:
        named = f"/bin/hostname {HOST_NAMES.get(command.machine, 'pc')} && {command.text}"
        output = self.finish(replace(command, text=f"unshare --uts bash -uc {shlex.quote(named)}"))
        if "needs a restart" in output:
            self.stop_node(replace(command, text="warren down", prints=""))
        if not self.has_node(command.machine):
            self.run(replace(command, text=f"{user_service()} </dev/null 2>&1 | cat", prints=""))

    def stop_node(self, command: Command) -> None:
        here = [one for one in self.terminals if one.command.machine == command.machine]
        nodes = [one for one in here if NODE.match(one.command.text)]
        for node in nodes:
            node.check()
            self.expect_direct(node)
        self.finish(command)
        if not soon(lambda: all(node.process.poll() == 0 for node in nodes), pause=0.3):
            raise command.failed("did not end the node with 0", "".join(node.shown for node in nodes))
        self.terminals = [one for one in self.terminals if one not in nodes]

    def expect_direct(self, node: Terminal) -> None:
        """Waits until a node reaches none of its peers through a relay."""
        peers = ""

        def is_direct() -> bool:
            nonlocal peers
            has_answered, peers = self.call(node.command.machine, "warren peers")
            return has_answered and "relayed" not in peers.split()

        if not soon(is_direct, pause=0.3):
            raise node.command.failed("did not connect directly to all its peers", peers)

    def pair(self, command: Command) -> None:
        """Nobody types, so it does not ask whether it may use the DHT."""
        stays_as_node = not self.has_node(command.machine)
        terminal = Terminal(self, replace(command, text=f"{command.text} </dev/null"))
        if stays_as_node:
            self.terminals.append(terminal)
        terminal.expect("print a code", lambda: CODE.search(terminal.shown) is not None)
        if code := CODE.search(terminal.shown):
            self.variables["CODE"] = code[0]

    def finish(self, command: Command) -> str:
        output = ""

        def succeeds() -> bool:
            nonlocal output
            is_done, output = self.call(command.machine, command.text)
            return is_done and command.prints in output

        if not (soon(succeeds, pause=0.3) if command.prints else succeeds()):
            for terminal in self.terminals:
                output += f"\n--- `{terminal.command.text}` on {terminal.command.machine}:\n{terminal.shown}"
            raise command.failed(f"did not succeed with '{command.prints}'" if command.prints else "failed", output)
        if invitation := re.search(r"^warren:\S+$", output, re.MULTILINE):
            self.variables["INVITATION"] = invitation[0]
        return output


def run_page(page: Path, warren: Path) -> None:
    examples = list(blocks(page))
    if not examples:
        return
    with tempfile.TemporaryDirectory(prefix="warren-examples-", ignore_cleanup_errors=True) as folder:
        lab = Lab(Path(folder), warren)
        if not any(command.machine == "server" for block in examples for command in block):
            lab.run(Command("the lab", "server", "warren relay --no-stdin"))
        for block in examples:
            for command in block:
                lab.run(command)
            for terminal in lab.terminals:
                terminal.check()
        for terminal in lab.terminals:
            if NODE.match(terminal.command.text):
                lab.expect_direct(terminal)
    print(f"ok       {os.path.relpath(page, ROOT)}: {sum(map(len, examples))} commands")


def main() -> bool:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--warren", type=Path, required=True)
    parser.add_argument("pages", type=Path, nargs="*")
    options = parser.parse_args()
    warren = options.warren.resolve()
    if os.getpid() == 1 and os.environ.get("WARREN_EXAMPLES_LAB"):
        run_page(options.pages[0], warren)
        return True
    if subprocess.run([*UNSHARE, "true"], capture_output=True, check=False).returncode != 0:
        raise script.Skipped("the manual's examples, since this user can make no namespaces")
    # Outside the labs, from which npm reaches no registry.
    subprocess.run([ROOT / "browser/build"], check=True)
    pages = options.pages or sorted({*ROOT.glob("*.md"), *ROOT.glob("*/*.md"), *ROOT.glob("docs/**/*.md")})
    inside = [*UNSHARE, "env", "WARREN_EXAMPLES_LAB=1", sys.executable, __file__, "--warren", str(warren)]
    codes = [subprocess.run([*inside, str(page)], check=False).returncode for page in pages]
    return not any(codes)


script.run(main, PATIENCE_SECONDS)
