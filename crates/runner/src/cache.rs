//! The programs and data that a board keeps between jobs, each in a file that is named by its SHA-256.
//!
//! A file is verified when it arrives, and again at its first use after the runner's start, since a power cut
//! may have damaged it. It then gets a fixed modification time, so that a later write to it shows without hashing.
//!
//! The files can be sent again, so they give way to a node's history, which stops growing at the last tenth of its
//! disk. The cache stays clear of that tenth, also when the disk fills up between jobs.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    thread,
    time::{Duration, SystemTime},
};

use data_encoding::HEXLOWER;
use ring::digest::{Context, SHA256};
use warren_base::{
    files::{self, space::check_space},
    flat::FlatMap,
    on_thread,
    store::Disk,
};

use crate::wire::{self, FileEntry, JOB_FILES};

/// Maximum number of cached files. It limits the memory of the index, and the inodes that tiny files take.
const CACHED_FILES: usize = 2 * JOB_FILES;

/// The modification time of a verified file, in 2001. Every file system can store it exactly.
const VERIFIED_AT: Duration = Duration::from_secs(1_000_000_000);

/// The name of the file that is being received.
const PARTIAL: &str = "partial";

/// The cache leaves a hundredth of the disk free beside the last tenth, so that a history can grow between two
/// looks at the disk.
const MARGIN_DIVISOR: u64 = 100;

/// The cache may always take a thousandth of the disk. A large disk that is nearly full still has gigabytes free.
const GRANTED_DIVISOR: u64 = 1000;

/// Interval between two looks at the disk's free space.
const WATCH_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct Cache {
    dir: PathBuf,
    max_bytes: u64,
    used_bytes: u64,
    /// The files by name.
    entries: FlatMap<String, Entry>,
    /// The number of the current job, counted from 1.
    job: u64,
    /// The lock on the directory that keeps [`give_way`] from the files of the current job.
    job_lock: Option<File>,
}

struct Entry {
    size: u64,
    /// The number of the last job that has used the file, or 0 if it has not been verified yet.
    last_job: u64,
}

impl Cache {
    pub(crate) fn open(dir: PathBuf, max_bytes: u64) -> io::Result<Self> {
        files::make_private_dir(&dir)?;
        let mut cache =
            Cache { dir, max_bytes, used_bytes: 0, entries: FlatMap::default(), job: 0, job_lock: None };
        // The file exists only if the runner was killed during an upload.
        let _ = fs::remove_file(cache.dir.join(PARTIAL));
        for entry in fs::read_dir(&cache.dir)? {
            let entry = entry?;
            cache.insert(entry.file_name().to_string_lossy().into(), entry.metadata()?.len());
        }
        cache.trim();
        watch(cache.dir.clone());
        Ok(cache)
    }

    pub(crate) fn exists(&self) -> bool {
        self.dir.exists()
    }

    pub(crate) fn path_of(&self, file: &FileEntry) -> PathBuf {
        self.dir.join(HEXLOWER.encode(&file.hash))
    }

    /// Begins a job. The files that it finds or adds are not evicted for its other files.
    pub(crate) fn begin_job(&mut self) {
        self.job += 1;
        // Without the lock, the job fails if the disk fills up just when its files are needed.
        self.job_lock = File::open(&self.dir).and_then(|dir| dir.lock_shared().map(|()| dir)).ok();
    }

    /// Whether the cache has an intact copy of a file. A damaged copy is removed.
    pub(crate) fn has(&mut self, file: &FileEntry) -> bool {
        let name = HEXLOWER.encode(&file.hash);
        let path = self.path_of(file);
        let Some(entry) = self.entries.get_mut(&name) else { return false };
        let is_intact = |was_verified: bool| -> io::Result<bool> {
            let copy = files::open(&path)?;
            let metadata = copy.metadata()?;
            if was_verified && metadata.modified()? == SystemTime::UNIX_EPOCH + VERIFIED_AT {
                return Ok(metadata.len() == file.size);
            }
            Ok(wire::hash(&copy)?.0 == file.hash && mark_verified(&copy).is_ok())
        };
        if is_intact(entry.last_job > 0).unwrap_or(false) {
            entry.last_job = self.job;
            return true;
        }
        self.remove(&name);
        false
    }

