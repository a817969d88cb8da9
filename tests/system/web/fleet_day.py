"""An operator's day with only the node's page: admit, refuse, rename, find a dead sensor, and replace it."""

import signal
import time
from pathlib import Path

from fleet_page import ROOM, Devices, Plant
from pylab.browser import ENTER
from pylab.checks import check, until
from stage import Local

# Seconds between a sensor's readings. The page takes closer ones for one burst.
INTERVAL = 0.1
READINGS = 16
MINUTE = 60_000

HEIGHT_OF_LINE = """const height = (part) => document.querySelector(`.chart .${part}`).getBBox().height;
return height("line") / height("grid")"""


def is_open(plant: Plant) -> bool:
    """Whether the invitation of the fleet's image is open."""
    invitations = plant.hub.ok("members", room=ROOM)["invitations"]
    return any(one["invitationId"] == plant.invitation["invitationId"] for one in invitations)


def state_at_hub(plant: Plant, device: Local) -> str:
    roster = plant.hub.ok("members", room=ROOM)
    lists = ["devices", "waiting", "removed"]
    return next((name for name in lists if any(one["peerId"] == device.id for one in roster[name])), "")


def start_waiting(page: Devices, plant: Plant, name: str, invitation: str | None = None) -> Local:
    device = plant.start(name, invitation)
    page.reaches(f"{name} waits", lambda: page.all(f"[data-key='Admit{device.id}']"))
    return device


def admit(page: Devices, plant: Plant, closed: str) -> Local:
    garden = start_waiting(page, plant, "garden", closed)
    page.tab.shows("#to-devices", "1 waiting or long offline")
    check("the filter finds a waiting device", page.filter("waiting") == ["garden"], page.names())
    page.filter("")
    page.press(f"[data-key='Admit{garden.id}']")
    page.tab.shows("#device-question", "its invitation has expired or is closed")
    page.tab.click("#device-question [data-key=Cancel]")
    check("Cancel admits nobody", state_at_hub(plant, garden) == "waiting")
    page.press(f"[data-key='Admit{garden.id}']")
    # While it is stopped, the device keeps its connection, but cannot ask for its link.
    garden.process.send_signal(signal.SIGSTOP)
    try:
        page.agree("garden is admitted")
        row = page.row("garden")
        check("an admitted device is not offline", row["status"] == "connecting admitted", row)
        page.forge(nodeMs=time.time() * 1000 + 2 * MINUTE)
        page.reaches("it is offline if its link does not come", lambda: page.row("garden")["state"] == "offline")
        page.forge()
    finally:
        garden.process.send_signal(signal.SIGCONT)
    page.reaches("the admitted device comes online", lambda: page.row("garden")["state"] == "online")
    return garden


def refuse(page: Devices, plant: Plant) -> None:
    twin = start_waiting(page, plant, "cellar")
    row = page.row("cellar")
    check("a waiting device lacks its namesake's values", row["state"] == "waiting" and not row["values"], row)
    page.press(f"[data-key='Admit{twin.id}']")
    page.tab.shows("#device-question", "which is still online")
    page.tab.click("#device-question [data-key=Cancel]")
    page.press(f"[data-key='Refuse{twin.id}']")
    page.agree("cellar is refused")
    check("a refused device is gone, and its namesake stays", page.names().count("cellar") == 1, page.names())
    check("a refusal leaves the invitation open", state_at_hub(plant, twin) == "removed" and is_open(plant))
    twin.stop()


def rename(page: Devices, plant: Plant, garden: Local) -> None:
    page.choose(garden, "Rename")
    for name, why in [("my room", "is no valid name; give one word"), ("cellar", "is taken by the leaf"),
                      ("ce11ar", "looks like the leaf")]:
        page.tab.run("document.querySelector('#device-name').select()")
        page.tab.type("#device-name", name + ENTER)
        page.tab.shows("#device-question .error", why)
        error = page.tab.text("#device-question .error")
        check(f"the error for '{name}' is about that name alone", error.startswith(f"'{name}' {why}"), error)
    check("a name that the hub refuses is an error beside the field")
    page.pictures("rename", examined=[])
    page.tab.run("document.querySelector('#device-name').select()")
    page.tab.type("#device-name", "orchard" + ENTER)
    page.tab.shows("#devices-done", "garden is renamed")
    check("a leaf is renamed", page.row("orchard") and not page.row("garden"), page.names())
    until("the leaf's new name", lambda: garden.ok("whoami")["nick"] == "orchard")
    garden.ok("send", room=ROOM, subject="orchard/load", text="1", queue=True)
    check("a renamed leaf that uses its new name has no fault", not garden.ok("status")["faults"])
    check("it refuses its former name", not garden.does("send", room=ROOM, subject="garden/load", text="2"))
    page.reaches("that refusal is a fault in its row", lambda: page.row("orchard")["faults"] == "configuration")
    advice = garden.ok("status")["advice"]
    check("the leaf's status says what to do", "change its scripts" in advice, advice)
    # The leaf starts with its old --nick, which is a fault.
    restarted = plant.restart(garden)
    until("the fault of the nickname", lambda: "start it with that nickname" in str(restarted.ok("status")["faults"]))
    page.reaches("a leaf's fault is in its row", lambda: page.row("orchard")["faults"] == "configuration")
    page.choose(garden, "Details")
    page.tab.shows("#device-faults", "Configuration")
    page.tab.click("#device-leave")


