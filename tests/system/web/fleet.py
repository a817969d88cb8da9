"""The table of devices on the node's page, at a hub with five leaves and with a thousand."""

import json
import math
import time
from collections.abc import Callable
from pathlib import Path

from fleet_day import day
from fleet_page import LOOKS, MARKUP, ROOM, Devices, Plant
from pylab.browser import Tab
from pylab.checks import check, until
from pylab.nodes import Json
from stage import Local

LEAVES = ["attic", "cellar", "pump2", "pump10", "shed"]
# The page first reads the latest 1,000 messages, and these push the shed's readings out of them.
BATCHES, BATCH_LINES = 3, 400
MINUTE = 60_000


def take_readings(plant: Plant, leaves: list[Local]) -> None:
    """No value gets the six separate readings that would make it regular, so none can become late."""
    attic, cellar, pump2, pump10, shed = leaves
    for text in ["7.5", "7.25", "6"]:
        plant.publish(shed, "temp", text)
    shed.stop()
    plant.publish(attic, "firmware", "2.1", retain=True)
    plant.publish(attic, "window", "open")
    for batch in range(BATCHES):
        lines = "\n".join(str(batch * BATCH_LINES + line) for line in range(1, BATCH_LINES + 1))
        pump2.ok("send_lines", room=ROOM, subject="pump2/litres", text=lines, queue=True)
    plant.hub.event("data", subject="pump2/litres", text=str(BATCHES * BATCH_LINES))
    for text in ["12.0 °C", "12.9 °C", "11.2 °C", "12.7 °C"]:
        plant.publish(cellar, "temp", text)
    plant.publish(pump10, "state", json.dumps({"motor": {"rpm": 1450}, "note": MARKUP}))
    plant.hub.ok("send", room=ROOM, subject="to/cellar/fan", text="on")


def values(page: Devices, plant: Plant, cellar: Local) -> None:
    page.shows_values("cellar", {"temp": "12.7 °C"})
    row = page.row("cellar")
    check("a leaf has its state, path, version and a plot",
          (row["status"], row["path"], row["plots"]) == ("online", "direct", 1) and row["version"], row)
    page.shows_values("pump2", {"litres": "1200"})
    page.shows_values("attic", {"firmware": "2.1", "window": "open"})
    page.shows_values("shed", {"temp": "6"})
    row = page.row("shed")
    check("an offline leaf has its old readings", "offline last seen" in row["status"] and row["plots"] == 1, row)
    page.shows_values("pump10", {"state.motor.rpm": "1450", "state.note": MARKUP})
    check("a leaf's text stays text", page.tab.run("return !window.pwned && !document.querySelector('#devices img')"))
    row = page.row("hub")
    check("neither readings nor commands count as the hub's values", row["values"] == {}, row)
    plant.publish(cellar, "temp", "13.5 °C")
    page.shows_values("cellar", {"temp": "13.5 °C"})
    check("a new reading replaces the last one")


def sorting(page: Devices) -> None:
    natural = ["attic", "cellar", "hub", "laptop", "pump2", "pump10", "shed"]
    page.reaches("trouble comes first", lambda: page.names() == ["shed", *natural[:-1]])
    page.tab.click("[data-column=name] button")
    check("a column sorts, and names are in natural order", page.names() == natural, page.names())
    page.tab.click("[data-column=name] button")
    check("a second click reverses the order", page.names() == natural[::-1], page.names())
    page.tab.click("[data-column=status] button")


def filtering(page: Devices) -> None:
    page.tab.type("#device-filter", "PUMP sensor")
    check("each word of the filter has to match", page.names() == ["pump2", "pump10"], page.names())
    for text, name in [("offline", "shed"), ("last seen", "shed"), ("window open", "attic"), ("this node", "hub")]:
        check(f"the filter finds '{text}'", page.filter(text) == [name], page.names())
    page.filter("")
    page.press("#device-sum [data-key=offline]")
    check("a count filters", page.names() == ["shed"], page.names())
    page.tab.call("POST", "/refresh")
    until("the filtered table", lambda: page.names() == ["shed"])
    page.tab.call("POST", "/back")
    until("the whole table", lambda: len(page.names()) > 1)
    check("a reload keeps the filter, and Back ends it")
    page.intercept()


