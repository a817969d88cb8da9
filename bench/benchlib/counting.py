"""Runs a node for ARM or MIPS under qemu-user, and counts its instructions. The kernel's work is not counted.

A plugin of qemu counts, so this needs `cc` and Debian's qemu-user: that of qemu-user-static takes no plugins.
"""

import re
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from pylab.machines import Machine
from pylab.nodes import QUIET, Node
from pylab.spaces import Network

# One counter for every two bytes of code, which is the shortest instruction. That covers a binary of 16 MB.
COUNTERS = 1 << 23
# The file of the counters.
FILE = "counter"

# By the bytes 5 (order), 18 and 19 (machine) of an ELF file.
EMULATORS = {
    b"\x01\x28\x00": ["qemu-arm", "-cpu", "cortex-a7"],
    b"\x01\xb7\x00": ["qemu-aarch64", "-cpu", "cortex-a53"],
    b"\x01\x08\x00": ["qemu-mipsel", "-cpu", "4KEc"],
    b"\x02\x00\x08": ["qemu-mips", "-cpu", "4KEc"],
}

# Adds the length of each block that is executed to the counter of its address, in the file that `to=` names.
# The upper addresses are those of shared libraries and of the kernel.
PLUGIN = """
#include <fcntl.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>

size_t qemu_plugin_tb_n_insns(const void *block);
uint64_t qemu_plugin_tb_vaddr(const void *block);
void qemu_plugin_register_vcpu_tb_trans_cb(uint64_t id, void (*call)(uint64_t, void *));
void qemu_plugin_register_vcpu_tb_exec_cb(void *block, void (*call)(unsigned, void *), int flags, void *data);

int qemu_plugin_version = VERSION;
static uint64_t *counter;

static void executed(unsigned cpu, void *word) {
    __atomic_fetch_add(&counter[(size_t)word % COUNTERS], (size_t)word / COUNTERS, __ATOMIC_RELAXED);
}

static void translated(uint64_t id, void *block) {
    if (qemu_plugin_tb_vaddr(block) >> 30) return;
    size_t word = qemu_plugin_tb_n_insns(block) * COUNTERS + qemu_plugin_tb_vaddr(block) / 2 % COUNTERS;
    qemu_plugin_register_vcpu_tb_exec_cb(block, executed, 0, (void *)word);
}

int qemu_plugin_install(uint64_t id, const void *info, int argc, char **argv) {
    counter = mmap(0, 8 * COUNTERS, PROT_READ | PROT_WRITE, MAP_SHARED, open(strchr(argv[0], '=') + 1, O_RDWR), 0);
    qemu_plugin_register_vcpu_tb_trans_cb(id, translated);
    return counter == MAP_FAILED;
}
"""


def emulator(binary: Path, directory: Path) -> list[str]:
    head = binary.read_bytes()[:20] if binary.is_file() else b""
    words = EMULATORS.get(head[5:6] + head[18:20])
    if not words:
        sys.exit(f"'{binary}' is no binary for ARM or MIPS; cross/build makes one")
    if not shutil.which(words[0]):
        sys.exit(f"{words[0]} is missing; Debian's package is called qemu-user")
    return [*words, "-plugin", f"{build_plugin(words[0], directory)},to={FILE}"]


def build_plugin(qemu: str, directory: Path) -> str:
    """The functions above are the same in all versions of the interface, but qemu 9 refuses one that is called 1."""
    version = re.search(r"version (\d+)", subprocess.check_output([qemu, "--version"], text=True))
    number, plugin = 2 if version and int(version[1]) >= 9 else 1, str(directory / "count.so")
    compiler = ["cc", "-O2", "-shared", "-fPIC", f"-DVERSION={number}", f"-DCOUNTERS={COUNTERS}"]
    subprocess.run([*compiler, "-o", plugin, "-xc", "-"], input=PLUGIN, text=True, check=True)
    return plugin


def start(machine: Machine[Network], emulator: list[str], *options: str) -> Node:
    machine.environment |= {"RUST_LOG": "warn"}
    reset(machine.folder)
    return Node.start(machine, *QUIET, *options, emulator=emulator)


def reset(folder: Path) -> None:
    with (folder / FILE).open("wb") as file:
        file.truncate(8 * COUNTERS)


def counters(folder: Path) -> Sequence[int]:
    return memoryview((folder / FILE).read_bytes()).cast("Q")
