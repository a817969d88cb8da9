//! A machine's disk: a real directory, and a record of the changes that a power cut can still undo.
//!
//! The contents of a file are durable once the file was synced, and the names in a directory once the directory was synced.
//! Everything becomes durable after [`WRITEBACK`]. Syncs never reach the real disk.

use std::{
    collections::{BTreeMap, HashMap},
    ffi::OsString,
    fs::{self, File},
    io::{self, Seek},
    os::{
        fd::{AsFd, AsRawFd, BorrowedFd},
        unix::fs::{FileExt, MetadataExt},
    },
    path::{Path, PathBuf},
    time::Duration,
};

use fastrand::Rng;
use rustix::io::Errno;

/// The time after which Linux writes changed pages without being asked (`vm.dirty_expire_centisecs`).
const WRITEBACK: Duration = Duration::from_secs(30);

/// The unit in which files take space.
pub(super) const BLOCK_BYTES: u64 = 4096;

/// How a disk misbehaves. The default is a sound disk that takes no time.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskFaults {
    /// The time that each sync takes.
    pub sync_time: Duration,
    /// The time of the simulation until which all writes and syncs hang.
    pub hangs_until: Duration,
    /// The error with which all writes fail, such as `Errno::NOSPC`.
    pub error: Option<Errno>,
    /// The bytes that all files together can take. A write beyond that fails, but one within a file still succeeds.
    pub capacity: Option<u64>,
}

pub(crate) struct Disk {
    root: PathBuf,
    pub(crate) faults: DiskFaults,
    /// The files with unsynced writes, in the order of their first such write.
    unsynced: Vec<UnsyncedFile>,
    /// The durable names of each directory, by its inode.
    listings: HashMap<u64, Listing>,
    /// When the oldest change that may not be durable was made.
    dirty_since: Option<Duration>,
}

struct UnsyncedFile {
    inode: u64,
    /// Open for reading only, since Linux does not run a program that is open for writing.
    file: File,
    undo: Vec<Undo>,
}

/// Restores a file to its state before one write.
struct Undo {
    offset: u64,
    bytes: Vec<u8>,
    length: u64,
}

/// The regular files of a directory. They are kept open, so that their contents outlast their removal.
struct Listing {
    /// Keeps the inode of the directory from being reused.
    _directory: File,
    files: BTreeMap<OsString, File>,
}

impl Disk {
    pub(super) fn new(root: PathBuf) -> Self {
        let faults = DiskFaults::default();
        Disk { root, faults, unsynced: Vec::new(), listings: HashMap::new(), dirty_since: None }
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the bytes that all files take.
    pub(crate) fn used_bytes(&self) -> u64 {
        let mut used = 0;
        for directory in directories(&self.root) {
            for name in regular_files(&directory) {
                let length = directory.join(name).metadata().map_or(0, |metadata| metadata.len());
                used += length.next_multiple_of(BLOCK_BYTES);
            }
        }
        used
    }

    /// Returns the bytes by which files can still grow, if a fault limits them.
    pub(super) fn free_bytes(&self) -> Option<u64> {
        if self.faults.error == Some(Errno::NOSPC) {
            return Some(0);
        }
        Some(self.faults.capacity?.saturating_sub(self.used_bytes()))
    }

    /// Returns whether a file of `length` bytes can be written up to `end`.
    pub(super) fn has_space(&self, length: u64, end: u64) -> bool {
        let growth = end.next_multiple_of(BLOCK_BYTES).saturating_sub(length.next_multiple_of(BLOCK_BYTES));
        growth == 0 || self.free_bytes().is_none_or(|free| growth <= free)
    }

    /// Records that a directory is about to change.
    pub(super) fn before_change(&mut self, now: Duration) {
        if self.dirty_since.is_none_or(|since| since + WRITEBACK <= now) {
            self.write_back();
            self.dirty_since = Some(now);
        }
    }

    /// Records the bytes of a file that are about to be overwritten or cut off.
    pub(super) fn before_write(&mut self, file: BorrowedFd<'_>, offset: u64, count: u64, now: Duration) {
        self.before_change(now);
        let stat = rustix::fs::fstat(file).expect("an open file");
        let index = self.unsynced.iter().position(|known| known.inode == stat.st_ino).unwrap_or_else(|| {
            // The process may have opened the file for writing only.
            let file = File::open(path_of(file)).expect("the simulation can open the files of its processes");
            self.unsynced.push(UnsyncedFile { inode: stat.st_ino, file, undo: Vec::new() });
            self.unsynced.len() - 1
        });
        let unsynced = &mut self.unsynced[index];
        let length = stat.st_size as u64;
        let mut bytes = vec![0; length.saturating_sub(offset).min(count) as usize];
        unsynced.file.read_exact_at(&mut bytes, offset).expect("the bytes are within the file");
        unsynced.undo.push(Undo { offset, bytes, length });
    }

    pub(super) fn sync_file(&mut self, inode: u64) {
        self.unsynced.retain(|file| file.inode != inode);
    }

    pub(super) fn sync_directory(&mut self, directory: BorrowedFd<'_>) {
        self.record_names(&path_of(directory));
    }

    /// Loses changes that are not durable. In half of the cuts it loses all, and otherwise a random part.
    pub(super) fn cut_power(&mut self, now: Duration, rng: &mut Rng) {
        self.before_change(now);
        let loses_all = rng.bool();
        for UnsyncedFile { file, undo, .. } in self.unsynced.drain(..) {
            let file = File::options().write(true).open(path_of(file.as_fd()));
            let file = file.expect("the simulation can write its files");
            let kept = if loses_all { 0 } else { rng.usize(..=undo.len()) };
            for Undo { offset, bytes, length } in undo[kept..].iter().rev() {
                file.set_len(*length).expect("the simulation can write its files");
                file.write_all_at(bytes, *offset).expect("the simulation can write its files");
            }
        }
        for directory in directories(&self.root) {
            if loses_all || rng.bool() {
                self.restore_names(&directory).expect("the simulation can write its files");
            }
        }
        self.dirty_since = None;
    }

    /// Makes all changes durable, also those that a test has made directly.
    pub(crate) fn sync_all(&mut self) {
        self.dirty_since = None;
    }

    fn write_back(&mut self) {
        self.unsynced.clear();
        self.listings.clear();
        for directory in directories(&self.root) {
            self.record_names(&directory);
        }
    }

    fn record_names(&mut self, path: &Path) {
        let Ok(directory) = File::open(path) else { return };
        let Ok(metadata) = directory.metadata() else { return };
        let mut files = BTreeMap::new();
        for name in regular_files(path) {
            if let Ok(file) = File::open(path.join(&name)) {
                files.insert(name, file);
            }
        }
        self.listings.insert(metadata.ino(), Listing { _directory: directory, files });
    }

    /// Undoes the creation, renaming and removal of regular files. A directory that was never recorded stays as it is.
    fn restore_names(&mut self, directory: &Path) -> io::Result<()> {
        let Some(mut listing) = self.listings.remove(&directory.metadata()?.ino()) else { return Ok(()) };
        for name in regular_files(directory) {
            let path = directory.join(&name);
            let inode = path.metadata()?.ino();
            match listing.files.get(&name) {
                Some(durable) if durable.metadata()?.ino() == inode => drop(listing.files.remove(&name)),
                _ => fs::remove_file(path)?,
            }
        }
        for (name, mut durable) in listing.files {
            let mut restored = File::create(directory.join(name))?;
            restored.set_permissions(durable.metadata()?.permissions())?;
            durable.rewind()?;
            io::copy(&mut durable, &mut restored)?;
        }
        Ok(())
    }
}

/// Returns a path that opens the same file again.
fn path_of(file: BorrowedFd<'_>) -> PathBuf {
    format!("/proc/thread-self/fd/{}", file.as_raw_fd()).into()
}

/// Lists a directory and all directories below it, in a fixed order.
fn directories(root: &Path) -> Vec<PathBuf> {
    let mut all = vec![root.to_owned()];
    for name in names(root, fs::FileType::is_dir) {
        all.extend(directories(&root.join(name)));
    }
    all
}

fn regular_files(directory: &Path) -> Vec<OsString> {
    names(directory, fs::FileType::is_file)
}

fn names(directory: &Path, is_wanted: fn(&fs::FileType) -> bool) -> Vec<OsString> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let wanted = entries.filter(|entry| entry.file_type().is_ok_and(|kind| is_wanted(&kind)));
    let mut names: Vec<_> = wanted.map(|entry| entry.file_name()).collect();
    names.sort();
    names
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scratch::Scratch;

