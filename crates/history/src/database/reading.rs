//! Reads the database: the contents that a node loads at its start, and the results of queries. The queries
//! for pages of messages are answered here, and the others in `runs.rs`, `messages.rs`, `values.rs` and
//! `windows.rs`.
//!
//! The column `turn` is the offset in the room's log.

use warren_model::{MessageId, Room, Timestamp};

use super::{
    View,
    cutoffs::Cutoffs,
    failure::Result,
    limits,
    rows::{AHEAD, NOT_CHAT, RoomId, signed, time_column, timestamp_of_column},
    sieving::RowSieve,
    sql::{numbers_of, value_of},
    walk::{Direction, IndexKey, walk},
};
use crate::{
    Entry,
    limits::{QUERY_BYTES, QUERY_ENTRIES},
    query::{Found, Query},
    record::{Opened, StoredRoom},
    sieve::Sieve,
};

/// Maximum number of waiting messages, and of large values, that a start reads of a room. A node keeps track
/// of at most as many large payloads.
///
/// A waiting message has no offset yet, because earlier ones are missing.
const MAX_ENTRIES_AT_START: usize = 4096;

/// Bytes that a sieve reads in vain before it lets a message pass. The next page can continue at that message.
const MAX_SKIPPED_BYTES: usize = 256 * 1024;

/// Bytes that a message takes in the index `by_time`.
const INDEX_ROW_BYTES: usize = 64;

/// Skipped bytes count this many times less against a page, since they take no memory and the loop never sees
/// them. So a page skips up to 1 MiB.
const SKIPPED_BYTES_DIVISOR: usize = 8;

/// The result of a query while it is being filled.
struct Page {
    found: Found,
    /// The number of entries and bytes that still fit into the page.
    entries_left: usize,
    bytes_left: usize,
}

impl View<'_, '_> {
    /// Reads the part of each room that the node loads into memory. `memory_bytes` is `--keep-bytes`.
    pub(super) fn load_rooms(&self, memory_bytes: u64) -> Result<Opened> {
        const WAITING: &str = "SELECT * FROM messages INDEXED BY waiting \
                               WHERE room = ? AND turn IS NULL AND size IS NOT NULL ORDER BY time, id";
        const LARGE: &str = "SELECT * FROM messages INDEXED BY large \
                             WHERE room = ? AND large AND size IS NOT NULL AND turn >= 0 ORDER BY turn DESC";
        let mut rooms = Vec::new();
        let mut allowance = self.value_allowance(memory_bytes)?;
        for (id, room, tally) in self.metadata.unforgotten_rooms() {
            let read = |text, max_entries, max_bytes| -> Result<Vec<Entry>> {
                let mut page = Page::new(max_entries, max_bytes);
                self.sql.each(text, &[&id], &mut |row| Ok(page.push(self.entry(id, row))))?;
                Ok(page.found.entries)
            };
            let retained = self.load_values(id, &mut allowance)?;
            let mut large = read(LARGE, MAX_ENTRIES_AT_START, limits::ANSWER_BYTES)?;
            large.reverse();
            rooms.push(StoredRoom {
                room,
                length: tally.log_length,
                changes: tally.changes,
                state: tally.ledger_state.clone(),
                keeps_conversation: tally.keeps_conversation,
                extent: tally.extent(),
                runs: self.latest_runs(id)?,
                floors: tally.floors.clone(),
                retained,
                waiting: read(WAITING, MAX_ENTRIES_AT_START, limits::ANSWER_BYTES)?,
                large,
            });
        }
        // The node's steady clock, which counts its running time, continues just after the latest commit.
        let steady = self.metadata.globals.steady.saturating_add(1);
        Ok(Opened {
            steady,
            age: self.metadata.age_limit(),
            bytes: self.metadata.size_limit(),
            rooms,
            has_lost_commits: false,
            is_rebuilt: false,
        })
    }

    pub(super) fn query(
        &self,
        room: &Room,
        query: &Query,
        sieve: Option<&Sieve>,
        cutoffs: &mut Cutoffs,
    ) -> Result<Found> {
        let Some(room) = self.metadata.find(room.as_str()) else { return Ok(Found::default()) };
        let sieve = sieve.map(|sieve| RowSieve::new(room, sieve));
        match query {
            Query::FromOffset(from) => self.page_at_offset(room, *from, sieve.as_ref()),
            Query::Page { before, only_chat } => self.page(room, *before, *only_chat, sieve.as_ref()),
            Query::Changed { after, since } => self.changed_runs(room, *after, *since),
            Query::Runs(ids) => {
                let floors = self.metadata.tally(room).floors.clone();
                let runs = self.runs(room, &mut ids.iter().copied())?;
                Ok(Found { lost: self.lost_messages(room, &runs)?, runs, floors, ..Found::default() })
            }
            Query::Messages { wants, after, max_bytes } => self.messages(room, wants, *after, *max_bytes),
            Query::Window { window, max_bytes, only_unnumbered } => {
                self.window(room, window, *max_bytes, *only_unnumbered, cutoffs)
            }
            Query::Values(values) => self.values(room, values),
        }
    }

