"""Selecting messages by subject: `follow` with a `filter`, and `warren history --subject`."""

import json

from facts import Facts
from pylab.nodes import Lines
from sandbox import Node, Warren, at, control, pair


def received(reader: Lines) -> str:
    """Waits for the last message of the scene, and returns the texts of all messages up to it."""
    texts: list[str] = []
    while "last" not in texts:
        texts.append(reader.wait("a message", lambda event: event["event"] in ("data", "message"))["text"])
    return " ".join(texts)


def layout_of_positions(warren: Warren, facts: Facts) -> None:
    """The Python client takes the first and third part of a position for the author and the author's run."""
    ada, bob = pair(warren)
    reader = control("ada")
    reader.ok("follow", room="den")

    def author_and_run(text: str) -> tuple[str, str]:
        bob.ok("send", text=text)
        event = reader.wait(text, lambda event: event.get("text") == text and "position" in event)
        author, _, run, _ = event["position"].split(".", 3)
        return author, run

    first = author_and_run("one")
    facts.note("positions of one run share their first and third part", author_and_run("two") == first)
    bob.stop()
    bob = Node(warren, "bob", "--nick", "bob", "--room", "den", "--listen", at(4102), "--bootstrap", at(4101))
    ada.meets(bob, "den")
    author, run = author_and_run("three")
    facts.note("a restart changes the third part but not the first", author == first[0] and run != first[1])


def filters(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren)
    resuming = control("ada")
    cursor = facts.answer(resuming, "follow", room="den", filter="+/temp")["cursor"]
    plain = control("ada")
    facts.answer(plain, "visit", room="den", noMessages=True)
    facts.answer(plain, "follow", room="den", filter="cellar/#", resume=False)
    facts.answer(control("ada"), "follow", "with an invalid filter", room="den", filter="a/#/b")

    bob.ok("send", text="chat")
    position = facts.event(resuming, "position")["position"]
    facts.answer(bob, "send", subject="attic/temp", text="warm", impatient=True)
    bob.ok("send", subject="cellar/door", text="open")
    bob.ok("send", subject="cellar/temp", text="last")
    facts.note("follow with the filter +/temp", received(resuming))
    facts.note("follow with the filter cellar/#", received(plain))
    facts.note("position events after follow without resume", len(plain.find("position")))
    later = control("ada")
    later.ok("follow", room="den", cursor=f"{cursor} {position}", filter="#", resume=False)
    facts.note("follow from the position of a skipped message", received(later))

    history = ["history", "--control", "ada.sock", "den", "--subject"]
    done = warren.run(*history, "cellar/#", "--json")
    facts.note("exit after history --subject", done.returncode)
    messages = facts.fields("history --subject --json", json.loads(done.stdout))["messages"]
    facts.note("texts of history --subject cellar/#", " ".join(message["text"] for message in messages))
    facts.note("exit after history with an invalid subject", warren.run(*history, "a/#/b").returncode)
    facts.answer(bob, "send", "with an invalid subject", subject="a/#/b", text="now chat")


def hints(warren: Warren, facts: Facts) -> None:
    """A `hint` may replace stored messages by positions, so only those that match it are noted, and new ones."""
    ada = Node(warren, "ada", "--room", "den", "--history", "history", "--listen", at(0))
    for subject, text in ("cellar/temp", "stored"), ("cellar/door", "skipped"):
        ada.ok("send", subject=subject, text=text, queue=True)
    reader = control("ada")
    facts.answer(reader, "follow", room="den", since=0, hint="+/temp")
    facts.note("follow with the hint +/temp", reader.event("data", subject="cellar/temp")["text"])
    ada.ok("send", subject="attic/door", text="new", queue=True)
    facts.note("follow with the hint +/temp", reader.event("data", subject="attic/door")["text"])
    facts.answer(control("ada"), "follow", "with an invalid hint", room="den", hint="a/#/b")
