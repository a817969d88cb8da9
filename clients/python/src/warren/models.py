"""The values that the client returns."""

import subprocess
from dataclasses import dataclass
from typing import Any, Literal


@dataclass(frozen=True, slots=True)
class Message:
    """A published message.

    Attributes:
        room: The room, which is `den` for `den/kitchen/temp`.
        subject: The subject within the room, which is `kitchen/temp` for `den/kitchen/temp`.
        data: The payload.
        sender: The peer ID of the node that signed the message.
        nick: The sender's nickname, if known. Unlike the peer ID, it proves nothing.
        time: When the message was published, in seconds since 1970 by the sender's clock.
        id: The ID that `publish` returned to the sender.
        retained: Whether the message was published with `retain`.
        unordered: Whether the message is outside its sender's order, like a stored retained message or a late one.
        device: The name of the leaf that published the message through `sender`, if any.
        taken: When the message was first published. It differs from `time` only if a hub has passed the message on,
            which can be days after a leaf took the reading.
    """

    room: str
    subject: str
    data: bytes
    sender: str
    nick: str | None
    time: float
    id: str
    retained: bool
    unordered: bool
    device: str | None
    taken: float = 0.0


@dataclass(frozen=True, slots=True)
class Gap:
    """Messages that a subscription has missed. They need not have matched its pattern.

    Attributes:
        room: The room.
        sender: The peer ID of the node that published the messages, or `None` if that is no longer known.
        count: The number of messages, or `None` if it is unknown, as after a crash of the sender.
        reason: Why the payload could not be fetched, if the gap stands for a large message.
    """

    room: str
    sender: str | None
    count: int | None
    reason: str | None = None

    def __str__(self) -> str:
        count = "an unknown number of" if self.count is None else self.count
        text = f"missed {count} message(s) of {self.sender or 'unknown senders'} in '{self.room}'"
        return f"{text} ({self.reason})" if self.reason else text


@dataclass(frozen=True, slots=True)
class Request:
    """A request to a service, with its payload and the peer ID of the caller."""

    data: bytes
    sender: str


@dataclass(frozen=True, slots=True)
class Response:
    """The response to `request_any`, with its payload and the peer ID and name of the device that answered."""

    data: bytes
    sender: str
    name: str


@dataclass(frozen=True, slots=True)
class Member:
    """An online member of a room, with its nickname if that is known."""

    peer_id: str
    nick: str | None


@dataclass(frozen=True, slots=True)
class MemberChange:
    """A change in a room's online members.

    Attributes:
        kind: What has happened.
        member: The member, as it is after the change.
        reason: Why the member has left: `goodbye`, `failure`, `removed` or `displaced`. It is `None` for the other
            kinds, and if the client missed the event itself, as during a restart of the node.
    """

    kind: Literal["joined", "left", "renamed"]
    member: Member
    reason: str | None = None


@dataclass(frozen=True, slots=True)
class Fault:
    """An active fault of a device. `kind` is a word for programs, and `message` a text for people."""

    kind: str
    message: str


@dataclass(frozen=True, slots=True)
class Device:
    """A member or leaf of a room, as `warren devices` lists it.

    Attributes:
        room: The room. A device that is in several rooms has an entry for each.
        peer_id: The device's peer ID.
        name: A leaf's name. For a member, its name in the roster, or else its nickname or shortened peer ID.
        role: `owner`, `member`, `keeper` or `leaf`.
        local: Whether the device is the client's own node.
        online: Whether the device is online.
        tags: The tags that the device has announced, including a board's architectures.
        board: Whether the device runs the jobs of `exec`.
        busy: Whether the device is running a job, or is held.
        caller: The name of that job's caller or of the holder, if that is in this room.
        caller_id: The peer ID of that job's caller or of the holder, if that is in this room.
        held: Whether `warren hold` keeps the device for `caller`.
        drained: Whether the device accepts no new jobs, after `warren drain`.
        version: The device's version of warren, if known.
        backlog: How many messages waited at the device when it last reported, if known.
        faults: The active faults. A node knows only its own, and those of its leaves.
    """

    room: str
    peer_id: str
    name: str
    role: str
    local: bool
    online: bool
    tags: tuple[str, ...]
    board: bool
    busy: bool
    caller: str | None
    caller_id: str | None
    held: bool = False
    drained: bool = False
    version: str | None = None
    backlog: int | None = None
    faults: tuple[Fault, ...] = ()


class JobResult(subprocess.CompletedProcess[bytes]):
    """The exit code and the outputs of a job's program.

    Attributes:
        board: The name of the board that has run the program.
        board_id: The peer ID of that board.
        notices: The messages of warren, such as that it has waited for a board.
    """

    def __init__(
        self, args: Any, code: int, stdout: bytes, stderr: bytes, board: str, board_id: str, notices: tuple[str, ...]
    ) -> None:
        super().__init__(args, code, stdout, stderr)
        self.board = board
        self.board_id = board_id
        self.notices = notices
