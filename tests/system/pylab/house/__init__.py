"""Real Home Assistant, and real zigbee2mqtt with a simulated radio. Each uses the broker of its machine."""

import contextlib
import json
import math
import os
import subprocess
import time
import urllib.parse
import urllib.request
from pathlib import Path
from typing import Any, NamedTuple

from pylab import mqtt
from pylab.checks import expect, until
from pylab.machines import Machine
from pylab.servers import Service
from pylab.spaces import Network

LAMP = "light.zigbee_0"


def installed() -> Path:
    """The folder with both programs."""
    return Path(subprocess.check_output([Path(__file__).with_name("install")], text=True).strip())


class HomeAssistant:
    URL = "http://127.0.0.1:8123/"
    TOKEN_SECONDS = 600

    def __init__(self, machine: Machine[Network], programs: Path) -> None:
        self.machine, self.token, self.renewal = machine, "", math.inf
        folder = machine.folder / "hass"
        (folder / ".storage").mkdir(parents=True)
        (folder / "configuration.yaml").write_text("api:\n")
        (folder / ".storage/core.config_entries").write_text(json.dumps(self.entries()))
        self.service = Service(machine, "hass", 8123, programs / "ha/bin/hass", "--config", folder, "--skip-pip")
        user = {"client_id": self.URL, "name": "ada", "username": "ada", "password": "lab", "language": "en"}
        code = until("Home Assistant takes a user", lambda: self.ask("api/onboarding/users", user))["auth_code"]
        form = urllib.parse.urlencode({"client_id": self.URL, "grant_type": "authorization_code", "code": code})
        self.refresh_token = self.log_in(form)["refresh_token"]
        self.wait()

    def log_in(self, form: str) -> Any:
        """The token that it gets expires after half an hour."""
        self.renewal = time.monotonic() + self.TOKEN_SECONDS
        grant = json.loads(until("a token", lambda: self.fetch("auth/token", form.encode())))
        self.token = grant["access_token"]
        return grant

    @staticmethod
    def entries() -> dict[str, Any]:
        """What the dialogue of the MQTT integration stores, with its defaults."""
        entry: dict[str, Any] = {"entry_id": "lab", "domain": "mqtt", "title": "lab", "source": "user"}
        entry |= {"version": 2, "minor_version": 1, "options": {}, "discovery_keys": {}, "subentries": []}
        entry |= {"data": {"broker": "127.0.0.1", "port": mqtt.PORT, "protocol": "5"}}
        entry |= dict.fromkeys(["unique_id", "disabled_by"])
        entry |= dict.fromkeys(["pref_disable_new_entities", "pref_disable_polling"], False)
        entry |= dict.fromkeys(["created_at", "modified_at"], "1970-01-01T00:00:00+00:00")
        return {"key": "core.config_entries", "version": 1, "minor_version": 5, "data": {"entries": [entry]}}

    def fetch(self, path: str, body: bytes | None = None) -> bytes | None:
        if time.monotonic() > self.renewal:
            form = {"client_id": self.URL, "grant_type": "refresh_token", "refresh_token": self.refresh_token}
            self.log_in(urllib.parse.urlencode(form))
        headers = {"Authorization": f"Bearer {self.token}"} if self.token else {}
        request = urllib.request.Request(self.URL + path, body, headers)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with contextlib.suppress(OSError), self.machine.space.call(lambda: opener.open(request, timeout=30)) as answer:
            return answer.read()
        return None

    def ask(self, path: str, body: object = None) -> Any:
        return json.loads(self.fetch(path, None if body is None else json.dumps(body).encode()) or "null")

    def wait(self) -> None:
        until("Home Assistant runs", lambda: (self.ask("api/config") or {}).get("state") == "RUNNING", pause=1)

    def restart(self) -> None:
        self.service.restart()
        self.wait()

    def states(self) -> dict[str, str]:
        """Of zigbee2mqtt's entities."""
        states = {entity["entity_id"]: entity["state"] for entity in self.ask("api/states") or []}
        return {name: state for name, state in states.items() if ".zigbee" in name}

    def state(self, entity: str) -> str | None:
        return (self.ask(f"api/states/{entity}") or {}).get("state")

    def switch(self, state: str) -> bool:
        """A lamp's state changes only when zigbee2mqtt says so."""
        self.ask(f"api/services/light/turn_{state}", {"entity_id": LAMP})
        return self.state(LAMP) == state

    def has_all_of(self, zigbee: "Zigbee") -> bool:
        return 0 < zigbee.entities() == sum(state != "unavailable" for state in self.states().values())

    def add_camera(self, machine: Machine[Network], seconds: float | None = None) -> None:
        """Announces a camera at the broker of that machine."""
        topic, camera = "homeassistant/image/door/config", json.dumps({"name": "door", "image_topic": "camera/door"})
        until("the broker takes the camera", lambda: mqtt.publish(machine, topic, camera.encode(), "-r"), seconds, 1)
        until("the camera is known", lambda: self.state("image.door"), seconds, 1)

    def show_snapshot(self, machine: Machine[Network], size: int, seconds: float | None = None) -> None:
        picture = b"\xff\xd8\xff" + os.urandom(size)
        expect(mqtt.publish(machine, "camera/door", picture, "-r"), "the broker refuses a snapshot")
        until("the snapshot is shown", lambda: self.fetch("api/image_proxy/image.door") == picture, seconds, 0.2)


