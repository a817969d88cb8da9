"""Converts between the node's JSON objects and the client's values and errors."""

import base64
import json
import re
from collections.abc import Iterable
from typing import Any

from .. import errors
from ..models import Device, Fault, Gap, Member, Message
from . import limits
from .redaction import shown

# A command, an answer or an event.
Json = dict[str, Any]

# The previous release. An older node would silently ignore fields that this client sends.
_OLDEST_NODE = (0, 7)

# `json.dumps` with options would create an encoder for each command.
_ENCODER = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False)

# For an error code: its class, and advice to add to the node's text.
_REFUSALS: dict[str, tuple[type[errors.RefusedError], str]] = {
    "bad_json": (errors.InvalidArgumentError, ""),
    "bad_value": (errors.InvalidArgumentError, ""),
    "too_long": (errors.PayloadTooLargeError, ""),
    "no_peers": (errors.NoReceiversError, "start a receiver, raise 'wait', or publish with queue=True"),
    "no_queue": (errors.NoQueueError, ""),
    "not_in_room": (errors.NotInRoomError, ""),
    "no_such_peer": (errors.ServiceUnavailableError, ""),
    "tunnel": (errors.ServiceUnavailableError, ""),
}


def encode(command: Json) -> bytes:
    """Return the line for a command. Fields that are `None` are left out."""
    fields = {name: value for name, value in command.items() if value is not None}
    return _ENCODER.encode(fields).encode() + b"\n"


def check_payload(data: object) -> None:
    if not isinstance(data, (bytes, bytearray, memoryview)):
        raise TypeError(f"a payload must be bytes, not {type(data).__name__}; use str(value).encode()")


def request_payload(data: bytes) -> bytes:
    """Check a request or a response, and return it as `bytes`, whose length is that on the wire."""
    if type(data) is not bytes:
        check_payload(data)
        data = bytes(data)
    if len(data) > limits.REQUEST_BYTES:
        text = f"a request or response has at most {limits.REQUEST_BYTES} bytes; publish larger data instead"
        raise errors.PayloadTooLargeError(text, "too_long")
    return data


def tag_list(tags: str | Iterable[str]) -> list[str]:
    """Return one tag or several as a list. The node validates their spelling."""
    words = [tags] if isinstance(tags, str) else list(tags)
    for word in words:
        if not isinstance(word, str):
            raise TypeError(f"a tag must be a string, not {type(word).__name__}")
    return words


def encode_payload(data: bytes) -> str:
    return base64.b64encode(data).decode()


def decode_payload(event: Json) -> bytes:
    if "bytes" in event:
        return base64.b64decode(event["bytes"])
    return str(event.get("text", "")).encode()


def is_answer(event: Json) -> bool:
    return event.get("event") in ("ok", "error") and "cmd" in event


def check(answer: Json) -> Json:
    """Return an `ok`, and raise the exception for an `error`."""
    if answer["event"] == "error":
        raise error_from(answer)
    return answer


class UnsentError(errors.NodeUnavailableError):
    """The node has stopped before it could send a message, so it is safe to publish the message again."""


def is_too_old(identity: Json) -> bool:
    """Return whether an answer to `whoami` states no version, or one before the previous release."""
    numbers = re.match(r"(\d+)\.(\d+)", identity.get("version", ""))
    return numbers is None or (int(numbers[1]), int(numbers[2])) < _OLDEST_NODE


def error_from(event: Json) -> errors.WarrenError:
    code: str = event["error"]
    text: str = event["message"]
    if code == "too_many_clients":
        return errors.TooManyClientsError(f"{text} (each client and each subscription counts; close unused ones)")
    if code == "ended":
        return (UnsentError if event.get("unsent") else errors.NodeUnavailableError)(f"{text}; start the node again")
    if event.get("opening"):
        return errors.RoomNotOpenError(text, code)
    error_class, advice = _REFUSALS.get(code, (errors.RefusedError, ""))
    return error_class(f"{text}; {advice}" if advice else text, code)


def message_from(event: Json, data: bytes) -> Message:
    return Message(
        room=event["room"],
        subject=event["subject"],
        data=data,
        sender=event["peerId"],
        nick=event.get("nick"),
        time=event["timeMs"] / 1000,
        id=event["messageId"],
        retained=event.get("retain", False),
        unordered=event.get("unordered", False),
        device=event.get("device"),
        taken=event["takenMs" if "takenMs" in event else "timeMs"] / 1000,
    )


def gap_from(event: Json) -> Gap:
    return Gap(event["room"], event.get("peerId"), None if event.get("unknown") else event["count"])


def member_from(entry: Json) -> Member:
    return Member(entry["peerId"], entry.get("nick"))


def members_from(answer: Json, room: str) -> list[Member]:
    """Return a room's online members from the answer to `rooms`."""
    for entry in answer["rooms"]:
        if entry["room"] == room:
            return [member_from(member) for member in entry["members"]]
    raise errors.NotInRoomError(f"the node is not in '{shown(room)}'; join it with 'warren join'", "not_in_room")


def device_from(entry: Json) -> Device:
    return Device(
        room=entry["room"],
        peer_id=entry["peerId"],
        name=entry["name"],
        role=entry["role"],
        local=entry.get("local", False),
        online=entry["online"],
        tags=tuple(entry.get("tags", ())),
        board=entry.get("board", False),
        busy=entry.get("busy", False),
        caller=entry.get("caller"),
        caller_id=entry.get("callerId"),
        held=entry.get("held", False),
        drained=entry.get("drained", False),
        version=entry.get("version"),
        backlog=entry.get("backlog"),
        faults=tuple(Fault(fault["kind"], fault.get("message", "")) for fault in entry.get("faults", ())),
    )
