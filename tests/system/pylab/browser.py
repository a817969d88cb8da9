"""Drives a headless Chromium or Firefox by the WebDriver protocol."""
import base64
import contextlib
import json
import os
import re
import shutil
import subprocess
import threading
import urllib.error
import urllib.request

from pylab.checks import Failed, until
from pylab.script import Skipped
from pylab.spaces import Network

TAB, ENTER, SHIFT = "\ue004", "\ue007", "\ue008"
ELEMENT = "element-6066-11e4-a52e-4f735466cecf"
# Beside what geckodriver turns off. No name is resolved, so nothing reaches Mozilla's servers.
FIREFOX = {"network.dns.disabled": True, "network.proxy.type": 0, "network.trr.mode": 5, "toolkit.telemetry.enabled": False,
           "toolkit.telemetry.unified": False, "datareporting.policy.dataSubmissionEnabled": False,
           "network.captive-portal-service.enabled": False, "network.connectivity-service.enabled": False,
           "network.manage-offline-status": False, "fission.autostart": False, "dom.ipc.processPrelaunch.enabled": False}
# Hills under a sun, as a JPEG. With grain it is as large as a camera's.
PAINT = """
const [width, height, grain, hue] = arguments;
const canvas = Object.assign(document.createElement("canvas"), { width, height }), pen = canvas.getContext("2d");
const fill = (colour, draw) => { pen.fillStyle = colour; pen.beginPath(); draw(); pen.fill(); };
fill(`hsl(${hue} 70% 82%)`, () => pen.rect(0, 0, width, height));
fill("#ffd866", () => pen.arc(width * 0.74, height * 0.27, height * 0.12, 0, 7));
["#9ccb86", "#63ab6c", "#35805a"].forEach((green, i) =>
  fill(green, () => pen.ellipse(width * [0.2, 0.85, 0.3][i], height * (1 + i / 6), width * 0.7, height / 2, 0, 0, 7)));
if (grain) {
  const pixels = pen.getImageData(0, 0, width, height);
  for (let at = 0; at < pixels.data.length; at += 4) pixels.data[at + 1] += (Math.random() - 0.5) * grain;
  pen.putImageData(pixels, 0, 0);
}
return canvas.toDataURL("image/jpeg", 0.92).split(",")[1];
"""


class Driver(contextlib.AbstractContextManager):
    """A chromedriver or geckodriver, which ends with its sessions when this does."""

    def __init__(self, chromedriver, chromium, host=Network()):
        self.chromium, self.host = chromium, host
        self.is_firefox = "gecko" in os.path.basename(chromedriver)
        # `Tab.look` needs the system's side of Firefox.
        options = ["--websocket-port=0", "--allow-system-access"] if self.is_firefox else []
        self.process = host.popen(
            chromedriver, "--port=0", *options, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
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
            with self.host.call(lambda: urllib.request.urlopen(request, timeout=120)) as answer:
                return json.load(answer)["value"]
        except urllib.error.HTTPError as e:
            raise Failed(f"{path}: {json.load(e)['value']['message'].splitlines()[0]}") from e

    def __exit__(self, *_):
        self.process.terminate()
        self.process.wait()


class Tab(contextlib.AbstractContextManager):
    """A browser of its own with one page. A geckodriver has one at a time, and neither `cdp` nor `complaints`."""

    def __init__(self, driver, is_confined=False, switches=(), pac_url=None):
        """`is_confined`: it runs in a network that leads nowhere, and may dial each address there.

        `switches` are for Chromium, and override the usual ones. `pac_url` is its proxy auto-configuration."""
        self.driver = driver
        options = ["--headless=new", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run",
                   "--disable-background-networking", "--disable-component-update", "--disable-extensions",
                   "--hide-scrollbars", f"--proxy-pac-url={pac_url}" if pac_url else "--no-proxy-server",
                   # Nothing leaves this machine; one name is made to lead here as an attacker would.
                   "--host-resolver-rules=MAP evil.example 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"
                   + (", EXCLUDE 2?.*, EXCLUDE 192.168.*" if is_confined else ""), *switches]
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

    def text(self, selector):
        return self.run("return document.querySelector(arguments[0])?.textContent ?? ''", selector)

    def shows(self, selector, text):
        until(f"'{text}' in {selector}", lambda: text in self.text(selector))

    def painted(self, width, height, grain=0, hue=200):
        return base64.b64decode(self.run(PAINT, width, height, grain, hue))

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

    def __exit__(self, *_):
        with contextlib.suppress(Failed, OSError):  # It has ended already.
            self.call("DELETE", "")


def find(*names):
    """The first of these programs that there is."""
    return next(filter(None, map(shutil.which, names)), None)


def find_chromium() -> tuple[str, str]:
    """The paths of chromedriver and Chromium."""
    programs = find("chromedriver"), find("chromium", "chromium-browser", "google-chrome")
    if not all(programs):
        raise Skipped("no page is opened: chromium or chromedriver (Debian: chromium-driver) is not installed")
    return programs
