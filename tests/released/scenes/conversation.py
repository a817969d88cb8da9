"""Replies, edits and deletions, the outbox, search and export."""

import json
from pathlib import Path

from facts import Facts
from sandbox import FOLDER, Node, Warren, at, control, pair
from scenes.delivery import LARGE


def note_exits(warren: Warren, facts: Facts, *lines: str) -> None:
    """Runs each command line with ada's node."""
    for line in lines:
        subcommand, *rest = line.split()
        facts.note(f"exit after {line}", warren.run(subcommand, "--control", "ada.sock", *rest).returncode)


def editing(warren: Warren, facts: Facts) -> None:
    ada, bob = pair(warren)
    bob.ok("send", text="pizza on Tuesday")
    line = ada.event("message")
    facts.answer(ada, "send", text="yes", replyTo=line["messageId"], replyTimeMs=line["timeMs"])
    facts.fields("event message, a reply", bob.event("message", text="yes"))
    facts.answer(ada, "reply", text="gladly", match="pizza")
    facts.answer(ada, "reply", text="at seven", messageId=line["messageId"])
    facts.answer(bob, "edit", text="pizza on Thursday", messageId=line["messageId"])
    facts.fields("event message, an edit", ada.event("message", newText="pizza on Thursday"))
    facts.answer(ada, "edit", text="yes please", match="yes")
    facts.answer(ada, "delete", match="gladly")
    facts.fields("event message, a deletion", bob.event("message", deletes=True))
    facts.answer(ada, "delete", "of another author", messageId=line["messageId"])
    facts.answer(ada, "delete", "of nothing", match="nothing")
    messages = facts.answer(ada, "history", "with corrections")["messages"]
    facts.note("history with corrections", "-".join(message["text"] for message in messages))
    facts.answer(ada, "history", limit=1, before=messages[-1]["timeMs"], exact=True, open_to_chance="messages")
    note_exits(warren, facts, "ctl reply pizza fine", "ctl edit fine good", "ctl delete good", "ctl delete nothing")


def outbox(warren: Warren, facts: Facts) -> None:
    ada = Node(warren, "ada", "--room", "den", "--listen", at(4101))
    first = facts.answer(ada, "send", text="taken back", outbox=True, open_to_chance="reason")["outboxId"]
    facts.fields("event line_state, held up", ada.wait("a reason", lambda event: "reason" in event))
    facts.answer(ada, "outbox")
    facts.answer(ada, "unsend", outboxId=first, open_to_chance="reason")
    facts.event(ada, "line_state", state="dropped", open_to_chance="reason")
    facts.answer(ada, "unsend", "of nothing", room="den")
    ada.ok("send", text="waits", outbox=True)
    note_exits(warren, facts, "ctl outbox")
    bob = Node(warren, "bob", "--room", "den", "--listen", at(0), "--bootstrap", at(4101))
    facts.note("line from the outbox", bob.event("message")["text"])
    facts.event(ada, "line_state", state="delivered", open_to_chance="reason")


def search(warren: Warren, facts: Facts) -> None:
    ada, _ = pair(warren, ada=["--history", "history"])
    for text in "the key is in the shed", "no KEY here", "something else":
        ada.ok("send", text=text)
    ada.ok("edit", match="shed", text="the key is under the doormat")
    ada.ok("reply", match="doormat", text="thanks")
    Path("map.txt").write_text(LARGE)
    ada.ok("attach", path=str(FOLDER / "map.txt"))
    later = facts.answer(ada, "search", room="den", words="key", limit=1)
    earlier = facts.answer(ada, "search", words="key", cursor=later["cursor"])
    facts.note("pages of a search", "-".join(page["messages"][0]["text"] for page in (earlier, later)))
    facts.answer(ada, "search", words="key", before=1)
    facts.answer(ada, "search", "without words")
    reference = facts.answer(ada, "search", all=True)["large"][0]["reference"]
    facts.answer(control("ada"), "read", room="den", reference=reference, offset=0, stored=True)
    facts.fields("export --json", json.loads(warren.run("export", "--control", "ada.sock", "--json", "full").stdout))
    for line in Path("full/messages.jsonl").read_text().splitlines():
        if file := facts.fields("line of an export", json.loads(line)).get("file"):
            facts.note("attachment of an export", "whole" if Path("full", file).read_text() == LARGE else "changed")
    note_exits(warren, facts, "search key mat", "search nothing", "search --room void key", "export new", "export full")