    fn write(disk: &mut Disk, file: &File, offset: u64, bytes: &[u8]) {
        disk.before_write(file.as_fd(), offset, bytes.len() as u64, Duration::ZERO);
        file.write_all_at(bytes, offset).expect("writes");
    }

    /// Collects what a file can contain after a power cut at a given time.
    fn outcomes(cut: Duration, change: impl Fn(&mut Disk, &Path)) -> Vec<String> {
        let mut outcomes = Vec::new();
        for seed in 0..40 {
            let scratch = Scratch::new();
            let path = scratch.path().join("file");
            fs::write(&path, "old").expect("writes");
            let mut disk = Disk::new(scratch.path().into());
            change(&mut disk, &path);
            disk.cut_power(cut, &mut Rng::with_seed(seed));
            outcomes.push(fs::read_to_string(path).expect("the file exists"));
        }
        outcomes.sort();
        outcomes.dedup();
        outcomes
    }

    #[test]
    fn a_power_cut_loses_the_latest_writes_since_the_last_sync() {
        let change = |disk: &mut Disk, path: &Path| {
            let file = File::options().write(true).open(path).expect("opens");
            write(disk, &file, 0, b"one");
            disk.sync_file(file.metadata().expect("exists").ino());
            write(disk, &file, 0, b"two");
            write(disk, &file, 3, b"+three");
        };
        assert_eq!(outcomes(Duration::ZERO, change), ["one", "two", "two+three"]);
        assert_eq!(outcomes(WRITEBACK, change), ["two+three"]);
    }

    #[test]
    fn a_full_disk_refuses_only_writes_that_need_another_block() {
        let scratch = Scratch::new();
        fs::write(scratch.path().join("file"), "old").expect("writes");
        let mut disk = Disk::new(scratch.path().into());
        disk.faults.capacity = Some(2 * BLOCK_BYTES);
        assert_eq!(disk.free_bytes(), Some(BLOCK_BYTES));
        assert!(disk.has_space(3, 2 * BLOCK_BYTES));
        assert!(!disk.has_space(3, 2 * BLOCK_BYTES + 1));
        disk.faults.capacity = Some(0);
        assert!(disk.has_space(3, BLOCK_BYTES));
    }

    #[test]
    fn a_rename_is_durable_once_its_directory_is_synced() {
        let replace = |disk: &mut Disk, path: &Path| {
            disk.before_change(Duration::ZERO);
            fs::write(path.with_extension("new"), "new").expect("writes");
            fs::rename(path.with_extension("new"), path).expect("renames");
        };
        assert_eq!(outcomes(Duration::ZERO, replace), ["new", "old"]);
        let synced = outcomes(Duration::ZERO, |disk, path| {
            replace(disk, path);
            disk.sync_directory(File::open(disk.root()).expect("opens").as_fd());
        });
        assert_eq!(synced, ["new"]);
    }
}