class Model(NamedTuple):
    name: str
    maker: str
    has_mains: bool
    # Beside those for basic facts and for identifying.
    clusters: list[int]
    endpoint: int = 1


POWER, ON_OFF, LEVEL, THERMOSTAT, COLOUR, LIGHT, WARMTH, DAMP, MOTION = 1, 6, 8, 513, 768, 1024, 1026, 1029, 1030
METERS = [1794, 2820]

# A house has them in turn. The checks switch the first two.
MODELS = [
    Model("LCA001", "Signify Netherlands B.V.", True, [ON_OFF, LEVEL, COLOUR], 11),
    Model("LWB010", "Philips", True, [ON_OFF, LEVEL], 11),
    Model("TRADFRI bulb E27 WS opal 980lm", "IKEA of Sweden", True, [ON_OFF, LEVEL, COLOUR]),
    Model("TS011F", "_TZ3000_okaz9tjs", True, [ON_OFF, *METERS]),
    Model("TRADFRI on/off switch", "IKEA of Sweden", False, [POWER]),
    Model("SML001", "Philips", False, [POWER, LIGHT, WARMTH, MOTION], 2),
    Model("TRVZB", "SONOFF", False, [POWER, ON_OFF, THERMOSTAT]),
    Model("SNZB-02D", "SONOFF", False, [POWER, WARMTH, DAMP]),
    Model("lumi.weather", "LUMI", False, [POWER, WARMTH, DAMP]),
    Model("lumi.sensor_magnet.aq2", "LUMI", False, [ON_OFF]),
]


def record(number: int, model: Model) -> dict[str, Any]:
    """A line of zigbee-herdsman's database. Number 1 is the coordinator."""
    endpoint = {"epId": model.endpoint, "profId": 260, "devId": 0, "clusters": {}}
    endpoint |= {"inClusterList": [0, 3, *model.clusters], "outClusterList": []}
    return {
        "id": number,
        "type": "Coordinator" if number == 1 else "Router" if model.has_mains else "EndDevice",
        "ieeeAddr": f"0x{number:016x}",
        "nwkAddr": number - 1,
        "manufId": 0,
        "manufName": model.maker,
        "modelId": model.name,
        "powerSource": "Mains (single phase)" if model.has_mains else "Battery",
        "interviewState": "SUCCESSFUL",
        "endpoints": {model.endpoint: endpoint},
    }


class Zigbee:
    """zigbee2mqtt, whose devices are called zigbee_0, zigbee_1 and so on."""

    def __init__(self, machine: Machine[Network], programs: Path, count: int) -> None:
        self.machine = machine
        devices = [record(2 + number, MODELS[number % len(MODELS)]) for number in range(count)]
        addresses = [device["ieeeAddr"] for device in devices]
        settings = {
            "version": 5,
            "mqtt": {"server": f"mqtt://127.0.0.1:{mqtt.PORT}"},
            "serial": {"adapter": "zstack", "port": "none"},
            "homeassistant": {"enabled": True},
            "ota": {"disable_automatic_update_check": True},
            "advanced": {"log_output": ["console"], "log_level": "warning"},
            "devices": {address: {"friendly_name": f"zigbee_{number}"} for number, address in enumerate(addresses)},
        }
        folder = machine.folder / "zigbee"
        machine.environment["ZIGBEE2MQTT_DATA"] = str(folder)
        folder.mkdir()
        (folder / "configuration.yaml").write_text(json.dumps(settings))
        (folder / "database.db").write_text("\n".join(map(json.dumps, [record(1, Model("", "", True, [])), *devices])))
        known = [{"state": "OFF"} if device["type"] == "Router" else {"battery": 80} for device in devices]
        (folder / "state.json").write_text(json.dumps(dict(zip(addresses, known, strict=True))))
        radio = Path(__file__).resolve().with_name("radio.mjs")
        program = machine.spawn("zigbee", programs / "py/bin/node", radio, programs)
        until("zigbee2mqtt runs", lambda: program.poll() is not None or "running" in machine.lines("zigbee"))
        expect(program.poll() is None, f"zigbee2mqtt has ended: {machine.lines('zigbee')[-3:]}")

    def entities(self) -> int:
        return len({line for line in self.machine.lines("zigbee") if line.startswith("entity ")})

    def switched(self) -> int:
        return self.machine.lines("zigbee").count("switched")