def take_readings(plant: Plant, sensor: Local) -> float:
    """Returns the time of the last one."""
    for step in range(READINGS):
        sensor.ok("send", room=ROOM, subject=f"{sensor.name}/ph", text=f"7.0{step % 2}", queue=True)
        time.sleep(INTERVAL)
    plant.publish(sensor, "ph", "7.005")
    return time.time() * 1000


def details(page: Devices, plant: Plant, cellar: Local, last_ms: float) -> None:
    plant.hub.ok("allow", peer=cellar.id, rights="1883")
    page.press(f"#device-rows [data-key='{cellar.id}']")
    page.reaches("a device's view has its permissions", lambda: "It may use here1883" in page.tab.text("#device-facts"))
    check("it lacks the outcome of another device's renaming", not page.tab.text("#devices-done"))
    facts = dict(zip(page.all("#device-facts dt"), page.all("#device-facts dd"), strict=True))
    version = plant.hub.ok("devices")["devices"][0]["version"]
    check("it has its path, version and ID",
          (facts["Path"], facts["Version"], facts["Peer ID"]) == ("direct", version, cellar.id), facts)
    page.tab.shows("#device-values", f"{READINGS + 1} readings from 7 to 7.01 in the last hour")
    scale = [float(text) for text in page.all(".chart .numbers span")]
    check("the plot has both axes", scale[0] < 7 < 7.01 < scale[-1] and len(page.all(".chart .times span")) > 2, scale)
    share = page.tab.run(HEIGHT_OF_LINE)
    check("a change from 7.00 to 7.01 does not fill it", 0 < share < 0.1, share)
    page.pictures("sensor", examined=[])
    page.press("#device-ranges [data-key='10 min']")
    page.tab.shows("#device-values", "No readings in the last 10 min")
    check("the range of time can be chosen", not page.all(".chart"))
    page.tab.call("POST", "/refresh")
    page.tab.shows("#device-facts", cellar.id)
    page.press("#device-ranges [data-key='10 min'][aria-pressed=true]")
    check("a reload keeps the range of time")
    page.tab.call("POST", "/back")
    until("the table", lambda: page.tab.run("return document.querySelector('#device-list').checkVisibility()"))
    check("a reload keeps the opened device, and Back returns to the table")
    page.intercept()
    page.forge(nodeMs=last_ms + 15 * MINUTE)


def find_dead(page: Devices, plant: Plant, cellar: Local, shed: Local) -> None:
    """The node's clock is made up, so that the test need not wait."""
    shed.process.send_signal(signal.SIGSTOP)
    hung_ms = time.time() * 1000
    last_ms = take_readings(plant, cellar)
    page.forge(nodeMs=last_ms)
    shed.process.kill()
    shed.process.wait()
    page.counts("4 online · 1 offline · 0 silent · 0 waiting · 1 with faults")
    [seen_ms] = [one["lastSeenMs"] for one in plant.hub.ok("devices")["devices"] if one["peerId"] == shed.id]
    check("a leaf was last seen before it hung, and not when its link ended", seen_ms <= hung_ms, seen_ms - hung_ms)
    page.forge(nodeMs=last_ms + 15 * MINUTE)
    page.counts("3 online · 1 offline · 1 silent · 0 waiting · 1 with faults")
    row = page.rows()[0]
    check("a sensor that has stopped its readings comes first", row["status"] == "silent no ph for 15 min", row)
    details(page, plant, cellar, last_ms)


