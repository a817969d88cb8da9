//! Frees the envelopes of retained values that the disk has, when they exceed `--keep-bytes`. That is called
//! *shedding* them. The rest of each entry stays in memory, so only those who need a payload have to ask the
//! disk for it, with a [`Query::Values`](crate::query::Query::Values).

use warren_model::{MessageId, Room, dating::Steady};

use super::{Entry, History, Log};
use crate::limits::{EVICTION_DIVISOR, HISTORY_ENTRY_BYTES, INDEX_ENTRY_BYTES};

impl History {
    /// Sheds envelopes, the oldest first, until the values take at most `limit` bytes of memory. The disk has the values that
    /// arrived before `committed_until`.
    pub fn shed(&mut self, committed_until: Steady, limit: usize) {
        let count: usize = self.retained.values().map(|log| log.entries.len()).sum();
        let used = self.resident_cost() + count * (INDEX_ENTRY_BYTES - HISTORY_ENTRY_BYTES);
        if used <= limit || self.all_shed_until == Some(committed_until) {
            return;
        }
        // Shed somewhat more than is needed, since each call scans the values.
        let mut excess = used - limit + limit / EVICTION_DIVISOR;
        for log in self.retained.values_mut() {
            for entry in &mut log.entries {
                if entry.arrived < committed_until
                    && !entry.is_large
                    && let Some(data) = entry.data.take()
                {
                    // The limit of an envelope is far below 64 KiB.
                    entry.shed_bytes = data.len() as u16;
                    log.shed_bytes += data.len();
                    excess = excess.saturating_sub(data.len());
                    if excess == 0 {
                        return;
                    }
                }
            }
        }
        self.all_shed_until = Some(committed_until);
    }

    /// Combines the shed values that a query has asked for with what the disk has returned. If the disk could
    /// not be read, `stored` is `None`, and the values stay shed. A value that the disk turns out to lack is
    /// forgotten, so that it can be fetched from a member again.
    pub fn on_loaded(
        &mut self,
        room: &Room,
        wanted: &[(u64, MessageId)],
        stored: Option<&[Entry]>,
    ) -> Vec<Entry> {
        let mut loaded = Vec::new();
        for (subject, id) in wanted {
            let Some(entry) = self.retained_value(room, *subject).filter(|entry| entry.id == *id) else {
                continue;
            };
            let Some(stored) = stored else {
                loaded.push(entry.clone());
                continue;
            };
            match entry.with_envelope(stored).filter(|whole| whole.data.is_some()) {
                Some(whole) => loaded.push(whole),
                None => self.forget_value(room, *subject),
            }
        }
        loaded
    }

    /// Returns the bytes of the budget that the retained values of all rooms take in memory.
    pub(super) fn resident_cost(&self) -> usize {
        self.retained.values().map(|log| log.cost() - log.shed_bytes).sum()
    }
}

impl Log {
    /// Counts the shed and the large values anew, after many were removed at once.
    pub(super) fn recount_values(&mut self) {
        self.shed_bytes = self.entries.iter().map(|entry| entry.shed_bytes as usize).sum();
        self.large_bytes = self.entries.iter().map(Entry::large_bytes).sum();
    }
}

impl Entry {
    /// Returns the length of the envelope if it refers to a large payload, and otherwise 0.
    pub(super) fn large_bytes(&self) -> usize {
        if self.is_large { self.size() } else { 0 }
    }
}
