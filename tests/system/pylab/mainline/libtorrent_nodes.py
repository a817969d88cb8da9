"""DHT nodes of libtorrent, which run until the input ends.

The first line is JSON with their addresses and all others'. Each further line introduces them to each other.
"""

import importlib
import json
import os
import sys

libtorrent = importlib.import_module("libtorrent")

SETTINGS = {
    # The default is a public host.
    "dht_bootstrap_nodes": "",
    "enable_lsd": False,
    "enable_upnp": False,
    "enable_natpmp": False,
    "alert_mask": 0,
    "aio_threads": 0,
    "hashing_threads": 0,
    "tick_interval": 1000,
    # All trials share these few nodes, where the real DHT spreads its load. The limit for each address stays.
    "dht_upload_rate_limit": 10_000_000,
    "dht_max_dht_items": 100_000,
}

plan = json.loads(sys.stdin.readline())
port = plan["port"]
sessions = [
    libtorrent.session({**SETTINGS, "listen_interfaces": f"{v4}:{port},[{v6}]:{port}"}) for v4, v6 in plan["own"]
]
print("listening", flush=True)
for _ in sys.stdin:
    for session, own in zip(sessions, plan["own"], strict=True):
        for ip in plan["all"]:
            if ip not in own:
                session.add_dht_node((ip, port))
# An orderly end takes seconds for each session.
os._exit(0)
