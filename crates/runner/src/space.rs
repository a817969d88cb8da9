//! Keeps a job from taking the disk space of the node's history.
//!
//! No look at the disk is in time for every writer, so two things work together. While a job has files, the runner
//! holds a [`HistoryLock`], and the history then deletes no message for the space that has gone. And the runner stops
//! a job that reaches the [`Reserve`], in which the history goes on growing. Both go by the disk's free space, which
//! also shows the files that a job has deleted and keeps open.

use std::{
    fs::{File, TryLockError},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use warren_base::{delay::Delay, on_thread, store::Disk};

/// The free space that a job has to leave. It holds the history's largest write-ahead log, the copy of that log in
/// the main file, and the history's headroom.
const RESERVE_BYTES: u64 = 36 << 20;

/// On a disk with little space, the reserve is a quarter of what is free at the job's start.
const RESERVE_DIVISOR: u64 = 4;

/// The bytes that a job is assumed to write in a millisecond at most, as into the page cache of a PC.
const WRITTEN_BYTES_PER_MS: u64 = 2 << 20;

/// Minimum pause between two looks at the disk.
const SHORTEST_PAUSE: Duration = Duration::from_millis(10);

/// Maximum pause between two looks at the disk. A job can allocate space faster than it can write.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// How long a job waits for the lock, which the history takes only for an instant.
const LOCK_WAIT: Duration = Duration::from_secs(1);

/// A shared flock on the history's directory. Drop it only when the job's files are gone.
pub(crate) struct HistoryLock {
    dir: File,
    path: PathBuf,
    disk_before: Disk,
}

/// The free space below which a job is stopped.
pub(crate) struct Reserve {
    history: PathBuf,
    bytes: u64,
    free_at_start: u64,
}

impl HistoryLock {
    /// Returns `None` if the directory is missing, or if its disk reports no size.
    pub(crate) fn take(path: &Path) -> Option<Self> {
        let dir = File::open(path).ok()?;
        let began = Instant::now();
        // Without the lock, the reserve still protects the history from all but a fast writer.
        while matches!(dir.try_lock_shared(), Err(TryLockError::WouldBlock)) && began.elapsed() < LOCK_WAIT {
            thread::sleep(Duration::from_millis(1));
        }
        Some(HistoryLock { dir, path: path.into(), disk_before: Disk::of(path)? })
    }

    /// Returns the device of the history's disk if that disk was within the full reserve before the job. What a job writes
    /// into a shared folder stays, so repeated jobs would use up each smaller reserve in turn.
    pub(crate) fn short_device(&self) -> Option<u64> {
        let is_short = self.disk_before.free < RESERVE_BYTES.min(self.disk_before.size / RESERVE_DIVISOR);
        if is_short { self.dir.metadata().ok().map(|metadata| metadata.dev()) } else { None }
    }

    /// Returns the reserve for a job that starts now.
    pub(crate) fn reserve(&self) -> Reserve {
        let free_at_start = free_bytes(&self.path);
        let bytes = RESERVE_BYTES.min(free_at_start / RESERVE_DIVISOR);
        Reserve { history: self.path.clone(), bytes, free_at_start }
    }
}

impl Drop for HistoryLock {
    fn drop(&mut self) {
        // Some file systems report the space of a deleted file as free only after their next commit.
        if let Some(disk) = Disk::of(&self.path)
            && disk.allows(0) < RESERVE_BYTES
            && disk.free < self.disk_before.free - self.disk_before.free / RESERVE_DIVISOR
        {
            // The commit comes within seconds anyway.
            let _ = rustix::fs::syncfs(&self.dir);
        }
    }
}

impl Reserve {
    pub(crate) fn is_reached(&self) -> bool {
        free_bytes(&self.history) < self.bytes
    }

    /// Waits until the reserve is reached.
    pub(crate) async fn reached(&self) {
        let mut free = self.free_at_start;
        while let Some(spare) = free.checked_sub(self.bytes) {
            let pause = Duration::from_millis(spare / WRITTEN_BYTES_PER_MS);
            let mut timer = Delay::never();
            timer.set(Some(Instant::now() + pause.clamp(SHORTEST_PAUSE, LONGEST_PAUSE)));
            timer.await;
            // A disk that hangs must not hold up the job's signals, unless the job has left no thread to start.
            let history = self.history.clone();
            free = match on_thread::run(move || free_bytes(&history)).await {
                Ok(free) => free,
                Err(_) => free_bytes(&self.history),
            };
        }
    }
}

fn free_bytes(path: &Path) -> u64 {
    Disk::of(path).map_or(u64::MAX, |disk| disk.free)
}
