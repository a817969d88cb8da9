//! Makes what warren has written outlast a power cut. Every sync of a file or a directory is in here. All functions block.
//!
//! A file gets its name in four steps: sync the file, rename it, sync the file again, and sync its directory. The third step is
//! for FAT, which keeps the size and the place of a file in its entry in the directory. A rename makes an empty entry there, and
//! only a sync of the file itself fills that in.

use std::{
    fs::{self, File},
    io,
    os::{fd::AsFd, unix::fs::DirBuilderExt},
    path::Path,
};

use rustix::io::{Errno, retry_on_intr};

/// Has the disk store the contents of a file, or the entries of a directory. It is no error if the file cannot be synced by its
/// nature, as a pipe, or a directory on some file systems.
pub fn sync(file: impl AsFd) -> io::Result<()> {
    match retry_on_intr(|| rustix::fs::fsync(&file)) {
        Err(Errno::INVAL | Errno::NOTSUP | Errno::NOSYS) => Ok(()),
        result => Ok(result?),
    }
}

/// The same by a path. A directory in which this user may write but not read cannot be synced.
pub fn sync_path(path: &Path) -> io::Result<()> {
    match super::open_any(path) {
        Err(e) if e.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        file => sync(file?),
    }
}

/// Writes out all files of the file system that has `file`: one call for each file of a folder would take far longer. A [`sync`]
/// of any file there has to follow, since on FAT and through FUSE only that empties the cache of the device.
pub fn sync_file_system(file: &File) -> io::Result<()> {
    Ok(rustix::fs::syncfs(file)?)
}

/// Has the disk store a file or a directory that has just got the name `path`, by its creation or by a rename.
pub fn settle(file: &File, path: &Path) -> io::Result<()> {
    sync(file)?;
    sync_path(dir_of(path))
}

/// Renames a file whose contents are synced, within its directory.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_path(to)?;
    sync_path(dir_of(to))
}

/// Creates a directory and its missing parents, for the owner only.
pub(super) fn make_dirs(dir: &Path) -> io::Result<()> {
    let missing = dir.ancestors().take_while(|dir| !dir.as_os_str().is_empty() && !dir.exists()).count();
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    // The outermost comes first, since each gets the owner of its parent.
    (0..missing).rev().filter_map(|up| dir.ancestors().nth(up)).for_each(super::owner::inherit);
    dir.ancestors().take(missing).try_for_each(|made| settle(&File::open(made)?, made))
}

/// The directory that has the entry of a path.
pub fn dir_of(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}