    /// Evicts files until `new_bytes` fit into the cache, and the disk has space for `copied_bytes` besides. A job
    /// may be larger than the whole cache if the disk has the space.
    pub(crate) fn make_room(&mut self, new_bytes: u64, copied_bytes: u64) -> io::Result<()> {
        while self.used_bytes.saturating_add(new_bytes) > self.max_bytes && self.evict_before(self.job) {}
        let needed_bytes = new_bytes.saturating_add(copied_bytes);
        let allowed_bytes = allowed_by_disk(&self.dir, self.used_bytes);
        while self.used_bytes.saturating_add(needed_bytes) > allowed_bytes && self.evict_before(self.job) {}
        let dir = File::open(&self.dir)?;
        while needed_bytes > 0 && check_space(&dir, needed_bytes).is_err() {
            if !self.evict_before(self.job) {
                let megabytes = needed_bytes.div_ceil(1_000_000);
                return Err(io::Error::other(format!(
                    "the board's disk is too full for the job's {megabytes} MB"
                )));
            }
        }
        Ok(())
    }

    /// Receives a file. Each call of `receive` has to pass the next piece to its argument.
    pub(crate) fn add(&mut self, file: &FileEntry, receive: &mut Receive<'_>) -> io::Result<()> {
        let partial = self.dir.join(PARTIAL);
        let mut write = || {
            let mut copy = File::create(&partial)?;
            let mut digest = Context::new(&SHA256);
            let mut remaining = file.size;
            while remaining > 0 {
                receive(&mut |piece| {
                    remaining = remaining.checked_sub(piece.len() as u64).ok_or_else(wire::violation)?;
                    digest.update(piece);
                    copy.write_all(piece)
                })?;
            }
            if digest.finish().as_ref() != file.hash {
                let path = String::from_utf8_lossy(&file.path);
                return Err(io::Error::other(format!("'{path}' has changed while it was sent")));
            }
            mark_verified(&copy)?;
            fs::rename(&partial, self.path_of(file))
        };
        // If the file cannot be removed, the next upload replaces it.
        write().inspect_err(|_| _ = fs::remove_file(&partial))?;
        self.insert(HEXLOWER.encode(&file.hash), file.size);
        Ok(())
    }

    /// Whether this many bytes could be kept beside the cache, within its bounds.
    pub(crate) fn has_room_for(&self, bytes: u64) -> bool {
        let used_bytes = self.used_bytes.saturating_add(bytes);
        used_bytes <= self.max_bytes.min(allowed_by_disk(&self.dir, used_bytes))
    }

    /// Evicts files until the cache is within its bounds. Call it after each job.
    pub(crate) fn trim(&mut self) {
        let max_bytes = self.max_bytes.min(allowed_by_disk(&self.dir, self.used_bytes));
        while (self.used_bytes > max_bytes || self.entries.len() > CACHED_FILES)
            && self.evict_before(u64::MAX)
        {}
        self.job_lock = None;
    }

    /// Evicts the file that was unused for longest, unless that has been used since the job with this number.
    /// Returns whether a file was evicted.
    fn evict_before(&mut self, job: u64) -> bool {
        let oldest = self.entries.iter().min_by_key(|(_, entry)| entry.last_job);
        let Some((name, _)) = oldest.filter(|(_, entry)| entry.last_job < job) else { return false };
        self.remove(&name.clone());
        true
    }

    fn insert(&mut self, name: String, size: u64) {
        self.used_bytes += size;
        self.entries.insert(name, Entry { size, last_job: self.job });
    }

    fn remove(&mut self, name: &String) {
        self.used_bytes -= self.entries.remove(name).map_or(0, |entry| entry.size);
        // The file may have given way, or have been deleted by hand.
        let _ = fs::remove_file(self.dir.join(name));
    }
}

/// The source of a file's content. It passes one piece to the given function.
pub(crate) type Receive<'a> = dyn FnMut(&mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> + 'a;

/// Starts a thread that makes the cache in `dir` give way whenever its disk has filled up further. The thread ends
/// when the directory is gone.
fn watch(dir: PathBuf) {
    // Without the thread, the cache gives way at the next job.
    let _ = on_thread::detach(move || {
        let mut handled_free = u64::MAX;
        while dir.exists() {
            let free = Disk::of(&dir).map_or(u64::MAX, |disk| disk.free);
            if free >= handled_free || give_way(&dir).is_ok() {
                handled_free = free;
            }
            thread::sleep(WATCH_INTERVAL);
        }
    });
}

