"""A real ext4 in a file, which can lose its power as in the kernel's own tests of file systems."""

import fcntl
import os
import struct
import subprocess

from pylab.checks import expect, until
from pylab.machines import Machine
from pylab.script import Skipped
from pylab.spaces import LIBC, Space

CLONE_NEWNS = 0x20000
# With this flag, ext4 stops at once, and writes neither its journal nor any data.
EXT4_IOC_SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2
# The image is sparse.
BYTES = 1 << 30


def keep_mounts_private() -> None:
    """They then end with this process and its children. Call it before the first thread."""
    if not os.path.exists("/dev/loop-control") or LIBC.unshare(CLONE_NEWNS) != 0:
        raise Skipped("disks that lose their power need loop devices and a mount namespace")
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)


class Drive:
    """It holds the state directory of a machine."""

    def __init__(self, machine: Machine[Space]) -> None:
        self.machine, self.folder = machine, machine.state.parent
        self.folder.mkdir(parents=True)
        machine.run("truncate", f"--size={BYTES}", "drive.img")
        machine.run("mkfs.ext4", "drive.img")
        self.mount()
        machine.callback(machine.attempt, "umount", "--lazy", self.folder)
        probe = self.folder / "unsynced"
        probe.write_text("lost")
        self.lose_power()
        expect(not (probe.exists() and probe.read_text()), "the lab's disk keeps what was not synced")

    def mount(self) -> None:
        self.machine.run("mount", "-o", "loop,noatime", "drive.img", self.folder)

    def lose_power(self) -> None:
        """Drops all that the kernel has not written."""
        # The call would otherwise stop the disk of the host.
        expect(self.folder.is_mount(), f"'{self.folder}' is not mounted")
        folder = os.open(self.folder, os.O_RDONLY)
        try:
            fcntl.ioctl(folder, EXT4_IOC_SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        finally:
            os.close(folder)
        # A client or a sample may be looking at it.
        until("the disk is unmounted", lambda: self.machine.attempt("umount", self.folder) is not None, pause=1)
        self.mount()
