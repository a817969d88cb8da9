"""Checks that a warren with metrics and its C library agree on the size of a time.

    clock.py COMMAND...

Where they do not, timeouts go wrong only by chance, but the start time of the process always does.
"""
import re
import socket
import sys
import time
import urllib.request

sys.dont_write_bytecode = True
from chat import PATIENCE, running  # noqa: E402
from pylab import checks  # noqa: E402

checks.patience = PATIENCE
with socket.create_server(("127.0.0.1", 0)) as free:
    addr = f"127.0.0.1:{free.getsockname()[1]}"
with running("cross", sys.argv[1:], "--listen", "/ip4/127.0.0.1/tcp/0", "--metrics", addr) as node:
    node.event("listening")
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    metrics = direct.open(f"http://{addr}/metrics", timeout=PATIENCE).read().decode()
age = time.time() - float(re.search(r"^process_start_time_seconds (\S+)", metrics, re.M)[1])
# Older emulators let a process start with the machine.
if not -PATIENCE < age < time.clock_gettime(time.CLOCK_BOOTTIME) + PATIENCE:
    sys.exit(f"clock.py: the node says that it started {age:.0f} s ago; see fix_y2038 in cross/targets.sh")
print("it reads the clock right")
