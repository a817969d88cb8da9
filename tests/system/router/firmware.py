"""Makes what a router boots from: a kernel, a squashfs with warren and its service, an erased flash and empty sticks.

Debian's programs are in /lab, where they replace nothing of an OpenWrt root.
"""

import lzma
import re
import shutil
import struct
from pathlib import Path

from boards import FLASH_MB, SECTOR_BYTES, STICKS, Board
from pylab.checks import expect
from pylab.machines import Machine
from pylab.script import ROOT
from pylab.spaces import Network

HERE = Path(__file__).resolve().parent
PACKAGE = ROOT / "openwrt/warren"
TOOLS = "apt-get cpio depmod fdtput mkfs.ext4 mkfs.vfat mksquashfs readelf ssh-keygen".split()

# What jffs2 writes to a sector that it has erased. Without it, the first boot would erase them all.
CLEAN_MARKER = bytes.fromhex("8519 0320 0c000000 b1b01ee4")
# The start of the board's memory, plus the TEXT_OFFSET of Debian's kernel.
ARM_ENTRY = 0x80208000
# qemu counts whole nanoseconds, although the board states 1.125 GHz. The router's clock would lose a ninth of the time.
ARM_TIMER_HZ = 1_000_000_000
# More than the files of an hour's load. The images are sparse.
STICK_BYTES = 1 << 30
EARLY_MODULES = "squashfs jffs2 overlay"
LATE_MODULES = "crc32c_generic ext4 vfat nls_cp437 nls_ascii nls_utf8 nft_chain_nat nft_masq nft_ct nft_reject_inet"


def make(host: Machine[Network], board: Board, tree: Path, warren: str, openwrt: str | None) -> None:
    """In the host's folder. `tree` is from `fetch`."""
    folder, early, root = host.folder, host.folder / "early", host.folder / "root"
    kernel = next(tree.glob("boot/vmlinuz-*")).read_bytes()
    (folder / "kernel").write_bytes(kernel if kernel.startswith(b"\x7fELF") else unpacked(kernel))
    if board.device_tree:
        shutil.copy(next(tree.glob(f"usr/lib/linux-image-*/{board.device_tree}")), folder / "dtb")
        # That is 80 MB for video.
        host.run("fdtput", "--remove", "dtb", "/reserved-memory")
        host.run("fdtput", "--type=u", "dtb", "/timer", "clock-frequency", str(ARM_TIMER_HZ))

    add_base(host, tree, early, f"{board.drivers} {EARLY_MODULES}")
    install(HERE / "guest/preinit", early / "init")
    host.run("sh", "-c", "cd early && find . | cpio --quiet -oH newc | gzip -1 >../initrd")

    if openwrt:
        expect(Path(openwrt, "sbin/procd").exists(), f"'{openwrt}' is no root of OpenWrt: it has no sbin/procd")
        shutil.copytree(openwrt, root, symlinks=True)
    else:
        add_stand_in(root)
    add_base(host, tree, root, LATE_MODULES)
    install(HERE / "guest/init", root / "lab/init")
    for program in ("nft", "dropbear"):
        add_linked(host, tree, root, tree / "usr/sbin" / program, f"lab/{program}")
    # Unlike busybox's, it connects to Unix sockets.
    add_linked(host, tree, root, tree / "bin/nc.openbsd", "lab/nc.openbsd")
    host.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "ssh-key")
    install(folder / "ssh-key.pub", root / "root/.ssh/authorized_keys")
    add_package(root, warren)
    make_images(host, board)
    shutil.rmtree(early)
    shutil.rmtree(root)


def unpacked(zimage: bytes) -> bytes:
    """An ARM kernel as an uncompressed image of U-Boot. To unpack itself would take it half of each boot."""
    image = lzma.LZMADecompressor().decompress(zimage[zimage.rindex(b"\xfd7zXZ\0") :])
    magic, linux, arm, kernel = 0x27051956, 5, 2, 2
    # qemu does not read the checksums.
    return struct.pack(">I8x3I4x3B33x", magic, len(image), ARM_ENTRY, ARM_ENTRY, linux, arm, kernel) + image


