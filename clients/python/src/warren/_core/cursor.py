"""Records how far a subscription has read."""

from contextlib import closing

from . import limits
from .node import Link, Node
from .protocol import Json
from .timing import Deadline


class Cursor:
    """The cursor from the node's answer to `follow`, and the positions of all events since then.

    Both are opaque, so only the node can shorten the text. A position is appended in one step, so that other
    threads and signal handlers can read the text without a lock.
    """

    def __init__(self, text: str) -> None:
        self._parts = [text]
        self._positions_length = 0

    @property
    def needs_merging(self) -> bool:
        return self._positions_length > limits.CURSOR_POSITIONS_CHARS

    def advance(self, position: str) -> None:
        self._parts.append(position)
        self._positions_length += 1 + len(position)

    def __str__(self) -> str:
        return " ".join(self._parts)


async def merge(node: Node, follow: Json) -> Cursor:
    """Return the short form of the cursor in a `follow` command.

    The command gets a connection of its own. On that of the subscription, events of the earlier `follow` that
    are on their way could follow the answer, and would come twice.
    """
    with closing(Link(node)) as link:
        answer = await link.connect().call(follow, Deadline.for_answer(limits.MERGE_TIMEOUT))
    return Cursor(answer["cursor"])
