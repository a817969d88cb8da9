"""The workers of a service, which answer the requests on their lanes, and finish them before the service closes."""

import os
import time
from collections.abc import Awaitable, Callable, Iterable

from ..errors import InvalidArgumentError, ServiceError, WarrenError
from ..models import Request
from . import limits, protocol
from .commands import Commands
from .connection import Connection
from .interruptions import is_interrupting
from .node import Link, Node, log
from .offer import Offer
from .resource import Resource, closing_limit
from .timing import Deadline
from .turns import is_in_handler


class Service(Resource):
    """Runs `jobs` workers. The node gives a worker a request only while it is free."""

    def __init__(
        self,
        node: Node,
        commands: Commands,
        name: str,
        handler: Callable[[Request], Awaitable[bytes]],
        allow: str | Iterable[str],
        jobs: int,
    ) -> None:
        link = Link(node)
        super().__init__(link)
        self._offer = Offer(link, commands, name, allow)
        self._name = name
        self._handler = handler
        self._jobs = jobs
        self._lanes: set[Connection] = set()
        # The lanes whose request is being read, handled or answered.
        self._busy_lanes: set[Connection] = set()
        # One entry for each worker that has not ended. Unlike `+=`, adding and removing an entry are atomic.
        self._running: list[None] = []
        self._has_ended = node.runtime.new_latch()
        self._has_dropped_requests = False
        if jobs < 1:
            raise InvalidArgumentError("'jobs' must be at least 1")

    async def start(self) -> None:
        await self._offer.start()
        for _ in range(self._jobs):
            self._running.append(None)
            try:
                self.spawn(self._serve_lane)
            except RuntimeError:
                # The process can start no further thread.
                self._running.pop()
                raise

    def stop(self) -> None:
        """Accept no further requests. The workers end when they have answered those that they have."""
        self._offer.withdraw()
        if not self._running:
            self._end()

    async def drain(self, timeout: float | None) -> bool:
        """Stop, and return whether all requests have been answered. After `timeout`, drop the remaining ones."""
        self.stop()
        if timeout is None or timeout >= limits.FOREVER:
            await self.finish(closing_limit())
        elif self.may_wait() and not await self._has_ended.wait(timeout):
            self._end()
        return self._has_ended.is_set and not self._has_dropped_requests

    async def finish(self, give_up_at: float | None) -> None:
        if not self.may_wait():
            return
        if give_up_at is not None and (await self._has_ended.wait(give_up_at - time.monotonic()) or is_interrupting()):
            return
        while not await self._has_ended.wait(limits.IDLE_DRAIN_WAIT):
            if not self._busy_lanes:
                self._end()

    async def _join(self, give_up_at: float | None) -> None:
        # A handler whose request was dropped may never return, so this does not wait for the workers themselves.
        await self._has_ended.wait(None)

    def _on_worker_end(self) -> None:
        self._running.pop()
        self.stop()

    def _end(self) -> None:
        """Close all connections. The callers of unanswered requests learn that the outcome is unknown."""
        if self._busy_lanes:
            self._has_dropped_requests = True
        super().stop()
        for lane in list(self._lanes):
            lane.close()
        if self._process_id == os.getpid():
            self._has_ended.set()

    async def _serve_lane(self) -> None:
        is_in_handler.set(True)
        lane = await self._offer.next_lane()
        self._lanes.add(lane)
        never = Deadline(None, "a request")
        try:
            while not self._has_ended.is_set:
                sender, _, length = (await lane.read_line(never)).decode().partition(" ")
                self._busy_lanes.add(lane)
                data = await lane.read_exactly(int(length), Deadline(limits.CALLER_TIMEOUT, "the request"))
                if not lane.write_at_once(await self._respond(Request(data, sender))):
                    await lane.flush(Deadline(limits.CALLER_TIMEOUT, "the caller to read the response"))
                self._busy_lanes.discard(lane)
        except WarrenError as error:
            if lane in self._busy_lanes:
                log.info("'%s' has dropped a request of %s: %s", self._name, sender, error)
        finally:
            self._busy_lanes.discard(lane)
            self._lanes.discard(lane)
            lane.close()

    async def _respond(self, request: Request) -> bytes:
        try:
            data = protocol.request_payload(await self._handler(request))
            return b"%d\n%b" % (len(data), data)
        except ServiceError as error:
            return _encode_error(str(error))
        except BaseException as error:
            # The text of an unexpected exception may contain secrets, so only its type leaves this machine.
            log.exception("the handler of '%s' has failed", self._name)
            if not self.survives(error):
                raise
            return _encode_error(f"the handler has failed with {type(error).__name__}; see the service's log")


def _encode_error(text: str) -> bytes:
    line = " ".join(text.split()).encode(errors="replace")
    return b"error %b\n" % line[: limits.ERROR_TEXT_BYTES]
