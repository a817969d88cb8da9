"""The blocking API. A client can be shared between threads, and used in signal handlers and after a fork."""

import inspect
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Generic, TypeVar

from ._core import client, job, limits, members, publisher, requests, service, subscription
from ._core.job import StrPath
from ._core.publication import Options
from ._core.runtime import BlockingRuntime, run_blocking
from .errors import ClosedError
from .models import Device, Gap, JobResult, Member, MemberChange, Message, Request, Response

_Argument = TypeVar("_Argument")
_Item = TypeVar("_Item")
_Result = TypeVar("_Result")
_Self = TypeVar("_Self")


def connect(control: StrPath | None = None, *, private_only: bool = False, executable: StrPath = "warren") -> "Client":
    """Connect to the node that runs on this machine.

    Args:
        control: The path of the node's control socket. The default is `$WARREN_CONTROL`, or else the first of the
            usual places at which a node answers.
        private_only: Refuse to publish or subscribe in a public room, as a mistyped name would otherwise do.
        executable: The program `warren`, which only `Client.exec` needs. A name without a slash is looked up in `PATH`.

    Raises:
        NodeUnavailableError: No node is running, or it has too many clients even for a short command.
        AccessDeniedError: The node belongs to another user.
        RefusedError: The node runs a release that is too old for this client.
    """
    return Client(run_blocking(client.Client.connect(BlockingRuntime(), control, private_only, executable)))


class _Closable:
    """A context manager that calls `close` at the end of the block."""

    def close(self) -> None:
        raise NotImplementedError

    def __enter__(self: _Self) -> _Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


class _Reader(_Closable, Generic[_Item]):
    """An iterator over the results of `_next`, which ends when it is closed."""

    def _next(self) -> _Item:
        raise NotImplementedError

    def __iter__(self: _Self) -> _Self:
        return self

    def __next__(self) -> _Item:
        try:
            return self._next()
        except ClosedError:
            raise StopIteration from None


