"""Servers that nodes are used with, or compared with."""

import getpass
import os
from collections.abc import Callable
from pathlib import Path

from pylab.checks import beside, expect, until
from pylab.machines import Machine
from pylab.spaces import Network, Socket

# For a mosquitto that may lose nothing.
NO_LIMIT = "max_queued_messages 0"


class Service:
    """A program that listens at a port."""

    def __init__(self, machine: Machine[Network], name: str, port: int, *words: str | Path) -> None:
        self.machine, self.name, self.port, self.words = machine, name, port, words
        self.start()

    def start(self) -> None:
        self.program = self.machine.spawn(self.name, *self.words)
        until(f"{self.name} listens", lambda: self.program.poll() is not None or self.machine.space.listens(self.port))
        expect(self.program.poll() is None, f"{self.name} has ended: {self.machine.lines(self.name)[-1:]}")

    def restart(self) -> None:
        self.program.terminate()
        until(f"{self.name} stops", lambda: self.program.poll() is not None)
        self.start()


def mosquitto(machine: Machine[Network], port: int, *lines: str) -> Service:
    """On loopback, with further lines of configuration."""
    common = [f"user {getpass.getuser()}", "allow_anonymous true", f"listener {port} 127.0.0.1"]
    (machine.folder / f"{port}.conf").write_text("\n".join([*common, *lines, ""]))
    return Service(machine, f"mosquitto{port}", port, "mosquitto", "-c", f"{port}.conf")


def sshd(machine: Machine[Network], ip: str = "127.0.0.1", *options: str) -> list[str]:
    """Starts sshd at port 22, with further options.

    Returns the options with which ssh gets in, and keeps away from the user's own files.
    """
    key = machine.folder / "ssh-key"
    if not key.exists():
        machine.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
    # Debian's sshd needs it, and only its service makes it.
    os.makedirs("/run/sshd", exist_ok=True)
    settings = [f"-oListenAddress={ip}", f"-oAuthorizedKeysFile={key}.pub", "-oStrictModes=no", "-oPidFile=none"]
    machine.spawn("sshd", "/usr/sbin/sshd", "-D", "-e", "-f", os.devnull, "-h", key, *settings, *options)
    until("sshd listens", lambda: machine.space.listens(22, ip))
    settings = ["-oBatchMode=yes", "-oStrictHostKeyChecking=accept-new", f"-oUserKnownHostsFile={key}.known"]
    return ["-F", os.devnull, "-i", str(key), *settings]


def echo(client: Socket) -> None:
    while data := client.recv(65536):
        client.sendall(data)


def serve(machine: Machine[Network], port: int, handle: Callable[[Socket], object] = echo) -> None:
    """Handles each connection to a port of loopback on a thread."""
    listener = machine.enter_context(machine.space.listen(port))

    def one(client: Socket) -> None:
        with client:
            handle(client)

    def accept() -> None:
        while True:
            beside(one, listener.accept()[0])

    beside(accept)
