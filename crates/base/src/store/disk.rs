//! Queries the size, free space and mount point of a file system, and derives how much a store that can evict
//! old data may use.

use std::{
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// A store leaves `size / FREE_PART` bytes of its disk free: a tenth.
const FREE_PART: u64 = 10;

/// The size and free space of a file system, in bytes. As in df(1), blocks reserved for root are excluded.
#[derive(Clone, Copy)]
pub struct Disk {
    pub size: u64,
    pub free: u64,
}

impl Disk {
    /// Queries the file system of a path, which need not exist yet. Returns `None` if it reports no size.
    pub fn of(path: &Path) -> Option<Disk> {
        let disk = path.ancestors().find_map(|path| rustix::fs::statvfs(path).ok())?;
        let blocks = disk.f_blocks.saturating_sub(disk.f_bfree).saturating_add(disk.f_bavail);
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        (disk.f_blocks > 0).then(|| Disk { size: bytes(blocks), free: bytes(disk.f_bavail) })
    }

    /// Returns the maximum total size of a store that currently uses `store_bytes`.
    pub fn allows(self, store_bytes: u64) -> u64 {
        self.free.saturating_add(store_bytes).saturating_sub(self.size.div_ceil(FREE_PART))
    }
}

/// Returns the mount point of a directory's file system, or `None` if the directory is missing. Unlike the
/// device number, it stays the same when a USB stick is plugged in again.
pub(super) fn mount_point(dir: &Path) -> Option<PathBuf> {
    let device = |path: &Path| path.metadata().ok().map(|metadata| metadata.dev());
    let dir_device = device(dir);
    let dir = dir.canonicalize().ok()?;
    dir.ancestors().take_while(|ancestor| device(ancestor) == dir_device).last().map(Path::to_owned)
}
