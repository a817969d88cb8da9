//! Schedules the scans of the folder in which the node stores bodies, and keeps the latest result. A *body*
//! is the payload of a large message, which peers fetch separately.
//!
//! Such a scan is called a *survey*. It measures the free space, and lists the files if the cache (the node's
//! table of bodies) may lack some. The module `budget` runs the surveys. This module does no I/O and takes
//! the time as an argument.

use std::time::Instant;

use super::limits;

pub(super) struct Surveys {
    /// The earliest time for the next survey, or `None` while one is running.
    next: Option<Instant>,
    /// Whether the folder may have bodies that the cache lacks, as at the start or after the disk was
    /// unavailable.
    is_stale: bool,
    /// Whether the message history cannot use its disk, which also holds the bodies.
    is_failing: bool,
    /// The free bytes, and the bytes of the stored bodies, at the latest survey.
    free_and_stored: (u64, u64),
}

impl Surveys {
    pub(super) fn new(now: Instant) -> Self {
        Surveys { next: Some(now), is_stale: true, is_failing: false, free_and_stored: (u64::MAX, 0) }
    }

    /// Returns how many bytes all bodies may use: `(free + stored) / 2`, but at least what is stored. The
    /// other half is left for the messages.
    pub(super) fn usable_bytes(&self) -> u64 {
        let (space, stored) = self.free_and_stored;
        stored + space.saturating_sub(stored) / 2
    }

    /// Starts a survey if one is due, and returns whether it should list the files.
    pub(super) fn begin(&mut self, now: Instant) -> Option<bool> {
        self.next.take_if(|next| *next <= now).map(|_| self.is_stale)
    }

    /// Records the end of a survey. `free_and_stored` has the free and the stored bytes, or is `None` if the survey
    /// failed.
    pub(super) fn on_ended(&mut self, free_and_stored: Option<(u64, u64)>, has_listed: bool, now: Instant) {
        self.next = Some(now + limits::BODY_GRACE_PERIOD);
        self.is_stale = free_and_stored.is_none() || self.is_stale && !has_listed;
        self.free_and_stored = free_and_stored.unwrap_or(self.free_and_stored);
    }

    /// Makes the next survey list the files, after a stored body could not be reached.
    pub(super) fn set_stale(&mut self) {
        self.is_stale = true;
    }

    /// Records whether the history's disk is failing. Returns whether it has just recovered, which makes a
    /// survey due.
    pub(super) fn follow_history(&mut self, is_failing: bool, now: Instant) -> bool {
        let has_recovered = self.is_failing && !is_failing;
        self.is_failing = is_failing;
        if has_recovered {
            self.next = self.next.and(Some(now));
            self.is_stale = true;
        }
        has_recovered
    }

    /// Returns when the node must wake for the next survey. No timer is needed while the history fails,
    /// because the history watches the disk itself.
    pub(super) fn due(&self) -> Option<Instant> {
        if self.is_stale && !self.is_failing { self.next } else { None }
    }
}
