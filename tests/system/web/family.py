"""A family uses the node's page by its buttons: a private room, pictures and files, members, contacts and the network.

`check` calls `family`. The photos are painted by the browser.
"""

import contextlib
import struct
import time
from collections.abc import Callable
from pathlib import Path

from pylab.browser import ENTER, Tab
from pylab.checks import check, until
from pylab.nodes import Node
from stage import Local

ROOM = "family"
PLACE = b"52.5163N 13.3777E"
SVG = b'<svg xmlns="http://www.w3.org/2000/svg" onload="window.pwned=1"><script>window.pwned=1</script></svg>'

# Notes the type of all that gets a URL, and each notification. While `isLost`, the node seems to find no file.
WATCH = """
window.types = new Set(), window.notified = [];
const { createObjectURL } = URL, { send } = WebSocket.prototype;
URL.createObjectURL = (blob) => (types.add(blob.type), createObjectURL(blob));
WebSocket.prototype.send = function (data) {
  const { cmd, id } = JSON.parse(data);
  if (cmd != "read" || !window.isLost) return send.call(this, data);
  this.dispatchEvent(new MessageEvent("message", { data: JSON.stringify({ event: "error", error: "no_body", id }) }));
};
window.Notification = class extends Notification {
  constructor(title, options) { super(title, options); notified.push([title, options.body]); }
};
"""
HAND_OVER = """
const [how, name] = arguments, data = new DataTransfer();
const options = { bubbles: true, cancelable: true, clipboardData: data, dataTransfer: data };
data.items.add(new File(["milk, bread"], name, { type: "text/plain" }));
document.querySelector("#text").dispatchEvent(new (how == "paste" ? ClipboardEvent : DragEvent)(how, options));
"""
FIND_BUTTON = """
const place = [...document.querySelectorAll("dialog[open]")].at(-1) || document;
const button = [...place.querySelectorAll("button")].find((button) =>
  button.checkVisibility() && (button.ariaLabel || button.textContent).trim().startsWith(arguments[0]));
button?.click();
return Boolean(button);
"""


def from_a_phone(jpeg: bytes) -> bytes:
    """With EXIF that says where it was taken, and that the phone was held upright."""
    tiff = b"MM\0*" + struct.pack(">IHHHIHHI", 8, 1, 0x112, 3, 1, 6, 0, 0) + PLACE
    return jpeg[:2] + b"\xff\xe1" + struct.pack(">H", len(tiff) + 8) + b"Exif\0\0" + tiff + jpeg[2:]


def press(tab: Tab, name: str) -> None:
    tab.until(f"the button '{name}'", FIND_BUTTON, name)


