#!/usr/bin/python3
"""Uses ports as the test asks, either as a job or as another program of the board.

It connects to the test at the port in its argument, and answers each line `WAY ACTION PROTOCOL HOST PORT HEX`
with `yes` or `no`. The action `ask` sends the bytes and reports whether a reply came. `keep` only sends them, and
`tell` also closes the socket at once.
"""

import ctypes
import os
import socket
import sys
import threading
import time
from collections.abc import Callable
from functools import partial

PATIENCE_SECONDS = 30
PR_SET_DUMPABLE = 4
IP_FREEBIND = 15

kept: list[socket.socket] = []


def hide(client: socket.socket) -> socket.socket:
    """Leaves a socket open for a moment while no process has it."""
    sender, receiver = socket.socketpair()
    with sender, receiver:
        socket.send_fds(sender, [b"x"], [client.fileno()])
        client.close()
        time.sleep(0.01)
        client = socket.socket(fileno=socket.recv_fds(receiver, 1, 1)[1][0])
    client.settimeout(PATIENCE_SECONDS)
    return client


def use(way: str, action: str, protocol: str, host: str, port: int, payload: bytes) -> bool:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    client = socket.socket(family, socket.SOCK_DGRAM if protocol == "udp" else socket.SOCK_STREAM)
    client.settimeout(PATIENCE_SECONDS)
    if way == "bound":
        client.bind(("127.0.0.9" if host.startswith("127.") else host, 0))
    if way.startswith("from="):
        client.setsockopt(socket.IPPROTO_IP, IP_FREEBIND, 1)
        client.bind((way.removeprefix("from="), 0))
    try:
        if protocol == "udp" and way in ("bound", "unconnected"):
            client.sendto(payload, (host, port))
        else:
            client.connect((host, port))
            client.sendall(payload)
        if way == "hidden":
            client = hide(client)
        if action == "keep":
            kept.append(client.dup())
        return action == "ask" and bool(client.recv(4096))
    except (BrokenPipeError, ConnectionResetError):
        return False
    finally:
        client.close()


def in_thread(work: Callable[[], bool]) -> bool:
    results: list[bool] = []
    thread = threading.Thread(target=lambda: results.append(work()))
    thread.start()
    thread.join()
    return results[0]


def in_daemon(work: Callable[[], bool], is_dumpable: bool) -> bool:
    """Works in a grandchild that has a session of its own, and whose parent has exited."""
    reader, writer = os.pipe()
    if (child := os.fork()) == 0:
        try:
            os.setsid()
            if os.fork() == 0:
                ctypes.CDLL(None).prctl(PR_SET_DUMPABLE, int(is_dumpable), 0, 0, 0)
                os.write(writer, bytes([work()]))
        finally:
            os._exit(0)
    os.close(writer)
    os.waitpid(child, 0)
    with open(reader, "rb") as result:
        return bool(result.read()[0])


def main() -> None:
    with socket.create_connection(("127.0.0.1", int(sys.argv[1]))) as test:
        for line in test.makefile():
            way, action, protocol, host, port, payload = line.split()
            work = partial(use, way, action, protocol, host, int(port), bytes.fromhex(payload))
            if way == "thread":
                is_served = in_thread(work)
            elif way in ("daemon", "undumpable"):
                is_served = in_daemon(work, way == "daemon")
            else:
                is_served = work()
            test.sendall(b"yes\n" if is_served else b"no\n")


if __name__ == "__main__":
    main()
