"""What the service on OpenWrt logs of a setting that has a secret. It needs neither OpenWrt nor warren."""

import base64
import pathlib
import random
import re
import subprocess
import tempfile
import unittest
from collections.abc import Iterator

INIT = (pathlib.Path(__file__).resolve().parent.parent / "warren/files/warren.init").read_text()
# Refuses each argument as the value of an option, and prints the log and the faults.
SCRIPT = (
    "extra_command() { :; }\n"
    + INIT
    + """
    logger() { printf '%s\\n' "$*"; }
    SKIPPED=$PWD/skipped
    for value; do refuse port "$value" 'say a number'; check_setting port "$value" 2>&1; done
    cat "$SKIPPED"
"""
)


def logged(values: list[str]) -> str:
    with tempfile.TemporaryDirectory() as folder:
        return subprocess.check_output(["sh", "-c", SCRIPT, "-", *values], cwd=folder, text=True)


def planted(rng: random.Random) -> Iterator[tuple[str, str]]:
    """Yields values, each with the secret in it."""
    key = base64.urlsafe_b64encode(rng.randbytes(54)).decode()
    code = "-".join("".join(rng.choices("0123456789ABCDEFGHJKMNPQRSTVWXYZ", k=4)) for _ in range(14))
    token = rng.randbytes(20).hex()
    password = "".join(rng.choices("abcdefghijklmnopqrstuvwxyz", k=10))
    for form in ("warren:den?p#{}", "warren%3Aden%3Fp%23{}", "{}"):
        yield form.format(key)[: rng.randrange(50, 100)], key
    for value in (code, code.lower(), code[:19], code[:18].replace("-", " ")):
        yield value, code
    yield token[rng.randrange(10) :], token
    for form in ("http://ada:{0}/{0}@nas:81/", "http://ada:{}", "ada:{}@nas", "https://hub/hook/{0}?a={0}", "KEY={}"):
        yield form.format(password), password


def squeezed(text: str) -> str:
    return re.sub("[^0-9a-z]", "", text.lower())


class Redaction(unittest.TestCase):
    def test_no_piece_of_a_secret_is_logged(self) -> None:
        for seed in range(3):
            values, secrets = zip(*planted(random.Random(seed)), strict=True)
            log = logged(list(values))
            self.assertEqual(log.count("is left out: say a number"), 2 * len(values), log)
            for secret in map(squeezed, secrets):
                pieces = [secret[at : at + 8] for at in range(len(secret) - 7)]
                self.assertFalse([piece for piece in pieces if piece in squeezed(log)], log)

    def test_other_values_stay_readable(self) -> None:
        peer = "16Uiu2HAmVq3Zk9XbT7c4mQ8rL2nP5sD6fG1hJ3kW9xY7zA4bC8eE"
        for value in (f"22 from {peer}", "/mnt/sda1/3f2b1c4d-9a1b-4c2d", "http://nas.lan:81", "[fd00::1]:4001"):
            self.assertIn(f"option port '{value}' in", logged([value]))


if __name__ == "__main__":
    unittest.main()
