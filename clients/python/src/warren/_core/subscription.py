"""Follows a room, and resumes from a cursor after a reconnection."""

import hashlib
import numbers
from collections.abc import Awaitable, Callable

from ..errors import GapError, RefusedError, WarrenError
from ..models import Gap, Message
from . import protocol, subjects
from .cursor import Cursor, merge
from .download import Download
from .node import EventLink, Node, log
from .protocol import Json
from .redaction import shown
from .resource import Resource
from .timing import Deadline

# The cursor of a subscription that wants retained messages ends with this word and those already read, each as
# `SUBJECT=ID`. Both are shortened hashes. The node may fetch an old retained message at any time, so the list stays.
_READ_RETAINED = " retained:"
_SHORT_ID_CHARS = 16


class Subscription(Resource):
    """Reads from the node only when the application asks for a message, so a backlog stays in the node's history."""

    def __init__(
        self,
        node: Node,
        path: str,
        *,
        cursor: str | None,
        since: float | None,
        retained: bool,
        late: bool,
        callback: Callable[[Message], Awaitable[object]] | None,
        on_gap: Callable[[Gap], Awaitable[object]] | None,
    ) -> None:
        self._room, self._pattern = subjects.split_pattern(path)
        self._node = node
        self._link = EventLink(node, self._greeting)
        super().__init__(self._link)
        self._path = path
        cursor, wants_more_retained, read_ids = (cursor or "").partition(_READ_RETAINED)
        self._cursor = Cursor(cursor) if cursor else None
        if since is not None and not isinstance(since, numbers.Real):
            advice = "give seconds since 1970, such as time.time() - 3600"
            raise TypeError(f"since={shown(repr(since))} is not a time; {advice}")
        self._since = since
        self._late = late
        self._callback = callback
        self._on_gap = on_gap
        # False until the node has answered the latest `follow`. Events before that answer are sent again after it.
        self._is_following = False
        # The latest retained message delivered of each subject, which a reconnection must not repeat. A stored word
        # without a subject is its own key.
        self._read_values: dict[str, str] | None = None
        if wants_more_retained or (retained and not cursor):
            self._read_values = {word.partition("=")[0]: word for word in read_ids.split()}
        # True until the node has sent its retained messages over the current connection.
        self._awaits_retained = False
        self._download: Download | None = None

    @property
    def cursor(self) -> str:
        read = self._read_values
        return str(self._cursor) + ("" if read is None else _READ_RETAINED + " ".join(list(read.values())))

    async def start(self) -> None:
        deadline = Deadline.for_answer()
        while not self._is_following:
            self._handle(await self._link.next_event(deadline))
        # Messages may precede the answer to `listen`, so that answer is left for the reader.
        self._link.retries = True
        if self._callback:
            self.spawn(self._deliver_next)

    def stop(self) -> None:
        super().stop()
        if download := self._download:
            download.close()

    async def next_message(self, timeout: float | None) -> Message:
        if self._callback:
            raise RuntimeError("this subscription passes its messages to a callback; subscribe without one to read")
        deadline = Deadline(timeout, f"a message in '{shown(self._path)}'")
        while isinstance(item := await self._next_item(deadline), Gap):
            if self._on_gap is None:
                raise GapError(item)
            await self._on_gap(item)
        return item

    async def _deliver_next(self) -> None:
        item = await self._next_item(Deadline(None, "a message"))
        try:
            if isinstance(item, Message):
                assert self._callback
                await self._callback(item)
            elif self._on_gap:
                await self._on_gap(item)
            else:
                log.warning("%s", item)
        except BaseException as error:
            log.exception("the callback for '%s' has failed", self._path)
            if not self.survives(error):
                raise

    async def _next_item(self, deadline: Deadline) -> Message | Gap:
        with self.sole_reader():
            while True:
                if self._download:
                    return await self._finish_download(self._download, deadline)
                if self._is_following and self._cursor and self._cursor.needs_merging:
                    await self._merge_cursor()
                if item := self._handle(await self._link.next_event(deadline)):
                    return item

    def _handle(self, event: Json) -> Message | Gap | None:
        """Apply an event, and return what the application should get for it."""
        if event.get("cmd") == "follow":
            self._node.note_privacy(self._room, event)
            self._cursor = Cursor(event["cursor"])
            self._is_following = True
        # The node also sends events that are no part of the subscription. Those have neither field.
        if not self._is_following or not ("position" in event or "unordered" in event):
            return None
        kind = event["event"]
        item: Message | Gap | None = None
        if kind == "retained_end":
            self._awaits_retained = False
        elif kind == "gap":
            item = protocol.gap_from(event)
        elif kind == "data" and self._is_wanted(event):
            item = protocol.message_from(event, protocol.decode_payload(event))
        elif kind == "large" and self._is_wanted(event):
            self._download = Download(self._node, event)
            self._link.check_open()
            return None
        self._mark_read(event, is_delivered=item is not None)
        return item

    def _is_wanted(self, event: Json) -> bool:
        if self._read_values and "position" not in event:
            key, word = _value_word(event)
            if self._read_values.get(key) == word or event["messageId"][:_SHORT_ID_CHARS] in self._read_values:
                return False
        return True

    def _mark_read(self, event: Json, *, is_delivered: bool) -> None:
        if "position" in event:
            assert self._cursor
            self._cursor.advance(event["position"])
        if is_delivered and self._read_values is not None and event.get("retain"):
            key, word = _value_word(event)
            if event.get("text") == "":
                self._read_values.pop(key, None)
            else:
                self._read_values[key] = word

    async def _finish_download(self, download: Download, deadline: Deadline) -> Message | Gap:
        event = download.event
        item: Message | Gap
        try:
            item = protocol.message_from(event, await download.finish(deadline))
        except RefusedError as error:
            item = Gap(self._room, event["peerId"], 1, f"'{event['subject']}': {error}")
        download.close()
        self._download = None
        self._mark_read(event, is_delivered=True)
        return item

    async def _merge_cursor(self) -> None:
        try:
            self._cursor = await merge(self._node, self._follow_command())
        except WarrenError:
            # The node may have no slot for another connection. Reconnecting also yields a merged cursor.
            self._link.disconnect()

    def _greeting(self) -> list[Json]:
        # `visit` and `listen` make this subscription count as a receiver. `listen` comes last, since a publisher
        # may be waiting for it, and its message must not precede the start of the subscription.
        visit = self._node.visit_command(self._room, receives=True)
        self._awaits_retained = self._read_values is not None
        return [visit, self._begin_follow(), {"cmd": "listen", "live": False}]

    def _begin_follow(self) -> Json:
        """Return the `follow` command. Events are ignored from now until its answer."""
        self._is_following = False
        return {**self._follow_command(), "last": self._awaits_retained}

    def _follow_command(self) -> Json:
        command: Json = {"cmd": "follow", "room": self._room, "filter": self._pattern, "late": self._late}
        if self._cursor:
            command["cursor"] = str(self._cursor)
        elif self._since is not None:
            command["since"] = int(self._since * 1000)
        return command


def _value_word(event: Json) -> tuple[str, str]:
    """Return the shortened hash of a retained message's subject, and the message's word in a cursor."""
    key = hashlib.sha256(event["subject"].encode()).hexdigest()[:_SHORT_ID_CHARS]
    return key, f"{key}={event['messageId'][:_SHORT_ID_CHARS]}"
