"""A secret in the wrong place reaches no exception."""

import base64
import random
import re
import unittest

from nodes import Node

import warren


def secrets(seed):
    """Yield inputs, each with the secret in it."""
    rng = random.Random(seed)
    key = base64.urlsafe_b64encode(rng.randbytes(54)).decode()
    code = "-".join("".join(rng.choices("0123456789ABCDEFGHJKMNPQRSTVWXYZ", k=4)) for _ in range(14))
    token = rng.randbytes(20).hex()
    password = "".join(rng.choices("abcdefghijklmnopqrstuvwxyz", k=10))
    yield f"warren:family?p#{key}"[: rng.randrange(50, 100)], key
    yield key[rng.randrange(40) :], key
    yield code, code
    yield code[:19].replace("-", " "), code
    yield token, token
    yield f"http://ada:{password}@nas.lan/+a", password
    yield f"API_KEY={password}", password


class Secrets(unittest.TestCase):
    def test_no_exception_has_a_piece_of_a_secret(self):
        node = Node(self, "ada", "--room", "den", history=False)
        client = node.connect()
        calls = [
            lambda text: client.publish(text.replace("/", "")),
            lambda text: client.subscribe(text),
            lambda text: client.subscribe("den/#", since=text),
            lambda text: client.subscribe("den/#", cursor=text),
            lambda text: client.members(text),
            lambda text: client.exec(["true"], env={f"{text}=": ""}),
            lambda text: warren.connect(node.home / text),
        ]
        for seed in range(10):
            for text, secret in secrets(seed):
                for call in calls:
                    with self.assertRaises((warren.WarrenError, TypeError)) as raised:
                        call(text)
                    said = re.sub("[^0-9a-z]", "", str(raised.exception).lower())
                    plain = re.sub("[^0-9a-z]", "", secret.lower())
                    pieces = [plain[at : at + 8] for at in range(len(plain) - 7)]
                    self.assertFalse(any(piece in said for piece in pieces), raised.exception)
