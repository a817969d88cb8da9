"""The members of rooms in a lab: pages in a browser, and programs."""
import contextlib
import os
import queue
import re
import subprocess
import threading
import time
from pathlib import Path

from browser import ENTER, Failed, Node, Tab, until


class Page(Tab):
    def enter(self, line):
        self.run("document.querySelector('#text').value = arguments[0]", line)
        self.type("#text", ENTER)

    def text(self, selector):
        return self.run("return document.querySelector(arguments[0])?.textContent ?? ''", selector)

    def shows(self, selector, text):
        until(f"'{text}' in {selector}", lambda: text in self.text(selector))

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


class Program(Node):
    """Any peer that speaks JSON lines."""

    def __init__(self, host, words, log):
        with host, open(log, "wb") as file:
            self.process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=file, text=True)
        self.host, self.log, self.events = host, log, queue.Queue()
        threading.Thread(target=self.read, daemon=True).start()
        self.peer = self.wait("started")["peerId"]
        self.addr = f"/ip4/{host.ip}/tcp/4001/p2p/{self.peer}"
        self.wait("listening")

    def say(self, room, text):
        def is_sent():
            with contextlib.suppress(Failed):
                return self.tell("send", room=room, text=text)
        until(f"a peer for '{text}'", is_sent)

    def reads(self, room, text):
        self.wait("message", room=room, text=text)

    def knows(self, word):
        """Whether a word is anywhere in the memory that it can write."""
        proc = Path(f"/proc/{self.process.pid}")
        with open(proc / "mem", "rb", 0) as memory:
            ranges = [[int(at, 16) for at in pair] for pair in re.findall(r"^(\w+)-(\w+) rw", (proc / "maps").read_text(), re.M)]
            return any(word.encode() in os.pread(memory.fileno(), end - begin, begin) for begin, end in ranges)
