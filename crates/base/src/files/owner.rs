//! Gives the files that root creates in another user's directory to that user. Otherwise, running warren once
//! by hand as root would lock a service out of its own files.

use std::{
    fs::{File, Metadata},
    io,
    os::unix::{
        ffi::OsStrExt,
        fs::{MetadataExt, fchown},
    },
    path::Path,
};

use rustix::{fs::OFlags, process::geteuid};

use super::open_in;

/// Gives a new directory, or a new file that is still empty, the owner of its parent. Opens and closes the
/// file.
pub fn inherit(path: &Path) {
    succeed(path, None);
}

/// Like [`inherit`], for a name in an open directory.
pub fn inherit_in(folder: &File, name: &[u8]) {
    // Some file systems keep no owners.
    let _ = hand_over(folder, name, None);
}

/// Like [`inherit`], but a file that is the successor of a `former` file gets that file's owner.
pub fn succeed(path: &Path, former: Option<Metadata>) {
    let name = path.file_name().unwrap_or_default().as_bytes();
    // Some file systems keep no owners.
    let _ = super::open_any(&path.with_file_name(".")).and_then(|folder| hand_over(&folder, name, former));
}

/// Gives the entry `name` in `folder` the owner of `former`, or else the owner of the folder. Does nothing
/// unless this process runs as root.
fn hand_over(folder: &File, name: &[u8], former: Option<Metadata>) -> io::Result<()> {
    let parent = folder.metadata()?;
    let owner = former.as_ref().unwrap_or(&parent);
    // `0o002` means that anybody may write to the directory, as in /tmp. Any user could then have made the
    // former file.
    if !geteuid().is_root() || owner.uid() == 0 || parent.mode() & 0o002 != 0 {
        return Ok(());
    }
    let file = open_in(folder, name, OFlags::RDONLY)?;
    let metadata = file.metadata()?;
    // The directory's owner may have replaced the new file with a hard link to another file.
    let is_new = metadata.is_dir() || metadata.len() == 0 && metadata.nlink() == 1;
    if is_new { fchown(file, Some(owner.uid()), Some(owner.gid())) } else { Ok(()) }
}