def install(source: Path | str, to: Path) -> None:
    to.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(source, to)
    to.chmod(0o755)


def add_base(host: Machine[Network], tree: Path, root: Path, modules: str) -> None:
    """Folders, busybox, and the modules with all that they need."""
    for name in "dev proc sys tmp rom overlay mnt/ext4 mnt/vfat etc/config etc/dropbear".split():
        (root / name).mkdir(parents=True, exist_ok=True)
    install(tree / "bin/busybox", root / "lab/busybox")
    (root / "lab/sh").symlink_to("busybox")
    (root / "lab/modules").write_text(modules)
    kernel = next(tree.glob("lib/modules/*"))
    needed = host.run("modprobe", "-d", tree, "-S", kernel.name, "--all", "--show-depends", *modules.split())
    files = [kernel / name for name in re.findall(rf"/{kernel.name}/(\S+\.ko)", needed)]
    for file in {*files, kernel / "modules.order", *kernel.glob("modules.builtin*")}:
        install(file, root / file.relative_to(tree))
    host.run("depmod", "-b", root, kernel.name)


def add_stand_in(root: Path) -> None:
    """What the service needs of OpenWrt."""
    install(HERE / "guest/rc.common", root / "etc/rc.common")
    (root / "etc/passwd").write_text("root:x:0:0::/root:/bin/sh\n")
    (root / "etc/group").write_text("root:x:0:\n")
    (root / "bin").symlink_to("lab")
    (root / "var").symlink_to("tmp")


def add_linked(host: Machine[Network], tree: Path, root: Path, file: Path, to: str) -> None:
    """A program or a library, with its loader and the libraries that it needs."""
    if (root / to).exists():
        return
    install(file, root / to)
    headers = host.run("readelf", "--dynamic", "--program-headers", file)
    for loader, library in re.findall(r"interpreter: /lib/(.+)]|Shared library: \[(.+)]", headers):
        found = next(path for top in ("lib", "usr/lib") for path in tree.glob(f"{top}/*-linux-*/{loader or library}"))
        add_linked(host, tree, root, found, f"lib/{loader}" if loader else f"lib/{found.parent.name}/{library}")


def add_package(root: Path, warren: str) -> None:
    install(warren, root / "usr/bin/warren")
    install(PACKAGE / "files/warren.init", root / "etc/init.d/warren")
    install(PACKAGE / "files/warren.ntp", root / "etc/hotplug.d/ntp/warren")
    [(user, uid, group, gid)] = re.findall(r"USERID:=(\w+)=(\d+):(\w+)=(\d+)", (PACKAGE / "Makefile").read_text())
    with (root / "etc/passwd").open("a") as users, (root / "etc/group").open("a") as groups:
        print(f"{user}:x:{uid}:{gid}::/var/run/{user}:/bin/false", file=users)
        print(f"{group}:x:{gid}:", file=groups)


def make_images(host: Machine[Network], board: Board) -> None:
    # warren and busybox are packed as on OpenWrt, which decides what it costs to read a page of them again.
    packing = ["-comp", "xz", "-b", "256k", "-noF", "-action", "uncompressed@!name(warren) && !name(busybox)"]
    host.run("mksquashfs", "root", "firmware.img", "-all-root", *packing)
    with (host.folder / "flash.img").open("wb") as flash:
        flash.seek(board.flash_offset)
        flash.write(CLEAN_MARKER.ljust(SECTOR_BYTES, b"\xff") * ((FLASH_MB << 20) // SECTOR_BYTES))
        flash.truncate(board.flash_image_bytes)
    host.run("truncate", f"--size={STICK_BYTES}", *(f"{stick}.img" for stick in STICKS))
    host.run("mkfs.ext4", "-E", "lazy_itable_init=0", "ext4.img")
    host.run("mkfs.vfat", "-F", "32", "vfat.img")
