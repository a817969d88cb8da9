"""nats_client.py WIDTH COUNT prints so many messages of this width, or with 0 publishes standard input.

`pipe` times it, so it imports little and works on whole buffers.
"""

import socket
import sys

width, count = map(int, sys.argv[1:])
with socket.create_connection(("127.0.0.1", 4222)) as server:
    server.sendall(b'CONNECT {"verbose":false}\r\n' + (b"SUB log 1\r\n" if count else b""))
    if not count:
        while lines := sys.stdin.buffer.readlines(1 << 16):
            server.sendall(b"".join(b"PUB log %d\r\n%b\r\n" % (width, line[:-1]) for line in lines))
        server.sendall(b"PING\r\n")
    rest = b""
    while data := server.recv(1 << 18):
        *lines, rest = (rest + data).split(b"\r\n")
        payloads = [line + b"\n" for line in lines if len(line) == width]
        sys.stdout.buffer.write(b"".join(payloads))
        count -= len(payloads)
        if b"PING" in lines:
            server.sendall(b"PONG\r\n")
        if b"PONG" in lines or (payloads and count <= 0):
            break
