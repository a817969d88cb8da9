//! Adjusts the budgets for large payloads to the memory and the disk space that are available.
//!
//! `at` and `new` are indices into the cache.
//!
//! The memory budget follows the memory usage of the process. The disk budget follows `--keep-disk` and the
//! free space, which a periodic scan of the folder (a survey) measures. A disk that fills up or fails never
//! causes stored large payloads to be evicted.

use std::{io, time::Instant};

use warren_base::{
    faults::{Kind, faults},
    memory::{Usage, limits::LARGE_VALUES},
};

use super::{
    Blobs, Outcome, View,
    cache::{Entry, Need, NoSpace, Rank},
    disk::Survey,
    limits,
};

/// Upper bound on the disk budget that `--keep-disk` can set, so that no sum of sizes overflows.
const MAX_DISK_BUDGET_BYTES: usize = usize::MAX / 4;

impl Blobs {
    /// Adjusts the memory budget to a new measurement of the process's memory usage.
    pub(crate) fn on_memory(&mut self, usage: &Usage, now: Instant) {
        let held = || {
            if self.folder.is_some() { self.cache.memory_bytes() } else { self.cache.used_bytes() as usize }
        };
        let Some(allowed) = self.share.allowed_bytes(usage, LARGE_VALUES, &held) else { return };
        self.memory_allowed = allowed.min(self.memory_budget);

        // With a folder on disk, there is too much if large payloads could be written and take more than half
        // of the allowed memory. Without one, the cache's own budget is the memory, so that budget is
        // reduced.
        let has_too_much = match self.folder {
            Some(_) => {
                self.may_write
                    && self.cache.memory_bytes() > self.memory_allowed / limits::PAYLOAD_BUDGET_DIVISOR
            }
            None => {
                self.cache.withheld_bytes = self.memory_budget - self.memory_allowed;
                self.cache.is_overfull()
            }
        };
        if has_too_much {
            self.wake_at(now);
        }
    }

    /// Handles the result of a survey: adds the files found to the cache, and answers the clients that wait
    /// for them.
    pub(super) fn on_surveyed(&mut self, survey: io::Result<Survey>, now: Instant) {
        let Some(folder) = &self.folder else { return };
        let dir = folder.path.display();
        let timeout = survey.as_ref().err().filter(|e| e.kind() == io::ErrorKind::TimedOut);
        faults!(self.faults, Kind::Unavailable)
            .set(&dir, timeout.map(|e| format!("cannot read large values in '{dir}': {e}")));
        let Ok(Survey { free_bytes, files }) = survey else { return self.surveys.on_failed(now) };
        let has_listed = files.is_some();
        if let Some(files) = files {
            folder.add_to_cache(files, &mut self.cache, now);
        }
        self.surveys.on_finished(free_bytes, self.cache.stored_bytes(), has_listed, now);
        for at in 0..self.cache.entries.len() {
            if self.cache.entries[at].is_complete() {
                for (answer, _) in std::mem::take(&mut self.cache.entries[at].waiters) {
                    // `true` is `may_fetch`: if the file turns out to be unusable, the large payload is
                    // fetched again.
                    self.answer_with_payload(at, true, answer, now);
                }
            }
        }
    }

    /// Starts a survey if one is due, and recomputes the disk budget.
    pub(super) fn poll_budget(&mut self, view: &View<'_>) {
        let Some(folder) = &self.folder else { return };
        // A survey that hangs would delay the node's shutdown, so none starts while the disk is missing. The
        // history notices when the disk appears.
        if view.rooms.log().missing_disk().is_none()
            && let Some(should_list) = self.surveys.begin(view.now)
        {
            let survey = folder.survey(should_list);
            self.protocol.spawn(async { Outcome::Surveyed(survey.await) });
        }
        if let Some(due) = self.surveys.due() {
            self.wake_at(due);
        }
        self.update_disk_budget(view);
    }

    /// Sets the cache's budget to the space that is available on disk, up to `--keep-disk`.
    fn update_disk_budget(&mut self, view: &View<'_>) {
        let stored_bytes = self.cache.stored_bytes();
        // After a failed write, new large payloads have only the memory.
        let available_bytes = match self.write_retry {
            Some(_) => stored_bytes + self.memory_allowed as u64,
            None => self.surveys.usable_bytes().max(stored_bytes),
        };
        // Even without disk space, the largest value must be able to pass through memory.
        let largest_payload = self.max_large_payload_bytes() as u64;
        let available_bytes = available_bytes.max(largest_payload);
        // The cache admits a large payload only up to a part of its budget. So the budget stays large enough
        // for the largest large payload, and the part for which there is no space at present is withheld.
        let min_budget = limits::PAYLOAD_BUDGET_DIVISOR as u64 * largest_payload;
        let configured_bytes = view.rooms.log().disk_bytes().unwrap_or(limits::PAYLOAD_DISK_BYTES as u64);
        self.cache.is_disk_short = available_bytes < configured_bytes;
        let budget = available_bytes.max(min_budget).min(configured_bytes);
        self.cache.budget = budget.min(MAX_DISK_BUDGET_BYTES as u64) as usize;
        self.cache.withheld_bytes = (self.cache.budget as u64).saturating_sub(available_bytes) as usize;
    }

    /// Returns the indices of the large payloads to evict so that the one at `new` fits in memory. This is
    /// needed only while the disk fails, because the disk budget then does not limit the memory.
    pub(super) fn victims_in_memory(&self, new: usize, need: Need) -> Result<Vec<usize>, NoSpace> {
        if self.may_write || self.folder.is_none() {
            return Ok(Vec::new());
        }
        let entries = &self.cache.entries;
        // `Need::Publishing` has a number other than 0 for a retained message. Only a retained message may
        // evict other retained messages.
        let is_retained = matches!(need, Need::Publishing(1..)) || entries[new].rank() == Rank::Retained;
        let is_evictable = |entry: &Entry| {
            let is_only_in_memory = entry.uses_space() && !entry.has_file;
            let is_outranked = is_retained || entry.rank() < Rank::Retained;
            let must_stay = entry.is_pinned() || entry.is_promised(need) || self.cache.keeps_queued(entry);
            is_only_in_memory && is_outranked && !must_stay
        };
        let mut victims = Vec::new();
        let mut used = self.cache.memory_bytes();
        while used + entries[new].id.size > self.memory_allowed {
            let evictable =
                (0..entries.len()).filter(|at| is_evictable(&entries[*at]) && !victims.contains(at));
            let first = evictable.min_by_key(|at| (entries[*at].rank(), entries[*at].recency()));
            let at = first.ok_or(NoSpace {
                available_bytes: self.memory_allowed.saturating_sub(used),
                is_temporary: false,
            })?;
            used -= entries[at].id.size;
            victims.push(at);
        }
        Ok(victims)
    }
}