def downloaded(tab: Tab, button: str, folder: Path) -> bytes:
    """The file that a button saves into a new folder."""
    folder.mkdir()
    tab.cdp("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(folder))
    press(tab, button)
    whole = until("a saved file", lambda: [path for path in folder.glob("[!.]*") if path.suffix != ".crdownload"])
    return bytes(whole[0].read_bytes())


def found(tab: Tab, guests: list[Node]) -> None:
    press(tab, "New private room")
    tab.type("#title", ROOM + ENTER)
    tab.shows("#h-invitation", "private room " + ROOM)
    tab.shows("#terms", " until ")
    tab.shows("#no-link", "loopback only")
    for guest in guests:
        guest.ok("join", room=tab.run("return document.querySelector('#line').value"))
    press(tab, "Close")
    tab.shows("#count", f"{len(guests) + 1} online")
    check("a button founds a private room; its invitation has an end, and tells that no phone reaches loopback", True)
    hues = tab.run("return [...document.querySelectorAll('#members .avatar')].map(e => e.style.cssText)")
    check("the members differ in colour", len(set(hues)) == len(guests) + 1, hues)


def talk(tab: Tab, bob: Node, cleo: Node, picture: Callable[[str], None]) -> None:
    for node, text in [(cleo, "Did you get to the top?"), (bob, "Just now. Look at this view!")]:
        node.ok("send", room=ROOM, text=text)
        tab.says(text)
    bob.attach(ROOM, "summit.jpg", "image/jpeg;w=1600;h=1000", tab.painted(1600, 1000))
    tab.until("a preview", "return document.querySelector('.picture img')?.naturalWidth == 1600")
    tab.type("#text", "Beautiful. Dinner is at seven, so start down soon." + ENTER)
    tab.says("Beautiful. Dinner is at seven, so start down soon.")
    cleo.attach(ROOM, "bus timetable.pdf", "application/pdf", bytes(84_000))
    tab.shows("#log", "bus timetable.pdf")
    bob.ok("typing", room=ROOM)
    tab.shows("#typing", "bob is typing")
    check("a picture has a preview, and a member a typing mark", True)
    picture("room")


def photos(tab: Tab, bob: Node, home: Path, picture: Callable[[str], None]) -> None:
    path = home / "IMG_0001.jpg"
    path.write_bytes(from_a_phone(tab.painted(3200, 2400, grain=50)))
    tab.type("#attached", str(path))
    tab.shows("#tray", "without location")
    picture("tray")
    press(tab, "Send")
    large = bob.event("large")
    sent = bob.content(large)
    check(
        f"a photo of {path.stat().st_size // 1000} kB leaves upright, with {len(sent) // 1000} kB and no location",
        large["mediaType"] == "image/jpeg;w=1200;h=1600" and len(sent) < 1e6 and PLACE not in sent,
        large,
    )
    press(tab, "View " + path.name)
    tab.until("the larger view", "return document.querySelector('#viewer[open] img')?.naturalWidth == 1200")
    picture("viewer")
    check("it opens larger, and is saved as it was sent", downloaded(tab, "Download", home / "photo") == sent)
    press(tab, "Close")

    path = home / "IMG_0002.heic"
    path.write_bytes(b"\0\0\0\x18ftypheic" + PLACE)
    tab.type("#attached", str(path))
    tab.shows("#sure[open]", "cannot take out where")
    press(tab, "Cancel")
    for how in ["paste", "drop"]:
        tab.run(HAND_OVER, how, how + ".txt")
        tab.shows("#tray", how + ".txt")
    press(tab, "Send")
    names = [bob.event("large")["name"] for _ in range(2)]
    check("pasted and dropped files leave, and a declined photo does not", names == ["paste.txt", "drop.txt"], names)


def strangers_files(tab: Tab, bob: Node, home: Path) -> None:
    pictures = "return document.querySelectorAll('#log img').length"
    before = tab.run(pictures)
    bob.attach(ROOM, "<img src=x onerror=pwned=1>.svg", "image/svg+xml", SVG)
    bob.attach(ROOM, "page.html", "text/html", b"<script>window.pwned=1</script>")
    bob.attach(ROOM, "disguised.png", "image/png;w=999999;h=1", SVG)
    tab.shows("#log", "<img src=x onerror=pwned=1>.svg")
    tab.shows("#log", "no picture that can be shown")
    check("an SVG is saved", downloaded(tab, "Download <img", home / "svg") == SVG)
    seen = [tab.run(pictures), *tab.run("return [window.pwned, ...types]")]
    check("no file is shown or has a URL as what it claims", seen == [before, None, "application/octet-stream"], seen)


def lost_picture(tab: Tab, bob: Node) -> None:
    frame = "document.querySelector('[aria-label=\"View lost.jpg\"]')"
    tab.run("window.isLost = true")
    bob.attach(ROOM, "lost.jpg", "image/jpeg;w=400;h=300", tab.painted(400, 300))
    tab.shows("#log", "No member who is online has this file")
    height = tab.run(f"window.isLost = false; return {frame}.offsetHeight")
    press(tab, "View lost.jpg")
    tab.shows("#viewer[open]", "lost.jpg")
    press(tab, "Close")
    is_placed = tab.run(f"return {frame}.querySelector('img').offsetHeight") == height
    check("a picture that nobody has says so, and a click fetches it into the place that was kept", is_placed)


def unread(tab: Tab, bob: Node) -> None:
    tab.cdp("Browser.grantPermissions", permissions=["notifications"])
    tab.run("Object.defineProperty(document, 'hidden', { value: true, configurable: true })")
    bob.ok("send", room=ROOM, text="Anybody home?")
    tab.until("a count in the title", "return document.title.startsWith('(1) family (private)')")
    notified = tab.run("return notified")
    check("a hidden page counts and notifies", notified == [["private room family", "bob: Anybody home?"]], notified)
    tab.run("delete document.hidden; document.dispatchEvent(new Event('visibilitychange'))")
    tab.until("a title without a count", "return document.title.startsWith('family')")
    tab.type("#text", "the door code is")
    press(tab, "lobby")
    moved = tab.run("return document.querySelector('#text').value")
    press(tab, ROOM)
    kept = tab.run("const field = document.querySelector('#text'), { value } = field; field.value = ''; return value")
    check("a draft stays in its room", (moved, kept) == ("", "the door code is"), (moved, kept))


def members(tab: Tab, ada: Node, cleo: Node, picture: Callable[[str], None]) -> None:
    for choice, muted in [("Mute", [cleo.id]), ("Unmute", [])]:
        press(tab, "cleo")
        press(tab, choice)
        tab.shows(f"#members [data-key^='{cleo.id}']", "muted" if muted else "online")
        check(f"{choice} is a button", [peer["peerId"] for peer in ada.ok("muted")["muted"]] == muted)
    press(tab, "cleo")
    picture("member")
    press(tab, "Remove from room")
    press(tab, "Remove")
    tab.shows("#log", "cleo was removed")
    tab.until("a list without her", "return !document.querySelector('#members').textContent.includes('cleo')")
    room = next(room for room in ada.ok("rooms")["rooms"] if room["room"] == ROOM)
    check("a member is removed by buttons", cleo.id not in str(room["members"]), room)


def contacts(tab: Tab, ada: Node, bob: Node, picture: Callable[[str], None]) -> None:
    def rights() -> list[list[str]]:
        return [peer["rights"] for peer in ada.ok("contacts")["peers"]]

    press(tab, "Contacts")
    tab.type("#called", "shed")
    press(tab, "Show a code")
    bob.ok("pair", code=tab.until("a code", "return document.querySelector('#paired').textContent").split()[0])
    press(tab, "shed")
    tab.type("#right", "files" + ENTER)
    tab.shows("#rights .row", "files")
    check("a code makes a contact, which gets a right", rights() == [["files"]], rights())
    picture("contact")
    press(tab, "Withdraw")
    tab.shows("#rights", "Nothing but")
    check("the right is withdrawn", rights() == [[]], rights())
    press(tab, "Close")
    picture("contacts")
    press(tab, "shed")
    press(tab, "Remove contact")
    press(tab, "Remove")
    tab.shows("#contacts", "No contacts")


def network(tab: Tab, picture: Callable[[str], None]) -> None:
    press(tab, "Network")
    tab.until("plots", "return document.querySelector('#total path') && document.querySelector('#peerlist path')")
    text = tab.run("return document.querySelector('#net').innerText")
    is_plain = text.index("Advice") < text.index("direct") and "/ip4/" not in text and "NaN" not in text
    check("the network view has advice on top, plots, and no raw address in sight", is_plain, text)
    picture("network")


def family(warren: str, home: str, tab: Tab, out: str, examine: Callable[[str], None]) -> None:
    began = time.monotonic()
    folder = Path(home, "family")

    def picture(name: str) -> None:
        looks = [(390, 844, True), (1280, 800, False)]
        if name == "room":
            looks = [(390, 844, False), (1280, 800, True), *looks]
        for width, height, is_dark in looks:
            tab.look(width, height, is_dark, width < 500)
            what = f"family-{name}-{width}-{'dark' if is_dark else 'light'}"
            tab.picture(Path(out, what + ".png"))
            examine(what)

    with contextlib.ExitStack() as ends:
        ada = ends.enter_context(Local(warren, folder, "ada"))
        bob, cleo = (ends.enter_context(Local(warren, folder, it, "--bootstrap", ada.addr)) for it in ("bob", "cleo"))
        tab.look(1280, 800, False)
        tab.go(ada.page)
        tab.shows("#ask:not([hidden])", "Join as a member")
        picture("welcome")
        tab.type("#token", ada.url + ENTER)
        tab.connected()
        tab.run(WATCH)
        found(tab, [bob, cleo])
        talk(tab, bob, cleo, picture)
        photos(tab, bob, folder, picture)
        strangers_files(tab, bob, folder)
        lost_picture(tab, bob)
        unread(tab, bob)
        network(tab, picture)
        press(tab, ROOM)
        members(tab, ada, cleo, picture)
        contacts(tab, ada, bob, picture)
        tab.go("about:blank")
    print(f"      ({time.monotonic() - began:.0f} s for all this)", flush=True)
