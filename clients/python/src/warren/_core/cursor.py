"""Records how far a subscription has read."""

from contextlib import closing

from . import limits
from .node import Link, Node
from .protocol import Json
from .timing import Deadline


class Cursor:
    """The cursor from the node's answer to `follow`, and the positions of all events since then.

    Both are opaque, so only the node can shorten the text. The text is replaced in one step, so that other threads
    and signal handlers can read it without a lock.
    """

    def __init__(self, text: str) -> None:
        self._text = text
        self._merged_length = len(text)

    @property
    def needs_merging(self) -> bool:
        return len(self._text) - self._merged_length > limits.CURSOR_POSITIONS_CHARS

    def advance(self, position: str) -> None:
        self._text = f"{self._text} {position}"

    def __str__(self) -> str:
        return self._text


async def merge(node: Node, follow: Json) -> Cursor:
    """Return the short form of the cursor in a `follow` command.

    The command gets a connection of its own. On that of the subscription, events of the earlier `follow` that
    are on their way could follow the answer, and would come twice.
    """
    with closing(Link(node)) as link:
        answer = await link.connect().call(follow, Deadline.for_answer(limits.MERGE_TIMEOUT))
    return Cursor(answer["cursor"])
