"""Answers the question about the mainline DHT on the pages of real nodes, in a network that has only loopback."""

import os

from pylab.browser import Tab
from pylab.checks import Failed
from pylab.spaces import Space
from stage import Local, chromium

QUIC = ["--listen", "/ip4/127.0.0.1/udp/0/quic-v1"]
ASKS = "return !document.querySelector('#mainline').hidden"
IS_ANSWERED = "return document.querySelector('#mainline').hidden"


def answer(ada: Local, bob: Local, tab: Tab, out: str) -> None:
    tab.go(ada.url)
    tab.connected()
    tab.look(390, 844, dark=False, is_phone=True)
    tab.click("#invite")
    tab.until("the offer", ASKS)
    tab.until("a warning", "return document.querySelector('#invitation').textContent.includes('this network only')")
    tab.picture(os.path.join(out, "mainline.png"))
    tab.click("#yes")
    line = tab.until("a mark", "return /.*[?&]m=.*/.exec(document.querySelector('#line').value)?.[0]")
    tab.until("the end of the offer", IS_ANSWERED)
    print("ok    the page offers the DHT beside a local invitation, and a yes gives one with the mark")

    tab.go(bob.url)
    tab.connected()
    tab.paste("#text", "> " + "\n> ".join(line[at : at + 40] for at in range(0, len(line), 40)))
    tab.until("the question", ASKS)
    tab.click("#no")
    tab.until("the end of the question", IS_ANSWERED)
    state = bob.ok("mainline")
    if state["state"] != "off" or "unasked" in state:
        raise Failed(f"the no is not remembered: {state}")
    print("ok    whoever pastes that invitation is asked, and the node remembers a no")


def choice(warren: str, home: str, out: str) -> None:
    host, folder = Space(), os.path.join(home, "choice")
    with (
        Local(warren, folder, "ada", *QUIC, "--room", "den", host=host) as ada,
        Local(warren, folder, "bob", *QUIC, host=host) as bob,
        chromium(host) as tab,
    ):
        answer(ada, bob, tab, out)