/// Removes the files that were read longest ago, until the disk allows the rest. Fails while a job runs.
fn give_way(dir: &Path) -> io::Result<()> {
    if Disk::of(dir).is_none_or(|disk| disk.allows(0) >= disk.size / MARGIN_DIVISOR) {
        return Ok(());
    }
    let lock = File::open(dir)?;
    lock.try_lock()?;
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        files.push((metadata.accessed()?, metadata.len(), entry.path()));
    }
    files.sort_unstable();
    let mut used_bytes: u64 = files.iter().map(|(_, size, _)| size).sum();
    let allowed_bytes = allowed_by_disk(dir, used_bytes);
    for (_, size, path) in files {
        if used_bytes > allowed_bytes {
            fs::remove_file(path)?;
            used_bytes -= size;
        }
    }
    Ok(())
}

/// Returns how many bytes the disk allows for a cache that has `used_bytes` of it.
fn allowed_by_disk(dir: &Path, used_bytes: u64) -> u64 {
    Disk::of(dir).map_or(u64::MAX, |disk| {
        disk.allows(used_bytes).saturating_sub(disk.size / MARGIN_DIVISOR).max(disk.size / GRANTED_DIVISOR)
    })
}

fn mark_verified(file: &File) -> io::Result<()> {
    file.set_modified(SystemTime::UNIX_EPOCH + VERIFIED_AT)
}

#[cfg(test)]
mod tests {
    use warren_base::testing::TestDir;

    use super::*;

    fn entry(content: &str) -> FileEntry {
        let hash = ring::digest::digest(&SHA256, content.as_bytes()).as_ref().to_vec();
        FileEntry { path: b"a".to_vec(), hash, size: content.len() as u64, ..FileEntry::default() }
    }

    /// Runs a job with one file, and returns whether the file was cached.
    fn run(cache: &mut Cache, content: &str) -> bool {
        let file = entry(content);
        cache.begin_job();
        let was_cached = cache.has(&file);
        if !was_cached {
            cache.make_room(file.size, 0).expect("space");
            cache.add(&file, &mut |write| write(content.as_bytes())).expect("intact");
        }
        assert_eq!(fs::read_to_string(cache.path_of(&file)).expect("there"), content);
        cache.trim();
        was_cached
    }

    #[test]
    fn the_file_that_was_unused_for_longest_gives_way() {
        let dir = TestDir::new();
        let mut cache = Cache::open(dir.0.clone(), 8).expect("opens");
        let hits = ["aaaa", "bbbb", "aaaa", "cccc", "aaaa", "bbbb"].map(|content| run(&mut cache, content));
        assert_eq!(hits, [false, false, true, false, true, false]);
        assert!(!run(&mut cache, "larger than the cache"));
        assert_eq!(fs::read_dir(&dir.0).expect("a folder").count(), 0);
    }

    #[test]
    fn a_changed_file_is_never_used() {
        let dir = TestDir::new();
        let mut cache = Cache::open(dir.0.clone(), 100).expect("opens");
        run(&mut cache, "good");
        let path = cache.path_of(&entry("good"));
        fs::write(&path, "evil").expect("written");
        assert!(!run(&mut cache, "good"));
        // A power cut damages a file without changing its time.
        fs::write(&path, "\0\0\0\0").expect("written");
        mark_verified(&File::open(&path).expect("opens")).expect("a time");
        assert!(!run(&mut Cache::open(dir.0.clone(), 100).expect("opens"), "good"));
        assert!(run(&mut Cache::open(dir.0.clone(), 100).expect("opens"), "good"));
    }

    #[test]
    fn an_upload_with_another_hash_leaves_nothing() {
        let dir = TestDir::new();
        let mut cache = Cache::open(dir.0.clone(), 100).expect("opens");
        for content in ["evil", "too long"] {
            assert!(cache.add(&entry("good"), &mut |write| write(content.as_bytes())).is_err());
            assert_eq!(fs::read_dir(&dir.0).expect("a folder").count(), 0);
        }
    }
}
