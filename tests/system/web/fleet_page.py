"""Reads and operates Devices on the node's page, for fleet.py and fleet_day.py."""

import contextlib
from collections.abc import Callable, Sequence
from pathlib import Path

from pylab.browser import Tab
from pylab.checks import check, until
from pylab.nodes import Json
from stage import Local

ROOM = "plant"
MARKUP = "<img src=x onerror=window.pwned=1>"
LOOKS = {
    "desktop-light": (1280, 800, False, False),
    "desktop-dark": (1280, 800, True, False),
    "phone-light": (390, 844, False, True),
    "phone-dark": (390, 844, True, True),
}
# axe-core takes seconds, and these two have both layouts and both sets of colours.
EXAMINED = ["desktop-light", "phone-dark"]

ROWS = """return [...document.querySelectorAll("#device-rows tr")].map((row) => ({
  name: row.querySelector("bdi").textContent,
  about: row.querySelector("th .soft").textContent,
  state: row.querySelector(".dot").textContent,
  ...Object.fromEntries([...row.querySelectorAll("td")].map((cell) => [cell.className, cell.textContent.trim()])),
  values: Object.fromEntries([...row.querySelectorAll(".reading")]
    .map(({ children: [name, text] }) => [name.textContent, text.textContent])),
  plots: row.querySelectorAll(".plot").length,
}))"""
# The page asks for the devices when it comes into sight, and otherwise only every 5 s.
REFRESH = "document.dispatchEvent(new Event('visibilitychange'))"
# Exposes the page's `socket`, and merges `window.forged` into each answer to `devices`: `devices` replaces the list,
# and `nodeMs` the time by the node's clock. `forged.history` has the messages for a filter of subjects.
INTERCEPT = """window.forged = {};
const { send } = WebSocket.prototype, commands = new Map();
WebSocket.prototype.send = function (line) {
  commands.set(JSON.parse(line).id, JSON.parse(line));
  send.call(this, line);
  if (window.socket === this) return;
  window.socket = this;
  const { onmessage } = this;
  this.onmessage = ({ data }) => {
    const event = JSON.parse(data);
    if (event.cmd === "devices" && event.devices) {
      event.devices = forged.devices ?? event.devices;
      for (const device of event.devices) if (device.local) device.lastSeenMs = forged.nodeMs ?? device.lastSeenMs;
    }
    const { subject, limit } = commands.get(event.id) ?? {};
    if (event.cmd === "history") event.messages = forged.history?.[subject]?.slice(-limit) ?? event.messages;
    onmessage({ data: JSON.stringify(event) });
  };
};"""
# A drawing may replace a button between WebDriver's finding and clicking it, so one script does both.
PRESS = """const button = document.querySelector(arguments[0]);
if (!button?.checkVisibility()) return false;
button.focus();
button.click();
return true"""


class Plant(contextlib.ExitStack):
    """A hub, and the devices that are started with its invitation."""

    def __init__(self, warren: str, folder: Path) -> None:
        super().__init__()
        self.warren, self.folder, self.started = warren, folder, 0
        self.hub = self.start_hub()
        self.invitation = self.invite()

    def start_hub(self, *options: str, port: int = 0) -> Local:
        hub = Local(self.warren, self.folder, "hub", "--remember", "--no-public-rooms", *options, port=port)
        return self.enter_context(hub)

    def invite(self) -> Json:
        return self.hub.ok("invite", room=ROOM, role="leaf", **{"as": "sensor"})

    def start(self, name: str, invitation: str | None = None) -> Local:
        """Starts a new device, with a key of its own even if another one has its name."""
        self.started += 1
        options = ["--remember", "--room", invitation or self.invitation["invitation"]]
        return self.enter_context(Local(self.warren, self.folder / str(self.started), name, *options))

    def restart(self, device: Local) -> Local:
        device.stop()
        return self.enter_context(Local(self.warren, device.log.parent, device.name, "--remember"))

    def publish(self, leaf: Local, subject: str, text: str, **options: object) -> None:
        """Returns when the hub has the reading."""
        leaf.ok("send", room=ROOM, subject=f"{leaf.name}/{subject}", text=text, queue=True, **options)
        self.hub.event("data", device=leaf.name, subject=f"{leaf.name}/{subject}", text=text)


class Devices:
    """The view in one tab. Its pictures go to `out`."""

    def __init__(self, tab: Tab, out: str | Path, examine: Callable[[str], None]) -> None:
        self.tab, self.out, self.examine = tab, out, examine

    def open(self, node: Local) -> None:
        self.tab.look(*LOOKS["desktop-light"])
        self.tab.go(node.url)
        self.tab.connected()
        self.tab.click("#to-devices")
        self.intercept()

    def intercept(self) -> None:
        self.tab.run(INTERCEPT + REFRESH)
        self.tab.until("the page's socket", "return window.socket != null")

    def forge(self, **forged: object) -> None:
        self.tab.run("window.forged = arguments[0]", forged)

    def receive(self, events: list[Json]) -> None:
        """Passes made-up events to the page."""
        self.tab.run("for (const event of arguments[0]) socket.onmessage({ data: JSON.stringify(event) })", events)

    def rows(self) -> list[Json]:
        return self.tab.run(ROWS)

    def names(self) -> list[str]:
        return [row["name"] for row in self.rows()]

    def row(self, name: str) -> Json:
        return next((row for row in self.rows() if row["name"] == name), {})

    def all(self, selector: str) -> list[str]:
        return self.tab.run("return [...document.querySelectorAll(arguments[0])].map(e => e.textContent)", selector)

    def reaches(self, what: str, is_so: Callable[[], object]) -> None:
        """Waits until the page shows a change at the node."""
        until(what, lambda: is_so() or self.tab.run(REFRESH), pause=0.25)
        check(what)

    def counts(self, text: str) -> None:
        self.reaches(f"the head counts {text}", lambda: " · ".join(self.all("#device-sum button")) == text)

    def shows_values(self, name: str, values: dict[str, str]) -> None:
        until(f"the values {values} of {name}", lambda: self.row(name).get("values") == values)

    def filter(self, text: str) -> list[str]:
        """Returns the names that pass."""
        self.tab.run("const field = document.querySelector('#device-filter');"
                     "field.value = arguments[0]; field.dispatchEvent(new Event('input'))", text)
        return self.names()

    def press(self, selector: str) -> None:
        self.tab.until(f"the button {selector}", PRESS, selector)

    def choose(self, device: Local, action: str) -> None:
        self.press(f"#device-rows [data-key='Actions for{device.id}']")
        self.tab.click(f"#device-menu [data-key^='{action}']")

    def agree(self, outcome: str) -> None:
        self.tab.click("#device-question .main")
        self.tab.shows("#devices-done", outcome)

    def pictures(self, title: str, examined: Sequence[str] = EXAMINED) -> None:
        for name, look in LOOKS.items():
            self.tab.look(*look)
            self.tab.picture(Path(self.out, f"{title}-{name}.png"))
            wide = self.tab.run("return [...document.querySelectorAll('html, #devices .body, dialog')]"
                                ".filter(e => e.scrollWidth > e.clientWidth).map(e => e.id)")
            check(f"{title}, {name}: nothing sticks out", wide == [], wide)
            if name in examined:
                self.examine(f"{title}, {name}")
        self.tab.look(*LOOKS["desktop-light"])