    /// Answers [`Query::FromOffset`].
    fn page_at_offset(&self, room: RoomId, from: u64, sieve: Option<&RowSieve<'_>>) -> Result<Found> {
        let from = signed(from);
        // An entry takes one offset for each message (the column `lines`). If `from` is among them, start at that entry.
        let text = "SELECT CASE WHEN turn + lines + min(origin + 4, 0) > ?2 THEN turn ELSE ?2 END \
                    FROM messages INDEXED BY by_turn WHERE room = ?1 AND turn <= ?2 ORDER BY turn DESC";
        let first = self.sql.number(text, &[&room, &from])?.unwrap_or(from);
        let mut page = Page::new(QUERY_ENTRIES, QUERY_BYTES);
        if let Some(sieve) = sieve {
            let text = "SELECT seq, turn FROM messages INDEXED BY by_turn WHERE room = ? AND turn >= ? ORDER BY turn";
            self.sql.each(text, &[&room, &first], &mut |row| {
                let [seq, offset] = numbers_of(row)?;
                Ok(page.push(match sieve.stub(self, seq, offset as u64)? {
                    Some(stub) => Some(stub),
                    None => self.message(room, seq)?,
                }))
            })?;
        } else {
            let text = "SELECT * FROM messages INDEXED BY by_turn WHERE room = ? AND turn >= ? ORDER BY turn";
            self.sql.each(text, &[&room, &first], &mut |row| Ok(page.push(self.entry(room, row))))?;
        }
        Ok(page.found)
    }

    /// Answers [`Query::Page`]: returns the messages before a position, the latest first.
    ///
    /// Messages are ordered by shown time, timestamp and ID. The column `kind` has flags (see `rows.rs`), of
    /// which `AHEAD` marks a message whose timestamp is ahead of its shown time. Each kind is read from an
    /// index as one stretch, and `walk` merges the stretches.
    fn page(
        &self,
        room: RoomId,
        (shown, time, id): (u64, Timestamp, MessageId),
        only_chat: bool,
        sieve: Option<&RowSieve<'_>>,
    ) -> Result<Found> {
        let before = IndexKey { shown: signed(shown), time: time_column(time), id, ..IndexKey::default() };
        let before_by_timestamp = position_in_time_index(before, shown, time);
        let is_wanted = |kind: &i64| {
            (!only_chat || kind & NOT_CHAT == 0) && sieve.is_none_or(|sieve| sieve.may_want_kind(*kind))
        };
        let starts = self.metadata.tally(room).kinds().filter(is_wanted).map(|kind| {
            let start = if kind & AHEAD == 0 { before_by_timestamp } else { before };
            IndexKey { stretch: kind, ..start }
        });
        let mut page = Page::new(QUERY_ENTRIES, QUERY_BYTES);
        let step = |key: &IndexKey| self.previous_candidate(room, key, sieve);
        walk(starts.collect(), Direction::Back, &step, &mut |key| {
            if !page.push(self.message(room, key.seq)?) {
                return Ok(false);
            }
            // The rows that a sieve has skipped fill the page too, so that the query ends in time.
            page.bytes_left = page.bytes_left.saturating_sub(key.size as usize / SKIPPED_BYTES_DIVISOR);
            if key.size > 0 && page.bytes_left == 0 && !page.found.entries.is_empty() {
                page.found.continues_at = Some(timestamp_of_column(key.time));
            }
            Ok(page.found.continues_at.is_none())
        })?;
        Ok(page.found)
    }

