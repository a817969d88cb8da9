"""Keeps secrets out of the messages of exceptions and the log. The node does the same for its own messages."""

import re

# What follows one of these signs may be a password, the value of a variable, or the secret of an invitation.
_AFTER_SIGN = re.compile(r"(?<=[:=?]).+", re.DOTALL)

# A code that is written with spaces, or a word that is long enough for a piece of a key.
_CANDIDATE = re.compile(r"\b(?:[0-9A-Z]{4} ){2,}[0-9A-Z]+|[0-9A-Za-z_+-]{12,}")

# A peer ID, which is public.
_PEER_ID = re.compile(r"(?:16Uiu2|12D3Koo)[0-9A-Za-z]{,47}")

# Words and numbers between hyphens or underscores, as in `living-room_2` or `Temperature1`.
_NAME = re.compile(r"(?:(?:[A-Z]?[a-z]+[0-9]*|[0-9]+)(?:[-_]+|\Z))+")


def shown(value: object) -> str:
    """Return an argument as a message may quote it: with its names, and with an ellipsis for anything else."""
    text = _AFTER_SIGN.sub("…", str(value))
    return _CANDIDATE.sub(lambda word: word[0] if _is_public(word[0]) else "…", text)


def _is_public(word: str) -> bool:
    return bool(_NAME.fullmatch(word) or _PEER_ID.fullmatch(word))
