"""The asyncio API. It mirrors the blocking API in `warren`, whose docstrings have the details.

    async with await warren.aio.connect() as client:
        async for message in await client.subscribe("den/+/temp"):
            print(message.data)

Callbacks and handlers are coroutine functions. Cancelling a read loses no message. After a cancelled `publish`,
`request` or `request_any`, it is unknown whether the message was sent.

Calls of `publish` that wait at the same time, as in `asyncio.gather`, are sent together like the messages of
`publish_many`.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Generic, TypeVar

from ._core import client, job, limits, members, publisher, requests, service, subscription
from ._core.job import StrPath
from ._core.publication import Options
from ._core.runtime import AsyncioRuntime
from .errors import ClosedError
from .models import Device, Gap, JobResult, Member, MemberChange, Message, Request, Response

__all__ = ["Client", "MemberWatch", "Service", "Subscription", "connect"]

_Item = TypeVar("_Item")
_Self = TypeVar("_Self")


async def connect(
    control: StrPath | None = None, *, private_only: bool = False, executable: StrPath = "warren"
) -> "Client":
    """Connect to the node that runs on this machine. See `warren.connect`."""
    return Client(await client.Client.connect(AsyncioRuntime(), control, private_only, executable))


class _Closable:
    """A context manager that calls `close` at the end of the block."""

    async def close(self) -> None:
        raise NotImplementedError

    async def __aenter__(self: _Self) -> _Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()


class _Reader(_Closable, Generic[_Item]):
    """An asynchronous iterator over the results of `_next`, which ends when it is closed."""

    async def _next(self) -> _Item:
        raise NotImplementedError

    def __aiter__(self: _Self) -> _Self:
        return self

    async def __anext__(self) -> _Item:
        try:
            return await self._next()
        except ClosedError:
            raise StopAsyncIteration from None


class Client(_Closable):
    """A client of the local node, created by `connect`. The tasks of one event loop can share it."""

    def __init__(self, core: client.Client) -> None:
        self._core = core
        self._publisher = publisher.Publisher(publisher.TaskSender(core.commands))

    @property
    def peer_id(self) -> str:
        """The peer ID that the node had when the client connected."""
        return self._core.peer_id

    async def publish(
        self,
        subject: str,
        data: bytes = b"",
        *,
        retain: bool = False,
        queue: bool = False,
        confirm: bool = False,
        wait: float = limits.PUBLISH_WAIT,
    ) -> str:
        """Publish a message, and return its ID once the node has accepted it. See `warren.Client.publish`."""
        return await self._publisher.publish(subject, data, Options(retain, queue, confirm, wait))

    async def publish_many(
        self,
        messages: Iterable[tuple[str, bytes]],
        *,
        retain: bool = False,
        queue: bool = False,
        confirm: bool = False,
        wait: float = limits.PUBLISH_WAIT,
    ) -> list[str]:
        """Publish pairs of a subject and a payload in order, and return the IDs. See `warren.Client.publish_many`."""
        return await self._publisher.publish_many(messages, Options(retain, queue, confirm, wait))

    async def subscribe(
        self,
        pattern: str,
        callback: Callable[[Message], Awaitable[object]] | None = None,
        *,
        cursor: str | None = None,
        since: float | None = None,
        retained: bool = False,
        late: bool = False,
        on_gap: Callable[[Gap], Awaitable[object]] | None = None,
    ) -> "Subscription":
        """Subscribe to messages. A callback runs in the subscription's own task. See `warren.Client.subscribe`."""
        core = subscription.Subscription(
            self._core.node,
            pattern,
            cursor=cursor,
            since=since,
            retained=retained,
            late=late,
            callback=callback,
            on_gap=on_gap,
        )
        return Subscription(await self._core.start(core))

    async def retained(self, pattern: str) -> list[Message]:
        """Return the retained messages that the node has for a pattern such as `den/#`, sorted by subject.

        Raises:
            GapError: The node has dropped some of the room's. A subscription continues after such a gap.
        """
        return await self._core.retained(pattern)

    async def request(
        self, peer: str, service: str, data: bytes = b"", *, timeout: float | None = limits.REQUEST_TIMEOUT
    ) -> bytes:
        """Send a request to a service of a node, and return the response. See `warren.Client.request`."""
        return (await self._core.requester.send(requests.at_peer(peer, service), data, timeout))[0]

    async def request_any(
        self,
        service: str,
        data: bytes = b"",
        *,
        tags: str | Iterable[str] = (),
        room: str | None = None,
        timeout: float | None = limits.REQUEST_TIMEOUT,
    ) -> Response:
        """Send a request to one free device that offers a service. See `warren.Client.request_any`."""
        target = requests.at_any_device(service, tags, room)
        return Response(*await self._core.requester.send(target, data, timeout))

    async def serve(
        self,
        name: str,
        handler: Callable[[Request], Awaitable[bytes]],
        *,
        allow: str | Iterable[str],
        jobs: int = limits.SERVICE_JOBS,
    ) -> "Service":
        """Answer requests in up to `jobs` tasks. See `warren.Client.serve`."""
        core = service.Service(self._core.node, self._core.commands, name, handler, allow, jobs)
        return Service(await self._core.start(core))

    async def exec(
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
        """Run a program of this machine on a free board. Cancelling ends the job. See `warren.Client.exec`."""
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
        return await self._core.exec(args, input, options)

    async def members(self, room: str) -> list[Member]:
        """Return the other members of a room that are online."""
        return await self._core.members(room)

    async def watch_members(self, room: str) -> "MemberWatch":
        """Watch members come and go. The watch begins with a change `joined` for each member that is online."""
        return MemberWatch(await self._core.start(members.MemberWatch(self._core.node, room)))

    async def devices(self, room: str | None = None) -> list[Device]:
        """Return the devices of a room or of all rooms, including this node and those that are offline."""
        return await self._core.devices(room)

    async def close(self) -> None:
        """Close the client with its subscriptions, watches, services and jobs, and wait for running callbacks."""
        await self._core.close()


class Subscription(_Reader[Message]):
    """An asynchronous iterator over messages, which ends when it is closed. Created by `Client.subscribe`."""

    def __init__(self, core: subscription.Subscription) -> None:
        self._core = core

    @property
    def cursor(self) -> str:
        """The point after the latest message or gap that was delivered. Pass it to `subscribe` to resume there."""
        return self._core.cursor

    async def next_msg(self, timeout: float | None = None) -> Message:
        """Return the next message. The subscription remains usable after `TimeoutError` and `GapError`."""
        return await self._core.next_message(timeout)

    async def wait(self) -> None:
        """Wait until a subscription with a callback is closed. Raise the error that has ended it, if any."""
        await self._core.wait()

    async def close(self) -> None:
        """Unsubscribe, and wait for a running callback. A reader in another task gets `ClosedError`."""
        await self._core.close()

    async def _next(self) -> Message:
        return await self.next_msg()


class MemberWatch(_Reader[MemberChange]):
    """An asynchronous iterator over the changes of a room's members. Created by `Client.watch_members`."""

    def __init__(self, core: members.MemberWatch) -> None:
        self._core = core

    async def next_change(self, timeout: float | None = None) -> MemberChange:
        """Return the next change. A reader that has fallen behind gets only the net effect of what it has missed."""
        return await self._core.next_change(timeout)

    async def close(self) -> None:
        """Stop watching."""
        await self._core.close()

    async def _next(self) -> MemberChange:
        return await self.next_change()


class Service(_Closable):
    """A service that answers requests in the background. Created by `Client.serve`."""

    def __init__(self, core: service.Service) -> None:
        self._core = core

    async def wait(self) -> None:
        """Wait until the service is closed. Raise the error that has ended it, if any."""
        await self._core.wait()

    async def drain(self, timeout: float | None = None) -> bool:
        """Accept no new requests, answer those that the node has handed over, and close. See `warren.Service.drain`."""
        return await self._core.drain(timeout)

    async def close(self) -> None:
        """Withdraw the service, and answer the requests that the node has handed over."""
        await self._core.close()