class Client(_Closable):
    """A client of the local node, created by `connect`. It reconnects by itself after a restart of the node."""

    def __init__(self, core: client.Client) -> None:
        self._core = core
        self._publisher = publisher.Publisher(publisher.ThreadSender(core.commands, core.node.runtime))

    @property
    def peer_id(self) -> str:
        """The peer ID that the node had when the client connected."""
        return self._core.peer_id

    def publish(
        self,
        subject: str,
        data: bytes = b"",
        *,
        retain: bool = False,
        queue: bool = False,
        confirm: bool = False,
        wait: float = limits.PUBLISH_WAIT,
    ) -> str:
        """Publish a message, and return its ID once the node has accepted it.

        Args:
            subject: The room and the subject, as in `den/kitchen/temp`.
            data: The payload, of up to 16 MiB.
            retain: Keep the message as the subject's current value. An empty payload deletes that value.
            queue: Do not wait for a receiver. Members fetch the message from the node's history later.
            confirm: Also wait until the node's neighbours have the message. This is implied in a room that the
                node has not joined, since the node keeps no copy there.
            wait: How many seconds to wait for a receiver, and for a node that is restarting.

        Raises:
            RefusedError: Nothing was sent. `NoReceiversError` is the usual case.
            NodeUnavailableError: Nothing was sent.
            OutcomeUnknownError: The message may have been sent. The client never repeats it.
        """
        return run_blocking(self._publisher.publish(subject, data, Options(retain, queue, confirm, wait)))

    def publish_many(
        self,
        messages: Iterable[tuple[str, bytes]],
        *,
        retain: bool = False,
        queue: bool = False,
        confirm: bool = False,
        wait: float = limits.PUBLISH_WAIT,
    ) -> list[str]:
        """Publish pairs of a subject and a payload, and return their IDs. The options are those of `publish`.

        The messages share signatures and syncs, so this is much faster than one call for each. Those of a room are
        sent in order, except that a message which waits for a receiver holds up only those for the same receivers.

        Raises:
            PublishManyError: Some messages have failed, and the others were sent. Its `results` has each message's
                ID, or the error that `publish` would have raised.
            InvalidArgumentError, PayloadTooLargeError: Nothing was sent, because a subject has no room, or a payload
                exceeds 16 MiB.
        """
        return run_blocking(self._publisher.publish_many(messages, Options(retain, queue, confirm, wait)))

    def subscribe(
        self,
        pattern: str,
        callback: Callable[[Message], object] | None = None,
        *,
        cursor: str | None = None,
        since: float | None = None,
        retained: bool = False,
        late: bool = False,
        on_gap: Callable[[Gap], object] | None = None,
    ) -> "Subscription":
        """Subscribe to messages. Each sender's messages arrive once and in order, and losses are reported.

        Args:
            pattern: The room and a pattern, as in `den/+/temp`. `+` matches one level, and `#` all remaining ones.
            callback: Called with each message, on the subscription's own thread. Its exceptions are logged.
                Without a callback, iterate over the subscription or call `next_msg`.
            cursor: Resume after this `Subscription.cursor`. It overrides `since` and `retained`, but retained
                messages that the earlier subscription had yet to read still come.
            since: Begin with the stored messages from this time on, in seconds since 1970.
            retained: Begin with the retained messages.
            late: Also deliver the messages of a gap if they arrive later.
            on_gap: Called with each gap. Without it, reading raises `GapError`; with a `callback`, gaps are logged.
        """
        core = subscription.Subscription(
            self._core.node,
            pattern,
            cursor=cursor,
            since=since,
            retained=retained,
            late=late,
            callback=_as_coroutine_function(callback) if callback else None,
            on_gap=_as_coroutine_function(on_gap) if on_gap else None,
        )
        return Subscription(run_blocking(self._core.start(core)))

    def retained(self, pattern: str) -> list[Message]:
        """Return the retained messages that the node has for a pattern such as `den/#`, sorted by subject.

        Raises:
            GapError: The node has dropped some of the room's. A subscription continues after such a gap.
        """
        return run_blocking(self._core.retained(pattern))

    def request(
        self, peer: str, service: str, data: bytes = b"", *, timeout: float | None = limits.REQUEST_TIMEOUT
    ) -> bytes:
        """Send up to 1 MiB to a service of a node, and return the response, like `warren ask`.

        Args:
            peer: The name or peer ID of that node, which can be the local one.
            service: The name that was given to `serve` or `warren serve` there.
            data: The request.
            timeout: How many seconds the whole exchange may take.

        Raises:
            ServiceUnavailableError: The request was not sent.
            ServiceError: The service has answered with an error.
            OutcomeUnknownError, TimeoutError: The service may have handled the request.
        """
        return run_blocking(self._core.requester.send(requests.at_peer(peer, service), data, timeout))[0]

    def request_any(
        self,
        service: str,
        data: bytes = b"",
        *,
        tags: str | Iterable[str] = (),
        room: str | None = None,
        timeout: float | None = limits.REQUEST_TIMEOUT,
    ) -> Response:
        """Send up to 1 MiB to one free device that offers a service, like `warren ask --any`.

        The local node is a candidate too. While all such devices are busy or none is there, the request waits. It is
        never sent twice, even if the device fails.

        Args:
            service: The name that was given to `serve` or `warren serve` on the devices.
            data: The request.
            tags: The tags that the device must all have.
            room: The private room whose members to ask. The default is the node's fleet, or its only private room.
            timeout: How many seconds the search and the exchange may take together.

        Raises:
            ServiceUnavailableError: The request was not sent, because no device fits or none was free in time.
            ServiceError: The service has answered with an error.
            OutcomeUnknownError, TimeoutError: The service may have handled the request.
        """
        target = requests.at_any_device(service, tags, room)
        return Response(*run_blocking(self._core.requester.send(target, data, timeout)))

    def serve(
        self,
        name: str,
        handler: Callable[[Request], bytes],
        *,
        allow: str | Iterable[str],
        jobs: int = limits.SERVICE_JOBS,
    ) -> "Service":
        """Answer requests in the background, like `warren serve`. Several processes can serve one name.

        Args:
            name: The name of the service.
            handler: Returns the response to a request. If it raises `ServiceError`, the caller gets that text. Any
                other exception is logged, and the caller learns only its type.
            allow: Who may call: peer IDs, names of contacts or devices, or `room NAME` for a private room's members.
            jobs: How many requests are handled at once, each on its own thread.
        """
        core = service.Service(self._core.node, self._core.commands, name, _as_coroutine_function(handler), allow, jobs)
        return Service(run_blocking(self._core.start(core)))

    def exec(
        self,
        args: StrPath | Sequence[StrPath],
        *,
        input: bytes = b"",
        on: str | None = None,
        tags: str | Iterable[str] = (),
        exclude: str | Iterable[str] = (),
        room: str | None = None,
        project: bool = False,
        send: StrPath | Iterable[StrPath] = (),
        fetch: StrPath | Iterable[StrPath] = (),
        env: Mapping[str, str] | None = None,
        timeout: float | None = None,
        wait: float | None = None,
    ) -> JobResult:
        """Run a program of this machine on a free board with `warren exec`, and return its exit code and outputs.

        The program runs at most once, and its failure raises nothing. If signal N ends it, the exit code is 128 + N.
        The result also names the board. `KeyboardInterrupt` and `close` end the job.

        Args:
            args: The path of the program or script, and its arguments.
            input: The program's standard input.
            on: The name or peer ID of the board to use.
            tags: The tags that the board must all have.
            exclude: The names or peer IDs of boards not to use.
            room: The private room of the boards. The default is the node's fleet, or its only private room.
            project: Whether to send the files that git tracks in the repository of the current directory, too.
            send: Files and folders to copy into the program's working directory.
            fetch: Files to copy from there into the current directory afterwards. A folder ends with a slash, and
                must be a string, because `pathlib` drops that slash.
            env: Further variables for the program. Other users of this machine can see them in the list of processes.
            timeout: How many seconds the program may run. Above a day, only the board's limit applies.
            wait: How many seconds to wait for a board that is busy, drained or offline. Without it, the call waits
                only for busy boards, but without a limit.

        Raises:
            JobTimeoutError: The program was killed after `timeout` or the board's limit. This is warren's exit
                code 124.
            JobError: No board fits, `wait` has passed, the node or the board was lost, or a file is missing. This is
                warren's exit code 125. A job whose outputs exceed 64 MiB is also ended with this error.
            InvalidArgumentError, ExecutableNotFoundError: The program has not run.
        """
        options = job.options(
            on=on,
            tags=tags,
            exclude=exclude,
            room=room,
            project=project,
            send=send,
            fetch=fetch,
            env=env,
            timeout=timeout,
            wait=wait,
        )
        return run_blocking(self._core.exec(args, input, options))

    def members(self, room: str) -> list[Member]:
        """Return the other members of a room that are online."""
        return run_blocking(self._core.members(room))

    def watch_members(self, room: str) -> "MemberWatch":
        """Watch members come and go. The watch begins with a change `joined` for each member that is online."""
        return MemberWatch(run_blocking(self._core.start(members.MemberWatch(self._core.node, room))))

    def devices(self, room: str | None = None) -> list[Device]:
        """Return the devices of a room or of all rooms, including this node and those that are offline."""
        return run_blocking(self._core.devices(room))

    def close(self) -> None:
        """Close the client with its subscriptions, watches, services and jobs, and wait for running callbacks."""
        run_blocking(self._core.close())


