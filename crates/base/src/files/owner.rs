//! What root makes in another user's directory becomes that user's. Otherwise one run by hand would take a service's files away.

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

/// Gives a new folder, or a new file that is still empty, the owner of its directory. Opens and closes the file.
pub fn inherit(path: &Path) {
    succeed(path, None);
}

/// The same for a name in an open folder.
pub fn inherit_in(folder: &File, name: &[u8]) {
    // Some file systems keep no owners.
    let _ = hand_over(folder, name, None);
}

/// The same for a file that may replace a `former` one, whose owner it then gets.
pub fn succeed(path: &Path, former: Option<Metadata>) {
    let name = path.file_name().unwrap_or_default().as_bytes();
    // Some file systems keep no owners.
    let _ = super::open_any(&path.with_file_name(".")).and_then(|folder| hand_over(&folder, name, former));
}

fn hand_over(folder: &File, name: &[u8], former: Option<Metadata>) -> io::Result<()> {
    let around = folder.metadata()?;
    let owner = former.as_ref().unwrap_or(&around);
    // In a directory such as /tmp, any user could have made the former file.
    if !geteuid().is_root() || owner.uid() == 0 || around.mode() & 0o002 != 0 {
        return Ok(());
    }
    let file = open_in(folder, name, OFlags::RDONLY)?;
    let about = file.metadata()?;
    // The directory's owner may have put a link to another file in the place of the new one.
    let is_new = about.is_dir() || about.len() == 0 && about.nlink() == 1;
    if is_new { fchown(file, Some(owner.uid()), Some(owner.gid())) } else { Ok(()) }
}
