//! Finds the mount that a path is on, by parsing `/proc/self/mountinfo`. This is used to detect a missing
//! disk, and to give advice that depends on the type of the file system.

use std::{
    ffi::OsString,
    fs,
    os::unix::ffi::OsStringExt,
    path::{Component, Path, PathBuf},
};

use rustix::process::{getegid, geteuid};

use super::os_text;

/// Maximum number of symbolic links that are followed in one path, as in Linux.
const MOST_LINKS: usize = 40;

/// A line of `/proc/self/mountinfo`. See proc_pid_mountinfo(5).
#[derive(Clone)]
pub struct Mount {
    id: u32,
    /// The `id` of the mount in which the mount point lies.
    parent: u32,
    /// Identifies the file system within one table. The number may change when a disk is plugged in again.
    device: String,
    /// The directory of the file system that appears at the mount point.
    root: PathBuf,
    pub point: PathBuf,
    /// The type of the file system, such as `ext4`.
    pub kind: String,
    /// The options of the file system, such as the layers of an overlay.
    pub options: String,
}

/// The mounts that this process sees.
pub struct MountTable(Vec<Mount>);

impl Mount {
    /// Returns the mount of the disk that a path is on. The path need not exist yet. Blocks if that disk hangs.
    pub fn of(path: &Path) -> Option<Self> {
        MountTable::read().disk(&nearest_existing(path)?).cloned()
    }

    /// Returns advice on how to make files private to this user, if `chown` and `chmod` do not work on this
    /// mount.
    pub fn advice(self) -> Option<String> {
        // `fuseblk` is exFAT or NTFS through FUSE. FAT ignores new options on a remount.
        matches!(self.kind.as_str(), "vfat" | "msdos" | "exfat" | "fuseblk").then(|| {
            let point = self.point.display();
            let user = geteuid().as_raw();
            let group = getegid().as_raw();
            format!(
                "the disk at '{point}' stores no owners or modes, so unmount it, and mount it with \
                 -o uid={user},gid={group},umask=077"
            )
        })
    }

    fn parse(line: &str) -> Option<Self> {
        let (of_mount, of_file_system) = line.split_once(" - ")?;
        let mut fields = of_mount.split(' ');
        let mut more_fields = of_file_system.split(' ');
        Some(Mount {
            id: fields.next()?.parse().ok()?,
            parent: fields.next()?.parse().ok()?,
            device: fields.next()?.into(),
            root: unescape(fields.next()?),
            point: unescape(fields.next()?),
            kind: more_fields.next()?.into(),
            options: more_fields.nth(1)?.into(),
        })
    }

    /// Whether this mount changes nothing: it shows the directory that the mount `lower` beneath it has at
    /// that path anyway, as after `mount --bind /srv /srv`.
    fn is_redundant_over(&self, lower: &Mount) -> bool {
        self.device == lower.device
            && self.point.strip_prefix(&lower.point).is_ok_and(|rest| lower.root.join(rest) == self.root)
    }
}

impl MountTable {
    /// Reads the table, which touches no disk. It is empty without `/proc`.
    pub fn read() -> Self {
        Self::parse(&super::system_text("/proc/self/mountinfo"))
    }

    pub fn parse(text: &str) -> Self {
        MountTable(text.lines().filter_map(Mount::parse).collect())
    }

    /// Returns the mount that supplies the files of an absolute path without links.
    ///
    /// A directory that is bound onto itself does not count. systemd makes such mounts for
    /// `ReadWritePaths=`, whether or not a disk is mounted there.
    pub fn disk(&self, path: &Path) -> Option<&Mount> {
        let mounts = self.mounts_along(path);
        let topmost = mounts.last()?;
        Some(mounts.iter().find(|lower| topmost.is_redundant_over(lower)).unwrap_or(topmost))
    }

    /// Returns the topmost mount of an absolute path without links, even if that only binds a directory onto itself.
    pub(crate) fn top(&self, path: &Path) -> Option<&Mount> {
        self.mounts_along(path).pop()
    }

