"""The LuCI page against two nodes that talk, and its translations: luci.py WARREN NODE"""

import pathlib
import shutil
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parents[1] / "tests/system"))
from pylab.machines import Lab
from pylab.nodes import Node
from pylab.spaces import Network

OPTIONS = ["--no-mdns", "--no-portmap", "--no-discovery", "--tcp-only", "--listen", "/ip4/127.0.0.1/tcp/0", "--room", "den"]


def main():
    warren, node = sys.argv[1:]
    if shutil.which("xgettext"):
        subprocess.run([HERE.parent / "translations", "--check"], check=True)
    else:
        print("skipped: the translations: gettext is not installed")
    with tempfile.TemporaryDirectory(prefix="warren-luci-") as dir, Lab(pathlib.Path(dir), pathlib.Path(warren).resolve()) as lab:
        router = Node.start(lab.machine("router", Network()), *OPTIONS, "--control", f"{dir}/control")
        Node.start(lab.machine("friend<b>", Network()), *OPTIONS, "--bootstrap", router.event("listening")["addr"],
                   "--control", f"{dir}/control.friend")
        # It joins with that name, or gets it later.
        router.wait("its friend", lambda found: found.get("nick") == "friend<b>")
        # Nothing answers at that port, but the DHT is on.
        dht = Node.start(lab.machine("dht", Network()), "--no-mdns", "--no-portmap", "--listen", "/ip4/127.0.0.1/udp/0/quic-v1",
                         "--room", "den", "--mainline-node", "127.0.0.1:9", "--control", f"{dir}/dht-control")
        Node.start(lab.machine("friend", Network()), "--no-mdns", "--no-portmap", "--listen", "/ip4/127.0.0.1/udp/0/quic-v1",
                   "--room", "den", "--bootstrap", dht.event("listening")["addr"], "--control", f"{dir}/dht-control.friend")
        dht.event("member_joined")
        done = subprocess.run([node, HERE / "luci.js", warren, f"{dir}/control", f"{dir}/dht-control"], timeout=60)
    raise SystemExit(done.returncode)


if __name__ == "__main__":
    main()
