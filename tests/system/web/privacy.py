"""Nothing private leaks from either page: pasted invitations, pasted lines, marks of rooms, and the browser's storage.

`check` calls `node_page`, and the scene `rooms` of `peers` calls `peer_page`. Pastes go through Chromium's clipboard,
so that a field does to line breaks what it does for a user.
"""

import json
import socket
import time
from collections.abc import Callable
from pathlib import Path

from pylab.browser import ENTER, Tab
from pylab.checks import Failed, check, until
from pylab.nodes import Node
from stage import PATIENCE, Local

WIDTHS = range(20, 101)
QUOTES = ["> ", ">> ", "> > ", "  >"]
LINES = "the door code is\n/leave\n4711"
# Of a room that nobody is in. The last lines of a secret are recognised by their randomness, so a fresh one would fail
# now and then; browser/privacy.test.js measures how often.
SECRET = "AWsutRbXBOUeB6wY1aSCMe-naZR0SJX1FyXTPpKHGUhA5-smWZHJcUWcQdMlU_PNLs1IdnZo"

# Shows a room, empties a field, and has the next copy take a text. Showing a room sets the view.
PREPARE = """
const [room, id, text] = arguments, field = document.getElementById(id);
[...document.querySelectorAll("#roomlist button")].find((button) => button.firstChild.textContent == room).click();
document.body.dataset.view = id == "addr" ? "net" : "";
document.querySelector("#node").open = id == "addr";
document.getElementById(id + "-error").textContent = field.value = "";
field.focus();
addEventListener("copy", (event) => {
  event.clipboardData.setData("text/plain", text);
  event.preventDefault();
}, { once: true });
"""
OUTCOME = f"""
const [id, room] = arguments, text = (id) => document.getElementById(id).textContent;
return (async () => {{
  for (const end = Date.now() + {PATIENCE * 1000}; Date.now() < end; ) {{
    await new Promise((done) => setTimeout(done, 2));
    if (text(id + "-error")) return text(id + "-error");
    if (document.body.dataset.view == "talk" && text("heading") == room + " private") return "joined";
  }}
  return "nothing happens";
}})();
"""
# Changes the storage after the page has saved for the last time.
TAMPER = """
addEventListener("pagehide", () => {
  for (const [name, value] of Object.entries(arguments[0])) localStorage.setItem(name, value);
  Storage.prototype.setItem = () => {};
});
"""
# The saved state shrinks first, or else the page would make room by leaving out the chat.
FILL = """
localStorage.setItem("warren.state", JSON.stringify({ nick: "bob", rooms: [], book: [] }));
for (let size = 2 ** 23, count = 0; size >= 1; size /= 2) {
  try { localStorage.setItem("filler" + count++, "0".repeat(size)); } catch {}
}
"""


def wrapped(text: str, width: int, quote: str = "") -> str:
    step = width - len(quote)
    end = "\r\n" if width % 3 == 0 else "\n"
    return "".join(quote + text[at : at + step] + end for at in range(0, len(text), step))