def late_reading(page: Devices, hub: Local) -> None:
    """A reading arrives three hours after it was taken. The event is made up here."""
    [reading] = hub.ok("history", room=ROOM, subject="cellar/temp", limit=1, exact=True)["messages"]
    taken_ms = reading["timeMs"] - 180 * MINUTE
    page.receive([{**reading, "event": "data", "subject": "cellar/door", "text": "shut", "takenMs": taken_ms}])
    page.tab.shows("#device-rows", "door shut 3 h ago")
    taken = page.tab.run("return new Date(arguments[0]).toLocaleString()", taken_ms)
    times = page.tab.run("return [...document.querySelectorAll('#device-rows time')].map((time) => time.title)")
    is_right = page.row("cellar")["values"].get("door") == "shut" and taken in times
    check("a reading is in its leaf's row, with the time at which it was taken", is_right, (taken, times))


def long_history(page: Devices, hub: Local, pump: Local) -> None:
    readings = []
    while older := hub.ok("history", room=ROOM, subject="pump2/#", limit=1000,
                          before=readings[0]["timeMs"] if readings else None)["messages"]:
        readings = older + readings
    # Of the readings that were taken in one millisecond, the plot has one.
    count = len({min(reading["takenMs"], reading["timeMs"]) for reading in readings})
    page.choose(pump, "Details")
    page.tab.shows("#device-values", f"{count:,} reading")
    check("a device's plot has its whole history")
    page.tab.click("#device-leave")


def member(page: Devices, laptop: Local) -> None:
    page.choose(laptop, "Details")
    page.tab.shows("#device-facts", "This node may use there8080")
    check("a member's view has what this node may use there")
    page.tab.click("#device-leave")
    page.press(f"#device-rows [data-key='Actions for{laptop.id}']")
    actions = page.all("#device-menu button")
    check("an owner can rename and remove a member", "Rename" in actions and actions[-1].startswith("Remove"), actions)
    page.pictures("device-menu", examined=[])
    page.tab.look(*LOOKS["phone-light"])
    right = page.tab.run("return document.querySelector('#device-menu').getBoundingClientRect().right")
    check("the menu stays in a window that narrows", right <= LOOKS["phone-light"][0], right)
    page.tab.look(*LOOKS["desktop-light"])
    page.tab.click("#device-menu [data-key^=Message]")
    page.tab.shows("#choices", "Mute")
    page.tab.click("#person [data-icon=close]")


def readings_of(hub: Local, name: str, subject: str, times: list[float], text: Callable[[int], str]) -> list[Json]:
    message = {"event": "data", "room": ROOM, "peerId": hub.id, "device": name, "subject": f"{name}/{subject}"}
    return [{**message, "text": text(at), "timeMs": ms} for at, ms in enumerate(times)]


def out_of_sight(page: Devices, hub: Local) -> None:
    """Made-up sensors stop behind a page of rows, and behind more than one round of leaves that never publish."""
    now = time.time() * 1000
    leaf = {"room": ROOM, "role": "leaf", "group": "sensor", "online": True, "lastSeenMs": now, "faults": []}
    names = [*(f"relay{n}" for n in range(110)), "well", "wind", "yard", "zinc"]
    devices = [{**leaf, "peerId": f"id-{name}", "name": name} for name in names]
    local = {**leaf, "peerId": hub.id, "name": "hub", "role": "owner", "group": None, "local": True}
    older = [now - step * MINUTE for step in range(20, 0, -1)]
    history = {f"{name}/#": readings_of(hub, name, "temp", older, str) for name in ["well", "wind", "yard"]}
    many = [reading for n in range(8) for reading in readings_of(hub, "zinc", f"cell{n}", older, str)]
    history["zinc/#"] = sorted(many, key=lambda reading: reading["timeMs"])
    for name, count in [("wind", 1), ("yard", 5)]:
        page.receive(readings_of(hub, name, "temp", [now + step * MINUTE for step in range(count)], str))
    page.forge(devices=[*devices, local], nodeMs=now + 60 * MINUTE, history=history)
    page.counts("111 online · 0 offline · 4 silent · 0 waiting · 0 with faults")


