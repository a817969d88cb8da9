"""What a client of MQTT gets, and how its topics appear in the JSON lines."""

import base64
import hashlib
from pathlib import Path

from facts import Facts
from pylab.mqtt import receive, string
from sandbox import Warren, connect, pair

CONNECT, PUBLISH, PUBREL, SUBSCRIBE, UNSUBSCRIBE, PINGREQ = 0x10, 0x30, 0x62, 0x82, 0xA2, 0xC0
RETAIN = 1
NAMES = {
    2: "CONNACK",
    3: "PUBLISH",
    4: "PUBACK",
    5: "PUBREC",
    7: "PUBCOMP",
    9: "SUBACK",
    11: "UNSUBACK",
    13: "PINGRESP",
}


def write_users() -> None:
    """The file `users`, as mosquitto_passwd writes it: ada has the password "secret"."""
    salt = bytes(12)
    parts = [base64.b64encode(part).decode() for part in (salt, hashlib.pbkdf2_hmac("sha512", b"secret", salt, 101))]
    Path("users").write_text(f"ada:$7$101${'$'.join(parts)}\n")
    Path("users").chmod(0o600)


class Client:
    """Packets of less than 128 bytes."""

    def __init__(self, level: int) -> None:
        self.socket, self.level = connect(1883), level
        self.input = self.socket.makefile("rb")
        self.no_properties = b"\0" * (level == 5)

    def log_in(self, password: str) -> str:
        flags = string("MQTT") + bytes([self.level, 0b1100_0010, 0, 0]) + self.no_properties
        name, body = self.ask(CONNECT, flags + string(f"client{self.level}") + string("ada") + string(password))
        return f"{name} {body[1]}"

    def ask(self, first: int, body: bytes) -> tuple[str, bytes]:
        self.socket.sendall(bytes([first, len(body)]) + body)
        return self.receive()

    def receive(self) -> tuple[str, bytes]:
        first, body = receive(self.input)
        return NAMES[first >> 4] + " retained" * (first & RETAIN), body

    def delivery(self) -> str:
        name, body = self.receive()
        end = 2 + body[1]
        payload = body[end + (1 + body[end] if self.level == 5 else 0) :]
        return f"{name} {body[2:end].decode()} {payload.decode()}"


def broker(warren: Warren, facts: Facts) -> None:
    write_users()
    options = ["--mqtt", "127.0.0.1:1883", "--mqtt-room", "den", "--mqtt-public", "--mqtt-users", "users"]
    ada, bob = pair(warren, ada=options)
    for level, version in (4, "MQTT 3.1.1"), (5, "MQTT 5"):
        facts.note(f"{version} with a wrong password", Client(level).log_in("guess"))
        client = Client(level)
        facts.note(f"{version} connect", client.log_in("secret"))
        head = b"\0\1" + client.no_properties
        facts.note(f"{version} ping", client.ask(PINGREQ, b"")[0])

        facts.note(f"{version} publish", client.ask(PUBLISH | 2 | RETAIN, string(f"up/{level}") + head + b"once")[0])
        facts.fields("event data, from MQTT", bob.event("data", subject=f"up/{level}", text="once"))
        facts.note(f"{version} publish", client.ask(PUBLISH | 4, string("up/twice") + head + b"twice")[0])
        facts.note(f"{version} publish", client.ask(PUBREL, b"\0\1")[0])
        facts.fields("event data, from MQTT", bob.event("data", subject="up/twice", text="twice"))

        bob.ok("send", subject=f"down{level}/kept", text="4.5", retain=True)
        ada.event("data", subject=f"down{level}/kept")
        name, body = client.ask(SUBSCRIBE, head + string(f"down{level}/+") + b"\0")
        facts.note(f"{version} subscribe", f"{name} {body[-1]}", client.delivery())
        bob.ok("send", subject=f"down{level}/live", text="21")
        deliveries = iter(client.delivery, None)
        facts.note(f"{version} subscribe", next(delivery for delivery in deliveries if "live" in delivery))
        facts.note(f"{version} unsubscribe", client.ask(UNSUBSCRIBE, head + string(f"down{level}/+"))[0])
