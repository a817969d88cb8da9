//! Reads the mount table of this process.

use std::{
    ffi::OsString,
    fs, io,
    os::unix::ffi::OsStringExt,
    path::{Path, PathBuf},
};

/// The file systems whose entries only the kernel creates, so that nobody can store a file in them.
const KERNEL_TYPES: [&str; 15] = [
    "binfmt_misc",
    "bpf",
    "cgroup",
    "cgroup2",
    "configfs",
    "debugfs",
    "devpts",
    "efivarfs",
    "fusectl",
    "proc",
    "pstore",
    "securityfs",
    "selinuxfs",
    "sysfs",
    "tracefs",
];

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Mount {
    pub(super) path: PathBuf,
    /// Whether the file system can store files, as opposed to showing the state of the kernel.
    pub(super) stores_files: bool,
    /// The device, and its folder that is mounted. They tell two mounts at one path apart.
    source: Vec<u8>,
}

/// Returns the mounts, each after the mount that it covers.
pub(super) fn table() -> io::Result<Vec<Mount>> {
    Ok(fs::read("/proc/self/mountinfo")?.split(|byte| *byte == b'\n').filter_map(parse).collect())
}

/// Whether the topmost mount at exactly this path shows the state of the kernel.
pub(super) fn is_of_kernel(table: &[Mount], path: &Path) -> bool {
    table.iter().rfind(|mount| mount.path.as_os_str() == path).is_some_and(|mount| !mount.stores_files)
}

/// Parses a line of proc_pid_mountinfo(5).
fn parse(line: &[u8]) -> Option<Mount> {
    let mut fields = line.split(|byte| *byte == b' ').skip(2);
    let source = [fields.next()?, fields.next()?].concat();
    let path = unescape(fields.next()?);
    let kind = fields.skip_while(|field| *field != b"-").nth(1)?;
    Some(Mount { path, stores_files: !KERNEL_TYPES.iter().any(|name| name.as_bytes() == kind), source })
}

/// Restores the bytes that the kernel has written as a backslash and three octal digits.
fn unescape(mut field: &[u8]) -> PathBuf {
    let mut bytes = Vec::new();
    loop {
        field = match field {
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', rest @ ..] => {
                bytes.push((high - b'0') * 64 + (middle - b'0') * 8 + (low - b'0'));
                rest
            }
            [byte, rest @ ..] => {
                bytes.push(*byte);
                rest
            }
            [] => return OsString::from_vec(bytes).into(),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_gives_the_path_and_the_kind_of_its_mount() {
        let stick = parse(br"36 35 8:1 / /opt/my\040stick\134 rw shared:1 master:2 - vfat /dev/sda1 rw");
        let stick = stick.expect("a mount");
        assert_eq!(stick.path, Path::new(r"/opt/my stick\"));
        assert!(stick.stores_files);
        assert!(!parse(b"27 32 0:25 / /sys rw - sysfs sysfs rw").expect("a mount").stores_files);
        assert_eq!(parse(b""), None);
    }
}