    /// Returns the latest message before `key` in its stretch that the sieve does not rule out, or any message
    /// after [`MAX_SKIPPED_BYTES`]. Its `size` is the bytes that were read in vain.
    fn previous_candidate(
        &self,
        room: RoomId,
        key: &IndexKey,
        sieve: Option<&RowSieve<'_>>,
    ) -> Result<Option<IndexKey>> {
        // SQLite reads a message's row only if `?6` is set. `lead != 0` holds for all messages with `AHEAD`. It
        // is the condition of that partial index.
        let is_ahead = key.stretch & AHEAD != 0;
        let text = if is_ahead {
            "SELECT shown, time, seq, 0, 0, id, CASE WHEN ?6 THEN data END FROM messages INDEXED BY by_shown \
             WHERE room = ?1 AND kind = ?2 AND lead != 0 AND (shown, time, id) < (?3, ?4, ?5) \
             ORDER BY shown DESC, time DESC, id DESC"
        } else {
            "SELECT 0, time, seq, 0, 0, id, CASE WHEN ?6 THEN data END FROM messages INDEXED BY by_time \
             WHERE room = ?1 AND kind = ?2 AND (time, id) < (?4, ?5) ORDER BY time DESC, id DESC"
        };
        let needs_data = sieve.is_some_and(RowSieve::needs_data);
        let mut candidate = None;
        let mut skipped_bytes = 0;
        self.sql.each(
            text,
            &[&room, &key.stretch, &key.shown, &key.time, &key.id, &needs_data],
            &mut |row| {
                if let Some(sieve) = sieve
                    && skipped_bytes < MAX_SKIPPED_BYTES
                {
                    let data = row.get_ref(6)?.as_blob().ok();
                    if sieve.rules_out(self, value_of(row, 2)?, data, &mut skipped_bytes)? {
                        skipped_bytes += INDEX_ROW_BYTES;
                        return Ok(true);
                    }
                }
                let next = key.read(row)?;
                let shown = if is_ahead { next.shown } else { signed(timestamp_of_column(next.time).ms()) };
                candidate = Some(IndexKey { shown, size: skipped_bytes as i64, ..next });
                Ok(false)
            },
        )?;
        Ok(candidate)
    }

    /// Returns the earliest shown time of a message in the room.
    pub(super) fn oldest_ms(&self, room: RoomId) -> Result<Option<u64>> {
        let mut oldest = None;
        for kind in self.metadata.tally(room).kinds() {
            let text = match kind & AHEAD {
                0 => {
                    "SELECT shown FROM messages INDEXED BY by_time WHERE room = ? AND kind = ? ORDER BY time"
                }
                _ => {
                    "SELECT shown FROM messages INDEXED BY by_shown WHERE room = ? AND kind = ? AND lead != 0 ORDER BY shown"
                }
            };
            let oldest_of_kind = self.sql.number(text, &[&room, &kind])?;
            oldest = oldest_of_kind.into_iter().chain(oldest).min();
        }
        Ok(oldest.map(|ms| ms as u64))
    }
}

/// Converts the position `before`, which has the shown time `shown_ms` and the timestamp `time`, to the same
/// position in the index `by_time`. That index serves the messages without `AHEAD`, whose shown time is the
/// millisecond of their timestamp.
fn position_in_time_index(before: IndexKey, shown_ms: u64, time: Timestamp) -> IndexKey {
    // The low 16 bits of a timestamp order it within its millisecond.
    let first_of_ms = time_column(Timestamp::from_ms(shown_ms));
    let last_of_ms = first_of_ms | i64::from(u16::MAX);
    if shown_ms > Timestamp::END.ms() {
        IndexKey::after(i64::MAX, 0)
    } else if shown_ms > time.ms() {
        // The messages of that millisecond have later timestamps than `time`, so none is before the position.
        IndexKey::before(first_of_ms, 0)
    } else if shown_ms < time.ms() {
        // They have earlier timestamps, so all are before the position.
        IndexKey::after(last_of_ms, 0)
    } else {
        before
    }
}

impl Page {
    fn new(entries_left: usize, bytes_left: usize) -> Self {
        Page { found: Found::default(), entries_left, bytes_left }
    }

    /// Adds an entry, or returns `false` if the page is full. `None` stands for a damaged entry, which is
    /// skipped.
    fn push(&mut self, entry: Option<Entry>) -> bool {
        match entry {
            None => {}
            Some(entry) if self.entries_left == 0 || self.bytes_left == 0 => {
                self.found.continues_at = Some(entry.time)
            }
            Some(entry) => {
                // A stub needs no decoding, so only its memory counts.
                self.entries_left -= usize::from(!entry.is_stub());
                let bytes = if entry.is_stub() { size_of::<Entry>() } else { entry.size() };
                self.bytes_left = self.bytes_left.saturating_sub(bytes);
                self.found.entries.push(entry);
            }
        }
        self.found.continues_at.is_none()
    }
}
