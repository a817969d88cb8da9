//! Schedules the scans of the folder in which the node stores large payloads, and keeps the latest result.
//!
//! Such a scan is called a *survey*. It measures the free space, and lists the files if the cache may lack
//! some. The module `budget` runs the surveys. This module does no I/O and takes the time as an argument.

use std::time::Instant;

use super::limits;

pub(super) struct Surveys {
    /// The earliest time for the next survey, or `None` while one is running.
    next_at: Option<Instant>,
    /// Whether the folder may have large payloads that the cache lacks, as at the start or after the disk was
    /// unavailable.
    is_stale: bool,
    /// Whether the message history cannot use its disk, which also holds the large payloads.
    is_history_failing: bool,
    /// The free space on the disk at the latest survey.
    free_bytes: u64,
    /// The total size of the stored large payloads at the latest survey.
    stored_bytes: u64,
}

impl Surveys {
    pub(super) fn new(now: Instant) -> Self {
        Surveys {
            next_at: Some(now),
            is_stale: true,
            is_history_failing: false,
            free_bytes: u64::MAX,
            stored_bytes: 0,
        }
    }

    /// Returns how many bytes all large payloads may use: `(free + stored) / 2`, but at least what is stored.
    /// The other half is left for the messages.
    pub(super) fn usable_bytes(&self) -> u64 {
        self.stored_bytes + self.free_bytes.saturating_sub(self.stored_bytes) / 2
    }

    /// Starts a survey if one is due, and returns whether it should list the files.
    pub(super) fn begin(&mut self, now: Instant) -> Option<bool> {
        self.next_at.take_if(|next_at| *next_at <= now).map(|_| self.is_stale)
    }

    /// Records the result of a survey. `has_listed` is whether the survey has listed the files.
    pub(super) fn on_finished(&mut self, free_bytes: u64, stored_bytes: u64, has_listed: bool, now: Instant) {
        self.next_at = Some(now + limits::PAYLOAD_GRACE_PERIOD);
        if has_listed {
            self.is_stale = false;
        }
        self.free_bytes = free_bytes;
        self.stored_bytes = stored_bytes;
    }

    /// Records that a survey has failed. The next one lists the files.
    pub(super) fn on_failed(&mut self, now: Instant) {
        self.next_at = Some(now + limits::PAYLOAD_GRACE_PERIOD);
        self.is_stale = true;
    }

    /// Makes the next survey list the files, after a stored large payload could not be reached.
    pub(super) fn set_stale(&mut self) {
        self.is_stale = true;
    }

    /// Records whether the history's disk is failing. Returns whether it has just recovered, which makes a
    /// survey due.
    pub(super) fn follow_history(&mut self, is_history_failing: bool, now: Instant) -> bool {
        let has_recovered = self.is_history_failing && !is_history_failing;
        self.is_history_failing = is_history_failing;
        if has_recovered {
            // A survey that is running schedules the next one when it finishes.
            if self.next_at.is_some() {
                self.next_at = Some(now);
            }
            self.is_stale = true;
        }
        has_recovered
    }

    /// Returns when the node must wake for the next survey. No timer is needed while the history fails,
    /// because the history watches the disk itself.
    pub(super) fn due(&self) -> Option<Instant> {
        if self.is_stale && !self.is_history_failing { self.next_at } else { None }
    }
}
