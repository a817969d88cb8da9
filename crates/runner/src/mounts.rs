//! Reads the mount table of this process, and creates the mounts in a job's root.

use std::{
    ffi::{CString, OsString},
    fs::{self, File, Metadata},
    io,
    os::{fd::AsRawFd, unix::ffi::OsStringExt},
    path::{Path, PathBuf},
};

use rustix::{
    fs::{Mode, OFlags, StatVfsMountFlags},
    io::Errno,
    mount::{self, MountFlags, MountPropagationFlags},
};

use crate::{
    folder::{FOLDER_MODE, ROOT, set_mode},
    places::under,
};

/// The mode of a folder in which everybody may create files.
pub(crate) const TEMPORARY_MODE: u32 = 0o1777;

/// The flags of the file systems that are created for a job.
pub(crate) const HARMLESS: MountFlags = MountFlags::NOSUID.union(MountFlags::NODEV);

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
pub(crate) struct Mount {
    pub path: PathBuf,
    /// Whether the file system can store files, as opposed to showing the state of the kernel.
    pub(crate) stores_files: bool,
    /// The device, and its folder that is mounted. They tell two mounts at one path apart.
    source: Vec<u8>,
}

/// An entry of the board that is held open, so that it cannot be replaced between a check and its binding.
pub(crate) struct Entry {
    file: File,
    pub metadata: Metadata,
}

impl Entry {
    /// Follows no link at the end of the path, and does not open a device.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
        Ok(Entry { metadata: file.metadata()?, file })
    }

    /// Binds the entry and the mounts in it at a place of the job.
    pub(crate) fn bind(&self, place: &Path) -> io::Result<()> {
        Ok(mount::mount_bind_recursive(format!("/proc/self/fd/{}", self.file.as_raw_fd()), inside(place))?)
    }
}

/// Returns the mounts, each after the mount that it covers.
pub(crate) fn table() -> io::Result<Vec<Mount>> {
    Ok(fs::read("/proc/self/mountinfo")?.split(|byte| *byte == b'\n').filter_map(parse).collect())
}

/// Whether the topmost mount at exactly this path shows the state of the kernel.
pub(crate) fn is_of_kernel(table: &[Mount], path: &Path) -> bool {
    table.iter().rfind(|mount| mount.path.as_os_str() == path).is_some_and(|mount| !mount.stores_files)
}

/// Makes a mount read-only, and keeps the board's later mounts out of it.
pub(crate) fn seal(path: &Path) -> io::Result<()> {
    match mount::mount_change(path, MountPropagationFlags::PRIVATE).and_then(|()| make_read_only(path)) {
        // Another mount covers this one, or it is closed to the job's user.
        Ok(()) | Err(Errno::INVAL | Errno::NOENT | Errno::NOTDIR | Errno::ACCESS) => Ok(()),
        Err(e) => Err(io::Error::other(format!("'{}': {e}", path.display()))),
    }
}

/// Makes a mount read-only. A user namespace may not drop the flags that it has.
pub(crate) fn make_read_only(path: &Path) -> rustix::io::Result<()> {
    let mut flags = MountFlags::RDONLY;
    let present = rustix::fs::statvfs(path)?.f_flag;
    for (reported, flag) in [
        (StatVfsMountFlags::NOSUID, MountFlags::NOSUID),
        (StatVfsMountFlags::NODEV, MountFlags::NODEV),
        (StatVfsMountFlags::NOEXEC, MountFlags::NOEXEC),
    ] {
        if present.contains(reported) {
            flags |= flag;
        }
    }
    mount::mount_remount(path, flags | MountFlags::BIND, "")
}

/// Creates a folder unless it exists. Returns `false` if a file or a link is in the way.
pub(crate) fn make_folder(place: &Path) -> io::Result<bool> {
    let path = inside(place);
    if let Ok(metadata) = fs::symlink_metadata(&path) {
        return Ok(metadata.is_dir());
    }
    fs::create_dir(&path)?;
    set_mode(&path, FOLDER_MODE).map(|()| true)
}

/// Creates the entry over which the board's entry with this metadata can be bound. Fails if the place is taken.
pub(crate) fn make_mount_point(place: &Path, metadata: &Metadata) -> io::Result<()> {
    if metadata.is_dir() { fs::create_dir(inside(place)) } else { File::create_new(inside(place)).map(drop) }
}

pub(crate) fn mount_empty(place: &Path, mode: u32) -> io::Result<()> {
    let options = CString::new(format!("mode={:o}", mode & TEMPORARY_MODE))?;
    Ok(mount::mount("tmpfs", inside(place), "tmpfs", HARMLESS, &*options)?)
}

/// Returns the path of a place, until the root is changed.
pub(crate) fn inside(place: &Path) -> PathBuf {
    under(Path::new(ROOT), place)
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
