"""The table of devices on the node's page, at a hub with five leaves."""

import contextlib
import json
import math
import time
from collections.abc import Callable
from pathlib import Path

from pylab.browser import Tab
from pylab.checks import check, until
from stage import Local

ROOM = "plant"
LEAVES = ["attic", "cellar", "pump2", "pump10", "shed"]
MARKUP = "<img src=x onerror=window.pwned=1>"
# The page first reads the latest 1,000 messages, and these push the shed's readings out of them.
BATCHES, BATCH_LINES = 3, 400
LOOKS = {"desktop": (1280, 800, False, False), "phone": (390, 844, True, True)}

ROWS = """return [...document.querySelectorAll("#device-rows tr")].map((row) => ({
  name: row.querySelector("bdi").textContent,
  about: row.querySelector("th .soft").textContent,
  ...Object.fromEntries([...row.querySelectorAll("td")].map((cell) => [cell.className, cell.textContent])),
  values: Object.fromEntries([...row.querySelectorAll(".reading")]
    .map(({ children: [name, text] }) => [name.textContent, text.textContent])),
  plots: row.querySelectorAll(".plot").length,
}))"""
# The page asks for the devices when it comes into sight, and otherwise only every 5 s.
REFRESH = "document.dispatchEvent(new Event('visibilitychange'))"
SET = """const field = document.querySelector(arguments[0]);
field.value = arguments[1];
field.dispatchEvent(new Event("input"))"""
# From now on, the answer to `devices` is the given list.
ANSWER_WITH = """const [devices] = arguments, { send } = WebSocket.prototype;
WebSocket.prototype.send = function (line) {
  const { cmd, id } = JSON.parse(line);
  if (cmd != "devices") return send.call(this, line);
  this.dispatchEvent(new MessageEvent("message", { data: JSON.stringify({ event: "ok", cmd, id, devices }) }));
}"""


def names(tab):
    return [row["name"] for row in tab.run(ROWS)]


def row_of(tab, name):
    return next((row for row in tab.run(ROWS) if row["name"] == name), {})


def shows_values(tab, name, values):
    until(f"the values {values} of {name}", lambda: row_of(tab, name).get("values") == values)


def publish(leaf, subject, text, **options):
    leaf.ok("send", room=ROOM, subject=f"{leaf.name}/{subject}", text=text, queue=True, **options)


def arrives(hub, leaf, subject, text):
    hub.event("data", device=leaf.name, subject=f"{leaf.name}/{subject}", text=text)


def take_readings(hub, leaves):
    attic, cellar, pump2, pump10, shed = leaves
    for text in ["7.5", "7.25", "6"]:
        publish(shed, "temp", text)
        arrives(hub, shed, "temp", text)
    shed.stop()
    publish(attic, "firmware", "2.1", retain=True)
    publish(attic, "window", "open")
    arrives(hub, attic, "window", "open")
    for batch in range(BATCHES):
        lines = "\n".join(str(batch * BATCH_LINES + line) for line in range(1, BATCH_LINES + 1))
        pump2.ok("send_lines", room=ROOM, subject="pump2/litres", text=lines, queue=True)
    arrives(hub, pump2, "litres", str(BATCHES * BATCH_LINES))
    for step in range(8):
        text = f"{12 + math.sin(step):.1f} °C"
        publish(cellar, "temp", text)
        arrives(hub, cellar, "temp", text)
    state = json.dumps({"motor": {"rpm": 1450}, "note": MARKUP})
    publish(pump10, "state", state)
    arrives(hub, pump10, "state", state)
    hub.ok("send", room=ROOM, subject="to/cellar/fan", text="on")


def values(tab, cellar):
    shows_values(tab, "cellar", {"temp": "12.7 °C"})
    row = row_of(tab, "cellar")
    check("a leaf has its state, path, version and a plot",
          (row["status"], row["path"], row["plots"]) == ("online", "direct", 1) and row["version"], row)
    shows_values(tab, "pump2", {"litres": "1200"})
    shows_values(tab, "attic", {"firmware": "2.1", "window": "open"})
    shows_values(tab, "shed", {"temp": "6"})
    row = row_of(tab, "shed")
    check("an offline leaf has its old readings", row["status"].startswith("last seen") and row["plots"] == 1, row)
    shows_values(tab, "pump10", {"state.motor.rpm": "1450", "state.note": MARKUP})
    check("a leaf's text stays text", tab.run("return !window.pwned && !document.querySelector('#devices img')"))
    row = row_of(tab, "hub")
    check("neither readings nor commands count as the hub's values", row["values"] == {}, row)
    publish(cellar, "temp", "13.5 °C")
    shows_values(tab, "cellar", {"temp": "13.5 °C"})
    check("a new reading replaces the last one")


def sorting(tab):
    natural = ["attic", "cellar", "hub", "laptop", "pump2", "pump10", "shed"]
    check("names are in natural order", names(tab) == natural, names(tab))
    tab.click("[data-column=status] button")
    check("a column sorts", names(tab)[0] == "shed", names(tab))
    tab.click("[data-column=status] button")
    check("a second click reverses the order", names(tab)[-1] == "shed", names(tab))
    tab.click("[data-column=name] button")
    tab.type("#device-filter", "PUMP sensor")
    check("each word of the filter has to match", names(tab) == ["pump2", "pump10"], names(tab))
    tab.run(SET, "#device-filter", "offline")
    check("the state filters", names(tab) == ["shed"], names(tab))
    tab.run(SET, "#device-filter", "")


