"""What keeps a script from giving secrets away: recovery codes, public rooms, piped commands and photos."""

import base64
import subprocess
from pathlib import Path

from facts import Facts
from pylab.nodes import QUIET
from sandbox import FOLDER, Node, Warren, at, control, pair
from scenes.conversation import note_exits
from scenes.members import HEARD

# A PNG of one pixel, with a text chunk that says "secret place".
PHOTO = base64.b64decode(
    "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAAAAAA6fptVAAAAFHRFWHRDb21tZW50AHNl"
    "Y3JldCBwbGFjZWgPqY0AAAAKSURBVHicY2AAAAACAAFIr6RxAAAAAElFTkSuQmCC"
)


def recovery_codes(warren: Warren, facts: Facts) -> None:
    ada = Node(warren, "ada", "--listen", at(0))
    note_exits(warren, facts, "invite --private family", "invite --private --no-recovery-code attic")
    facts.answer(ada, "members", "while a script's code waits", room="family", open_to_chance=HEARD)
    facts.note("room of invite --no-recovery-code has a code", ada.ok("members", room="attic").get("hasRecoveryCode"))

    code = facts.answer(ada, "recovery_code", room="attic", preview=True, open_to_chance=HEARD)["code"]
    facts.note("room has a code after a preview", ada.ok("members", room="attic").get("hasRecoveryCode"))
    facts.answer(ada, "recovery_code", room="attic", code=code, open_to_chance=HEARD)
    facts.note("room has a code after its confirmation", ada.ok("members", room="attic").get("hasRecoveryCode"))

    ada.invite("cellar")
    code = facts.answer(ada, "recovery_code", room="cellar", repeatable=True, open_to_chance=HEARD)["code"]
    facts.note("a repeatable code is returned again", ada.ok("recovery_code", room="cellar")["code"] == code)


def public_rooms(warren: Warren, facts: Facts) -> None:
    ada = Node(warren, "ada", "--room", "den", "--listen", at(0))
    ada.invite("family")
    facts.answer(control("ada"), "visit", "of a new public room beside a private one", room="famly")
    facts.answer(control("ada"), "visit", room="square", public=True)
    for room, case in ("den", "of a public room"), ("family", "of a private room"):
        facts.answer(control("ada"), "visit", case, room=room, privateOnly=True)
    control("ada").ok("listen")
    note_exits(warren, facts, "pub famly/alarm on", "sub famly --timeout 1", "sub --public market --timeout 1")


def piped_chat(warren: Warren, facts: Facts) -> None:
    ada = Node(warren, "ada", "--room", "den", "--room", "attic", "--listen", at(4101))

    def run(given: str, *options: str) -> subprocess.CompletedProcess[str]:
        words = ["run", *QUIET, "--state-dir", "bob", "--room", "den", "--listen", at(0), "--bootstrap", at(4101)]
        return warren.run(*words, *options, given=given)

    facts.note("exit after run, if piped input begins with /join", run("/join attic\nsecret\n").returncode)
    facts.note("exit after run with piped chat", run("first\n/me waves\n").returncode)
    facts.note("piped command without --piped-commands", ada.event("message", text="/me waves")["kind"])
    facts.note("exit after run --piped-commands", run("/me nods\n", "--piped-commands").returncode)
    facts.note("piped command with --piped-commands", ada.event("message", text="nods")["kind"])


def photos(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren)
    for name, fields in ("cleaned.png", {}), ("original.png", {"original": True}):
        Path(name).write_bytes(PHOTO)
        facts.answer(ada, "attach", "of a photo", room="den", path=str(FOLDER / name), **fields)
        facts.note(f"attachment {name} has its metadata", b"secret place" in bob.content(bob.event("large", name=name)))
    note_exits(warren, facts, "attach --original original.png")

    bob.ok("send", text="a question")
    question = ada.event("message")
    reply = {"replyTo": question["messageId"], "replyTimeMs": question["timeMs"]}
    facts.answer(ada, "send_large", room="den", subject="attachment", name="answer", size=3, original=True, **reply)
    ada.ok("append", text="yes")
    facts.fields("event large, a reply", bob.event("large", name="answer"))
