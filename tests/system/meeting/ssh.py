"""OpenSSH in a home."""

import os
import subprocess
from collections.abc import Callable
from pathlib import Path


def serve_ssh(folder: Path, spawn: Callable[..., object]) -> list[str]:
    """Starts sshd at port 22 of the host that `spawn` runs programs on. Returns the options with which ssh gets in."""
    key = folder / "key"
    if not key.exists():
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    # Debian's sshd needs it, and only its service makes it.
    os.makedirs("/run/sshd", exist_ok=True)
    settings = ["ListenAddress=127.0.0.1", f"AuthorizedKeysFile={key}.pub", "StrictModes=no", "PidFile=none"]
    spawn("/usr/sbin/sshd", "-D", "-e", "-f", os.devnull, "-h", key, *(f"-o{line}" for line in settings))
    settings = ["BatchMode=yes", "StrictHostKeyChecking=no", f"UserKnownHostsFile={os.devnull}"]
    return ["-F", os.devnull, "-i", str(key), *(f"-o{line}" for line in settings)]