def late_reading(hub, tab):
    """A reading arrives three hours after it was taken. The event is made up here."""
    [reading] = hub.ok("history", room=ROOM, subject="cellar/temp", limit=1, exact=True)["messages"]
    taken_ms = reading["timeMs"] - 3 * 3600 * 1000
    late = {**reading, "event": "data", "subject": "cellar/door", "text": "shut", "messageId": "0", "takenMs": taken_ms}
    tab.run("const { send } = WebSocket.prototype;"
            "WebSocket.prototype.send = function (line) { window.socket = this; send.call(this, line) };" + REFRESH)
    tab.until("the page's socket", "return window.socket != null")
    tab.run("socket.dispatchEvent(new MessageEvent('message', { data: arguments[0] }))", json.dumps(late))
    tab.shows("#device-rows", "door shut 3 h ago")
    taken = tab.run("return new Date(arguments[0]).toLocaleString()", taken_ms)
    times = tab.run("return [...document.querySelectorAll('#device-rows time')].map((time) => time.title)")
    is_right = row_of(tab, "cellar")["values"].get("door") == "shut" and taken in times
    check("a reading is in its leaf's row, with the time at which it was taken", is_right, (taken, times))


def pictures(tab, out, examine, title):
    for name, look in LOOKS.items():
        tab.look(*look)
        tab.picture(Path(out, f"{title}-{name}.png"))
        widths = tab.run("const e = document.querySelector('#device-list'); return [e.scrollWidth, e.clientWidth]")
        check(f"{title}, {name}: nothing sticks out", widths[0] <= widths[1], widths)
        examine(f"{title}, {name}")
    tab.look(*LOOKS["desktop"])


def actions(tab):
    tab.click("#device-rows tr:nth-child(2) th button")
    tab.shows("#choices", "Remove from room")
    tab.click("#person [data-icon=close]")


def waiting(tab, start):
    start("cellar", "spare")
    tab.run(SET, "#device-filter", "approv")
    row = until("the board that waits", lambda: tab.run(REFRESH) or row_of(tab, "cellar"), pause=0.5)
    check("a waiting board has a fault, and not its namesake's values", row["faults"] and not row["values"], row)
    tab.run(SET, "#device-filter", "")


def thousand(tab):
    """The answer to `devices` is made up here, because 1,000 processes are too many for this check."""
    leaf = {"room": ROOM, "role": "leaf", "group": MARKUP, "online": False, "lastSeenMs": time.time() * 1000}
    devices = [{**leaf, "peerId": str(n), "name": f"s{n}", "faults": [], "backlog": n * 7 % 1000} for n in range(1000)]
    tab.run(ANSWER_WITH, devices)
    until("the first page", lambda: tab.run(REFRESH) or "1 to 50 of 1,000" in tab.text("#device-range"), pause=0.5)
    tab.click("#devices-on")
    check("a large fleet comes in pages", names(tab) == [f"s{n}" for n in range(50, 100)], names(tab))
    tab.click("[data-column=backlog] button")
    check("sorting takes all pages", tab.run(ROWS)[0]["backlog"] == "999", tab.run(ROWS)[0])
    tab.type("#device-filter", "s987")
    check("the filter takes all pages", names(tab) == ["s987"], names(tab))
    check("a group stays text", MARKUP in row_of(tab, "s987")["about"], tab.run(ROWS))


def elsewhere(tab, member, cellar):
    member.ok("send", room=ROOM, subject="battery", text="80")
    for node in [member, cellar]:
        tab.go(node.url)
        tab.connected()
        tab.click("#to-devices")
        # The member's own value shows that its page has read the history.
        subject, text = ("cellar/temp", "13.5 °C") if node is cellar else ("battery", "80")
        shows_values(tab, node.name, {subject: text})
        check(f"at {node.name}, a leaf's readings are not the hub's", row_of(tab, "hub")["values"] == {}, tab.run(ROWS))


def fleet(warren: str, home: str, tab: Tab, out: str | Path, examine: Callable[[str], None]) -> None:
    with contextlib.ExitStack() as nodes:
        hub = nodes.enter_context(Local(warren, Path(home, "fleet"), "hub", "--remember", "--no-public-rooms"))
        invitation = hub.ok("invite", room=ROOM, role="leaf", **{"as": "sensor"})["invitation"]

        def start(name, folder="fleet", room=invitation):
            return nodes.enter_context(Local(warren, Path(home, folder), name, "--remember", "--room", room))

        laptop = start("laptop", room=hub.invite(ROOM))
        leaves = [start(name) for name in LEAVES]
        take_readings(hub, leaves)
        tab.look(*LOOKS["desktop"])
        tab.go(hub.url)
        tab.shows("#with", "4 of 5 leaves online")
        check("the room counts its leaves")
        tab.click("#to-devices")
        values(tab, leaves[1])
        sorting(tab)
        actions(tab)
        late_reading(hub, tab)
        waiting(tab, start)
        pictures(tab, out, examine, "devices")
        thousand(tab)
        elsewhere(tab, laptop, leaves[1])
