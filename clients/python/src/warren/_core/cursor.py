"""Records how far a subscription has read."""

import threading


class Cursor:
    """The cursor from the node's answer to `follow`, and the positions of the events since then.

    Keeping every position would take unbounded memory, and keeping one for each sender is inexact when a sender
    restarts. So the cursor keeps positions for each *run*, the messages between two starts of a sender. It keeps the
    latest two, because the node takes a single position as a sign that the client has dropped those of other runs.
    """

    def __init__(self, text: str) -> None:
        self._start = text
        self._positions: dict[tuple[str, ...], list[str]] = {}
        self.positions_length = 0
        # The application may read the cursor while a callback's thread advances it.
        self._lock = threading.Lock()

    def advance(self, position: str) -> None:
        # A position begins with AUTHOR.TIME.RUN.NUMBER.
        author, _, run, _ = position.split(".", 3)
        with self._lock:
            # Removing the entry moves it to the end, since the node applies positions in order.
            old = self._positions.pop((author, run), [])
            new = [*old[-1:], position]
            self._positions[author, run] = new
            self.positions_length += sum(map(len, new)) - sum(map(len, old))

    def __str__(self) -> str:
        with self._lock:
            return " ".join([self._start, *(position for run in self._positions.values() for position in run)])
