//! Which file system a store is on, and how much of it a store that can drop old data may take.

use std::{
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// No such store grows into the last tenth of a disk.
const FREE_PART: u64 = 10;

/// In bytes. As for df(1), the blocks that are reserved for root are no part of it.
#[derive(Clone, Copy)]
pub struct Disk {
    pub size: u64,
    pub free: u64,
}

impl Disk {
    /// That of a path, which need not exist yet. Some file systems report no size at all.
    pub fn of(path: &Path) -> Option<Disk> {
        let disk = path.ancestors().find_map(|path| rustix::fs::statvfs(path).ok())?;
        let blocks = disk.f_blocks.saturating_sub(disk.f_bfree).saturating_add(disk.f_bavail);
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        (disk.f_blocks > 0).then(|| Disk { size: bytes(blocks), free: bytes(disk.f_bavail) })
    }

    /// The most that a store may take in all, if it has taken so many bytes.
    pub fn allows(self, taken: u64) -> u64 {
        self.free.saturating_add(taken).saturating_sub(self.size.div_ceil(FREE_PART))
    }
}

/// Where the file system of a directory is mounted. Unlike its device, that is the same after a stick was plugged in again.
/// `None`: the directory is missing.
pub(super) fn mount_point(dir: &Path) -> Option<PathBuf> {
    let device = |path: &Path| path.metadata().ok().map(|about| about.dev());
    let own = device(dir);
    let dir = dir.canonicalize().ok()?;
    dir.ancestors().take_while(|above| device(above) == own).last().map(Path::to_owned)
}