    /// Resolves the links in an absolute path, but looks only at the root file system and at the mounts that `may_read`
    /// accepts. Another disk that hangs therefore cannot block the caller.
    pub fn resolve(&self, path: &Path, may_read: fn(&Mount) -> bool) -> PathBuf {
        let is_readable = |mount: &Mount| mount.point == Path::new("/") || may_read(mount);
        let mut resolved = PathBuf::new();
        let mut unresolved = path.to_owned();
        let mut links_followed = 0;
        loop {
            let mut components = unresolved.components();
            let Some(component) = components.next() else { return resolved };
            let mut remainder = components.as_path().to_owned();
            if component == Component::ParentDir {
                resolved.pop();
            } else if component != Component::CurDir {
                resolved.push(component);
                if links_followed < MOST_LINKS
                    && self.disk(&resolved).is_some_and(is_readable)
                    && let Ok(target) = fs::read_link(&resolved)
                {
                    links_followed += 1;
                    // Replace the link by its target, whose components are resolved next.
                    resolved.pop();
                    remainder = target.join(remainder);
                }
            }
            unresolved = remainder;
        }
    }

    /// Returns the mounts that a lookup of the path passes, the root first. For `/mnt/usb/file`, these may be
    /// the mounts at `/`, `/mnt` and `/mnt/usb`.
    fn mounts_along(&self, path: &Path) -> Vec<&Mount> {
        let mut candidates: Vec<&Mount> =
            self.0.iter().filter(|mount| path.starts_with(&mount.point)).collect();
        let mut passed: Vec<&Mount> = Vec::new();
        loop {
            // The next mount is a child of the previous one. The first has no parent among the other
            // candidates.
            let may_be_next = |mount: &Mount| match passed.last() {
                Some(lower) => mount.parent == lower.id,
                None => !candidates.iter().any(|other| other.id == mount.parent && other.id != mount.id),
            };
            // A mount hides its siblings further down the path, and earlier ones at the same point. So the
            // shortest mount point wins, and of equal ones the last in the table.
            let next_index = (0..candidates.len())
                .rev()
                .filter(|index| may_be_next(candidates[*index]))
                .min_by_key(|index| candidates[*index].point.as_os_str().len());
            let Some(index) = next_index else { return passed };
            passed.push(candidates.remove(index));
        }
    }
}

/// Returns the longest part of a path that exists, without links.
pub(crate) fn nearest_existing(path: &Path) -> Option<PathBuf> {
    Path::new(".").join(path).ancestors().find_map(|path| path.canonicalize().ok())
}

/// Decodes a path in which the kernel has written white space and backslashes as three octal digits.
fn unescape(field: &str) -> PathBuf {
    let mut bytes = Vec::new();
    for (number, part) in field.split('\\').enumerate() {
        let escaped = part.get(..3).and_then(|digits| u8::from_str_radix(digits, 8).ok());
        let rest = match escaped {
            // The first part follows no backslash.
            Some(byte) if number > 0 => {
                bytes.push(byte);
                &part[3..]
            }
            _ => part,
        };
        bytes.extend(os_text::decode(rest).into_os_string().into_vec());
    }
    OsString::from_vec(bytes).into()
}

#[cfg(test)]
mod tests {
    use std::{ffi::OsStr, os::unix::ffi::OsStrExt};

    use super::*;
    use crate::{files::system_text, testing::TestDir};

    const ROOT: &str = "20 1 8:1 / / rw shared:1 - ext4 /dev/root rw\n";

    fn disk_point(table: &str, path: &str) -> PathBuf {
        MountTable::parse(table).disk(Path::new(path)).expect("a mount").point.clone()
    }

