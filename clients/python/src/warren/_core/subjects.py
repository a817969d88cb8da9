"""Subjects and patterns, which are written with their room as in `den/kitchen/temp`."""

from ..errors import InvalidArgumentError
from .node import log
from .redaction import shown


def split_subject(path: str) -> tuple[str, str]:
    """Return the room and the subject. The node validates both."""
    room, _, subject = path.partition("/")
    if not room or not subject:
        raise InvalidArgumentError(f"'{shown(path)}' is not ROOM/SUBJECT; write it like 'den/kitchen/temp'")
    return room, subject


def leaves_of(subject: str) -> str:
    """Return the part of a subject by which a hub selects leaves: `all`, `to/NAME`, or nothing."""
    first, _, rest = subject.partition("/")
    if first == "to":
        return f"to/{rest.partition('/')[0]}"
    return first if first == "all" else ""


def split_pattern(path: str) -> tuple[str, str]:
    """Return the room and the validated pattern."""
    room, _, pattern = path.partition("/")
    if room in ("+", "#", "*"):
        raise InvalidArgumentError(f"'{shown(path)}' has a wildcard in place of the room; write it like 'den/+/temp'")
    if not room or not pattern:
        example = f"{shown(room) or 'den'}/#"
        raise InvalidArgumentError(f"'{shown(path)}' is not ROOM/PATTERN; '{example}' selects all subjects of a room")
    levels = pattern.split("/")
    if "*" in levels:
        log.warning("'*' in '%s' is no wildcard; use '+' for one level, and '#' for all remaining levels", shown(path))
    if levels[-1] == "#":
        levels.pop()
    if any(level != "+" and ("+" in level or "#" in level) for level in levels):
        text = f"'{shown(path)}' is invalid; use '+' only as a whole level, and '#' only as the last"
        raise InvalidArgumentError(text)
    return room, pattern