class User:
    """Somebody at a page, in a public room with a node that listens."""

    def __init__(self, tab: Tab, public: str, listener: Node) -> None:
        self.tab, self.public, self.listener = tab, public, listener
        self.marks = 0

    def run(self, script: str, *args: str) -> object:
        """As `Tab.run`, but it waits for a promise, and needs only one exchange with the browser."""
        call = f"(function () {{ {script} }})(...{json.dumps(args)})"
        answer = self.tab.cdp("Runtime.evaluate", expression=call, awaitPromise=True, returnByValue=True)
        if "exceptionDetails" in answer:
            raise Failed(answer["exceptionDetails"])
        return answer["result"].get("value")

    def paste(self, field: str, text: str, typed: str = "") -> None:
        self.run(PREPARE, self.public, field, text)
        if typed:
            self.tab.cdp("Input.insertText", text=typed)
        self.tab.cdp("Input.dispatchKeyEvent", type="rawKeyDown", commands=["copy", "paste"])

    def enter(self) -> None:
        self.tab.cdp("Input.dispatchKeyEvent", type="keyDown", key="Enter", text="\r", windowsVirtualKeyCode=13)

    def outcome(self, field: str, text: str, room: str = "", typed: str = "") -> str:
        """Pastes a text and presses Enter. Returns "joined" if that leads into the private room, or else the error."""
        self.paste(field, text, typed)
        self.enter()
        return str(self.run(OUTCOME, field, room))

    def expect(self, wanted: str, field: str, text: str, room: str = "", typed: str = "") -> None:
        outcome = self.outcome(field, text, room, typed)
        if wanted not in outcome:
            raise Failed(f"{typed + text!r} in #{field}: '{outcome}', and not '{wanted}'")

    def expect_each(self, wanted: str, field: str, texts: list[str], room: str = "") -> None:
        """The same for many texts, in half the time: one script submits a text, and prepares the next paste."""
        script = f"""
            const [wanted, from, id, room, next] = arguments;
            document.getElementById(id).form.requestSubmit();
            return (function () {{ {OUTCOME} }})(id, room).then((outcome) => {{
              if (next && outcome.includes(wanted)) (function () {{ {PREPARE} }})(from, id, next);
              return outcome;
            }});
        """
        self.run(PREPARE, self.public, field, texts[0])
        for text, following in zip(texts, [*texts[1:], ""], strict=True):
            self.tab.cdp("Input.dispatchKeyEvent", type="rawKeyDown", commands=["copy", "paste"])
            outcome = str(self.run(script, wanted, self.public, field, room, following))
            if wanted not in outcome:
                raise Failed(f"{text!r} in #{field}: '{outcome}', and not '{wanted}'")

    def heard(self) -> list[tuple[str, str]]:
        """Says a last line, and returns what the listener has received before it."""
        self.marks += 1
        last = f"that is all, {self.marks}"
        heard: list[tuple[str, str]] = []
        self.paste("text", last)
        self.enter()
        # Until the line is drawn it counts as unread, which would show in the title and in the list of rooms.
        self.tab.says(last)
        while True:
            event = self.listener.wait(f"'{last}', only {heard}")
            if event.get("text") == last:
                return heard
            if event["event"] in ("message", "direct", "member_renamed"):
                heard.append((event["event"], event.get("text") or event["nick"]))

    def rooms(self) -> list[str]:
        return list(self.tab.run("return [...document.querySelectorAll('#roomlist button')].map(e => e.textContent)"))

    def public_rooms(self) -> list[str]:
        return [room for room in self.rooms() if room.endswith(" public")]


def invitations(user: User, room: str, line: str) -> None:
    # Each frame of a transition is drawn by the processor.
    user.tab.cdp("Emulation.setEmulatedMedia", features=[{"name": "prefers-reduced-motion", "value": "reduce"}])
    user.heard()
    user.expect("joined", "room", wrapped(line, 72, "> "), room)
    rooms = user.rooms()
    user.expect("joined", "text", wrapped(line, 72, "> "), room)
    texts = [wrapped(line, width, quote) for width in WIDTHS for quote in ["", QUOTES[width % len(QUOTES)]]]
    user.expect_each("joined", "text", texts, room)
    check("an invitation joins when wrapped at each width from 20 to 100, with and without quote marks", True)

    forms = [f"<{line}>", f"{line}.", line.replace("&", "&amp;"), f"http://192.168.1.1:8080/peer#{line}"]
    for field in ["text", "room"]:
        user.expect_each("joined", field, [wrapped(form, 61, "    ") for form in forms], room)
    letter = f"On Monday, Ada wrote:\n{wrapped('Come in: ' + line, 20, '> ')}> Love, Ada\n"
    user.expect("joined", "room", letter, room)
    user.expect("joined", "text", letter, room, typed="/join ")
    for field in ["text", "nick", "addr"]:
        user.expect("paste all of it", field, letter)
    for typed in ["/nick ", "/me ", "look: "]:
        user.expect("paste all of it", "text", wrapped(line, 40), typed=typed)
    user.expect("paste all of it", "text", line, typed="//")
    parts = [line[:-9], f"{line[-90:-72]}{SECRET}", SECRET[-60:], SECRET[-30:]]
    for field in ["text", "room", "nick"]:
        user.expect_each("paste all of it", field, [SECRET[-30:], *(wrapped(part, 25, "> ") for part in parts)])
    user.expect("paste all of it", "text", SECRET[-30:], typed="/join ")
    heard = user.heard()
    check("nothing of them, nor of their last lines in any field, reaches the public room", heard == [], heard)
    check("none has become the name of a room", user.rooms() == rooms, user.rooms())


