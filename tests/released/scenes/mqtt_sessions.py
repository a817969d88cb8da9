"""MQTT beyond one plain connection: 3.1, bridges, WebSocket, TLS, rights, `$SYS`, wills and lasting sessions."""

import socket
import ssl
from pathlib import Path

from facts import Facts
from pylab.mqtt import packet, receive, string
from sandbox import Warren, connect, pair, shell
from scenes.delivery import LARGE
from scenes.mqtt import CONNECT, NAMES, PUBLISH, RETAIN, SUBSCRIBE, write_users
from scenes.servers import METRICS, UPGRADE, note_metrics, request

BROKER = ["--mqtt", "127.0.0.1:1883", "--mqtt-room", "den", "--mqtt-public"]
CLEAN, WILL, USER = 0x02, 0x04, 0xC0


def hello(name: str, level: int, flags: int) -> bytes:
    properties = b"\0" * (level == 5)
    head = string("MQIsdp" if level == 3 else "MQTT") + bytes([level, flags, 0, 0]) + properties + string(name)
    will = properties + string("up/will") + string("gone") if flags & WILL else b""
    return packet(CONNECT, head + will + (string("ada") + string("secret") if flags & USER else b""))


class Session:
    """A client that has connected. `greeting` is the CONNACK, with whether it has a session and its code."""

    def __init__(self, name: str, level: int = 4, flags: int = CLEAN, over: socket.socket | None = None) -> None:
        self.socket, self.properties = over or connect(1883), b"\0" * (level == 5)
        self.input = self.socket.makefile("rb")
        self.socket.sendall(hello(name, level, flags))
        first, body = self.receive()
        self.greeting = f"{NAMES[first >> 4]} {body[0]} {body[1]}"

    def receive(self) -> tuple[int, bytes]:
        return receive(self.input)

    def subscribe(self, topic: str, qos: int = 0) -> int:
        self.socket.sendall(packet(SUBSCRIBE, b"\0\1" + self.properties + string(topic) + bytes([qos])))
        return self.receive()[1][-1]

    def publish(self, topic: str, text: str, flags: int = 0) -> int:
        """At QoS 1. Returns the reason code."""
        self.socket.sendall(packet(PUBLISH | 2 | flags, string(topic) + b"\0\1" + self.properties + text.encode()))
        return sum(self.receive()[1][2:3])

    def delivery(self) -> tuple[str, str]:
        """The topic and the payload of the next message, before MQTT 5."""
        first, body = self.receive()
        end = 2 + body[1]
        return body[2:end].decode(), body[end + (2 if first & 6 else 0) :].decode()


def over_websocket(port: int) -> str:
    client = connect(port)
    headers = {"Host": f"127.0.0.1:{port}", "Sec-WebSocket-Protocol": "mqtt", **UPGRADE}
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    client.sendall(f"GET /mqtt HTTP/1.1\r\n{lines}\r\n".encode())
    received = client.makefile("rb")
    head = [line.decode().strip().lower() for line in iter(received.readline, b"\r\n")]
    first = hello("page", 4, CLEAN | USER)
    client.sendall(bytes([0x82, 0x80 | len(first), 0, 0, 0, 0]) + first)
    return f"{head[0].split()[1]} {'sec-websocket-protocol: mqtt' in head} {received.read(6).hex()}"


def mqtt_clients(warren: Warren, facts: Facts) -> None:
    write_users()
    Path("acl").write_text("user ada\ntopic readwrite up/#\ntopic read $SYS/#\n")
    options = [*BROKER, "--mqtt-users", "users", "--mqtt-acl", "acl", "--metrics", f"127.0.0.1:{METRICS}"]
    ada, bob = pair(warren, ada=options, bob=["--mqtt", "127.0.0.1:1884", *BROKER[2:]])
    for level, kind in (3, "MQTT 3.1"), (0x84, "MQTT bridge"):
        facts.note(f"{kind} connect", Session(kind, level, CLEAN | USER).greeting)
    facts.note("MQTT over WebSocket", over_websocket(1883))
    client = Session("five", 5, CLEAN | USER)
    facts.note("MQTT 5 publish against the ACL", client.publish("down", "x"))
    facts.note("MQTT 5 publish of a large payload", client.publish("up/large", LARGE, RETAIN))
    facts.fields("event large, from MQTT", bob.event("large", subject="up/large"))
    far = Session("far", over=connect(1884))
    far.subscribe("up/#")
    facts.note("MQTT subscribe to a large payload", far.delivery() == ("up/large", LARGE))
    for topic in "connection/bob/state", "clients/connected", "version", "uptime", "messages/received":
        reader = Session("reader", 4, CLEAN | USER)
        reader.subscribe(f"$SYS/broker/{topic}")
        facts.note("MQTT topics", reader.delivery()[0])
    lines = request(METRICS, "/metrics")[1].splitlines()
    note_metrics(facts, "\n".join(line for line in lines if "warren_mqtt_" in line))
    sensor = Session("sensor", 4, CLEAN | USER | WILL)
    facts.note("MQTT connect with a will", sensor.greeting)
    ada.stop()
    facts.note("MQTT will, when the node stops", " ".join(far.delivery()))


def mqtt_tls(warren: Warren, facts: Facts) -> None:
    key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem"
    shell(f"umask 077; openssl req -x509 {key} -subj /CN=broker -addext subjectAltName=DNS:broker -out cert.pem")
    pair(warren, ada=[*BROKER, "--mqtt-cert", "cert.pem", "--mqtt-key", "key.pem"])
    secured = ssl.create_default_context(cafile="cert.pem").wrap_socket(connect(1883), server_hostname="broker")
    facts.note("MQTT over TLS", secured.version(), Session("secure", over=secured).greeting)
