//! Remembers the hashes of files between calls of `warren exec`. nextest makes a call for each test, and none of
//! them should read the whole project again.
//!
//! The hashes are in `warren-exec/` of the user's cache directory, as records of a [`Stamp`] and a SHA-256. They are
//! only a hint: a board verifies what it receives.

use std::{
    collections::BTreeMap,
    fs::{self, Metadata},
    io,
    os::unix::{ffi::OsStrExt, fs::MetadataExt},
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use warren_engine::files;
use warren_runner::wire::{self, JOB_FILES};

use crate::app::frontend::jobs::user_cache_dir;

/// A file's device, inode, size, and the times of its last modification and its last change.
type Stamp = [u8; STAMP_BYTES];

/// Size of a [`Stamp`], which has seven numbers.
const STAMP_BYTES: usize = 7 * 8;

/// Maximum number of records in a file, enough for two of the largest jobs.
const RECORDS: usize = 2 * JOB_FILES;

/// How old a file's last change has to be for its hash to be remembered. Within the resolution of a file system's
/// times, a further change would leave the stamp as it is.
const SETTLED_SECONDS: i64 = 2;

/// The work of hashing from which saving is worthwhile, in bytes. Opening a file counts as [`OPENING_COST`].
const WORTH_SAVING: u64 = 1 << 20;
const OPENING_COST: u64 = 16 * 1024;

pub(super) struct Hashes {
    path: Option<PathBuf>,
    stored: BTreeMap<Stamp, [u8; SHA256_OUTPUT_LEN]>,
    /// The records of this call's files.
    used: BTreeMap<Stamp, [u8; SHA256_OUTPUT_LEN]>,
    /// The work that went into the records that are not stored yet.
    unsaved_cost: u64,
    /// Seconds since 1970, from before any file was examined.
    began_at: i64,
}

impl Hashes {
    /// Reads the hashes of earlier calls from this directory. Directories share 256 files, which bounds the cache.
    pub(super) fn load(current_dir: &Path) -> Self {
        let slot = digest(&SHA256, current_dir.as_os_str().as_bytes()).as_ref()[0];
        let path = cache_dir().map(|dir| dir.join(format!("hashes-{slot}")));
        let bytes = path.as_ref().and_then(|path| fs::read(path).ok()).unwrap_or_default();
        let records = bytes.as_chunks::<{ STAMP_BYTES + SHA256_OUTPUT_LEN }>().0.iter();
        let stored =
            records.filter_map(|record| Some((*record.first_chunk()?, *record.last_chunk()?))).collect();
        let began_at = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() as i64;
        Hashes { path, stored, used: BTreeMap::new(), unsaved_cost: 0, began_at }
    }

    /// Returns the SHA-256 and the size of a file. Fails for a node's key or other state.
    pub(super) fn of(&mut self, path: &Path, metadata: &Metadata) -> io::Result<(Vec<u8>, u64)> {
        let stamp = stamp(metadata);
        if let Some(hash) = self.stored.get(&stamp) {
            self.used.insert(stamp, *hash);
            return Ok((hash.to_vec(), metadata.len()));
        }
        let (hash, size) = wire::hash(&files::open(files::secrets::check(path)?)?)?;
        // The files in /proc and /sys state no true size, and change without a new stamp.
        let is_settled = metadata.ctime() < self.began_at - SETTLED_SECONDS && size == metadata.len();
        if is_settled && let Some(hash) = hash.first_chunk() {
            self.used.insert(stamp, *hash);
            self.unsaved_cost += size + OPENING_COST;
        }
        Ok((hash, size))
    }

    pub(super) fn save(mut self) {
        let Some(path) = self.path else { return };
        if self.unsaved_cost < WORTH_SAVING {
            return;
        }
        if self.used.len() + self.stored.len() <= RECORDS {
            self.used.append(&mut self.stored);
        }
        let mut bytes = Vec::new();
        for (stamp, hash) in self.used {
            bytes.extend(stamp);
            bytes.extend(hash);
        }
        // Without the file, the next call is only slower.
        let _ = files::write_atomically(&path, &bytes);
    }
}

/// Returns the caller's own folder in the user's cache directory.
pub(super) fn cache_dir() -> Option<PathBuf> {
    Some(user_cache_dir()?.join("warren-exec"))
}

fn stamp(metadata: &Metadata) -> Stamp {
    let numbers = [
        metadata.dev(),
        metadata.ino(),
        metadata.len(),
        metadata.mtime() as u64,
        metadata.mtime_nsec() as u64,
        metadata.ctime() as u64,
        metadata.ctime_nsec() as u64,
    ];
    let mut stamp = [0; STAMP_BYTES];
    stamp.copy_from_slice(numbers.map(u64::to_le_bytes).as_flattened());
    stamp
}
