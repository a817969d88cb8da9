//! Finds out which programs this machine can run. An architecture is spelled as the first part of Rust's
//! target names, such as `armv7` in `armv7-unknown-linux-musleabihf`.

use crate::files;

/// The architectures that qemu-user may add, by the names of its entries in binfmt_misc.
const EMULATORS: [(&str, &[&str]); 7] = [
    ("arm", &["armv7", "arm"]),
    ("aarch64", &["aarch64"]),
    ("i386", &["i686"]),
    ("x86_64", &["x86_64"]),
    ("mips", &["mips"]),
    ("mipsel", &["mipsel"]),
    ("riscv64", &["riscv64gc"]),
];

/// Returns the processor's architectures, and then those that the kernel passes to qemu-user. The list may
/// have duplicates.
pub(super) fn of_this_machine() -> Vec<String> {
    let system = rustix::system::uname();
    let machine = system.machine().to_string_lossy();
    let mut names = of_processor(&machine);
    for (emulator, emulated) in EMULATORS {
        if files::system_text(&format!("/proc/sys/fs/binfmt_misc/qemu-{emulator}")).starts_with("enabled") {
            names.extend(emulated);
        }
    }
    names.into_iter().map(String::from).collect()
}

/// Translates the output of `uname -m`. A 64-bit processor is assumed to run 32-bit programs too. If it does
/// not, the board declines the job, and the caller tries another board.
fn of_processor(machine: &str) -> Vec<&str> {
    let is_little_endian = cfg!(target_endian = "little");
    match machine {
        "x86_64" => vec!["x86_64", "i686"],
        "i586" | "i686" => vec!["i686"],
        "aarch64" => vec!["aarch64", "armv7", "arm"],
        "armv7l" | "armv8l" => vec!["armv7", "arm"],
        "mips" if is_little_endian => vec!["mipsel"],
        "mips64" if is_little_endian => vec!["mips64el", "mipsel"],
        "mips64" => vec!["mips64", "mips"],
        "riscv64" => vec!["riscv64gc"],
        _ if machine.starts_with("arm") => vec!["arm"],
        _ => vec![machine],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_raspberry_pi_runs_no_armv7_programs() {
        assert_eq!(of_processor("armv6l"), ["arm"]);
        assert_eq!(of_processor("armv7l"), ["armv7", "arm"]);
        assert_eq!(of_processor("aarch64"), ["aarch64", "armv7", "arm"]);
    }
}
