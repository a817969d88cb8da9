"""Ties a client's connections together, so that closing the client closes them all."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import TypeVar

from ..errors import GapError, NodeUnavailableError, RefusedError, TooManyClientsError
from ..models import Device, Gap, JobResult, Member, Message
from . import discovery, limits, protocol, subjects
from .commands import Commands
from .download import Download
from .job import Job, StrPath
from .node import Node
from .requests import Requester
from .resource import Resource, closing_limit
from .runtime import Runtime
from .timing import Deadline

R = TypeVar("R", bound=Resource)


class Client:
    """A connection for commands, and the resources that have connections of their own."""

    def __init__(self, node: Node, executable: StrPath) -> None:
        self.node = node
        self.commands = Commands(node)
        self.requester = Requester(node)
        self.peer_id = ""
        self._resources: set[Resource] = set()
        self._transfers: set[Download] = set()
        self._executable = executable
        self._jobs: set[Job] = set()
        self._is_closing = False

    @classmethod
    async def connect(
        cls, runtime: Runtime, control: StrPath | None, private_only: bool, executable: StrPath
    ) -> "Client":
        """Connect to the first socket at which a node answers. All later connections use that same socket."""
        paths = discovery.socket_paths(control)
        for path in paths:
            client = cls(Node(runtime, path, private_only), executable)
            try:
                identity = await client.commands.query({"cmd": "whoami"}, wait=0)
            except NodeUnavailableError as error:
                if len(paths) == 1 or isinstance(error, TooManyClientsError):
                    raise
                continue
            if protocol.is_too_old(identity):
                await client.close()
                raise RefusedError("the node is too old for this client; upgrade warren, and restart the node")
            client.peer_id = identity["peerId"]
            return client
        raise NodeUnavailableError(
            f"no node at {', '.join(paths)}; start one with 'warren up', or set WARREN_CONTROL to its socket"
        )

    async def close(self) -> None:
        # Jobs end first, because a running callback may be waiting for one.
        self._is_closing = True
        for job in list(self._jobs):
            job.close()
        # Running callbacks may still publish and send requests, so the connections for those close last.
        resources = list(self._resources)
        try:
            for resource in resources:
                resource.stop()
            give_up_at = closing_limit()
            for resource in resources:
                await resource.finish(give_up_at)
        finally:
            self.commands.close()
            self.requester.close()
            # A callback may have subscribed meanwhile.
            for resource in list(self._resources):
                resource.stop()
            for transfer in list(self._transfers):
                transfer.close()

    async def start(self, resource: R) -> R:
        """Start a subscription, watch or service that closes with this client."""
        self.commands.check_open()
        self._resources.add(resource)
        resource.on_close = self._resources.discard
        try:
            await resource.start()
        except BaseException:
            resource.stop()
            raise
        return resource

    async def exec(self, args: StrPath | Sequence[StrPath], input: bytes, options: list[str]) -> JobResult:
        job = Job(self.node, self._executable)
        self._jobs.add(job)
        try:
            if self._is_closing:
                job.close()
            return await job.run(args, input, options)
        finally:
            self._jobs.discard(job)

    async def members(self, room: str) -> list[Member]:
        return protocol.members_from(await self.commands.query({"cmd": "rooms"}), room)

    async def devices(self, room: str | None) -> list[Device]:
        answer = await self.commands.query({"cmd": "devices", "room": room})
        return [protocol.device_from(entry) for entry in answer["devices"]]

    async def retained(self, path: str) -> list[Message]:
        room, pattern = subjects.split_pattern(path)
        command = {"cmd": "history", "room": room, "subject": pattern, "retained": True, "limit": limits.RETAINED}
        answer = await self.commands.query(command)
        if answer.get("gap"):
            raise GapError(Gap(room, None, None))
        messages = [protocol.message_from(entry, protocol.decode_payload(entry)) for entry in answer["messages"]]
        for entry in answer.get("large", []):
            with self._track(Download(self.node, entry)) as download:
                data = await download.finish(Deadline.for_answer(limits.SLOW_ANSWER_TIMEOUT))
            messages.append(protocol.message_from(entry, data))
        return sorted(messages, key=lambda message: message.subject)

    @contextmanager
    def _track(self, transfer: Download) -> Iterator[Download]:
        """Close a temporary connection at the end of the block, or earlier if the client is closed."""
        self._transfers.add(transfer)
        try:
            self.commands.check_open()
            yield transfer
        finally:
            self._transfers.discard(transfer)
            transfer.close()
