"""The boards that qemu emulates. Their options name the files that `firmware` makes."""

from collections.abc import Callable
from typing import NamedTuple

STICKS = ("ext4", "vfat")
# The firmware is no part of the flash, which qemu reads much more slowly than a real chip is read.
DISKS = ("firmware", *STICKS)
FLASH_MB, SECTOR_BYTES = 8, 65536
# Where Malta has it: above the kernel, and below the initrd.
MALTA_FLASH_MB = 48


class Board(NamedTuple):
    # Its name for cross/build.
    target: str
    # Debian's names for the architecture and the kernel.
    debian: tuple[str, str]
    qemu: str
    # qemu's options and the kernel's, for so many MB of memory.
    options: Callable[[int], tuple[str, str]]
    # So much leaves programs about 27 MB, as OpenWrt does of 64. Debian's kernels are larger than OpenWrt's.
    memory_mb: int
    network_card: str
    # The modules for flash, disks and network.
    drivers: str
    # Where the flash begins in its image, and the size of that.
    flash_offset: int = 0
    flash_image_bytes: int = FLASH_MB << 20
    device_tree: str = ""


def aspeed(memory_mb: int) -> tuple[str, str]:
    """One Cortex-A7, SPI NOR flash and USB."""
    options = "-M ast2600-evb,spi-model=m25p64 -m 256 -dtb dtb -accel tcg,thread=single"
    # The second core sleeps in `wfi; b .-4`. On a busy host, two cores spend most of their time waiting for each other.
    options += " -device loader,addr=0x8f000000,data=0xeafffffde320f003,data-len=8"
    options += " -device loader,addr=0x8f000000,cpu-num=1"
    options += " -drive if=mtd,index=1,format=raw,file=flash.img"
    for disk in DISKS:
        options += f" {drive(disk)} -device usb-storage,bus=usb-bus.1,drive={disk}"
    # qemu puts the initrd at 128 MB, so a part of the memory has to be there.
    memory = f"mem={memory_mb - 4}M@0x80000000 mem=4M@0x88000000 cma=0"
    return options, f"console=ttyS4 nr_cpus=1 {memory} usb_storage.delay_use=0"


def malta(memory_mb: int) -> tuple[str, str]:
    """One MIPS 24K and PCI.

    The board's own flash has only 4 MB. Further memory takes its place, which outlasts a power cut in qemu's file.
    """
    total = memory_mb + FLASH_MB
    options = f"-M malta,memory-backend=ram -cpu 24Kf -m {total} -vga none -global virtio-net-pci.romfile="
    options += f" -object memory-backend-file,id=ram,mem-path=flash.img,size={total}M,share=on"
    # Only four slots have an interrupt, so the disks share one.
    for function, disk in enumerate(DISKS):
        options += f" {drive(disk)} -device virtio-blk-pci,drive={disk},multifunction=on,addr=0x14.{function}"
    flash = f"memmap={FLASH_MB}M${MALTA_FLASH_MB}M phram.phram=pnor,{MALTA_FLASH_MB}Mi,{FLASH_MB}Mi,64ki"
    return options, f"console=ttyS0 nokaslr {flash}"


def drive(name: str) -> str:
    """The host's own power stays on, so it need not sync."""
    return f"-drive if=none,id={name},format=raw,file={name}.img,cache=unsafe"


BOARDS = {
    "arm": Board(
        target="armv7-unknown-linux-musleabihf",
        # The plain kernel switches memory domains in each system call, at which qemu empties its whole TLB.
        debian=("armhf", "armmp-lpae"),
        qemu="qemu-system-arm",
        options=aspeed,
        memory_mb=63,
        network_card="ftgmac100",
        drivers="ehci-platform usb-storage sd_mod spi-aspeed-smc spi-nor mdio-aspeed realtek ftgmac100",
        device_tree="aspeed-ast2600-evb.dtb",
    ),
    "mipsel": Board(
        target="mipsr2el-unknown-linux-musl",
        debian=("mipsel", "4kc-malta"),
        qemu="qemu-system-mipsel",
        options=malta,
        memory_mb=56,
        network_card="virtio-net-pci",
        drivers="virtio_pci virtio_blk phram virtio_net",
        flash_offset=MALTA_FLASH_MB << 20,
        flash_image_bytes=256 << 20,
    ),
}
