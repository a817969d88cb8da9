//! Reads retained values: all of them at a start, and later the envelopes of [shed](Entry::shed_bytes) ones.

use warren_model::MessageId;

use super::{
    View,
    failure::Result,
    rows::{Column, RoomId},
    sql::value_of,
};
use crate::{
    Entry,
    limits::{HISTORY_ENTRY_BYTES, MIN_INDEX_BYTES},
    query::Found,
};

/// Number of a room's latest values whose envelopes a start reads in any case. When a disk appears late, the
/// node appends these values to the log, and that makes readers look for the others.
const LATEST_VALUES: usize = 4;

/// How much of the retained values of all rooms a start may read.
pub(super) struct ValueAllowance {
    /// Whether the memory suffices for all envelopes.
    has_all_envelopes: bool,
    /// The number of values that may still be read. It exceeds what the history accepts, so that the history
    /// reports the excess.
    values: usize,
}

impl View<'_, '_> {
    /// Returns the allowance of a node whose `--keep-bytes` is `memory_bytes`.
    pub(super) fn value_allowance(&self, memory_bytes: u64) -> Result<ValueAllowance> {
        let memory_bytes = memory_bytes.max(MIN_INDEX_BYTES as u64);
        let text = "SELECT ifnull(sum(size), 0) FROM retained";
        let stored_bytes = self.sql.number(text, &[])?.unwrap_or_default();
        Ok(ValueAllowance {
            has_all_envelopes: stored_bytes as u64 <= memory_bytes,
            values: (memory_bytes / HISTORY_ENTRY_BYTES as u64) as usize,
        })
    }

    /// Reads a room's retained values, sorted by timestamp. Most are shed if they exceed the memory.
    pub(super) fn load_values(&self, room: RoomId, allowance: &mut ValueAllowance) -> Result<Vec<Entry>> {
        let text = if allowance.has_all_envelopes {
            "SELECT * FROM retained WHERE room = ?"
        } else {
            "SELECT 0, 0, 0, 0, wall, size, time, id, share, subject, run, number, lines, lead, large, said, exact, dated, \
             arrived, turn, origin, start, version, CASE WHEN large THEN data END FROM retained WHERE room = ?"
        };
        let mut values = Vec::new();
        self.sql.each(text, &[&room], &mut |row| {
            if let Some(mut entry) = self.entry(room, row) {
                if !allowance.has_all_envelopes && !entry.is_large {
                    // The size is NULL if the author is denied.
                    entry.shed_bytes = value_of::<u16>(row, Column::Size as usize).unwrap_or(0);
                }
                values.push(entry);
            }
            Ok(values.len() < allowance.values)
        })?;
        allowance.values = allowance.values.saturating_sub(values.len());
        Entry::sort(&mut values);
        for entry in values.iter_mut().rev().take(LATEST_VALUES) {
            if entry.is_shed()
                && let Some(whole) = self.value(room, entry.subject)?
            {
                *entry = whole;
            }
        }
        Ok(values)
    }

    /// Answers [`Query::Values`](crate::query::Query::Values).
    pub(super) fn values(&self, room: RoomId, values: &[(u64, MessageId)]) -> Result<Found> {
        let mut found = Found::default();
        for (subject, id) in values {
            found.entries.extend(self.value(room, *subject)?.filter(|entry| entry.id == *id));
        }
        Ok(found)
    }

    /// Reads the retained value of a subject. Returns `None` if there is none, or if it is damaged.
    fn value(&self, room: RoomId, subject: u64) -> Result<Option<Entry>> {
        let text = "SELECT * FROM retained WHERE room = ? AND subject = ?";
        for subject in self.subject_columns(room, subject) {
            if let Some(entry) = self.sql.first(text, &[&room, &subject], |row| Ok(self.entry(room, row)))? {
                return Ok(entry);
            }
        }
        Ok(None)
    }
}