def thousand(page: Devices, hub: Local) -> None:
    """The devices and their readings are made up here, because 1,000 processes are too many for this check."""
    now = time.time() * 1000
    leaf = {"room": ROOM, "role": "leaf", "group": "sensor", "online": True, "lastSeenMs": now, "faults": []}
    devices = [{**leaf, "peerId": f"id{n:04}", "name": f"s{n}", "backlog": n * 7 % 1000} for n in range(999)]
    for device in devices:
        device.update(path="direct", version="0.7.0")
    for device in devices[400:403]:
        device.update(online=False, path=None, lastSeenMs=now - 95 * MINUTE, overdue=True)
    devices[555]["faults"] = [{"kind": "not_stored", "message": "the disk is full"}]
    devices[987]["group"] = MARKUP
    local = {**leaf, "peerId": hub.id, "name": "hub", "role": "owner", "group": None, "local": True}
    page.forge(devices=[*devices, local], nodeMs=now)
    regular = [now - step * MINUTE for step in range(7, -1, -1)]
    for first in range(0, 50, 10):
        page.receive([reading for n in range(first, first + 10) for reading in readings_of(
            hub, f"s{n}", "temp", regular, lambda at, n=n: f"{15 + n % 9 + math.sin(n + at):.1f} °C")])
    page.receive([
        *readings_of(hub, "s900", "temp", [ms - 15 * MINUTE for ms in regular], str),
        # Neither random events, nor a slow sensor, nor a value that was retired long ago are late.
        *readings_of(hub, "s901", "door", [now - ago * MINUTE for ago in [900, 610, 600, 420, 415, 330, 300]], str),
        *readings_of(hub, "s902", "level", [now - hours * 60 * MINUTE for hours in range(9, 1, -1)], str),
        *readings_of(hub, "s903", "old", [ms - 3000 * MINUTE for ms in regular], str),
        *readings_of(hub, "s903", "new", regular, str),
    ])
    page.counts("996 online · 3 offline · 1 silent · 0 waiting · 1 with faults")
    trouble = ["s900", "s400", "s401", "s402", "s555"]
    check("trouble is on the first of all pages", page.names()[:5] == trouble, page.names())
    page.tab.shows("#device-range", "1 to 50 of 1,000")
    page.pictures("thousand", examined=[])
    page.tab.click("#devices-on")
    check("a large fleet comes in pages", page.names() == [f"s{n}" for n in range(44, 94)], page.names())
    page.tab.click("[data-column=backlog] button")
    check("sorting takes all pages", page.rows()[0]["backlog"] == "999", page.rows()[0])
    check("the filter takes all pages", page.filter("s987") == ["s987"], page.names())
    check("a group stays text", MARKUP in page.row("s987")["about"], page.rows())
    long_numbers(page, hub, now)
    check("the filter finds a fault", page.filter("not stored") == ["s555"], page.names())
    plots(page, hub, now)


