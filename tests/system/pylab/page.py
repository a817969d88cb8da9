"""The member page in a browser."""
import re
import time

from pylab.browser import ENTER, Tab
from pylab.checks import until


class Page(Tab):
    def enter(self, line):
        self.run("document.querySelector('#text').value = arguments[0]", line)
        self.type("#text", ENTER)

    def open(self, url, nick):
        self.go(url)
        self.shows("#state", "Connected")
        self.enter(f"/nick {nick}")
        self.until("the new name", "return document.querySelector('#nick').value == arguments[0]", nick)

    def network(self):
        """The text of the network view, with its addresses."""
        self.run("document.querySelector('#views [data-to=net]').click()")
        self.shows("#facts", "Peer ID")
        time.sleep(0.3)
        text = self.text("#net")
        self.run("document.querySelector('#side [data-to=talk]').click()")
        return text

    def connects(self, word):
        until(f"'{word}' in the network view", lambda: word in self.network())

    def peer(self):
        return re.search(r"Peer ID(\w{52})", self.network())[1]

    def attach(self, path):
        """Sends a file, and waits until the page has nothing more to do for it."""
        self.type("#attached", str(path))
        self.shows("#tray", path.stem)
        self.click("#send")
        until(f"the end of the upload of {path.name}", lambda: not self.text("#tray"))

    def pictures(self):
        """The sizes of the pictures that are shown."""
        return self.run("return [...document.querySelectorAll('#log img')].map(e => [e.naturalWidth, e.naturalHeight])")

    def say(self, room, text):
        self.shows("#h-talk", room)
        self.enter(text)

    def reads(self, _room, text):
        self.says(text)

    def forget(self):
        """Leaves the page, and what the browser kept of it."""
        self.run("addEventListener('pagehide', () => { localStorage.clear(); Storage.prototype.setItem = () => {} })")
        self.go("about:blank")
