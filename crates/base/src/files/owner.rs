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
    inherit_from_replaced(path, None);
}

/// Like [`inherit`], for a name in an open directory.
pub fn inherit_in(folder: &File, name: &[u8]) {
    // Some file systems keep no owners.
    let _ = hand_over(folder, name, None);
}

/// Like [`inherit`], for a file that will replace another one. If `former`, the metadata of the replaced
/// file, is given, the new file gets that file's owner.
pub fn inherit_from_replaced(path: &Path, former: Option<Metadata>) {
    let name = path.file_name().unwrap_or_default().as_bytes();
    // Some file systems keep no owners.
    let _ = super::open_any(&path.with_file_name(".")).and_then(|folder| hand_over(&folder, name, former));
}

/// Gives the entry `name` in `folder` the owner of `former`, or else the owner of the folder. Does nothing
/// unless this process runs as root.
fn hand_over(folder: &File, name: &[u8], former: Option<Metadata>) -> io::Result<()> {
    let parent = folder.metadata()?;
    let owner = former.as_ref().unwrap_or(&parent);
    if !geteuid().is_root() || owner.uid() == 0 {
        return Ok(());
    }
    // If anybody may write to the directory, as in /tmp, any user could have made the former file.
    let is_world_writable = parent.mode() & 0o002 != 0;
    if is_world_writable {
        return Ok(());
    }
    let file = open_in(folder, name, OFlags::RDONLY)?;
    let metadata = file.metadata()?;
    // The directory's owner may have replaced the new file with a hard link to another file.
    let is_new_file = metadata.len() == 0 && metadata.nlink() == 1;
    if metadata.is_dir() || is_new_file { fchown(file, Some(owner.uid()), Some(owner.gid())) } else { Ok(()) }
}
