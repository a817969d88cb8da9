"""People who use the pages by what those show, in Chromium and in Firefox."""

import re
from collections.abc import Callable
from pathlib import Path

from pylab import script
from pylab.browser import ELEMENT, Driver, Tab, find
from pylab.checks import Failed, until
from pylab.spaces import Space
from stage import Stage

BROWSERS = {
    "chromium": (("chromedriver",), ("chromium", "chromium-browser")),
    "firefox": (("geckodriver",), ("firefox-esr", "firefox")),
}

# The control in sight whose name matches, in the topmost dialog if one is open.
CONTROL = """
const [kinds, pattern] = arguments, place = [...document.querySelectorAll("dialog[open]")].at(-1) || document;
const nameOf = (e) => (e.ariaLabel || e.labels?.[0]?.textContent || e.innerText).replace(/\\s+/g, " ").trim();
const isOffered = (e) => e.type == "file" || e.checkVisibility() && !e.disabled;
return [...place.querySelectorAll(kinds)].find((e) => isOffered(e) && RegExp(pattern).test(nameOf(e)));
"""


class Person(Tab):
    """A browser, used by what it shows."""

    def control(self, kinds: str, name: str) -> str:
        return f"/element/{self.until(f'the control {name}', CONTROL, kinds, name)[ELEMENT]}"

    def press(self, name: str) -> None:
        def has_pressed() -> bool:
            try:
                self.call("POST", self.control("button, a, summary", name) + "/click")
            except Failed as e:
                # The page may have drawn it anew meanwhile.
                if "stale" not in str(e):
                    raise
                return False
            return True

        until(f"a click on {name}", has_pressed)

    def fill(self, name: str, text: str) -> None:
        self.call("POST", self.control("input, textarea", name) + "/value", {"text": text})

    def value(self, name: str) -> str:
        return str(self.call("GET", self.control("input", name) + "/property/value"))

    def shown(self) -> str:
        return " ".join(self.run("return document.body.innerText").split())

    def sees(self, pattern: str) -> re.Match[str]:
        return until(f"'{pattern}' on the page", lambda: re.search(pattern, self.shown()))

    def join(self, link: str, room: str, name: str) -> None:
        self.go(link)
        self.sees(f"invites you to the private room .{{0,2}}{room}")
        self.fill("What is your name", name)
        self.press("^Join$")


class Lab(Stage):
    def __init__(self, warren: str, out: Path, programs: list[str]) -> None:
        super().__init__(warren, out)
        self.programs = programs
        self.people: dict[str, Person] = {}

    def person(self, host: Space, name: str, is_phone: bool = False) -> Person:
        driver = self.stack.enter_context(Driver(*self.programs, host))
        person = self.people[name] = Person(driver, is_confined=True)
        self.stack.callback(self.close, name)
        person.look(*((390, 844) if is_phone else (1280, 800)), dark=False, is_phone=is_phone)
        return person

    def close(self, name: str) -> None:
        if name in self.people:
            self.people.pop(name).call("DELETE", "")

    def picture(self, name: str, scene: str) -> Path:
        path = self.out / f"{scene}-{name}.png"
        self.people[name].picture(path)
        return path


def watch(lab: Lab, play: Callable[[Lab], None]) -> None:
    try:
        play(lab)
    except Failed:
        for name, person in lab.people.items():
            print(f"{name} sees: {person.shown()}\n  {lab.picture(name, 'failed')}")
        raise


def play_in_browsers(usage: str, title: str, play: Callable[[Lab], None], *tools: str) -> bool:
    """Plays a scene in each browser that the command line names, and returns whether it has passed."""
    parser = script.parser(usage)
    parser.set_defaults(out=script.ROOT / f"target/{title}-pictures")
    parser.add_argument("browsers", nargs="*", metavar="BROWSER", help=" or ".join(BROWSERS))
    options = parser.parse_args()
    if not set(options.browsers) <= set(BROWSERS):
        parser.error(f"the browsers are {' and '.join(BROWSERS)}")
    script.need_namespaces("ip", "nft", *tools)
    failures = 0
    for name in options.browsers or BROWSERS:
        programs = [find(*names) for names in BROWSERS[name]]
        if not all(programs):
            print(f"skipped: {name}, which needs {' and '.join(names[0] for names in BROWSERS[name])}")
            continue
        print(name, flush=True)
        lab = Lab(options.warren, options.out.resolve() / name, programs)
        try:
            with lab.scene():
                watch(lab, play)
        except Failed as e:
            print(f"FAIL  {e}", flush=True)
            failures += 1
    return not failures
