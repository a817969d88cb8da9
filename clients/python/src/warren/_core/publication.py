"""A message on its way to the node, and its result."""

import copy
from collections.abc import Callable
from typing import NamedTuple

from ..errors import OutcomeUnknownError, PayloadTooLargeError
from . import limits, protocol, subjects
from .protocol import Json
from .timing import Deadline


class Options(NamedTuple):
    """The keyword arguments of `publish`."""

    retain: bool
    queue: bool
    confirm: bool
    wait: float


class Lane(NamedTuple):
    """All that decides whether a message finds a receiver. No message overtakes an earlier one of its lane."""

    room: str
    retain: bool
    queue: bool
    # The part of the subject that selects leaves, if any.
    leaves: str


class Publication:
    """One message of a call. `result` becomes its ID or its error, and the first result is final."""

    def __init__(self, path: str, data: bytes, options: Options) -> None:
        room, subject = subjects.split_subject(path)
        protocol.check_payload(data)
        # The caller may change a `bytearray` while the message waits.
        self.data = bytes(data)
        if len(self.data) > limits.PAYLOAD_BYTES:
            text = f"a message has at most {limits.PAYLOAD_BYTES} bytes; split it, or use 'warren send-file'"
            raise PayloadTooLargeError(text, "too_long")
        self.lane = Lane(room, options.retain, options.queue, subjects.leaves_of(subject))
        self.wants_confirmation = options.confirm
        self.deadline = Deadline(options.wait, "the node")
        self.is_large = len(self.data) > limits.SMALL_PAYLOAD_BYTES
        # With `impatient`, the node refuses at once if it has no receiver, so that waiting blocks no other lane.
        command: Json = {"room": room, "subject": subject, "retain": options.retain, "queue": options.queue}
        command["impatient"] = True
        if self.is_large:
            command |= {"cmd": "send_large", "size": len(self.data)}
        else:
            command |= {"cmd": "send", "bytes": protocol.encode_payload(self.data)}
        # The command that sends the message, or begins its upload.
        self.line = protocol.encode(command)
        # True from just before the node can get the message until it has refused the message.
        self.may_be_sent = False
        self.result: str | Exception | None = None
        self.on_result: Callable[[], None] = lambda: None

    def finish(self, result: str | Exception) -> None:
        if self.result is None:
            self.result = result
            self.on_result()

    def fail(self, error: Exception) -> None:
        """End with an error that may concern several messages, or with `OutcomeUnknownError` if this may be sent."""
        own_error: Exception
        if self.may_be_sent:
            own_error = OutcomeUnknownError(
                f"the message may or may not have arrived ({error}); publish it again only if a duplicate does no harm"
            )
            own_error.__cause__ = error
        else:
            # Raising one exception in many tasks would mix their tracebacks.
            own_error = copy.copy(error)
            own_error.__cause__ = error.__cause__
        self.finish(own_error)