def replace(page: Devices, plant: Plant, shed: Local) -> None:
    spare = start_waiting(page, plant, "shed")
    page.counts("3 online · 1 offline · 1 silent · 1 waiting · 1 with faults")
    page.pictures("devices")
    page.choose(spare, "Admit")
    page.tab.shows("#device-question", f"takes the place of the leaf …{shed.id[-6:]}, which was last seen")
    page.pictures("replace", examined=["phone-dark"])
    page.agree("shed is replaced")
    check("the spare replaces the dead sensor", state_at_hub(plant, shed) == "removed" and is_open(plant))
    page.forge()
    plant.publish(spare, "temp", "9.5")
    page.shows_values("shed", {"temp": "9.5"})


def remove(page: Devices, plant: Plant, cellar: Local, attic: Local) -> None:
    page.choose(cellar, "Details")
    page.press("#device-more button")
    page.tab.click("#device-menu [data-key=Remove]")
    page.pictures("remove", examined=[])
    page.agree("cellar is removed")
    check("a removal leaves the fleet's invitation open", state_at_hub(plant, cellar) == "removed" and is_open(plant))
    check("the view of a removed device gives way to the table", page.tab.text("#h-devices") == "Devices")
    page.choose(attic, "Message")
    page.press("#person [data-key^='Remove from room']")
    page.tab.click("#close-invitation")
    page.agree("attic is removed. Closed the invitation")
    check("the removal of a stolen leaf closes it", not is_open(plant))


def typed(page: Devices, plant: Plant) -> None:
    barn = start_waiting(page, plant, "barn")
    page.tab.click(f"#roomlist [data-key={ROOM}]")
    page.tab.type("#text", "/approve barn" + ENTER)
    page.tab.shows("#log", "approved the leaf sensor/barn")
    check("/approve admits a device", state_at_hub(plant, barn) == "devices")
    page.tab.type("#text", "/remove barn --keep-invitation" + ENTER)
    page.tab.shows("#log", "removed the leaf sensor/barn")
    page.tab.click("#to-devices")


def lose_hub(page: Devices, plant: Plant) -> None:
    def is_doubted() -> bool:
        has_banner = page.tab.run("return document.querySelector('#devices-error').checkVisibility()")
        states = {row["state"] for row in page.rows()}
        return has_banner and states == {"unknown"} and not page.all("#device-sum button")

    hub = plant.hub
    page.reaches("the hub is online", lambda: page.row("hub").get("state") == "online")
    hub.process.send_signal(signal.SIGSTOP)
    try:
        page.tab.click("#to-devices")
        page.reaches("the table of a hub that hangs is not green", is_doubted)
    finally:
        hub.process.send_signal(signal.SIGCONT)
    page.reaches("it is current when the hub goes on", lambda: page.row("hub")["state"] == "online")
    hub.process.kill()
    hub.process.wait()
    page.reaches("the table of a killed hub is not green", is_doubted)
    page.tab.picture(Path(page.out, "devices-unknown.png"))
    page.examine("devices of a killed hub")
    # With a host name, the hub assumes a proxy, and no longer trusts loopback.
    plant.start_hub("--web-host", "hub.example", port=hub.port)
    page.tab.run("document.querySelector('#devices-error button').click()")
    page.reaches("it is current after a restart", lambda: page.row("hub")["state"] == "online")


def without_grants(page: Devices, leaf: Local) -> None:
    page.choose(leaf, "Rename")
    page.tab.shows("#device-question .error", "--web-grants")
    page.tab.click("#device-question [data-key=Cancel]")
    page.choose(leaf, "Remove")
    page.agree("orchard is removed")
    check("a page that may not grant says how to rename, and can remove")


def day(warren: str, home: str, page: Devices) -> None:
    with Plant(warren, Path(home, "day")) as plant:
        hub = plant.hub
        attic, cellar, shed = (plant.start(name) for name in ["attic", "cellar", "shed"])
        closed = plant.invite()
        hub.ok("revoke_invitation", room=ROOM, invitation=closed["invitationId"])
        hub.invite("office")
        plant.publish(cellar, "door", "shut")
        page.open(hub)
        page.counts("4 online · 0 offline · 0 silent · 0 waiting · 0 with faults")
        check("a hub in two rooms has one row", page.names().count("hub") == 1, page.names())
        garden = admit(page, plant, closed["invitation"])
        refuse(page, plant)
        rename(page, plant, garden)
        find_dead(page, plant, cellar, shed)
        replace(page, plant, shed)
        remove(page, plant, cellar, attic)
        typed(page, plant)
        lose_hub(page, plant)
        without_grants(page, garden)
