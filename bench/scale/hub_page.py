"""Times the table of devices in Chromium, on the page of a hub whose leaves take readings."""

import re
import time
from pathlib import Path

from pylab import aims
from pylab.browser import Driver, Tab, find_chromium
from pylab.checks import expect, until
from pylab.leaves import Hub

OPTIONS = ("--web", "127.0.0.1:8080")
ADDRESS = re.compile(r"the page is at (http://\S+)")
# A person waits a few seconds for a new view, but expects a click or a key to act within one.
AIM_OPEN_SECONDS, AIM_ACTION_SECONDS = 5, 1
# Width, height, whether it is dark, and whether it is a phone.
DESKTOP, PHONE = (1280, 800, False, False), (390, 844, True, True)

FIRST_NAME = "return document.querySelector('#device-rows bdi')?.textContent == arguments[0]"
ALL_HAVE_VALUES = """const rows = [...document.querySelectorAll("#device-rows tr")];
const leaves = rows.filter((row) => row.querySelector("th .soft").textContent.startsWith("leaf"));
return leaves.length > 0 && leaves.every((row) => row.querySelector(".reading"))"""


def measure(hub: Hub, names: list[str], out: Path) -> None:
    """Fails if the table lacks a leaf or its values. Leaves screenshots in `out`."""
    url = until("the page's address", lambda: ADDRESS.search(hub.machine.log("node").read_text()))[1]
    with Driver(*find_chromium(), hub.machine.space) as driver, Tab(driver) as tab:
        tab.look(*DESKTOP)
        tab.go(url)
        tab.connected()
        print("The page", flush=True)

        began = time.monotonic()
        tab.click("#to-devices")
        tab.shows("#device-sum", f"{len(names) + 1:,} online")
        tab.until("a value for each leaf", ALL_HAVE_VALUES)
        aims.at_most("the table has its values", time.monotonic() - began, " s", AIM_OPEN_SECONDS)
        for title, look in [("phone", PHONE), ("desktop", DESKTOP)]:
            tab.look(*look)
            tab.picture(out / f"devices-{title}.png")

        began = time.monotonic()
        tab.click("[data-column=name] button")
        tab.until("the reversed order", FIRST_NAME, names[-1])
        tab.until("a value for each leaf", ALL_HAVE_VALUES)
        aims.at_most("a click sorts", time.monotonic() - began, " s", AIM_ACTION_SECONDS)

        wanted = names[len(names) // 2]
        began = time.monotonic()
        tab.type("#device-filter", wanted)
        tab.until("the filtered table", FIRST_NAME, wanted)
        aims.at_most("typing a name filters", time.monotonic() - began, " s", AIM_ACTION_SECONDS)
        complaints = tab.complaints()
        expect(not complaints, f"the browser complains: {complaints}")
