"""Drives a headless Chromium or Firefox by the WebDriver protocol, and nodes by their JSON lines. Standard library only."""
import base64
import json
import os
import pty
import queue
import re
import shutil
import subprocess
import threading
import time
import urllib.error
import urllib.request

PATIENCE = 40  # s that no step needs
TAB, ENTER, SHIFT = "\ue004", "\ue007", "\ue008"
ELEMENT = "element-6066-11e4-a52e-4f735466cecf"
# Beside what geckodriver turns off. No name is resolved, so nothing reaches Mozilla's servers.
FIREFOX = {"network.dns.disabled": True, "network.proxy.type": 0, "network.trr.mode": 5, "toolkit.telemetry.enabled": False,
           "toolkit.telemetry.unified": False, "datareporting.policy.dataSubmissionEnabled": False,
           "network.captive-portal-service.enabled": False, "network.connectivity-service.enabled": False,
           "network.manage-offline-status": False, "fission.autostart": False, "dom.ipc.processPrelaunch.enabled": False}


class Failed(Exception):
    """Something is not as it must be."""


def until(what, look):
    """What `look` finds, when it finds something."""
    end = time.monotonic() + PATIENCE
    while True:
        found = look()
        if found:
            return found
        if time.monotonic() > end:
            raise Failed(f"in vain: {what}")
        time.sleep(0.05)


