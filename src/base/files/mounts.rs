//! The file system that a path is on.

use std::path::Path;

use rustix::process::{getegid, geteuid};

/// A line of `/proc/self/mounts`.
pub(crate) struct Mount {
    pub(crate) point: String,
    pub(crate) kind: String,
    pub(crate) options: String,
}

impl Mount {
    /// The path need not exist yet.
    pub(crate) fn of(path: &Path) -> Option<Self> {
        let real = Path::new(".").join(path).ancestors().find_map(|path| path.canonicalize().ok())?;
        Self::find(&real, &super::system_text("/proc/self/mounts"))
    }

    /// The path is absolute, and has no links.
    pub(crate) fn find(path: &Path, mounts: &str) -> Option<Self> {
        let all = mounts.lines().filter_map(|line| {
            let mut fields = line.split(' ').skip(1).map(|field| field.replace("\\040", " "));
            Some(Mount { point: fields.next()?, kind: fields.next()?, options: fields.next()? })
        });
        // Of two mounts at one point, this takes the later one, which hides the other.
        all.filter(|mount| path.starts_with(&mount.point)).max_by_key(|mount| mount.point.len())
    }

    /// How to make its files this user's alone, if `chown` and `chmod` cannot.
    pub(crate) fn advice(self) -> Option<String> {
        // The last one is exFAT or NTFS through FUSE. FAT ignores new options at a remount.
        matches!(self.kind.as_str(), "vfat" | "msdos" | "exfat" | "fuseblk").then(|| {
            let (point, user, group) = (self.point, geteuid().as_raw(), getegid().as_raw());
            format!(
                "the disk at '{point}' stores no owners or modes, so unmount it, and mount it with \
                 -o uid={user},gid={group},umask=077"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_disk_without_modes_needs_mount_options() {
        let mounts = "/dev/root / ext4 rw 0 0\n/dev/sda1 /mnt/my\\040stick vfat rw,fmask=0022 0 0\n";
        let advice = |path| Mount::find(Path::new(path), mounts).and_then(Mount::advice);
        let on_stick = advice("/mnt/my stick/identity.key").expect("advice");
        assert!(on_stick.contains("'/mnt/my stick'") && on_stick.ends_with("umask=077"), "{on_stick}");
        assert_eq!(advice("/mnt/my sticker"), None);
    }
}
