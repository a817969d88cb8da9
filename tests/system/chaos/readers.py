"""Readers that resume. Each adds what it receives to a `Reading`, on a thread that lasts for one connection."""

import contextlib
import json
import socket
import threading
from subprocess import PIPE
from typing import IO

from pylab import checks, mqtt
from pylab.checks import Failed, beside, expect, until
from pylab.machines import Machine
from pylab.spaces import Space
from record import Arrival, Gap, Reading
from stage import ROOM, SUBJECT, Stage


class Cursor:
    """`warren sub --cursor`."""

    def __init__(self, stage: Stage, machine: Machine[Space], wants_late: bool) -> None:
        self.stage, self.machine = stage, machine
        self.file = machine.folder / f"cursor{'-late' * wants_late}"
        self.reading = Reading(machine.name, is_mqtt=False, wants_late=wants_late)
        stage.record.readings.append(self.reading)

    def attach(self) -> None:
        # With --control, it never becomes a node of its own.
        words = ["sub", f"{ROOM}/{SUBJECT}", "--json", "--control", "warren/control", "--cursor", self.file.name]
        words += ["--late"] * self.reading.wants_late
        self.process = self.machine.spawn(self.file.name, self.machine.warren, *words, stdout=PIPE)
        self.thread = beside(self.read, self.process.stdout)
        until(f"{self.reading} has a cursor", lambda: self.file.exists() and self.file.stat().st_size)

    def detach(self) -> None:
        self.process.terminate()
        join(self.thread, self.reading)
        self.process.wait()

    def read(self, output: IO[bytes]) -> None:
        stage, events = self.stage, self.reading.events
        with output:
            for event in map(json.loads, output):
                if event["event"] == "gap":
                    events.append(gap := Gap(stage.now(), stage.names.get(event.get("peerId")), event["count"]))
                    stage.note(self.reading, "gap", gap.author, gap.lines or "unknown", event.get("position"))
                else:
                    line, is_flagged = stage.line_of(event["text"]), bool(event.get("unordered"))
                    events.append(Arrival(stage.now(), line, is_flagged))
                    stage.note(self.reading, "late" if is_flagged else "line", line, event.get("position"))


class Session:
    """A persistent MQTT session with QoS 1."""

    def __init__(self, stage: Stage, machine: Machine[Space], wants_late: bool) -> None:
        self.stage, self.machine = stage, machine
        self.reading = Reading(machine.name, is_mqtt=True, wants_late=wants_late, is_alive=False)

    def attach(self) -> None:
        stream, is_resumed = until(f"{self.reading} connects", self.connect, pause=0.3)
        # A restored broker reports a session as new, and keeps its subscriptions and its queue.
        was_restored = any(run.is_restored for run in self.stage.record.runs[self.machine.name])
        expect(is_resumed or was_restored or not self.reading.is_alive, f"{self.reading} has lost its session")
        is_new, subscribed = not self.reading.is_alive, threading.Event()
        if is_new:
            self.reading = Reading(self.machine.name, is_mqtt=True, wants_late=self.reading.wants_late)
            self.socket.sendall(mqtt.packet(mqtt.SUBSCRIBE, b"\0\1", SUBJECT, b"\1"))
        self.socket.settimeout(None)
        self.thread = beside(self.read, stream, subscribed)
        if is_new:
            expect(subscribed.wait(checks.patience), f"{self.reading} gets no SUBACK")
            self.reading.began = self.stage.now()
            self.stage.record.readings.append(self.reading)
            self.stage.note(self.reading, "subscribed", f"{is_resumed=}")

    def detach(self) -> None:
        """Waits for the end of the connection, which the node's end causes."""
        join(self.thread, self.reading)

    def connect(self) -> tuple[IO[bytes], bool] | None:
        """The connection, and whether the server has the session. A node that has just started may not be ready."""
        with contextlib.suppress(ConnectionError, Failed):
            self.socket: socket.socket = self.machine.space.connect(mqtt.PORT)
            self.socket.sendall(mqtt.hello("collector", is_clean=False))
            is_resumed, refusal = mqtt.receive(stream := self.socket.makefile("rb"))[1]
            if not refusal:
                return stream, bool(is_resumed)
        return None

    def read(self, stream: IO[bytes], subscribed: threading.Event) -> None:
        stage, topic_bytes = self.stage, len(mqtt.string(SUBJECT))
        run = len(stage.record.runs[self.machine.name]) - 1
        # `receive` fails at the end of the connection.
        with self.socket, stream, contextlib.suppress(Failed):
            while True:
                first, body = mqtt.receive(stream)
                packet_id, payload = body[topic_bytes : topic_bytes + 2], body[topic_bytes + 2 :]
                if first & 0xF0 != mqtt.PUBLISH:
                    subscribed.set()
                # A node that is killed may leave half a packet.
                elif len(payload) == stage.story.line_bytes:
                    line = stage.line_of(payload.decode())
                    self.reading.events.append(Arrival(stage.now(), line, run=run))
                    stage.note(self.reading, "line", line)
                    if first & mqtt.QOS_1:
                        self.socket.sendall(mqtt.packet(mqtt.PUBACK, packet_id))


def join(thread: threading.Thread, reading: Reading) -> None:
    thread.join(checks.patience)
    expect(not thread.is_alive(), f"{reading} does not end")