def pasted_lines(user: User) -> None:
    for text in [LINES, "/leave\nthe door code"]:
        user.paste("text", text)
        kept = user.tab.run("return document.querySelector('#text').value")
        user.enter()
        heard = user.heard()
        check(
            f"{text!r} stays in the field, and leaves on Enter as one text",
            (kept, heard) == (text, [("message", text)]),
            heard,
        )
    user.expect("Not sent", "text", f"/msg bob {LINES}")
    user.expect("takes one line", "text", LINES, typed="/nick ")
    heard = user.heard()
    check("a pasted /msg is neither run nor said", heard == [], heard)


def marks(user: User, private: str, picture: Callable[[str], None]) -> None:
    """Ends in a public room whose name looks like `private`."""
    twin = private.capitalize()
    for name, kind in [(private, "private"), (twin, "public")]:
        user.paste("room", name)
        user.enter()
        user.tab.shows("#heading", f"{name} {kind}")
        nodes = user.tab.cdp("Accessibility.getFullAXTree")["nodes"]
        spoken = {(node["role"]["value"], node["name"]["value"]) for node in nodes if "name" in node}
        wanted = {
            ("RootWebArea", f"{name} ({kind}) · warren"),
            ("button", f"{name} {kind}"),
            ("heading", f"{name} {kind}"),
            ("textbox", f"Message to {kind} room {name}"),
        }
        check(
            f"title, list, heading and field tell a screen reader that '{name}' is {kind}",
            wanted <= spoken,
            wanted - spoken,
        )
        warning = user.tab.text("#twin")
        check(
            "only the look-alike has a warning",
            (f"not the private room '{private}'" in warning) == (kind == "public"),
            warning,
        )
        picture(kind)


def node_page(warren: str, home: str, tab: Tab, out: str, examine: Callable[[str], None]) -> None:
    began = time.monotonic()

    def picture(name: str) -> None:
        tab.picture(Path(out, f"privacy-{name}.png"))
        examine(name)

    with Local(warren, home, "listener") as bob, Local(warren, home, "paster", "--bootstrap", bob.addr) as ada:
        line = bob.invite("family")
        tab.go(ada.url)
        tab.connected()
        user = User(tab, "lobby", bob)
        user.tab.shows("#with", "listener")
        invitations(user, "family", line)
        pasted_lines(user)
        tab.go("about:blank")
        tab.go(ada.url)
        tab.shows("#h-talk", "family")
        check("beside a private room, the page does not open the lobby by itself", True)
        for text in [LINES, wrapped(line, 72).strip()]:
            user.paste("text", text, typed="/msg listener ")
            user.enter()
            event = bob.event("direct")
            tab.says(event["text"])
            heard = user.heard()
            check(
                "/msg and pasted lines, also of an invitation, reach one peer alone",
                (event["text"].split(), heard) == (text.split(), []),
                heard,
            )
        marks(user, "family", picture)
        tab.click("#invite")
        user.tab.shows("#h-invitation", "public room Family")
        tab.click("#close")
        tab.type("#text", "/private attic" + ENTER)
        user.tab.shows("#h-invitation", "private room attic")
        tab.click("#close")
        check("an invitation says what kind of room it opens", True)
        trouble(user, picture)
        standing_fault(user, Path(home, "paster", "muted"), bob.id)
        print(f"      ({time.monotonic() - began:.0f} s for all this)", flush=True)