class Driver:
    """A chromedriver or geckodriver, which ends with its sessions when this does."""

    def __init__(self, chromedriver, chromium):
        self.chromium = chromium
        self.is_firefox = "gecko" in os.path.basename(chromedriver)
        # `Tab.look` needs the system's side of Firefox.
        options = ["--websocket-port=0", "--allow-system-access"] if self.is_firefox else []
        self.process = subprocess.Popen(
            [chromedriver, "--port=0", *options], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.url = None
        for line in self.process.stdout:
            port = re.search(r"(?:started successfully on port |Listening on 127.0.0.1:)(\d+)", line)
            if port:
                self.url = f"http://127.0.0.1:{port[1]}"
                break
        if not self.url:
            raise Failed(f"{chromedriver} does not start")
        threading.Thread(target=self.process.stdout.read, daemon=True).start()

    def call(self, method, path, body=None):
        data = None if method == "GET" else json.dumps(body or {}).encode()
        request = urllib.request.Request(self.url + path, data, {"content-type": "application/json"}, method=method)
        try:
            with urllib.request.urlopen(request, timeout=120) as answer:
                return json.load(answer)["value"]
        except urllib.error.HTTPError as e:
            raise Failed(f"{path}: {json.load(e)['value']['message'].splitlines()[0]}") from e

    def end(self):
        self.process.terminate()
        self.process.wait()


class Tab:
    """A browser of its own with one page. A geckodriver has one at a time, and neither `cdp` nor `complaints`."""

    def __init__(self, driver, is_confined=False):
        """`is_confined`: it runs in a network that leads nowhere, and may dial each address there."""
        self.driver = driver
        options = ["--headless=new", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run",
                   "--disable-background-networking", "--disable-component-update", "--disable-extensions",
                   "--hide-scrollbars", "--no-proxy-server",
                   # Nothing leaves this machine; one name is made to lead here as an attacker would.
                   "--host-resolver-rules=MAP evil.example 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"
                   + (", EXCLUDE 11.*, EXCLUDE 192.168.*" if is_confined else "")]
        if os.geteuid() == 0:
            options.append("--no-sandbox")
        always = {"browserName": "chrome", "goog:chromeOptions": {"binary": driver.chromium, "args": options},
                  "goog:loggingPrefs": {"browser": "ALL"}}
        if driver.is_firefox:
            if not is_confined:
                raise Failed("Firefox runs only in a network that leads nowhere")
            always = {"moz:firefoxOptions": {"binary": driver.chromium, "args": ["-headless"], "prefs": FIREFOX}}
        session = driver.call("POST", "/session", {"capabilities": {"alwaysMatch": always}})
        self.path = "/session/" + session["sessionId"]
        self.pid = session["capabilities"].get("moz:processID" if driver.is_firefox else "goog:processID")

    def call(self, method, path, body=None):
        return self.driver.call(method, self.path + path, body)

    def go(self, url):
        self.call("POST", "/url", {"url": url})

    def run(self, script, *args):
        return self.call("POST", "/execute/sync", {"script": script, "args": list(args)})

    def cdp(self, cmd, **params):
        return self.call("POST", "/goog/cdp/execute", {"cmd": cmd, "params": params})

    def until(self, what, script, *args):
        return until(what, lambda: self.run(script, *args))

    def type(self, selector, text):
        element = self.call("POST", "/element", {"using": "css selector", "value": selector})[ELEMENT]
        self.call("POST", f"/element/{element}/value", {"text": text})

    def click(self, selector):
        element = self.call("POST", "/element", {"using": "css selector", "value": selector})[ELEMENT]
        self.call("POST", f"/element/{element}/click")

    def paste(self, selector, text):
        """Pastes a text into a field, as from the clipboard."""
        self.run("const data = new DataTransfer(); data.setData('text', arguments[1]);"
                 "document.querySelector(arguments[0]).dispatchEvent("
                 "new ClipboardEvent('paste', {clipboardData: data, bubbles: true, cancelable: true}))", selector, text)

    def texts(self):
        """The lines of the conversation, from the first one on."""
        return self.run("return [...document.querySelectorAll('#log .text')].map(e => e.textContent)")

    def keys(self, text, shift=False):
        """Presses keys, wherever the focus is."""
        actions = [{"type": kind, "value": key} for key in text for kind in ("keyDown", "keyUp")]
        if shift:
            actions = [{"type": "keyDown", "value": SHIFT}, *actions, {"type": "keyUp", "value": SHIFT}]
        self.call("POST", "/actions", {"actions": [{"type": "key", "id": "keyboard", "actions": actions}]})

    def connected(self):
        self.until("a connected page", "return document.querySelector('#link')?.dataset.state == 'on'"
                                       " && document.querySelector('#roomlist button') != null")

    def says(self, text):
        self.until(f"'{text}' on the page", "return [...document.querySelectorAll('#log .text')]"
                                            ".some(e => e.textContent == arguments[0])", text)

    def look(self, width, height, dark, is_phone=False):
        if self.driver.is_firefox:
            # Its window cannot be as narrow as a phone, but the page in it can.
            self.call("POST", "/window/rect", {"width": max(width, 600), "height": height + 150})
            self.call("POST", "/moz/context", {"context": "chrome"})
            self.run("const [width, height, dark] = arguments, page = gBrowser.selectedBrowser;"
                     "Object.assign(page.style, {width, maxWidth: width, minWidth: width, height, maxHeight: height});"
                     "page.browsingContext.prefersColorSchemeOverride = dark ? 'dark' : 'light'",
                     f"{width}px", f"{height}px", dark)
            self.call("POST", "/moz/context", {"context": "content"})
            return
        self.cdp("Emulation.setDeviceMetricsOverride", width=width, height=height, mobile=is_phone,
                 deviceScaleFactor=2 if is_phone else 1)
        scheme = {"name": "prefers-color-scheme", "value": "dark" if dark else "light"}
        self.cdp("Emulation.setEmulatedMedia", features=[scheme])

    def picture(self, path):
        with open(path, "wb") as file:
            file.write(base64.b64decode(self.call("GET", "/screenshot")))

    def complaints(self):
        """What the browser found wrong with the page since the last time."""
        return [line["message"] for line in self.call("POST", "/se/log", {"type": "browser"})
                if line["level"] == "SEVERE"]

    def end(self):
        self.call("DELETE", "")


def find_url(path):
    """Where a node says that its page is."""
    def look():
        with open(path, encoding="utf-8") as log:
            found = re.search(r"the page is at (http://\S+)\n", log.read())
        return found and found[1]
    return until("the page's address", look)


class Terminal:
    """A node as a person runs it, at a terminal."""

    def __init__(self, warren, directory, name):
        self.log = os.path.join(directory, f"{name}.log")
        self.control = os.path.join(directory, name, "control")
        words = [warren, "run", "--no-mdns", "--no-portmap", "--no-discovery", "--state-dir",
                 os.path.join(directory, name), "--nick", name, "--web", "127.0.0.1:0", "--control", self.control,
                 "--listen", "/ip4/127.0.0.1/tcp/0"]
        self.keyboard, screen = pty.openpty()
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(words, stdin=screen, stdout=screen, stderr=log,
                                            env={**os.environ, "TERM": "xterm"})
        os.close(screen)
        self.shown = b""
        threading.Thread(target=self.read, daemon=True).start()
        self.url = find_url(self.log)

    def read(self):
        try:
            while data := os.read(self.keyboard, 65536):
                self.shown += data
        except OSError:
            pass  # It has ended.

    def type(self, line):
        os.write(self.keyboard, line.encode() + b"\r")

    def texts(self):
        """What others said in the first room."""
        shown = re.sub(r"\x1b\[[0-9;?]*[A-Za-z]", "", self.shown.decode(errors="replace"))
        return re.findall(r"\[lobby \(public\)\] you: ([^\r\n]+)", shown)

    def end(self):
        self.process.terminate()
        self.process.wait()
        os.close(self.keyboard)


class Node:
    """A running node, and where its page is."""

    def __init__(self, warren, directory, name, *options, web="127.0.0.1:0", discovers=False):
        os.makedirs(directory, exist_ok=True)
        self.log = os.path.join(directory, f"{name}-{time.monotonic_ns()}.log")
        words = [warren, "run", "--json", "-v", "--no-mdns", "--no-portmap", "--state-dir",
                 os.path.join(directory, name), "--nick", name, "--web", web, "--control", "off"]
        if not discovers:
            words.append("--no-discovery")
        if "--listen" not in options:
            words += ["--listen", "/ip4/127.0.0.1/tcp/0"]
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(
                words + list(options), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
        self.events = queue.Queue()
        threading.Thread(target=self.read, daemon=True).start()
        self.peer = self.wait("started")["peerId"]
        self.addr = self.wait("listening")["addr"]
        # With the token, which the browser keeps; `page` is the same without it.
        self.url = find_url(self.log)
        self.page, self.token = self.url.split("#token=")
        self.port = int(self.page.rstrip("/").rsplit(":", 1)[1])

    def read(self):
        for line in self.process.stdout:
            self.events.put(json.loads(line))

    def wait(self, name, **fields):
        end = time.monotonic() + PATIENCE
        while True:
            try:
                event = self.events.get(timeout=max(0.0, end - time.monotonic()))
            except queue.Empty:
                raise Failed(f"no event {name} {fields}") from None
            if event["event"] == name and all(event.get(key) == value for key, value in fields.items()):
                return event

    def tell(self, cmd, **fields):
        """Gives a command that must succeed, and skips events until it is answered."""
        self.process.stdin.write(json.dumps({"cmd": cmd, "id": cmd, **fields}) + "\n")
        self.process.stdin.flush()
        end = time.monotonic() + PATIENCE
        while time.monotonic() < end:
            event = self.events.get(timeout=PATIENCE)
            if event.get("id") == cmd:
                if event["event"] != "ok":
                    raise Failed(f"{cmd}: {event['message']}")
                return event
        raise Failed(f"no answer to {cmd}")

    def end(self):
        self.process.terminate()
        self.process.wait()


def find(*names):
    """The first of these programs that there is."""
    return next(filter(None, map(shutil.which, names)), None)
