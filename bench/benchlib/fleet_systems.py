"""The systems that `fleet` compares. Each encrypts its link, and stores readings on the sensor during an outage."""

import json
from abc import ABC, abstractmethod
from collections.abc import Iterator
from pathlib import Path
from subprocess import PIPE
from typing import IO

from pylab import mqtt, servers
from pylab.checks import beside, expect
from pylab.homes import behind_nat
from pylab.leaves import Device, Hub, Line, Readings
from pylab.machines import PORT, Lab, Machine
from pylab.spaces import Host, Process, Router, Space

NATS_PORT = 4222
ETHERNET_HEADER_BYTES = 14
Site = Machine[Space]


class Home:
    """A host behind a NAT. The kernel routes, since the thread of `pylab.internet` cannot carry hundreds of homes."""

    def __init__(self, router: Router, kind: str) -> None:
        self.gateway = Host(router)
        self.host, self.public = behind_nat(self.gateway, kind).host(has_ipv6=False), self.gateway.address

    def wan_bytes(self) -> int:
        """IP bytes in both directions."""
        counters = self.gateway.call(Path("/proc/thread-self/net/dev").read_text).split("wan:")[1].split()
        return sum(int(counters[at]) - ETHERNET_HEADER_BYTES * int(counters[at + 1]) for at in (0, 8))


class Fleet(ABC):
    """A hub with a forwarded port, and sensors that have no uplink yet. `setting` is for each sensor's program."""

    may_double = False

    def __init__(self, lab: Lab, size: int, setting: str) -> None:
        self.title, self.setting, self.readings = lab.folder.name, setting, Readings()
        self.received: list[Line] = []
        self.homes = {f"s{number:03}": Home(lab.internet, "random") for number in range(size)}
        self.office = Home(lab.internet, "forwarded")
        self.start_hub(lab.machine("collector", self.office.host))
        for name, home in self.homes.items():
            home.gateway.drop("forward")
            self.start_sensor(lab.machine(name, home.host))

    @abstractmethod
    def start_hub(self, site: Site) -> None: ...

    @abstractmethod
    def start_sensor(self, site: Site) -> None: ...

    @abstractmethod
    def restart(self, name: str) -> None: ...

    @abstractmethod
    def process(self, name: str) -> Process: ...


class Warren(Fleet):
    def start_hub(self, site: Site) -> None:
        self.hub = Hub(site, self.office.public)
        self.received, self.leaves = self.hub.received, dict[str, Device]()

    def start_sensor(self, site: Site) -> None:
        leaf = self.leaves[site.name] = Device(site, "--sync", self.setting, "--room", self.hub.for_leaves)
        self.readings.add(site.name, leaf.send)

    def restart(self, name: str) -> None:
        self.leaves[name].stop()
        self.leaves[name].start()

    def process(self, name: str) -> Process:
        return self.leaves[name].node.process


class Brokers(Fleet):
    def start_hub(self, site: Site) -> None:
        self.services: dict[str, servers.Service] = {}
        request = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout ../key -out ../cert"
        site.run(*request.split(), "-subj", "/CN=hub", "-addext", f"subjectAltName=IP:{self.office.public}")

    def restart(self, name: str) -> None:
        self.services[name].restart()

    def process(self, name: str) -> Process:
        return self.services[name].program


