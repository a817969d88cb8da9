"""What a program can rely on, as pairs of a subject and a detail. A file has one line for each subject:

event member_left: event="member_left", nick=string, peerId=string, room=string
"""

import json
from collections.abc import Iterator
from pathlib import Path

from pylab.nodes import Json, Lines

Fact = tuple[str, str]

# Fields whose values programs compare with. Of all others, the type is the promise.
WORDS = {"cmd", "direction", "error", "event", "family", "filtering", "keyType", "kind", "mapping", "path", "ports"}
WORDS |= {"history", "mainline", "nickTaken", "private", "retain", "role", "state", "verdict"}


class Facts(set[Fact]):
    def note(self, subject: str, *details: object) -> None:
        self.update((subject, str(detail)) for detail in details)

    def fields(self, subject: str, value: Json, open_to_chance: str = "") -> Json:
        """Notes the fields of an object, without those that depend on the moment."""
        self.note(subject, *shape("", value, open_to_chance.split()))
        return value

    def event(self, lines: Lines, kind: str, /, open_to_chance: str = "", **fields: object) -> Json:
        return self.fields(f"event {kind}", lines.event(kind, **fields), open_to_chance)

    def answer(self, lines: Lines, cmd: str, /, case: str = "", open_to_chance: str = "", **fields: object) -> Json:
        subject = f"command {cmd}({' '.join(fields)}) {case}".rstrip()
        return self.fields(subject, lines.answer(cmd, **fields), open_to_chance)

    def __str__(self) -> str:
        subjects: dict[str, list[str]] = {}
        for subject, detail in sorted(self):
            subjects.setdefault(subject, []).append(detail)
        return "".join(f"{subject}: {', '.join(details)}\n" for subject, details in subjects.items())


def parse(text: str) -> Facts:
    lines = [line.partition(": ") for line in text.splitlines() if line and not line.startswith("#")]
    return Facts((subject, detail) for subject, _, details in lines for detail in details.split(", "))


def read(file: Path) -> Facts:
    return parse(file.read_text())


def shape(name: str, value: object, left_out: list[str]) -> Iterator[str]:
    if isinstance(value, dict):
        for key, inner in value.items():
            if key not in left_out:
                yield from shape(f"{name}.{key}" if name else key, inner, left_out)
    elif isinstance(value, list):
        yield f"{name}=list"
        for inner in value:
            yield from shape(f"{name}[]", inner, left_out)
    elif type(value) is int:
        yield f"{name}=number"
    elif name.rpartition(".")[2] in WORDS and "/" not in str(value) and " " not in str(value):
        yield f"{name}={json.dumps(value)}"
    else:
        yield f"{name}={ {str: 'string', bool: 'boolean', int: 'number', float: 'number'}.get(type(value), 'null') }"
