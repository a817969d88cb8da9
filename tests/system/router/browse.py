"""The scene `browse`: Chromium in another home loads a page from the router's LAN, through `warren forward --socks`."""

import argparse
import contextlib
import os
import time
from concurrent.futures import ThreadPoolExecutor

from box import ADDRESS, LAN, Box, online
from pylab import aims, script
from pylab.browser import Driver, Tab, find_chromium
from pylab.checks import beside, check, until
from pylab.homes import Home
from pylab.internet import Internet
from pylab.machines import CARRIERS, Lab
from pylab.nodes import Node
from pylab.spaces import Network, Socket

SOCKS_PORT = 1080
DEVICE_NAME, OUTSIDE_NAME = "nas.lan", "outside.example"
RESOURCES, RESOURCE_BYTES = 100, 100_000
SETTLING_SECONDS = 10
SAMPLE_SECONDS = 0.5


class Site:
    """A web server on port 80 that closes each connection after one response."""

    def __init__(self, lab: Lab, space: Network, ip: str, files: dict[str, str]) -> None:
        self.files = files
        # The address from which each path was last requested.
        self.clients: dict[str, str] = {}
        beside(self.accept, lab.enter_context(space.listen(80, ip)))

    def accept(self, listener: Socket) -> None:
        while True:
            client, (ip, _) = listener.accept()
            beside(self.answer, client, ip)

    def answer(self, client: Socket, ip: str) -> None:
        # Chromium opens spare connections, and closes them without a request.
        with client, client.makefile() as request, contextlib.suppress(IndexError):
            path = request.readline().split()[1]
            while request.readline().strip():
                pass
            self.clients[path] = ip
            body = self.files.get(path, "")
            kind = "javascript" if path.endswith(".js") else "html"
            headers = f"HTTP/1.0 200 OK\r\nContent-Type: text/{kind}\r\nContent-Length: {len(body)}\r\n\r\n"
            client.sendall((headers + body).encode())


def device_files() -> dict[str, str]:
    """Returns a page and its scripts. The last line of each script counts it as loaded."""
    scripts = {f"/{number}.js": f"// {os.urandom(RESOURCE_BYTES // 2).hex()}\nloaded++" for number in range(RESOURCES)}
    tags = "".join(f'<script async src="{path}"></script>' for path in scripts)
    return {"/": f"<script>var loaded = 0</script>{tags}", "/title": "<title>device</title>", **scripts}


def play(arguments: argparse.Namespace) -> bool:
    programs = find_chromium()
    internet = Internet()
    with script.lab(arguments) as lab:
        box, _ = online(lab, arguments, "access", internet)
        home = Home(internet, "port-restricted", is_recorded=False)
        device = Site(lab, box.pc.space, box.pc.space.address, device_files())
        outside_ip = internet.servers(1)[0][0]
        outside = Site(lab, internet.backbone, outside_ip, {})
        start_proxy(lab, box, home, internet)

        # The laptop cannot resolve the device's name, and has no route to its address.
        rules = f"MAP {OUTSIDE_NAME} {outside_ip}, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE {outside_ip}"
        pac_url = f"http://127.0.0.1:{SOCKS_PORT}/proxy.pac"
        with (
            Driver(*programs, home.host) as driver,
            Tab(driver, switches=[f"--host-resolver-rules={rules}"], pac_url=pac_url) as tab,
        ):
            is_within_ceiling = load_page(box, tab)
            check("the requests come from the router", set(device.clients.values()) == {ADDRESS}, device.clients)
            tab.go(f"http://{box.pc.space.address}/title")
            check("the device is also reached by its address", tab.run("return document.title") == "device")
            for host in (outside_ip, OUTSIDE_NAME):
                tab.go(f"http://{host}/{host}")
                check(f"{host} is reached directly", outside.clients.get(f"/{host}") == home.public, outside.clients)
        return is_within_ceiling


def start_proxy(lab: Lab, box: Box, home: Home, internet: Internet) -> None:
    """Starts the router and the laptop, which meet at a relay, and the laptop's SOCKS proxy."""
    ip = internet.servers(1)[0][0]
    addresses = [f"/ip4/{ip}/{CARRIERS[carrier]}" for carrier in ("tcp", "quic")]
    listen = [word for address in addresses for word in ("--listen", address, "--external", address)]
    relay = Node.start(lab.machine("relay", internet.backbone), *listen, mode="relay")
    bootstrap = f"{addresses[1]}/p2p/{relay.id}"
    laptop = Node.start(lab.machine("laptop", home.host), "--bootstrap", bootstrap)

    box.boot()
    box.set_clock()
    box.write("/etc/hosts", f"{box.pc.space.address} {DEVICE_NAME}")
    router = box.serve(bootstrap=[bootstrap])
    box.sh(f"warren allow {laptop.id} {LAN}.0/24")
    laptop.machine.spawn("forward", lab.warren, "forward", "--socks", str(SOCKS_PORT), router)
    until("the proxy listens", lambda: home.host.listens(SOCKS_PORT))
    ping = [lab.warren, "ping", router]
    until("the path is direct", lambda: "direct by" in (laptop.machine.attempt(*ping) or ""), pause=1)
    time.sleep(SETTLING_SECONDS)


def load_page(box: Box, tab: Tab) -> bool:
    """Loads the device's page, and returns whether the router's memory stayed within the ceiling."""
    idle = box.memory()

    def load() -> float:
        began = time.monotonic()
        tab.go(f"http://{DEVICE_NAME}/")
        return time.monotonic() - began

    samples = []
    with ThreadPoolExecutor() as pool:
        loading = pool.submit(load)
        while not loading.done():
            time.sleep(SAMPLE_SECONDS)
            samples.append(box.memory())
    what = f"{RESOURCES} resources of {RESOURCE_BYTES // 1000} kB load from {DEVICE_NAME} in {loading.result():.1f} s"
    loaded = tab.run("return window.loaded")
    check(what, loaded == RESOURCES, f"{loaded} have loaded; {tab.complaints()[:3]}")
    worst = max(samples, key=lambda sample: sample.node + sample.sockets)
    print(f"      idle: node {idle.node} kB; worst of {len(samples)}: node {worst.node} kB, sockets {worst.sockets} kB")
    growth = worst.node + worst.sockets - idle.node
    return aims.at_most("memory above idle", growth, " kB", aims.ROUTER_CEILING_KB, aims.ROUTER_CEILING_KB)
