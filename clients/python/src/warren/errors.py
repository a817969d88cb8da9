"""The errors that the client raises. All derive from `WarrenError`."""

import builtins

from .models import Gap


class WarrenError(Exception):
    """Base class of all errors of this package."""


class NodeUnavailableError(WarrenError):
    """The local node is not running, or has closed the connection."""


class TooManyClientsError(NodeUnavailableError):
    """The node has reached its limit of clients, or this process can open no further connection."""


class AccessDeniedError(WarrenError):
    """This user may not open the node's control socket."""


class ClosedError(WarrenError):
    """The client, subscription, watch or service has been closed."""


class TimeoutError(WarrenError, builtins.TimeoutError):
    """The time allowed for an operation has passed."""


class OutcomeUnknownError(WarrenError):
    """A message or request may or may not have arrived. Sending it again can create a duplicate."""


class PublishManyError(WarrenError):
    """Some messages of `publish_many` have failed. `results` has, for each message, its ID or its own error."""

    def __init__(self, results: list[str | Exception]) -> None:
        super().__init__(results)
        self.results = results

    def __str__(self) -> str:
        errors = [result for result in self.results if isinstance(result, Exception)]
        return f"{len(errors)} of {len(self.results)} messages have failed, see 'results'; the first: {errors[0]}"


class GapError(WarrenError):
    """The messages that `gap` describes are missing. A subscription continues with the next message."""

    def __init__(self, gap: Gap) -> None:
        super().__init__(gap)
        self.gap = gap

    def __str__(self) -> str:
        return f"{self.gap}; read on for later messages, or pass on_gap to subscribe()"


class ServiceError(WarrenError):
    """A service has answered a request with an error. A handler can raise it to choose the text.

    After a request, `sender` is the peer ID of the device that answered.
    """

    sender: str | None = None


class ExecutableNotFoundError(WarrenError):
    """The program `warren`, which `exec` needs, was not found or cannot be started."""


class JobError(WarrenError):
    """warren could not complete a job, whose program may have run. `stdout` and `stderr` are the outputs so far."""

    def __init__(self, message: str, stdout: bytes = b"", stderr: bytes = b"") -> None:
        super().__init__(message)
        self.stdout = stdout
        self.stderr = stderr


class JobTimeoutError(JobError, TimeoutError):
    """The board has killed a job's program, because it ran for longer than `timeout` or the board allows."""


class RefusedError(WarrenError):
    """An operation was refused, and had no effect. `code` is the error code of the JSON protocol."""

    def __init__(self, message: str, code: str = "bad_value") -> None:
        super().__init__(message)
        self.code = code


class InvalidArgumentError(RefusedError, ValueError):
    """A room, subject, pattern, cursor or other argument is invalid."""


class PayloadTooLargeError(RefusedError):
    """The payload exceeds the limit for a message or a request."""


class NoReceiversError(RefusedError):
    """No other member or local subscriber is there to receive the message."""


class NoQueueError(RefusedError):
    """The node cannot queue messages in the room."""


class NotInRoomError(RefusedError):
    """The node is not in the room."""


class RoomNotOpenError(RefusedError):
    """The node has joined the private room, but has not yet reached a member that lets it in."""


class ServiceUnavailableError(RefusedError):
    """The peer is unknown or unreachable, or does not offer the service to this node, or no device was free."""