    #[test]
    fn only_a_disk_without_modes_needs_mount_options() {
        let stick = "21 20 8:17 / /mnt/my\\040stick rw - vfat /dev/sdb1 rw,fmask=0022\n";
        let table = MountTable::parse(&[ROOT, stick].concat());
        let advice = |path| table.disk(Path::new(path)).cloned().and_then(Mount::advice);
        let on_stick = advice("/mnt/my stick/identity.key").expect("advice");
        assert!(on_stick.contains("'/mnt/my stick'") && on_stick.ends_with("umask=077"), "{on_stick}");
        assert_eq!(advice("/mnt/my sticker"), None);
    }

    #[test]
    fn a_directory_that_is_bound_onto_itself_is_no_disk() {
        for (what, mounts, expected) in [
            ("ReadWritePaths", &["21 20 8:1 /srv /srv"][..], "/"),
            ("twice", &["21 20 8:1 /srv /srv", "22 21 8:1 /srv /srv"], "/"),
            ("through a tmpfs", &["21 20 0:9 / /srv", "22 21 8:1 /srv/inbox /srv/inbox"], "/"),
            ("over a hidden disk", &["21 20 8:17 / /srv/inbox", "22 20 8:1 /srv /srv"], "/"),
            ("a disk", &["21 20 8:17 / /srv"], "/srv"),
            ("a bound disk", &["21 20 8:17 / /srv", "22 21 8:17 / /srv"], "/srv"),
            ("a bound part of a disk", &["21 20 8:17 / /srv", "22 21 8:17 /inbox /srv/inbox"], "/srv"),
            ("a disk below", &["21 20 8:1 /srv /srv", "22 21 8:17 / /srv/inbox"], "/srv/inbox"),
            ("another directory", &["21 20 8:1 /data /srv"], "/srv"),
            ("a container's volume", &["21 20 8:17 /srv /srv"], "/srv"),
        ] {
            let lines: String = mounts.iter().map(|mount| format!("{mount} rw - ext4 disk rw\n")).collect();
            assert_eq!(disk_point(&[ROOT, &lines].concat(), "/srv/inbox/a"), Path::new(expected), "{what}");
        }
    }

    #[test]
    fn a_subvolume_is_a_disk() {
        let with = |root: &str| {
            format!("20 20 0:30 /@ / rw - btrfs /dev/sda rw\n21 20 0:30 {root} /srv rw - btrfs /dev/sda rw\n")
        };
        assert_eq!(disk_point(&with("/@srv"), "/srv/inbox"), Path::new("/srv"));
        assert_eq!(disk_point(&with("/@/srv"), "/srv/inbox"), Path::new("/"));
    }

    #[test]
    fn a_mount_point_may_have_any_bytes() {
        let dir = TestDir::new();
        let file = dir.0.join("mountinfo");
        let odd = b"21 20 8:17 / /mnt/caf\xE9\\011\\134040 rw - vfat /dev/sdb1 rw\n";
        fs::write(&file, [ROOT.as_bytes(), odd].concat()).expect("a file");
        let table = MountTable::parse(&system_text(&os_text::encode(&file)));
        let point = Path::new(OsStr::from_bytes(b"/mnt/caf\xE9\t\\040"));
        assert_eq!(table.disk(&point.join("inbox")).expect("a mount").point, point);
    }

    #[test]
    fn links_are_followed_only_on_the_disks_that_may_be_read() {
        let dir = TestDir::new();
        let top = dir.0.canonicalize().expect("a directory");
        fs::create_dir(top.join("usb")).expect("a directory");
        for (link, target) in [("near", "./usb/../usb"), ("usb/far", "/elsewhere"), ("loop", "loop")] {
            std::os::unix::fs::symlink(target, top.join(link)).expect("a link");
        }
        let table = MountTable::parse(&format!("{ROOT}21 20 8:17 / {}/usb rw - vfat a rw\n", top.display()));
        assert_eq!(table.resolve(&top.join("near/far/a"), |_| false), top.join("usb/far/a"));
        assert_eq!(table.resolve(&top.join("near/far/a"), |_| true), Path::new("/elsewhere/a"));
        assert_eq!(table.resolve(&top.join("loop"), |_| true), top.join("loop"));
    }
}
