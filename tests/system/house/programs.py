"""What runs in the two homes: a broker in each, Home Assistant in one, and zigbee2mqtt in the other."""

import contextlib
import json
import math
import os
import socket
import subprocess
import tempfile
import time
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple, TypeVar

from internet import Space, expect

T = TypeVar("T")

MQTT_PORT = 1883
# For what takes some seconds on an idle machine.
PATIENCE = 300


def until(what: str, look: Callable[[], T | None], seconds: float = PATIENCE, pause: float = 0.2) -> T:
    end = time.monotonic() + seconds
    while not (found := look()):
        expect(time.monotonic() < end, f"not within {seconds:.0f} s: {what}")
        time.sleep(pause)
    return found


@contextlib.contextmanager
def results_folder(parent: Path | None) -> Iterator[Path]:
    """A new folder, which stays if it has a parent."""
    if parent:
        parent.mkdir(parents=True, exist_ok=True)
        folder = tempfile.mkdtemp(prefix="", dir=parent.resolve())
        print(f"The logs are in {folder}.", flush=True)
        yield Path(folder)
    else:
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
            yield Path(folder)


class Machine(contextlib.ExitStack):
    """A namespace and a home directory. Its programs end with it."""

    def __init__(self, space: Space, folder: Path) -> None:
        super().__init__()
        self.space, self.folder = space, folder
        folder.mkdir(mode=0o700, parents=True)
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(folder), "XDG_RUNTIME_DIR": str(folder)}
        self.environment |= {"RUST_LOG": os.environ.get("RUST_LOG", "info"), "ZIGBEE2MQTT_DATA": str(folder / "zigbee")}

    def spawn(self, log: str, *words: str | Path) -> subprocess.Popen[bytes]:
        with (self.folder / f"{log}.log").open("ab") as output:
            pipes: dict[str, Any] = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": output}
            program = subprocess.Popen([*self.space.prefix, *words], env=self.environment, cwd=self.folder, **pipes)
        self.callback(program.wait)
        self.callback(program.kill)
        return program

    def run(self, *words: str | Path, data: bytes = b"") -> str | None:
        """The output of a program, unless it fails."""
        command = [*self.space.prefix, *words]
        with contextlib.suppress(subprocess.SubprocessError):
            limits: dict[str, Any] = {"timeout": 30, "check": True, "capture_output": True}
            return subprocess.run(command, env=self.environment, input=data, **limits).stdout.decode()
        return None

    def lines(self, log: str) -> list[str]:
        return (self.folder / f"{log}.log").read_text(errors="replace").splitlines()

    def publish(self, topic: str, payload: bytes, *options: str) -> bool:
        words = ["mosquitto_pub", "-h", "127.0.0.1", "-q", "1", "-t", topic, "-s", *options]
        return self.run(*words, data=payload) is not None

    def listens(self, port: int) -> bool:
        with self.space.call(socket.socket) as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0


class Service:
    """A program that listens at a port."""

    def __init__(self, machine: Machine, name: str, port: int, *words: str | Path) -> None:
        self.machine, self.name, self.port, self.words = machine, name, port, words
        self.start()

    def start(self) -> None:
        self.program = self.machine.spawn(self.name, *self.words)
        until(f"{self.name} listens", lambda: self.program.poll() is not None or self.machine.listens(self.port))
        expect(self.program.poll() is None, f"{self.name} has ended: {self.machine.lines(self.name)[-1:]}")

    def restart(self) -> None:
        self.program.terminate()
        until(f"{self.name} stops", lambda: self.program.poll() is not None)
        self.start()


class HomeAssistant:
    URL = "http://127.0.0.1:8123/"
    TOKEN_SECONDS = 600

    def __init__(self, machine: Machine, programs: Path) -> None:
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
        entry |= {"data": {"broker": "127.0.0.1", "port": MQTT_PORT, "protocol": "5"}}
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

    def __init__(self, machine: Machine, programs: Path, count: int) -> None:
        self.machine = machine
        devices = [record(2 + number, MODELS[number % len(MODELS)]) for number in range(count)]
        addresses = [device["ieeeAddr"] for device in devices]
        settings = {
            "version": 5,
            "mqtt": {"server": f"mqtt://127.0.0.1:{MQTT_PORT}"},
            "serial": {"adapter": "zstack", "port": "none"},
            "homeassistant": {"enabled": True},
            "ota": {"disable_automatic_update_check": True},
            "advanced": {"log_output": ["console"], "log_level": "warning"},
            "devices": {address: {"friendly_name": f"zigbee_{number}"} for number, address in enumerate(addresses)},
        }
        folder = Path(machine.environment["ZIGBEE2MQTT_DATA"])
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
