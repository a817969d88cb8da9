//! Makes writes survive a power cut. Every sync of a file or directory goes through this module. All
//! functions block.
//!
//! A file gets its final name in four steps: sync the file, rename it, sync the file again, and sync its
//! directory. The third step is for FAT, which keeps a file's size and location in its directory entry. A
//! rename creates an empty entry, and only a sync of the file itself fills that in.

use std::{
    fs::{self, File},
    io,
    os::{fd::AsFd, unix::fs::DirBuilderExt},
    path::Path,
};

use rustix::io::{Errno, retry_on_intr};

/// Flushes a file's contents or a directory's entries to the disk. Succeeds if the file does not support
/// syncing, such as a pipe, or a directory on some file systems.
pub fn sync(file: impl AsFd) -> io::Result<()> {
    match retry_on_intr(|| rustix::fs::fsync(&file)) {
        Err(Errno::INVAL | Errno::NOTSUP | Errno::NOSYS) => Ok(()),
        result => Ok(result?),
    }
}

/// Like [`sync`], but takes a path. Does nothing if this user may not read the path, since it cannot be
/// synced then.
pub fn sync_path(path: &Path) -> io::Result<()> {
    match super::open_any(path) {
        Err(e) if e.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        file => sync(file?),
    }
}

/// Flushes the whole file system that contains `file`, which is much faster than syncing each file of a
/// folder. A [`sync`] of any file there must follow, since on FAT and through FUSE only that flushes the
/// device's cache.
pub fn sync_file_system(file: &File) -> io::Result<()> {
    Ok(rustix::fs::syncfs(file)?)
}

/// Syncs a file or directory that was just created as `path` or renamed to it, and then its parent directory.
pub fn settle(file: &File, path: &Path) -> io::Result<()> {
    sync(file)?;
    sync_path(dir_of(path))
}

/// Durably renames a file within its directory. Its contents must already be synced.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_path(to)?;
    sync_path(dir_of(to))
}

/// Durably creates a directory and its missing parents, accessible only to the owner.
pub(super) fn make_dirs(dir: &Path) -> io::Result<()> {
    let missing_count =
        dir.ancestors().take_while(|dir| !dir.as_os_str().is_empty() && !dir.exists()).count();
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    // Start with the outermost directory, since each inherits the owner of its parent.
    for new_dir in (0..missing_count).rev().filter_map(|levels_up| dir.ancestors().nth(levels_up)) {
        super::owner::inherit(new_dir);
    }
    dir.ancestors().take(missing_count).try_for_each(|new_dir| settle(&File::open(new_dir)?, new_dir))
}

/// Returns the parent directory of a path, or `.` if it has none.
pub fn dir_of(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}
