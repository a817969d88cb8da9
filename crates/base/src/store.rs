//! Stores a node's state files, which lie beside the file with its key. [`StateFile`] applies one policy to all
//! of them:
//!
//! - A write is atomic, and runs on a thread. Callers can wait for its result. A failed write is reported as a
//!   fault, and is retried until it succeeds or a later write replaces it.
//! - A write to a disk that does not respond counts as failed until it finishes.
//! - A write fails while the directory is missing or on another mount, since the next start would not find
//!   the file.
//! - A damaged file is never overwritten: the write that replaces it first renames it to `NAME.damaged`.
//! - A file of a later version, or an unreadable file, is left alone, and all writes to it are rejected. When
//!   it becomes readable, the subsystem that owns it merges its contents with the changes in memory.
//!
//! A format names its version in its first line, such as `warren private rooms 1` or `# warren clock 1`. A
//! format without such a line is version 1, and gains the line with version 2.

mod disk;
mod drive;
mod file;
mod mount_note;
mod retry;
mod silence;

use std::{
    fs,
    io::{self, Read, Write},
    os::fd::AsFd,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use rustix::{fs::FlockOperation, io::Errno};

pub use self::{
    disk::Disk,
    drive::{Drive, DriveFile},
    file::{StateFile, Waiter, Written},
    mount_note::MountNote,
    retry::Retry,
    silence::Watch,
};
use crate::{
    faults::{FaultList, Kind, Reporter, faults},
    files, limits, text_input,
};

/// Maximum length in bytes of a first line that names a version, even in UTF-16.
const VERSION_LINE_BYTES: usize = 256;

/// Maximum number of damaged copies that are kept beside a file. After that, a damaged file stays in place.
const DAMAGED_COPIES: u32 = 32;

/// How long a backup waits for an append to finish. The append's sync is not included.
const APPEND_PATIENCE: Duration = Duration::from_secs(2);

/// The error for a lock that another process holds.
pub struct InUse;

/// Locks a file or directory until the returned file is dropped. Waits up to `timeout` for the lock. Returns
/// `Ok(None)` if the path cannot be opened. A file system without locks is not an error.
pub fn lock(path: &Path, timeout: Duration) -> Result<Option<fs::File>, InUse> {
    let Ok(file) = fs::File::open(path) else { return Ok(None) };
    if try_lock(&file, FlockOperation::NonBlockingLockExclusive, timeout) {
        Ok(Some(file))
    } else {
        Err(InUse)
    }
}

/// Tries to take a lock, again every `CONTROL_LOCK`. Returns `false` if another process holds it for all of
/// `timeout`.
fn try_lock(file: &fs::File, operation: FlockOperation, timeout: Duration) -> bool {
    let began = Instant::now();
    while rustix::fs::flock(file.as_fd(), operation) == Err(Errno::WOULDBLOCK) {
        if began.elapsed() >= timeout {
            return false;
        }
        thread::sleep(limits::CONTROL_LOCK);
    }
    true
}

/// Reads at most `max_bytes` of a regular file.
pub fn read(path: &Path, max_bytes: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    files::open(path)?.take(max_bytes).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Appends to a file and syncs it. After a failure, the file may end with a part of the bytes.
pub fn append(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = fs::OpenOptions::new().append(true).open(path)?;
    // The lock covers only the write. It keeps `metadata_between_appends` from seeing a part of the bytes.
    wait_for_lock(&file, FlockOperation::LockExclusive);
    let written = file.write_all(bytes);
    wait_for_lock(&file, FlockOperation::Unlock);
    written.and_then(|()| files::durable::sync(&file))
}

/// Returns a file's metadata while no [`append`] is in progress, so that its length does not end inside a
/// record.
pub fn metadata_between_appends(file: &fs::File) -> io::Result<fs::Metadata> {
    // A lock that outlasts this wait is not that of an append. It has another purpose, such as the lock on
    // the node's key, or on a file in which a reader records its position.
    try_lock(file, FlockOperation::NonBlockingLockShared, APPEND_PATIENCE);
    let metadata = file.metadata();
    wait_for_lock(file, FlockOperation::Unlock);
    metadata
}

/// Locks or unlocks an open file, blocking until that succeeds.
pub fn wait_for_lock(file: &fs::File, operation: FlockOperation) {
    // A file system without locks is not an error.
    let _ = rustix::io::retry_on_intr(|| rustix::fs::flock(file, operation));
}

/// Whether anything has this name, even a broken link.
pub fn exists(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok()
}

/// Whether a path or one of its ancestors is a dangling link, such as a link to a disk that is not mounted.
pub fn has_broken_link(path: &Path) -> bool {
    path.ancestors().any(|path| matches!(path.try_exists(), Ok(false)) && exists(path))
}

/// Whether the first line of a file names a version after 1, as `warren private rooms 2` does.
pub fn is_later_version(bytes: &[u8]) -> bool {
    let start = text_input::decode(&bytes[..bytes.len().min(VERSION_LINE_BYTES)]);
    let line = start.as_bytes().split(|byte| *byte == b'\n').next().unwrap_or_default();
    let version = line.rsplit(|byte| *byte == b' ').next().unwrap_or_default();
    let is_version_line = line.strip_prefix(b"# ").unwrap_or(line).starts_with(b"warren ")
        && version.iter().all(u8::is_ascii_digit);
    // The digits are compared as text, which needs no limit on their number: `2` and `10` both sort after
    // `1`.
    is_version_line && version > b"1".as_slice()
}

/// Appends a suffix to a path's file name.
pub fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Renames a damaged file to `NAME.damaged`, or to `NAME.damaged-2` and so on. It replaces no other file.
pub fn set_aside(path: &Path) -> io::Result<()> {
    set_aside_as(path, path)
}

/// Like [`set_aside`], but derives the new name from `name`, a path on the same disk.
pub fn set_aside_as(path: &Path, name: &Path) -> io::Result<()> {
    let unused_path = damaged_copy_paths(name).find(|copy| !exists(copy));
    if !exists(path) {
        return Ok(());
    }
    match unused_path {
        Some(copy) => files::durable::rename(path, &copy),
        None => Err(io::Error::other("too many of its damaged copies are beside it; remove them")),
    }
}

/// Returns a copy that [`set_aside`] has made of this file, if the user has not removed it yet.
pub fn damaged_copy(path: &Path) -> Option<PathBuf> {
    damaged_copy_paths(path).find(|copy| exists(copy))
}

/// Reports a damaged file. The fault is active until the file has changed and its damaged copies are removed.
pub fn report_damage(reporter: &Reporter, path: &Path, message: String) {
    // The size and the modification time show whether the file is still the damaged one.
    let size_and_time = |path: &Path| fs::metadata(path).ok().map(|file| (file.len(), file.modified().ok()));
    let file = path.to_owned();
    let when_damaged = size_and_time(path);
    let is_active = move || {
        let is_unchanged = when_damaged.is_some() && size_and_time(&file) == when_damaged;
        is_unchanged || damaged_copy(&file).is_some()
    };
    reporter.begin_while(&path.display(), message, is_active);
}

/// Reports a damaged copy that an earlier start has left, as a fault that is active until the user removes
/// the copy.
pub fn report_damaged_copy(path: &Path, faults: &FaultList) {
    if let Some(copy) = damaged_copy(path) {
        let name = path.display();
        let copy = copy.display();
        let file = path.to_owned();
        let message = format!("'{name}' was damaged; restore what is missing, and remove '{copy}'");
        faults!(faults, Kind::Damaged).begin_while(&name, message, move || damaged_copy(&file).is_some());
    }
}

/// Returns the paths that damaged copies of a file may have: `NAME.damaged`, `NAME.damaged-2` and so on.
fn damaged_copy_paths(path: &Path) -> impl Iterator<Item = PathBuf> {
    (1..DAMAGED_COPIES + 1).map(move |number| match number {
        1 => with_suffix(path, ".damaged"),
        _ => with_suffix(path, &format!(".damaged-{number}")),
    })
}

#[cfg(test)]
mod tests;
