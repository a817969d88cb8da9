"""A member of the room: a machine with a node and its readers. The steps of a story are its methods."""

import itertools
import re
import signal

from pylab import mqtt
from pylab.checks import Failed, expect
from pylab.machines import kill
from pylab.nodes import Json, Node
from readers import Cursor, Session
from record import Line, Run
from stage import ROOM, SUBJECT, Stage
from story import STORES, Role

METRICS_PORT = 9464


class Member:
    def __init__(self, stage: Stage, role: Role) -> None:
        self.stage, self.role, self.name, self.numbers = stage, role, role.name, itertools.count()
        self.machine = stage.lab.machine(role.name, stage.lan.host(has_ipv6=False))
        self.machine.callback(self.machine.space.close)
        self.runs = stage.record.runs.setdefault(role.name, [])
        self.cursors = [Cursor(stage, self.machine, wants_late) for wants_late in sorted({False, stage.has_late})]
        self.session = Session(stage, self.machine, role.has_mqtt_late and stage.has_late)
        # A node that is paused or has ended is not awake, and writes no lines.
        self.is_awake, self.wants_cursors, self.has_cursors = False, True, False

    def launch(self, *options: str) -> None:
        """Starts the node without its readers."""
        words = [*options, *STORES[self.role.store], *mqtt.broker(ROOM), "--metrics", f"127.0.0.1:{METRICS_PORT}"]
        words += ["--history", str(self.machine.state / "history")] * self.role.has_disk
        words += ["--mqtt-late"] * self.session.reading.wants_late
        words += [] if self.stage.story.is_private else ["--mqtt-public"]
        self.earlier_losses = self.logged_losses() if self.runs else 0
        self.runs.append(Run())
        self.node = Node.start(self.machine, *words, "--no-portmap", "--log-format", "timed", hear=self.hear)
        self.stage.names[self.node.id], self.is_awake = self.name, True

    def attach_readers(self) -> None:
        self.session.attach()
        self.attach_cursors()

    def send(self) -> None:
        if self.is_awake:
            line = self.next_line()
            self.node.insist("send", room=ROOM, subject=SUBJECT, text=self.stage.text_of(line), queue=True)
            self.stage.record.acknowledged.add(line)

    def publish(self, count: int) -> None:
        if self.is_awake:
            lines = [self.next_line() for _ in range(count)]
            data = "".join(f"{self.stage.text_of(line)}\n" for line in lines).encode()
            try:
                self.machine.run(self.machine.warren, "pub", "--queue", f"{ROOM}/{SUBJECT}", data=data)
            except Failed:
                # The input has overflowed a small history. Readers must still get each line, or a gap.
                is_overflow = "has dropped the first" in "".join(self.machine.lines("errors")[-1:])
                if not (is_overflow and self.role.store.startswith("small")):
                    raise
            self.stage.record.acknowledged.update(lines)

    def start(self) -> None:
        self.launch("--room", ROOM)
        self.attach_readers()

    def stop(self) -> None:
        expect(self.node.stop() == 0, f"{self.name} has not stopped cleanly; {self.node.last_words()}")
        self.on_end()

    def kill(self) -> None:
        """Kills the node just after it has acknowledged a line, which is then still on its way."""
        self.send()
        self.count_losses()
        kill(self.node.process)
        self.on_end()
        if not self.role.has_disk:
            self.runs[-1].is_uncounted, self.session.reading.is_alive = True, False

    def pause(self) -> None:
        self.node.process.send_signal(signal.SIGSTOP)
        self.is_awake = False

    def resume(self) -> None:
        self.node.process.send_signal(signal.SIGCONT)
        self.is_awake = True
        self.attach_cursors()

    def back_up(self) -> None:
        self.runs[-1].rolled_back_to = self.stage.now()
        self.machine.run(self.machine.warren, "backup", "backup")

    def restore(self) -> None:
        self.kill()
        self.runs[-1].is_uncounted = self.runs[-1].is_restored = True
        self.machine.run(self.machine.warren, "restore", "--replace", "backup")
        self.start()

    def cut(self, island: int) -> None:
        self.stage.lan.switch.ip(f"link set {self.machine.space.cable} master island{island}")

    def mend(self) -> None:
        self.stage.lan.switch.ip(f"link set {self.machine.space.cable} master lan")

    def close_cursors(self) -> None:
        self.wants_cursors = False
        self.detach_cursors()

    def open_cursors(self) -> None:
        self.wants_cursors = True
        self.attach_cursors()

    def sees_all(self) -> bool:
        return {self.node.id, *self.node.members(ROOM)} >= self.stage.names.keys()

    def history(self) -> set[Line]:
        lines: set[Line] = set()
        bound: Json = {}
        while page := self.node.ok("history", room=ROOM, subject=SUBJECT, limit=1000, **bound)["messages"]:
            lines.update(self.stage.line_of(message["text"]) for message in page)
            bound = {"before": page[0]["timeMs"]}
        return lines

    def count_losses(self) -> None:
        with self.machine.space.connect(METRICS_PORT) as server, server.makefile() as answer:
            server.sendall(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            counts = re.findall(r"^warren_mqtt_lost_messages_total\S* (\d+)", answer.read(), re.MULTILINE)
        self.runs[-1].mqtt_losses = sum(map(int, counts))

    def logged_losses(self) -> int:
        """The MQTT server's losses in all runs. The log lags behind the metric, but is complete after a clean stop."""
        return sum(map(int, re.findall(r"MQTT: (\d+) messages, the first", self.machine.log("node").read_text())))

    def on_end(self) -> None:
        run, self.is_awake = self.runs[-1], False
        run.ended, run.mqtt_losses = self.stage.now(), max(run.mqtt_losses, self.logged_losses() - self.earlier_losses)
        self.session.detach()
        self.detach_cursors()

    def attach_cursors(self) -> None:
        if self.is_awake and self.wants_cursors and not self.has_cursors:
            self.has_cursors = True
            for cursor in self.cursors:
                cursor.attach()

    def detach_cursors(self) -> None:
        self.has_cursors = False
        for cursor in self.cursors:
            cursor.detach()

    def next_line(self) -> Line:
        line = Line(self.name, next(self.numbers), len(self.runs) - 1, self.stage.now())
        self.stage.record.lines[str(line)] = line
        self.stage.note(self.name, "writes", line, "in run", line.run)
        return line

    def hear(self, event: Json) -> None:
        """Notes the node's own view, which helps to explain a finding."""
        who, kind = f"{self.name}/node", event["event"]
        if kind == "data" and event["subject"] == SUBJECT:
            self.stage.note(who, "earlier" if "history" in event else "line", self.stage.line_of(event["text"]))
        elif kind in ("gap", "peer_connected", "peer_disconnected"):
            self.stage.note(who, kind, self.stage.names.get(event.get("peerId", "")), event.get("count", ""))
