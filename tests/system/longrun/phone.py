"""A phone with the member page, and the pictures that it exchanges with the nodes."""

import threading
import time
from pathlib import Path

from followers import Follower
from pylab import checks
from pylab.browser import Driver, find_chromium
from pylab.checks import Failed, until
from pylab.homes import LAN
from pylab.page import Page
from town import PAUSE, Town

WEB_PORT = 8080
ROOMS = ["garden", "family"]
CHOOSE = "[...document.querySelectorAll('#roomlist button')].find(b => b.textContent.includes(arguments[0])).click()"
SHOWS = "return [...document.images].some(image => image.alt == arguments[0] && image.naturalWidth == 800)"


class Phone:
    """It reads and writes in both rooms."""

    def __init__(self, lab: Town, invitation: str) -> None:
        self.lab = lab
        self.folder = lab.folder / "phone"
        self.folder.mkdir()
        driver = lab.enter_context(Driver(*find_chromium(), lab.lans["flat"].host()))
        self.page = page = lab.enter_context(Page(driver, is_confined=True))
        lab.callback(page.picture, self.folder / "last.png")
        page.call("POST", "/timeouts", {"script": 1000 * checks.patience})
        page.look(390, 844, False, True)
        page.open(f"http://{LAN}:{WEB_PORT}/peer", "phone")
        page.shows("#h-talk", "garden")
        page.enter(invitation)
        page.shows("#h-talk", "family")
        self.reader = lab.ledger.reader("phone", ROOMS)
        self.next_lines = 0.0
        # Held by the thread that uses the page.
        self.lock = threading.Lock()
        lab.repeat("the phone", PAUSE, self.take_turn)
        lab.looks.append(self.look)

    def look(self) -> None:
        """The page draws only the latest lines of a room, so this has to happen often. It ends in `family`."""
        for room in ROOMS:
            self.open(room)

    def open(self, room: str) -> None:
        self.page.run(CHOOSE, room)
        self.page.shows("#h-talk", room)
        self.reader.read_anew(self.page.texts())

    def take_turn(self) -> None:
        with self.lock:
            self.use()

    def use(self) -> None:
        lab = self.lab
        if time.monotonic() > self.next_lines:
            self.next_lines = time.monotonic() + 5 * PAUSE
            for room in ROOMS:
                self.open(room)
                lab.ledger.write(room, "phone", self.page.enter)
                until(
                    "the page takes a line", lambda: not self.page.run("return document.querySelector('#text').value")
                )
        self.look()


class Camera:
    """A phone exchanges pictures with a friend."""

    def __init__(self, lab: Town, phone: Phone, friend: Follower) -> None:
        self.lab, self.phone, self.page = lab, phone, phone.page
        self.friend, self.seen = friend, lab.ledger.reader("phone", ["pictures"])
        lab.repeat("the pictures", max(PAUSE, lab.seconds / 24), self.use)

    def use(self) -> None:
        lab = self.lab
        with self.phone.lock:
            lab.ledger.write("pictures", "phone", self.send_photo)
            lab.ledger.write("pictures", self.friend.name, self.get_picture)

    def paint(self) -> bytes:
        return self.page.painted(800, 600, grain=40)

    def send_photo(self, name: str) -> None:
        path = self.phone.folder / f"{name}.jpg"
        path.write_bytes(self.paint())
        self.page.attach(path)

    def get_picture(self, name: str) -> None:
        self.friend.attach("family", f"{name}.jpg", "image/jpeg;w=800;h=600", self.paint())

        def is_shown() -> bool:
            self.phone.look()
            time.sleep(1)
            return self.page.run(SHOWS, f"{name}.jpg")

        until(f"the phone shows {name}", is_shown)
        self.seen.read(name)


def albums(lab: Town, names: list[str]) -> None:
    """These nodes read each picture. The node checks the content against the signed reference."""
    readers = {name: lab.ledger.reader(name, ["pictures"]) for name in names}

    def look() -> None:
        for node in [node for node in lab.nodes if node.name in readers]:
            for large in node.attachments[:]:
                name, reader = Path(large["name"]).stem, readers[node.name]
                if name in reader.ever or node.has_ended:
                    continue
                try:
                    picture = node.content(large)
                except (Failed, OSError) as failure:
                    # It may be on its way, or the node may be leaving. The report names what never comes.
                    lab.say(f"not yet {name}: {failure}")
                    break
                if picture.startswith(b"\xff\xd8") and picture.endswith(b"\xff\xd9"):
                    reader.read(name)

    lab.repeat("the albums", PAUSE, look)
    lab.looks.append(look)
