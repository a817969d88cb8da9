"""The owner's laptop: a node and OpenSSH of this machine, beside a booted router."""

import contextlib
import subprocess
import tempfile
from pathlib import Path

from router import PATIENCE, Router

# Where the router's node has to listen.
ADDRESS = "/ip4/127.0.0.1/tcp/4001"


class Computer(contextlib.ExitStack):
    """A home directory in the network namespace at the path `network`, in which no node runs yet."""

    def __init__(self, router: Router, network: str) -> None:
        super().__init__()
        self.router = router
        self.home = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="warren-laptop-")))
        # warren reads PREFIX/etc/resolv.conf in place of this machine's file, if there is one.
        variables = [f"{name}={self.home}" for name in ("HOME", "XDG_RUNTIME_DIR", "PREFIX")]
        self.program = ["nsenter", f"--net={network}", "env", "-i", "PATH=/usr/bin:/bin", *variables, router.warren]

    def warren(self, *words: str, typed: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run([*self.program, *words], input=typed, capture_output=True, text=True, timeout=PATIENCE)

    def start_dropbear(self) -> None:
        """Starts the router's ssh server, which takes this laptop's key."""
        subprocess.run(["ssh-keygen", "-qt", "ed25519", "-N", "", "-f", self.home / "key"], check=True)
        self.router.sh(f"umask 077; mkdir -p ~/.ssh; echo '{(self.home / 'key.pub').read_text()}' |\n"
                       "tee ~/.ssh/authorized_keys >/etc/dropbear/authorized_keys; chmod 700 ~\n"
                       "dropbear -B -R -p 127.0.0.1:22 >/dev/null 2>&1")

    def ssh(self, command: str, typed: str = "") -> str:
        """What a command prints on a terminal of the router."""
        options = ["-oBatchMode=yes", "-oStrictHostKeyChecking=accept-new", f"-oUserKnownHostsFile={self.home}/hosts"]
        return self.warren("ssh", "-tt", "-F/dev/null", f"-i{self.home}/key", *options, "root@router",
                           f"export PATH=/usr/sbin:/usr/bin:/sbin:/bin; {command}", typed=typed).stdout


class Laptop(Computer):
    """A computer in the router's network, with a node that is connected to the router's."""

    def __init__(self, router: Router, *options: str) -> None:
        super().__init__(router, f"{router.root.parent}/ns/net")
        self.program.insert(-1, f"WARREN_CONTROL={self.home}/control")
        words = ["run", "--no-stdin", "--no-public-rooms", "--control", f"{self.home}/control", "--bootstrap", ADDRESS]
        node = subprocess.Popen([*self.program, *words, *options], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.enter_context(node)
        self.callback(node.terminate)
        router.until(lambda: self.warren("status").returncode == 0, "the laptop's node")
        self.id = self.warren("id", "--short").stdout.strip()

    def pair(self, options: str = "") -> None:
        self.router.sh(f": >/tmp/code; warren pair --name laptop {options} >/tmp/code 2>&1 &")
        code = self.router.until(lambda: self.router.sh("sed -n 's/.*type: warren pair //p' /tmp/code"), "a code")
        self.warren("pair", "--name", "router", *code.split()).check_returncode()
        self.router.until(lambda: "paired with" in self.router.sh("cat /tmp/code"), "the contact")
