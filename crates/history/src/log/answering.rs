//! Answers a [`Query`] from the history in memory. `database/reading.rs` answers the same queries from the
//! disk.

use warren_model::{MessageId, Room, Timestamp, dating::Steady};

use super::Log;
use crate::{
    Entry, History, limits,
    query::{Found, Query, Want},
};

/// Maximum number of entries and bytes in a page.
const PAGE_LIMITS: (usize, usize) = (limits::QUERY_ENTRIES, limits::QUERY_BYTES);

impl History {
    /// Like [`Query::Page`], but for retained values.
    pub fn retained_page(&self, room: &Room, before: (u64, Timestamp, MessageId)) -> Found {
        self.retained
            .get(room)
            .map(|log| {
                let only_chat = false;
                collect_page(&mut log.page_before(before, only_chat), Steady::MIN, PAGE_LIMITS)
            })
            .unwrap_or_default()
    }

    /// Answers a query for entries, and leaves out those that arrived before `since`. Queries for runs find
    /// nothing here, since the room's ledger has the runs. A window (a span of timestamps) is not fitted to a
    /// budget, which only [`Self::window`] does.
    pub fn answer(&self, room: &Room, query: &Query, since: Steady) -> Found {
        let Some(log) = self.logs.get(room) else { return Found::default() };

        match query {
            Query::FromOffset(from) => {
                // Begin at the last entry at or before `from`, whose later messages may reach that offset.
                let first = log.offsets.partition_point(|(offset, _)| offset <= from).saturating_sub(1);
                let mut entries = log.offsets.range(first..).filter_map(|(offset, time)| {
                    log.at_offset(*offset, *time).filter(|entry| offset + u64::from(entry.messages) > *from)
                });
                collect_page(&mut entries, since, PAGE_LIMITS)
            }
            Query::Page { before, only_chat } => {
                collect_page(&mut log.page_before(*before, *only_chat), since, PAGE_LIMITS)
            }
            Query::Messages { wants, after, max_bytes } => {
                // A run's ID is the timestamp of its beginning, so no wanted message is earlier than the
                // lowest ID.
                let earliest = wants.iter().map(|want| Timestamp::from_bits(want.run.1)).min();
                let mut entries = log
                    .since(earliest.unwrap_or(Timestamp::END))
                    .filter(|entry| entry.time > *after && entry.data.is_some() && is_wanted(wants, entry));
                collect_page(&mut entries, since, (limits::HISTORY_WINDOW, *max_bytes))
            }
            Query::Window { window, max_bytes, only_unnumbered } => {
                let from = window.from.max(window.terms.map_or(window.from, |terms| terms.since));
                // A run of 0 means an unnumbered message.
                let mut entries = log.since(from).filter(|entry| entry.place.run == 0 || !only_unnumbered);
                collect_page(&mut entries, since, (limits::HISTORY_WINDOW, *max_bytes))
            }
            Query::Changed { .. } | Query::Runs(_) | Query::Values(_) => Found::default(),
        }
    }
}

impl Log {
    /// Returns the entry with this offset and timestamp.
    pub(super) fn at_offset(&self, offset: u64, time: Timestamp) -> Option<&Entry> {
        let mut same_time = self.since(time).take_while(|entry| entry.time == time);
        same_time.find(|entry| entry.offset.is_some_and(|(other, _)| other == offset))
    }

    /// Returns the entries whose [`Entry::page_key`] is below `before`, the latest first. They are limited to
    /// a page and one more entry, which shows that the page is not the last.
    fn page_before(
        &self,
        before: (u64, Timestamp, MessageId),
        only_chat: bool,
    ) -> impl Iterator<Item = &Entry> {
        // Entries are sorted by timestamp, but a page by shown time. A timestamp is ahead of its shown time
        // by at most `self.lead`.
        let (before_shown_ms, _, _) = before;
        let may_be_before = |entry: &Entry| entry.time.shown_ms(self.lead) <= before_shown_ms;
        let mut latest: Vec<&Entry> = Vec::new();
        for entry in self.entries.range(..self.entries.partition_point(may_be_before)).rev() {
            // An entry's shown time is never later than its timestamp, so no earlier entry can belong to the
            // page.
            if latest.get(limits::QUERY_ENTRIES).is_some_and(|last| entry.time.ms() < last.shown_ms()) {
                break;
            }
            if entry.page_key() < before && (entry.is_chat() || !only_chat) {
                latest.insert(latest.partition_point(|other| other.page_key() > entry.page_key()), entry);
                latest.truncate(limits::QUERY_ENTRIES + 1);
            }
        }
        latest.into_iter()
    }
}

/// Whether one of the sorted `wants`, each a range of numbers in one run, asks for a message of the entry.
fn is_wanted(wants: &[Want], entry: &Entry) -> bool {
    let run = entry.run();
    let numbers = entry.span().numbers();
    let first_candidate = wants.partition_point(|want| (want.run, want.numbers.end) <= (run, numbers.start));
    let mut overlapping = wants[first_candidate..]
        .iter()
        .take_while(|want| want.run == run && want.numbers.start < numbers.end);
    overlapping.any(|want| entry.said.at >= want.since && (entry.is_chat() || !want.only_chat))
}

/// Collects the first entries that arrived at or after `since`, up to `max_entries` entries and `max_bytes` bytes.
fn collect_page(
    entries: &mut dyn Iterator<Item = &Entry>,
    since: Steady,
    (max_entries, max_bytes): (usize, usize),
) -> Found {
    let mut found = Found::default();
    let mut bytes = 0;
    for entry in entries.filter(|entry| entry.arrived >= since) {
        bytes += entry.size();
        // The first entry is returned even if it alone exceeds the limit.
        let is_too_large = bytes > max_bytes && !found.entries.is_empty();
        if found.entries.len() >= max_entries || is_too_large {
            found.continues_at = Some(entry.time);
            break;
        }
        found.entries.push(entry.clone());
    }
    found
}
