"""The nodes that stay, and what can be measured of them."""

import contextlib
import itertools
import json
import os
import queue
import re
import subprocess
import threading
from pathlib import Path
from typing import Any

from internet import Failed, expect
from network import Host
from programs import PATIENCE

Event = dict[str, Any]
PORT = 4001


class Node:
    """`warren run --json`, or `warren relay --json`. Several threads may ask it."""

    def __init__(self, host: Host, home: Path, words: list[str]) -> None:
        self.host, self.home, self.name = host, home, home.name
        self.answers: dict[int, queue.Queue[Event]] = {}
        self.numbers, self.lock = itertools.count(), threading.Lock()
        # How often it has shown each text.
        self.heard: dict[str, int] = {}
        home.mkdir(mode=0o700)
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(home), "XDG_RUNTIME_DIR": str(home)}
        with home.with_suffix(".log").open("w") as log:
            command = [*host.space.prefix, *words, "--json", "--nick", self.name, "--state-dir", str(home / "state")]
            pipes: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": log}
            self.process = subprocess.Popen(command, env=self.environment, text=True, **pipes)
        threading.Thread(target=self.read, daemon=True).start()
        try:
            self.peer: str = self.must("whoami")["peerId"]
        except (Failed, OSError):
            self.close()
            raise

    def read(self) -> None:
        for line in self.process.stdout or []:
            # A node that is killed may leave half a line.
            event: Event = json.loads(line) if line.endswith("\n") else {"event": "killed"}
            if "id" in event:
                self.answers.pop(event["id"]).put(event)
            elif event["event"] == "message":
                self.heard[event["text"]] = self.heard.get(event["text"], 0) + 1
        for answer in list(self.answers.values()):
            answer.put({"event": "error", "message": "it has ended"})

    def ask(self, cmd: str, **fields: object) -> Event:
        answer: queue.Queue[Event] = queue.Queue()
        with self.lock:
            number = next(self.numbers)
            self.answers[number] = answer
            print(json.dumps({"cmd": cmd, "id": number, **fields}), file=self.process.stdin, flush=True)
        try:
            return answer.get(timeout=PATIENCE)
        except queue.Empty:
            raise Failed(f"{self.name} does not answer {cmd}") from None

    def must(self, cmd: str, **fields: object) -> Event:
        answer = self.ask(cmd, **fields)
        expect(answer["event"] == "ok", f"{self.name} refuses {cmd}: {answer.get('message')}")
        return answer

    def address(self, is_quic: bool = True) -> str:
        return f"/ip4/{self.host.ip}/{f'udp/{PORT}/quic-v1' if is_quic else f'tcp/{PORT}'}/p2p/{self.peer}"

    def sample(self) -> dict[str, int]:
        """Sizes are in bytes. `resident` is anonymous memory: the heap with the allocator's waste, and stacks."""
        stats, proc, sizes = self.must("stats"), Path(f"/proc/{self.process.pid}"), []
        resident = re.findall(r"RssAnon:\s*(\d+)", (proc / "status").read_text())[0]
        for folder, _, names in os.walk(self.home / "state"):
            for name in names:
                with contextlib.suppress(FileNotFoundError):
                    sizes.append(Path(folder, name).lstat().st_size)
        return {
            "resident": int(resident) * 1024,
            "heap": stats["heapBytes"],
            "history": stats["heap"].pop("history"),
            **{f"heap_{name}": size for name, size in stats["heap"].items()},
            "descriptors": len(os.listdir(proc / "fd")),
            "files": len(sizes),
            "disk": sum(sizes),
        }

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        with contextlib.suppress(OSError):
            if self.process.stdin:
                self.process.stdin.close()
