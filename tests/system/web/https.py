"""nginx in front of a node's pages, with a certificate that Chromium trusts."""

import base64
import contextlib
import hashlib
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from pylab.checks import until
from pylab.spaces import Space


def certify(folder: Path, name: str) -> str:
    """Makes a certificate, and returns the switch by which Chromium trusts it."""
    words = f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN={name} -keyout privkey.pem -out fullchain.pem"
    subprocess.run(words.split(), cwd=folder, check=True, capture_output=True)
    key = subprocess.check_output(["openssl", "pkey", "-in", folder / "privkey.pem", "-pubout", "-outform", "der"])
    return "--ignore-certificate-errors-spki-list=" + base64.b64encode(hashlib.sha256(key).digest()).decode()


@contextlib.contextmanager
def nginx(server: Space, folder: Path, site: str) -> Iterator[None]:
    site = re.sub(r"/etc/letsencrypt/live/[^/]+", str(folder), site)
    main = f"daemon off; pid {folder}/nginx.pid; events {{}} http {{ access_log off; {site} }}"
    (folder / "nginx.conf").write_text(main)
    with server.popen("nginx", "-e", folder / "nginx.log", "-c", folder / "nginx.conf") as process:
        try:
            until("nginx listens", lambda: server.listens(443))
            yield
        finally:
            process.terminate()