class Mosquitto(Brokers):
    """Each sensor has a broker with persistence, whose bridge has a lasting session."""

    # QoS 1 promises no more.
    may_double = True

    def start_hub(self, site: Site) -> None:
        def read(output: IO[bytes]) -> None:
            for subject, text in map(bytes.split, output):
                self.received.append((subject.decode(), text.decode()))

        super().start_hub(site)
        servers.mosquitto(site, mqtt.PORT, servers.NO_LIMIT, f"listener {PORT}", "certfile ../cert", "keyfile ../key")
        beside(read, site.spawn("sub", *"mosquitto_sub -h 127.0.0.1 -v -q 1 -t +/temp".split(), stdout=PIPE).stdout)

    def start_sensor(self, site: Site) -> None:
        def send(line: Line) -> None:
            with site.space.connect(mqtt.PORT) as server, server.makefile("rb") as answers:
                publish = mqtt.packet(mqtt.PUBLISH | mqtt.QOS_1, line[0], b"\0\1", line[1].encode())
                for packet, answer in ((mqtt.hello("meter"), mqtt.CONNACK), (publish, mqtt.PUBACK)):
                    server.sendall(packet)
                    expect(mqtt.receive(answers)[0] == answer, f"mosquitto at {site.name} has refused {line}")

        store = servers.NO_LIMIT, "log_dest none", "persistence true", self.setting
        bridge = f"connection {site.name}", f"address {self.office.public}:{PORT}", "bridge_cafile ../cert"
        session = "cleansession false", f"topic {site.name}/# out 1"
        self.services[site.name] = servers.mosquitto(site, mqtt.PORT, *store, *bridge, *session)
        self.readings.add(site.name, send)


class Nats(Brokers):
    """Each sensor is a leaf node with a JetStream domain and a stream, which is a source of the hub's stream."""

    def start_hub(self, site: Site) -> None:
        super().start_hub(site)
        self.clients: dict[str, NatsClient] = {}
        self.serve(site, f'listen: "0.0.0.0:{PORT}", tls {{cert_file: "../cert", key_file: "../key"}}')
        sources = [{"name": name, "external": {"api": f"$JS.{name}.API"}} for name in self.homes]
        NatsClient(site).create("STREAM", "all", name="all", storage="file", sources=sources)
        client = NatsClient(site)
        config = {"deliver_subject": client.inbox, "ack_policy": "none"}
        client.create("CONSUMER", "all", stream_name="all", config=config)
        client.socket.settimeout(None)
        beside(self.received.extend, client.messages())

    def start_sensor(self, site: Site) -> None:
        self.serve(site, f'remotes [{{url: "tls://{self.office.public}:{PORT}", tls {{ca_file: "../cert"}}}}]')
        NatsClient(site).create("STREAM", site.name, name=site.name, storage="file", subjects=[f"{site.name}/temp"])
        # One lasting client, since each new subscription would cross the WAN.
        self.clients[site.name] = NatsClient(site)
        self.readings.add(site.name, lambda line: self.clients[site.name].request(*line))

    def restart(self, name: str) -> None:
        super().restart(name)
        self.clients[name] = NatsClient(self.clients[name].site)

    def serve(self, site: Site, leafnodes: str) -> None:
        store = f'jetstream {{store_dir: "store", domain: {site.name}}}'
        lines = "host: 127.0.0.1", f"server_name: {site.name}", store, f"leafnodes {{{leafnodes}}}", ""
        (site.folder / "conf").write_text("\n".join(lines))
        self.services[site.name] = servers.Service(site, "nats", NATS_PORT, "nats-server", "-c", "conf")


class NatsClient:
    def __init__(self, site: Site) -> None:
        self.site, self.socket, self.inbox = site, site.space.connect(NATS_PORT), f"inbox.{site.name}"
        self.lines = self.socket.makefile()
        self.socket.sendall(f'CONNECT {{"verbose":false}}\r\nSUB {self.inbox} 1\r\n'.encode())

    def create(self, kind: str, stream: str, **fields: object) -> None:
        self.request(f"$JS.API.{kind}.CREATE.{stream}", json.dumps(fields))

    def request(self, subject: str, text: str) -> None:
        self.socket.sendall(f"PUB {subject} {self.inbox} {len(text)}\r\n{text}\r\n".encode())
        answer = next(self.messages(), None)
        expect(answer and "error" not in json.loads(answer[1]), f"NATS at {self.site.name} has answered {answer}")

    def messages(self) -> Iterator[Line]:
        for line in self.lines:
            if line.startswith("PING"):
                self.socket.sendall(b"PONG\r\n")
            elif line.startswith("MSG"):
                yield line.split()[1], next(self.lines).strip()
