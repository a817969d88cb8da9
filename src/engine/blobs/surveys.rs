//! When to look at the folder of bodies, and what the latest look has found. Pure.

use std::time::Instant;

use super::limits;

pub(super) struct Surveys {
    /// The earliest time for the next one. `None`: one is under way.
    next: Option<Instant>,
    /// The folder may have bodies that the cache lacks, since its disk has been away.
    is_stale: bool,
    /// The history cannot use its disk, which is also that of the bodies.
    is_failing: bool,
    /// Bytes that could be written, and bytes of the bodies that were stored then.
    found: (u64, u64),
}

impl Surveys {
    pub(super) fn new(now: Instant) -> Self {
        Surveys { next: Some(now), is_stale: true, is_failing: false, found: (u64::MAX, 0) }
    }

    /// Bytes that all bodies may take. Half of what they could take is left for the messages.
    pub(super) fn room(&self) -> u64 {
        let (space, stored) = self.found;
        stored + space.saturating_sub(stored) / 2
    }

    /// If one is to begin now, returns whether it should list the files.
    pub(super) fn begin(&mut self, now: Instant) -> Option<bool> {
        self.next.take_if(|next| *next <= now).map(|_| self.is_stale)
    }

    /// `found` is `None` if it has failed.
    pub(super) fn on_ended(&mut self, found: Option<(u64, u64)>, has_listed: bool, now: Instant) {
        self.next = Some(now + limits::BODY_FRESH);
        self.is_stale = found.is_none() || self.is_stale && !has_listed;
        self.found = found.unwrap_or(self.found);
    }

    /// A stored body was out of reach.
    pub(super) fn set_stale(&mut self) {
        self.is_stale = true;
    }

    /// Returns whether the history's disk has just come back.
    pub(super) fn follow_history(&mut self, is_failing: bool, now: Instant) -> bool {
        let is_back = std::mem::replace(&mut self.is_failing, is_failing) && !is_failing;
        if is_back {
            self.next = self.next.and(Some(now));
            self.is_stale = true;
        }
        is_back
    }

    /// When the node has to wake for the next one. A history that fails looks at the disk itself.
    pub(super) fn due(&self) -> Option<Instant> {
        self.next.filter(|_| self.is_stale && !self.is_failing)
    }
}
