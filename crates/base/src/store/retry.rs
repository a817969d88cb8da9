//! When a write that has failed is tried again.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use super::Disk;
use crate::{backoff::Backoff, limits};

const PAUSES: Backoff = Backoff { first: limits::STORE_RETRY, most: limits::STORE_RETRY_MOST };

/// A series of failures.
pub struct Retry {
    /// When the latest write failed.
    failed: Instant,
    pause: Duration,
    /// When to call [`Self::is_due`].
    pub next: Instant,
}

impl Retry {
    /// A write has failed, perhaps after others.
    pub fn after(earlier: Option<Retry>, now: Instant) -> Self {
        let pause = PAUSES.after(earlier.map_or(Duration::ZERO, |earlier| earlier.pause));
        Retry { failed: now, pause, next: now + pause }
    }

    /// Whether to write so many bytes to a path now. If not, [`Self::next`] is in the future.
    pub fn is_due(&mut self, path: &Path, bytes: usize, now: Instant) -> bool {
        if now >= self.next && now < self.failed + limits::STORE_RETRY_FULL && lacks_room(path, bytes) {
            self.pause = PAUSES.after(self.pause);
            self.next = now + self.pause;
        }
        now >= self.next
    }
}

fn lacks_room(path: &Path, bytes: usize) -> bool {
    Disk::of(path).is_some_and(|disk| disk.free <= bytes as u64)
}
