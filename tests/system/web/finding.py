"""The search box of the node's page."""

from collections.abc import Callable
from pathlib import Path

from pylab.browser import ENTER, Tab
from pylab.checks import check
from stage import Local

MARKUP = "<img/src=x>(.*"
OLD = f"Der Schlüssel liegt unter {MARKUP} der Matte"
# So many lie behind the old message that the page has not loaded it.
LINES, OLD_LINE = 260, 30
IN_SIGHT = """const line = [...document.querySelectorAll("#log .text")].find((e) => e.textContent == arguments[0]);
const box = line?.getBoundingClientRect();
return box && box.top > 0 && box.bottom < innerHeight"""


def search(tab: Tab, words: str, outcome: str) -> None:
    tab.run("document.querySelector('#words').value = arguments[0]", words)
    tab.type("#words", ENTER)
    tab.shows("#finder", outcome)


def finding(node: Local, tab: Tab, out: str | Path, examine: Callable[[str], None]) -> None:
    for number in range(LINES):
        node.ok("send", text=OLD if number == OLD_LINE else f"Shopping list number {number}", queue=True)
    tab.go(node.url)
    tab.says(f"Shopping list number {LINES - 1}")
    tab.click("#search")
    search(tab, "LIST shop", "More than 50 messages found")
    for width, is_dark in ((1280, True), (390, False)):
        tab.look(width, 800, dark=is_dark)
        tab.picture(Path(out, f"search-{width}.png"))
        examine(f"search at {width} pixels")
    tab.click("#more-hits")
    tab.shows("#hits li:last-child", f"number {LINES - 100}")
    search(tab, "nowhere", "No messages found")
    search(tab, "x" * 300, "fewer words")
    search(tab, f"SCHLÜSSEL {MARKUP}", "1 message found")
    marks = tab.run("return [...document.querySelectorAll('#hits :is(mark, img)')].map((e) => e.textContent)")
    check("the words of a search stay text", marks == ["Schlüssel", MARKUP], marks)
    check("a search finds what the page has not loaded", OLD not in tab.texts())
    tab.click("#hits button")
    for text in (OLD, f"Shopping list number {OLD_LINE - 1}", f"Shopping list number {OLD_LINE + 1}"):
        tab.until(f"'{text}' in sight", IN_SIGHT, text)
    tab.picture(Path(out, "search-jump.png"))
    check("a hit leads to its place in the conversation")