def trouble(user: User, picture: Callable[[str], None]) -> None:
    with socket.socket() as deaf:
        deaf.bind(("127.0.0.1", 0))
        user.tab.type("#text", f"/connect /ip4/127.0.0.1/tcp/{deaf.getsockname()[1]}" + ENTER)
        user.tab.shows("#trouble:not([hidden])", "no connection to")
    user.tab.look(390, 844, True, True)
    picture("trouble")
    user.tab.click("#dismiss")
    check("trouble of the node is in sight until it is closed", not user.tab.text("#trouble:not([hidden])"))


def standing_fault(user: User, muted: Path, peer: str) -> None:
    muted.mkdir()
    user.tab.type("#text", f"/mute {peer}" + ENTER)
    user.tab.shows("#faulty:not([hidden])", f"'{muted}' cannot be written")
    muted.rmdir()
    until("the end of the fault", lambda: not user.tab.text("#faulty:not([hidden])"))
    check("a standing fault is in sight until its file is written", muted.is_file())


def peer_page(tab: Tab, owner: Node, listener: Node, picture: Callable[[str], None]) -> None:
    began = time.monotonic()
    user = User(tab, "garden", listener)
    invitations(user, "cellar", owner.invite("cellar"))
    pasted_lines(user)
    user.expect("no direct messages", "text", LINES, typed="/msg terminal ")
    heard = user.heard()
    check("/msg and pasted lines are refused, and reach nobody", heard == [], heard)
    marks(user, "cellar", picture)
    storage(user, owner, picture)
    print(f"      ({time.monotonic() - began:.0f} s for all this)", flush=True)


def storage(user: User, owner: Node, picture: Callable[[str], None]) -> None:
    tab = user.tab

    def stored() -> dict[str, str]:
        return dict(tab.run("return { ...localStorage }"))

    def reload(changes: dict[str, str] | None = None) -> None:
        if changes:
            tab.run(TAMPER, changes)
        tab.call("POST", "/refresh")

    def join(name: str) -> None:
        tab.run("document.querySelector('#room').value = arguments[0]", name)
        tab.type("#room", ENTER)

    good = stored()["warren.state"]
    for what, state, warning in [
        ("of a later version", json.dumps({**json.loads(good), "version": 3}), "later version"),
        ("empty", "", "is damaged"),
        ("cut short", good[: len(good) // 2], "is damaged"),
    ]:
        for changes in [{"warren.state": state}, None]:
            reload(changes)
            user.tab.shows("#banners", warning)
            join("cellar")
            user.tab.shows("#room-error", "cannot tell whether 'cellar' was a private room")
        is_kept = stored()["warren.state"] == state
        check(
            f"a state that is {what} is kept, and no public room is joined, at each start",
            is_kept and not user.public_rooms(),
        )
    picture("damaged")
    tab.click(".question .main")
    join("garden")
    user.tab.shows("#heading", "garden public")
    reload()
    user.tab.shows("#roomlist", "garden public")
    check(
        "the user sets it aside, where it stays, and the page saves again",
        state in stored().values() and "is damaged" not in user.tab.text("#banners"),
    )

    tab.run(FILL)
    join(owner.invite("cellar"))
    user.tab.shows("#heading", "cellar private")
    check(
        "the user is told when a full storage does not take a private room",
        "Keep the invitations" in user.tab.text("#trouble:not([hidden])"),
    )
    reload()
    join("cellar")
    question = tab.call("GET", "/alert/text")
    tab.call("POST", "/alert/dismiss")
    user.tab.shows("#room-error", "not joined")
    check(
        "after a reload the page asks before that name is public",
        "public room 'cellar'" in question and not user.public_rooms(),
    )
