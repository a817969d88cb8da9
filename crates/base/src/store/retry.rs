//! Schedules the retries of a failed write: with exponential back-off, and rarely while the disk is full.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use super::Disk;
use crate::{backoff::Backoff, limits};

const PAUSES: Backoff = Backoff { first: limits::STORE_RETRY, most: limits::STORE_RETRY_MOST };

/// The retry state after one or more consecutive failures.
pub struct Retry {
    /// When the latest write failed.
    failed_at: Instant,
    pause: Duration,
    /// When to call [`Self::is_due`].
    pub next: Instant,
}

impl Retry {
    /// Returns the state after a failed write. `earlier` is the state after the previous failure, if any.
    pub fn after(earlier: Option<Retry>, now: Instant) -> Self {
        let pause = PAUSES.after(earlier.map_or(Duration::ZERO, |earlier| earlier.pause));
        Retry { failed_at: now, pause, next: now + pause }
    }

    /// Whether to retry writing `bytes` bytes to `path` now. If not, [`Self::next`] is in the future.
    ///
    /// While the disk lacks space for the bytes, the retry is postponed, but only until `STORE_RETRY_FULL`
    /// after the failure: a compressing file system may accept them anyway.
    pub fn is_due(&mut self, path: &Path, bytes: usize, now: Instant) -> bool {
        let may_postpone = now < self.failed_at + limits::STORE_RETRY_FULL;
        if now >= self.next && may_postpone && lacks_space(path, bytes) {
            self.pause = PAUSES.after(self.pause);
            self.next = now + self.pause;
        }
        now >= self.next
    }
}

fn lacks_space(path: &Path, bytes: usize) -> bool {
    Disk::of(path).is_some_and(|disk| disk.free <= bytes as u64)
}