class Subscription(_Reader[Message]):
    """An iterator over messages, which ends when it is closed. Created by `Client.subscribe`.

    Without a callback, the subscription works only while it is being read: its backlog stays in the node's history,
    and after a restart of the node it reconnects at the next read.
    """

    def __init__(self, core: subscription.Subscription) -> None:
        self._core = core

    @property
    def cursor(self) -> str:
        """The point after the latest message or gap that was delivered. Pass it to `subscribe` to resume there."""
        return self._core.cursor

    def next_msg(self, timeout: float | None = None) -> Message:
        """Return the next message. The subscription remains usable after `TimeoutError` and `GapError`."""
        return run_blocking(self._core.next_message(timeout))

    def wait(self) -> None:
        """Wait until a subscription with a callback is closed. Raise the error that has ended it, if any."""
        run_blocking(self._core.wait())

    def close(self) -> None:
        """Unsubscribe, and wait for a running callback. A reader in another thread gets `ClosedError`."""
        run_blocking(self._core.close())

    def _next(self) -> Message:
        return self.next_msg()


class MemberWatch(_Reader[MemberChange]):
    """An iterator over the changes of a room's members. Created by `Client.watch_members`."""

    def __init__(self, core: members.MemberWatch) -> None:
        self._core = core

    def next_change(self, timeout: float | None = None) -> MemberChange:
        """Return the next change. A reader that has fallen behind gets only the net effect of what it has missed."""
        return run_blocking(self._core.next_change(timeout))

    def close(self) -> None:
        """Stop watching."""
        run_blocking(self._core.close())

    def _next(self) -> MemberChange:
        return self.next_change()


class Service(_Closable):
    """A service that answers requests in the background. Created by `Client.serve`."""

    def __init__(self, core: service.Service) -> None:
        self._core = core

    def wait(self) -> None:
        """Wait until the service is closed. Raise the error that has ended it, if any."""
        run_blocking(self._core.wait())

    def drain(self, timeout: float | None = None) -> bool:
        """Accept no new requests, answer those that the node has handed over, and close. Return whether all are done.

        After `timeout` seconds, the remaining callers get `OutcomeUnknownError`, and nothing waits for their handlers
        any more. A signal handler can call this. Without a timeout, it then waits only as long as `close` does. In a
        callback or a service's handler, the call does not wait.
        """
        return run_blocking(self._core.drain(timeout))

    def close(self) -> None:
        """Withdraw the service, and answer the requests that the node has handed over."""
        run_blocking(self._core.close())


def _as_coroutine_function(function: Callable[[_Argument], _Result]) -> Callable[[_Argument], Awaitable[_Result]]:
    if inspect.iscoroutinefunction(function):
        raise TypeError(f"{function!r} is async, and the blocking client cannot await it; use warren.aio")

    async def call(argument: _Argument) -> _Result:
        return function(argument)

    return call