def long_numbers(page: Devices, hub: Local, now: float) -> None:
    page.filter("s556")
    page.press("#device-rows th button")
    for subject, start in [("disk", 41_345_696), ("traffic", 1_234_567_890_123)]:
        page.receive(readings_of(hub, "s556", subject, [now - MINUTE, now], lambda at, start=start: str(start + at)))
    page.tab.shows("#device-values", "2 readings from 41345696")
    scale = page.all("figure:first-child .numbers span")
    check("a scale of millions has no exponents", scale == ["40.5M", "41M", "41.5M", "42M"], scale)
    page.tab.click("#device-leave")
    page.shows_values("s556", {"disk": "41345697", "traffic": "1234567890124"})
    for name in ["phone-light", "desktop-light"]:
        page.tab.look(*LOOKS[name])
        lines = page.tab.run("return [...document.querySelectorAll('.reading b bdi')]"
                             ".map(e => e.getClientRects().length)")
        check(f"{name}: a long number stays on one line", lines == [1, 1], lines)
    page.pictures("long-numbers", examined=[])


def plots(page: Devices, hub: Local, now: float) -> None:
    """A day of made-up readings, with an outage of three hours."""
    page.press("#device-rows th button")
    times = [now - step * 10 * MINUTE for step in range(143, -1, -1) if not 60 <= step < 78]
    page.receive([
        *readings_of(hub, "s555", "frost", times, lambda at: f"{2 + 5 * math.sin(at / 20):.1f} °C"),
        *readings_of(hub, "s555", "pressure", times, lambda at: str(101_300 + 9 * at)),
        *readings_of(hub, "s555", "zero", times, lambda _: "0"),
        *readings_of(hub, "s555", "wild", times, lambda at: ["1e308", "-1e308", "1e-320"][at % 3]),
    ])
    page.tab.shows("#device-values", f"{len(times)} readings from -3 to 7 in the last 24 hours")
    scales = [page.all(f"figure:nth-child({at}) .numbers span") for at in [1, 4]]
    wanted = [["-5", "0", "5", "10"], ["0", "0.2", "0.4", "0.6"]]
    check("a scale has round numbers, also for a constant", scales == wanted, scales)
    line = page.tab.run("return document.querySelector('.chart .line').getAttribute('d')")
    check("an outage interrupts the line", line.count("M") == 2, line)
    markup = page.tab.run("return document.querySelector('#devices').innerHTML")
    check("absurd numbers break no plot", "NaN" not in markup and "Infinity" not in markup)
    page.press("#device-ranges [data-key='7 days']")
    page.tab.shows("#device-values", "in the last 7 days")
    page.press("#device-ranges [data-key='24 hours']")
    page.pictures("device")


def elsewhere(page: Devices, laptop: Local, cellar: Local) -> None:
    laptop.ok("send", room=ROOM, subject="battery", text="80")
    for node in [laptop, cellar]:
        page.open(node)
        # The member's own value shows that its page has read the history.
        subject, text = ("cellar/temp", "13.5 °C") if node is cellar else ("battery", "80")
        page.shows_values(node.name, {subject: text})
        check(f"at {node.name}, a leaf's readings are not the hub's", page.row("hub")["values"] == {}, page.rows())


def table(warren: str, home: str, page: Devices) -> None:
    with Plant(warren, Path(home, "fleet")) as plant:
        hub = plant.hub
        laptop = plant.start("laptop", hub.invite(ROOM))
        leaves = [plant.start(name) for name in LEAVES]
        laptop.ok("allow", peer=hub.id, rights="8080")
        take_readings(plant, leaves)
        page.open(hub)
        page.tab.shows("#with", "4 of 5 leaves online")
        check("the room counts its leaves")
        values(page, plant, leaves[1])
        sorting(page)
        filtering(page)
        late_reading(page, hub)
        long_history(page, hub, leaves[2])
        member(page, laptop)
        out_of_sight(page, hub)
        thousand(page, hub)
        elsewhere(page, laptop, leaves[1])


def fleet(warren: str, home: str, tab: Tab, out: str | Path, examine: Callable[[str], None]) -> None:
    page = Devices(tab, out, examine)
    table(warren, home, page)
    day(warren, home, page)
