"""How soon a command passes between two homes after a disturbance, with warren and with two bridged mosquittos.

    publisher ─ broker ─ NAT ─── Internet, 50 ms ─╳─ NAT ─ broker ─ subscriber

Plain MQTT clients stand in for Home Assistant and zigbee2mqtt; ../house/check has the real ones in the same homes.
"""

import contextlib
import itertools
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from pylab import aims, mqtt
from pylab.checks import Failed, beside, expect, until
from pylab.homes import Home
from pylab.internet import Internet
from pylab.machines import PORT, Lab
from pylab.servers import Service, mosquitto

TOPIC = "lamp/set"
CUT_SECONDS = 120
# Connections are direct, and back-offs have started over.
SETTLE_SECONDS = 35
# A node that takes longer has waited for a timeout or a long back-off.
CEILING_SECONDS = 12


class Homes:
    def __init__(self, lab: Lab, broker: str) -> None:
        self.lab, self.wan, self.numbers, self.latest = lab, Internet(), itertools.count(1), 0
        kinds = ["forwarded" if broker == "mosquitto" else "port-restricted", "port-restricted"]
        self.homes = [Home(self.wan, kind, is_recorded=False) for kind in kinds]
        self.town = lab.machine(f"{broker}-town", self.homes[0].host)
        self.cabin = lab.machine(f"{broker}-cabin", self.homes[1].host)
        self.brokers = self.mosquittos() if broker == "mosquitto" else self.warrens()
        self.is_over = False
        lab.callback(setattr, self, "is_over", True)
        beside(self.subscribe)

    def mosquittos(self) -> list[Service]:
        bridge = ["connection town", f"address {self.homes[0].public}:{PORT}", "topic # both 1"]
        town = mosquitto(self.town, mqtt.PORT, "persistence true", f"listener {PORT}")
        return [town, mosquitto(self.cabin, mqtt.PORT, "persistence true", *bridge)]

    def warrens(self) -> list[Service]:
        warren, [(public, _)] = self.lab.warren, self.wan.servers(1)
        tcp, quic = f"/ip4/{public}/tcp/{PORT}", f"/ip4/{public}/udp/{PORT}/quic-v1"
        self.wan.backbone.ip(f"route replace default dev wan src {public}")
        server = self.lab.machine("relay", self.wan.backbone)
        server.spawn("relay", warren, "relay", "--no-stdin", "--external", tcp, "--external", quic)
        words = [warren, "run", "--no-stdin", "--bootstrap", tcp, *mqtt.broker("homes")]
        owner = Service(self.town, "broker", mqtt.PORT, *words)
        until("a reservation", lambda: "p2p-circuit" in (self.town.attempt(warren, "status", "--json") or ""), pause=1)
        invitation = self.town.run(warren, "invite", "--private", "homes").strip()
        return [owner, Service(self.cabin, "broker", mqtt.PORT, *words, "--room", invitation)]

    def subscribe(self) -> None:
        """Notes the number of each command, and connects again whenever its broker is gone."""
        while not self.is_over:
            with contextlib.suppress(OSError, Failed), self.cabin.space.connect(mqtt.PORT) as client:
                client.settimeout(None)
                client.sendall(mqtt.hello("lamp") + mqtt.packet(mqtt.SUBSCRIBE, b"\0\1", TOPIC, b"\0"))
                stream = client.makefile("rb")
                while True:
                    kind, body = mqtt.receive(stream)
                    if kind == mqtt.PUBLISH:
                        self.latest = int(body.removeprefix(mqtt.string(TOPIC)))
            time.sleep(0.1)

    def first_command(self) -> float:
        """The seconds until a command arrives that is given from now on."""
        began, first = time.monotonic(), next(self.numbers)

        def has_arrived() -> bool:
            mqtt.publish(self.town, TOPIC, b"%d" % next(self.numbers))
            return self.latest > first

        until("a command arrives", has_arrived, 120, 0.1)
        return time.monotonic() - began

    def cut(self) -> None:
        self.homes[1].gateway.drop("forward")
        time.sleep(CUT_SECONDS)
        self.homes[1].gateway.mend()

    def restart(self) -> None:
        """The first broker has restarted a moment before, so each knows outdated addresses of the other."""
        self.brokers[0].restart()
        self.first_command()
        time.sleep(12)
        self.brokers[1].restart()


def compare(lab: Lab, disturb: Callable[[Homes], None]) -> str:
    """The aim is to be no later than mosquitto."""

    def measure(broker: str) -> float:
        homes = Homes(lab, broker)
        homes.first_command()
        time.sleep(SETTLE_SECONDS)
        disturb(homes)
        return homes.first_command()

    ours, theirs = ThreadPoolExecutor().map(measure, ["warren", "mosquitto"])
    text = f"the first command after {ours:.1f} s; mosquitto {theirs:.1f} s"
    expect(aims.at_most("the first command", ours, " s", theirs, max(theirs, CEILING_SECONDS)), text)
    return text
