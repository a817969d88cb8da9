"""An internet of network namespaces, with homes behind NATs. Nothing leads out of it. Needs root, ip and nft."""
import ctypes
import os
import subprocess

from browser import Driver, find

CLONE_NEWNET = 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)
NAT = """table ip home {
    chain out { type nat hook postrouting priority 100; oifname "up0" ip saddr 192.168.0.0/16 masquerade; }
    chain through { type filter hook forward priority 0; iifname "up0" ct state new drop; }
}"""
# What each kind of router adds to that NAT. These take no connections themselves.
CLOSED = 'chain in { type filter hook input priority 0; iifname "up0" ct state new drop; }\n'
KINDS = {
    "port-restricted": CLOSED,
    "symmetric-random": CLOSED + 'chain out { type nat hook postrouting priority 99; oifname "up0" masquerade fully-random; }\n',
    "udp-blocked": CLOSED + 'chain through { type filter hook forward priority 0; oifname "up0" meta l4proto udp drop; }\n',
}


def find_browser():
    """The paths of chromedriver and Chromium, if they are installed and this user can make homes."""
    programs = find("chromedriver"), find("chromium", "chromium-browser")
    is_possible = subprocess.run(["unshare", "--net", "true"], capture_output=True).returncode == 0
    return programs if all([is_possible, *programs, find("ip"), find("nft")]) else None


def must(result):
    if result:
        raise OSError(ctypes.get_errno(), "no network namespace")


def namespace():
    return os.open("/proc/thread-self/ns/net", os.O_RDONLY)


OUTSIDE = namespace()


class Host:
    """A namespace. Sockets and processes that are made in `with host:` belong to it."""

    def __init__(self, gateway=None, network=None):
        """`network`: as "11.0.1", in which the gateway is .1 and this host .2."""
        must(LIBC.unshare(CLONE_NEWNET))
        self.namespace = namespace()
        self.run("ip link set lo up; echo 1 >/proc/sys/net/ipv4/ip_forward; "
                 "[ ! -d /proc/sys/net/ipv6 ] || echo 1 >/proc/sys/net/ipv6/conf/default/disable_ipv6")
        if gateway:
            self.ip, link = f"{network}.2", f"to{self.namespace}"
            gateway.run(f"ip link add {link} up type veth peer name up0 netns /proc/{os.getpid()}/fd/{self.namespace}; "
                        f"ip addr add {network}.1/24 dev {link}")
            self.run(f"ip addr add {self.ip}/24 dev up0; ip link set up0 up; ip route add default via {network}.1")

    def __enter__(self):
        must(LIBC.setns(self.namespace, CLONE_NEWNET))

    def __exit__(self, *_):
        must(LIBC.setns(OUTSIDE, CLONE_NEWNET))

    def run(self, script):
        with self:
            return subprocess.check_output(["sh", "-ec", script], text=True)

    def traffic(self):
        """Bytes of all Ethernet frames so far, in both directions."""
        counters = self.run("grep up0: /proc/net/dev").split(":")[1].split()
        return int(counters[0]) + int(counters[8])


class Home:
    """A router with a public address, and a device behind its NAT."""

    def __init__(self, internet, number, kind=None):
        """`kind`: one of KINDS. Without it, programs on the router can be dialled."""
        self.router = Host(internet, f"11.{number}.0")
        self.device = Host(self.router, f"192.168.{number}")
        self.gateway = f"192.168.{number}.1"
        self.router.run(f"echo '{NAT}' | nft -f -")
        if kind:
            self.router.run(f"echo 'table ip kind {{ {KINDS[kind]} }}' | nft -f -")


class DriverOn(Driver):
    """A chromedriver on a host."""

    def __init__(self, host, *programs):
        self.host = host
        with host:
            super().__init__(*programs)

    def call(self, *request):
        with self.host:
            return super().call(*request)
