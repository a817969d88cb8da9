//! Keeps track of the messages and retained values that the database has *lost*: those that it should have, and
//! has not dropped on purpose. Damage, failed writes and a disk that other programs have filled cause losses.
//!
//! Each cause only notes from which offset on the log is suspect. A search (see `searching.rs`) then lists the
//! missing messages in the table `lost`, with the offsets to which they return. Exchanges ask for the listed
//! messages, and each answer shortens the list (see `repairing.rs`), so nothing is fetched in a loop. A message
//! returns among the lost offsets and is not appended, so a reader that has passed them does not get it again.

use std::ops::Range;

use warren_model::dating::Steady;

use super::space::Space;

/// Maximum number of lost retained values whose subjects a room remembers, since each commit writes them. Further
/// ones are only counted.
const MAX_LOST_SUBJECTS: usize = 256;

/// What a room has lost, or may have lost.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Losses {
    /// The offset from which on messages may be missing that the table `lost` does not list yet.
    #[prost(uint64, optional, tag = "1")]
    pub(super) suspect_from: Option<u64>,
    #[prost(message, optional, tag = "2")]
    pub(super) displaced: Option<Displaced>,
    /// The offset behind all that the table `lost` lists. `None` if it lists nothing, or does not exist.
    #[prost(uint64, optional, tag = "3")]
    pub(super) listed_until: Option<u64>,
    /// The number of retained values, by which a rebuild notices missing ones. `None` until they first change.
    #[prost(uint64, optional, tag = "4")]
    pub(super) value_count: Option<u64>,
    /// The column `subject` of each lost value.
    #[prost(sfixed64, repeated, tag = "5")]
    subjects: Vec<i64>,
    /// The number of lost values whose subjects are unknown. Any new subject counts as one of them.
    #[prost(uint64, tag = "6")]
    unnamed_values: u64,
    /// When the latest value was lost.
    #[prost(sint64, tag = "7")]
    value_lost_at: Steady,
    /// The offsets that all searches have reserved lie in `reordered_from..reordered_until`.
    #[prost(uint64, optional, tag = "8")]
    reordered_from: Option<u64>,
    #[prost(uint64, tag = "9")]
    reordered_until: u64,
}

/// The messages that were evicted because the disk was short of space. They are sought once it has space again.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Displaced {
    /// Their offsets lie in `from..until`.
    #[prost(uint64, tag = "1")]
    pub(super) from: u64,
    #[prost(uint64, tag = "2")]
    pub(super) until: u64,
    /// The size of their envelopes.
    #[prost(uint64, tag = "3")]
    pub(super) bytes: u64,
}

impl Losses {
    pub(super) fn suspect(&mut self, from: u64) {
        self.suspect_from = Some(self.suspect_from.map_or(from, |earlier| earlier.min(from)));
    }

    /// Returns the offsets within which the messages of different authors may have changed places.
    pub(super) fn reordered(&self) -> Range<u64> {
        self.reordered_from.unwrap_or(0)..self.reordered_until
    }

    pub(super) fn on_reserved(&mut self, offsets: Range<u64>) {
        self.reordered_from = Some(self.reordered_from.unwrap_or(u64::MAX).min(offsets.start));
        self.reordered_until = self.reordered_until.max(offsets.end);
    }

    /// Whether the room has to be searched for lost messages.
    pub(super) fn is_search_due(&self, space: &Space) -> bool {
        self.suspect_from.is_some()
            || self.displaced.is_some_and(|displaced| space.has_spare_space(displaced.bytes))
    }

    pub(super) fn has_lost_values(&self) -> bool {
        !self.subjects.is_empty() || self.unnamed_values > 0
    }

    /// Records the loss of the value that had `subject` in that column.
    pub(super) fn on_value_lost(&mut self, subject: i64, now: Steady) {
        if self.subjects.len() < MAX_LOST_SUBJECTS {
            self.subjects.push(subject);
        } else {
            self.unnamed_values += 1;
        }
        self.value_lost_at = now;
    }

    /// Records that a subject has got its first value. `columns` are the forms in which it may have been stored.
    pub(super) fn on_value_added(&mut self, columns: &[i64]) {
        if self.subjects.extract_if(.., |lost| columns.contains(lost)).count() == 0 {
            self.unnamed_values = self.unnamed_values.saturating_sub(1);
        }
    }

    /// Gives up the values that were lost before `horizon`.
    pub(super) fn expire_values(&mut self, horizon: Steady) {
        if self.value_lost_at < horizon {
            self.subjects.clear();
            self.unnamed_values = 0;
        }
    }

    /// Records what a rebuild has found: the number of values that are left, and the subjects of missing ones.
    pub(super) fn on_rebuilt(&mut self, value_count: u64, lost_subjects: &[i64], now: Steady) {
        for subject in lost_subjects {
            self.on_value_lost(*subject, now);
        }
        let accounted_for = value_count + lost_subjects.len() as u64;
        let unnamed = self.value_count.unwrap_or(0).saturating_sub(accounted_for);
        if unnamed > 0 {
            self.unnamed_values += unnamed;
            self.value_lost_at = now;
        }
        self.value_count = Some(value_count);
        // A rebuild does not copy the table `lost`.
        self.listed_until = None;
        self.suspect(0);
    }
}
