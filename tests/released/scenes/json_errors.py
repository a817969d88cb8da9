"""The error codes of operations that fail, and the exit code of a message that is sent but not stored."""

from facts import Facts
from pylab.checks import until
from sandbox import Warren, pair, shell
from scenes.conversation import note_exits
from scenes.delivery import LARGE

# A private room has at most this many open invitations.
OPEN_INVITATIONS = 64


def failed_operations(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren, ada=["--tcp-only"])
    facts.answer(ada, "mainline", "with --tcp-only", state="on")
    facts.answer(ada, "invite", "with a field of the wrong type", room="family", role="member", once="true")
    facts.answer(ada, "send", "with null", text="hello", subject=None)
    facts.answer(ada, "connect", "to an address of no transport", addr="/ip4/127.0.0.1/udp/9")
    muted = warren.peer_id("muted")
    ada.ok("mute", peerId=muted)
    facts.answer(ada, "direct", "to a muted peer", peerId=muted, text="hello")
    note_exits(warren, facts, "msg nobody hello")

    ada.attach("den", "note.txt", "text/plain", LARGE.encode())
    attachment = bob.event("large")
    facts.answer(bob, "read", room="den", reference=attachment["reference"], offset=0, pause=True)
    facts.answer(ada, "edit", "of an attachment", messageId=attachment["messageId"], text="other")

    for _ in range(OPEN_INVITATIONS):
        ada.invite("family")
    facts.answer(ada, "invite", "past the limit", room="family", role="member")
    note_exits(warren, facts, "disconnect bob")
    facts.note("exit after completions bash", warren.run("completions", "bash").returncode)


def failed_disk(warren: Warren, facts: Facts) -> None:
    """The history is no database, and the state directory fills up."""
    shell("mkdir ada history && mount -t tmpfs -o size=1m,mode=700 tmpfs ada && mkdir history/history.db")
    ada, bob = pair(warren, ada=["--history", "history", "--sync", "always"])
    until("the fault", lambda: any(fault["kind"] == "not_stored" for fault in ada.ok("status").get("faults", [])))
    facts.answer(ada, "send", "while the history fails", text="sent")
    facts.note("message that is not stored", bob.event("message")["text"])
    facts.note(
        "exit after pub, if the history fails", warren.run("pub", "--control", "ada.sock", "den", "x").returncode
    )

    shell("cat /dev/zero >ada/filler 2>/dev/null || true")
    facts.answer(ada, "allow", "on a full disk", peer=bob.id, rights="22")
    facts.note("exit after quit with unsaved data", warren.run("quit", "--control", "ada.sock").returncode)
