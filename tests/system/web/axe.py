"""axe-core, which examines a page for accessibility."""

import os
import shutil
import subprocess

from pylab.browser import Tab
from pylab.checks import check

AXE = "4.14.2"
FOUND = """
return window.found.map(v => `${v.id}: ${v.nodes.map(n => n.target + ' ' + n.any.map(a => a.message)).join('; ')}`)
"""


def find_axe() -> str | None:
    """The source of axe-core, installed by npm outside the checkout."""
    if not shutil.which("npm"):
        print("skipped: axe-core does not examine the page: npm is not installed")
        return None
    cache = os.environ.get("WARREN_CACHE") or os.path.join(
        os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "warren")
    folder = os.path.join(cache, "axe-core-" + AXE)
    path = os.path.join(folder, "node_modules", "axe-core", "axe.min.js")
    if not os.path.exists(path):
        subprocess.run(["npm", "install", "--prefix", folder, "--ignore-scripts", "--no-audit", "--no-fund",
                        "--loglevel=error", "axe-core@" + AXE], check=True, stdout=subprocess.DEVNULL)
    with open(path, encoding="utf-8") as file:
        return file.read()


def examine(tab: Tab, axe: str | None, what: str) -> None:
    """Has axe-core find what keeps people from using the page."""
    if axe:
        tab.run(axe + "; window.found = null; axe.run().then(found => window.found = found.violations)")
        tab.until("axe-core", "return window.found != null")
        found = tab.run(FOUND)
        check(f"{what}: axe-core finds nothing", found == [], "\n".join(found))
