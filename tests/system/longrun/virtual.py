"""Machines, nodes and the sockets of clients in virtual time. They use no threads: `Clock.wait` does their reading."""

import contextlib
import fcntl
import shutil
import socket
from collections.abc import Callable
from pathlib import Path
from typing import Any

from clock import MINUTE, Clock
from pylab.checks import expect
from pylab.machines import Machine
from pylab.nodes import Node
from pylab.spaces import Network, Process

# Virtual seconds for what a node does at once.
PATIENCE = 2 * MINUTE


class Virtual:
    """All share the one clock of this process."""

    clock: Clock


class VirtualMachine(Machine[Network], Virtual):
    def popen(self, *words: str | Path, **options: Any) -> Process:
        self.environment |= self.clock.environment
        return self.clock.spawn(super().popen, *words, **options)


class Client(Virtual):
    """A connection to a port of loopback, on a node's machine."""

    def __init__(self, node: Node, port: int, kind: int = socket.SOCK_STREAM) -> None:
        self.socket, self.received, self.is_closed = node.machine.space.socket(kind), b"", False
        if kind == socket.SOCK_STREAM:
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.connect(("127.0.0.1", port))
        self.clock.watch(self.socket.fileno(), self.read)

    def read(self) -> None:
        with contextlib.suppress(ConnectionError):
            if data := self.socket.recv(1 << 16):
                self.received += data
                return
        self.close()

    def exchange(self, request: bytes, size: int) -> bytes:
        """The answer has fewer bytes if the connection ends, or stays silent."""
        self.received = b""
        if not self.is_closed:
            self.socket.sendall(request)
        self.clock.wait(PATIENCE, lambda: self.is_closed or len(self.received) >= size)
        return self.received

    def close(self) -> None:
        self.clock.forget(self.socket.fileno())
        self.socket.close()
        self.is_closed = True


class VirtualNode(Node, Virtual):
    def listen(self) -> None:
        self.unread = b""
        # No command may block this process, without which the node does not read.
        fcntl.fcntl(self.sink, fcntl.F_SETPIPE_SZ, 1 << 20)
        self.clock.watch(self.source.fileno(), self.read)

    def block(self, is_done: Callable[[], bool]) -> None:
        self.clock.wait(PATIENCE, is_done)

    def read(self) -> None:
        if not (data := self.source.read(1 << 16)):
            self.has_ended = True
            self.clock.forget(self.source.fileno())
        *lines, self.unread = (self.unread + data).split(b"\n")
        expect(all(map(self.take, lines)), f"{self.name} printed {self.garbage!r}")

    def stop(self) -> int:
        self.sink.close()
        expect(self.clock.wait(PATIENCE, lambda: self.process.returncode is not None), f"{self.name} does not stop")
        return self.process.returncode

    def remove(self) -> None:
        self.clock.kill(self.process)
        self.clock.forget(self.source.fileno())
        self.source.close()
        self.machine.close()
        shutil.rmtree(self.machine.folder)
