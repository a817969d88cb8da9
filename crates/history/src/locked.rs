//! Tracks the files on which SQLite holds a lock in this process. Closing any descriptor of such a file
//! releases the lock, so no other code may open it: <https://sqlite.org/howtocorrupt.html>, 2.2.

use std::{fs, io, os::unix::fs::MetadataExt, path::Path};

use warren_base::mutex::Mutex;

/// The device and inode number of each locked file.
static LOCKED: Mutex<Vec<(u64, u64)>> = Mutex::new(Vec::new());

/// Marks a file as locked, until this is dropped.
pub struct Locked(Option<(u64, u64)>);

impl Locked {
    pub fn new(path: &Path) -> Self {
        let file = identity(path);
        LOCKED.lock().extend(file);
        Locked(file)
    }
}

impl Drop for Locked {
    fn drop(&mut self) {
        let mut all = LOCKED.lock();
        if let Some(at) = all.iter().position(|file| Some(*file) == self.0) {
            all.swap_remove(at);
        }
    }
}

/// Returns an error if the file is locked. Call this before opening a path that a user has chosen.
pub fn check(path: &Path) -> io::Result<&Path> {
    if identity(path).is_some_and(|file| LOCKED.lock().contains(&file)) {
        Err(io::Error::other("it is this node's open history; 'warren backup' makes a copy"))
    } else {
        Ok(path)
    }
}

/// Returns the device and inode number of a file.
pub(crate) fn identity(path: &Path) -> Option<(u64, u64)> {
    fs::metadata(path).ok().map(|file| (file.dev(), file.ino()))
}
