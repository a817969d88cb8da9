//! Reads and writes the table `runs`.
//!
//! The record of a run outlives its messages, so that they are not delivered again. Records of runs that have
//! long been empty, or are too many, are pruned and leave only a floor (see `floors.rs`).
//!
//! Three columns repeat fields of the record for the indexes: `changed` is [`Run::last_change`], `said` is
//! [`Run::last_written_at`], and `period` is a coarse `said`.

use std::collections::BinaryHeap;

use libp2p::PeerId;
use warren_gossip::internal::spans::{SequenceNumber, Span};
use warren_model::{Timestamp, dating::Steady};

use super::{
    View, Writer,
    failure::{Failure, Result},
    rows::{DamagedRow, RoomId, decode_record, encode_record, shares_of, signed},
    sql::numbers_of,
};
use crate::{
    limits::{QUERY_RUNS, RUNS},
    query::Found,
    runs::{End, PartSinceJoin, Run, RunId, UnseenStart},
};

/// The length of a period in milliseconds. The column `period` is `said`, the time of a run's latest message,
/// divided by this. So a run's entry in the index `by_period` changes once in a period, and not with each
/// message.
const RUN_PERIOD_MS: i64 = 15 * 60 * 1000;

/// The number of runs without messages is limited to `Space::ceiling / LIMIT_BYTES_PER_EMPTY_RUN`: 256 for
/// each MiB that the main file may use. Together such runs take a sixteenth of that.
const LIMIT_BYTES_PER_EMPTY_RUN: u64 = 4096;

/// The stored form of a [`Run`], which documents the fields.
#[derive(Clone, PartialEq, prost::Message)]
struct Record {
    #[prost(bytes = "vec", tag = "1")]
    author: Vec<u8>,
    #[prost(string, tag = "2")]
    nick: String,
    /// The numbers of the messages that have arrived, as the first number and the length of each span.
    #[prost(uint32, repeated, tag = "3")]
    received_messages: Vec<u32>,
    #[prost(uint64, tag = "4")]
    chat_bytes: u64,
    #[prost(uint64, tag = "5")]
    other_bytes: u64,
    #[prost(int64, tag = "6")]
    began: Steady,
    #[prost(int64, tag = "7")]
    last_written_at: Steady,
    #[prost(uint64, tag = "8")]
    last_change: u64,
    #[prost(uint32, tag = "9")]
    next_number: u32,
    #[prost(uint64, tag = "10")]
    time: u64,
    #[prost(uint64, tag = "11")]
    end_offset: u64,
    /// How the run has ended: 0 not yet, 1 after an unknown number of messages, 2 after a known number.
    #[prost(uint32, tag = "12")]
    end: u32,
    /// The number from which on `received_messages` lists only messages that have really arrived. warren 0.4
    /// does not write it.
    #[prost(uint32, optional, tag = "13")]
    exact_from: Option<u32>,
    #[prost(message, optional, tag = "14")]
    since_join: Option<PartSinceJoin>,
    #[prost(message, optional, tag = "15")]
    unseen: Option<UnseenStart>,
    #[prost(uint32, tag = "20")]
    chat_dropped_until: u32,
    #[prost(uint32, tag = "21")]
    other_dropped_until: u32,
}

impl View<'_, '_> {
    pub(super) fn run(&self, room: RoomId, (author, run): RunId) -> Result<Option<Run>> {
        let text = "SELECT record FROM runs WHERE room = ? AND author = ? AND run = ?";
        let found = self.sql.first(text, &[&room, &(author as i64), &(run as i64)], |row| {
            let record = decode_record(row, 0).and_then(|record| decode(run, &record));
            Ok(self.report_if_damaged(record, || DamagedRow::Other))
        });
        Ok(found?.flatten())
    }

    /// Returns the runs with these IDs, and skips the unknown ones.
    pub(super) fn runs(&self, room: RoomId, ids: &mut dyn Iterator<Item = RunId>) -> Result<Vec<Run>> {
        ids.filter_map(|id| self.run(room, id).transpose()).collect()
    }

    /// Returns the most recently changed runs, in the order of their changes.
    pub(super) fn latest_runs(&self, room: RoomId) -> Result<Vec<Run>> {
        let text = "SELECT author, run FROM runs INDEXED BY by_change WHERE room = ? ORDER BY changed DESC";
        let ids = self.sql.numbers(text, &[&room], RUNS)?;
        self.runs(room, &mut ids.into_iter().rev().map(|[author, run]| (author as u64, run as u64)))
    }

    /// Answers `Query::Changed`: returns the first `QUERY_RUNS` runs with `changed > after` and
    /// `said >= since`, in the order of their changes. Either condition may exclude nearly all runs. So the
    /// indexes for the two are tried in turn, and the number of rows that an attempt may read doubles each
    /// time.
    pub(super) fn changed_runs(&self, room: RoomId, after: u64, since: Steady) -> Result<Found> {
        const BY_CHANGE: &str = "SELECT changed, said, author, run FROM runs INDEXED BY by_change \
                                 WHERE room = ? AND changed > ? ORDER BY changed";
        const BY_PERIOD: &str =
            "SELECT changed, said, author, run FROM runs INDEXED BY by_period WHERE room = ? AND period >= ?";
        let after = signed(after);
        // A max-heap that keeps the runs with the lowest `changed`: a page of them, and one more.
        let mut page = BinaryHeap::new();
        let mut row_limit = 2 * QUERY_RUNS as u64;
        let mut uses_change_index = true;
        loop {
            let (text, from) =
                if uses_change_index { (BY_CHANGE, after) } else { (BY_PERIOD, period_of(since)) };
            let mut rows_left = row_limit;
            page.clear();
            self.sql.each(text, &[&room, &from], &mut |row| {
                let [changed, said, author, run] = numbers_of(row)?;
                if changed > after && said >= since {
                    page.push([changed, author, run]);
                }
                if page.len() > QUERY_RUNS + 1 {
                    page.pop();
                }
                rows_left -= 1;
                // The index `by_change` has the order of the page, so no later row can belong to a full page.
                let is_page_final = uses_change_index && page.len() > QUERY_RUNS;
                Ok(rows_left > 0 && !is_page_final)
            })?;
            let has_finished_within_limit = rows_left > 0;
            if has_finished_within_limit {
                break;
            }
            row_limit *= 2;
            uses_change_index = !uses_change_index;
        }
        // A surplus row shows that more runs follow. `continues_at` then only has to be `Some`; its value is
        // 0.
        let continues_at = (page.len() > QUERY_RUNS).then(Timestamp::default);
        let page = page.into_sorted_vec();
        let mut ids = page.into_iter().take(QUERY_RUNS).map(|[_, author, run]| (author as u64, run as u64));
        Ok(Found { runs: self.runs(room, &mut ids)?, continues_at, ..Found::default() })
    }
}

impl Writer<'_> {
    /// Writes a run, merged with `stored`, the record that the room has of that run already.
    pub(super) fn merge_run(&mut self, room: RoomId, mut new: Run, stored: Option<&Run>) -> Result<()> {
        if let Some(stored) = stored {
            new.merge(stored);
        }
        let record = encode(&new);
        if stored.is_some_and(|stored| encode(stored) == record) {
            return Ok(());
        }
        let (author, run) = new.id();
        let author = author as i64;
        let run = run as i64;
        let period = period_of(new.last_written_at);
        let values = rusqlite::params![
            room,
            author,
            run,
            signed(new.last_change),
            new.last_written_at,
            period,
            encode_record(&record)
        ];
        // SQLite writes the index of each column that is set, even to the same value.
        let text = if stored.is_some_and(|stored| period_of(stored.last_written_at) == period) {
            "UPDATE runs SET changed = ?4, said = ?5, record = ?7 WHERE room = ?1 AND author = ?2 AND run = ?3"
        } else {
            "INSERT INTO runs VALUES(?1, ?2, ?3, ?4, ?5, ?6, NULL, ?7) \
             ON CONFLICT DO UPDATE SET changed = ?4, said = ?5, period = ?6, record = ?7"
        };
        self.sql.change(text, values)?;
        // Counts the row in the estimate of changed bytes, with no payload.
        self.space.count_changed_row(0);
        self.update_emptied([room, author, run]).map(drop)
    }

    /// Raises [`Run::dropped_until`] in the record of a run, if the room has one.
    pub(super) fn raise_dropped_until(&mut self, room: RoomId, id: RunId, until: [u32; 2]) -> Result<()> {
        let Some(mut run) = self.view().run(room, id)? else { return Ok(()) };
        run.raise_dropped_until(until);
        let text = "UPDATE runs SET record = ? WHERE room = ? AND author = ? AND run = ?";
        self.sql
            .change(text, &[&encode_record(&encode(&run)), &room, &(id.0 as i64), &(id.1 as i64)])
            .map(drop)
    }

    /// Updates the column `emptied`, the time since which a run has had no message. Returns whether the run
    /// has no message left. A row without data, such as that of a denied author, does not count as a message.
    pub(super) fn update_emptied(&mut self, [room, author, run]: [i64; 3]) -> Result<bool> {
        let text = "SELECT 1 FROM messages INDEXED BY by_number \
                    WHERE room = ? AND share = ? AND run = ? AND run != 0 AND size IS NOT NULL";
        let mut is_empty = true;
        for share in shares_of(author as u64) {
            if self.sql.number(text, &[&room, &share, &run])?.is_some() {
                is_empty = false;
                break;
            }
        }
        // The row changes only if the run has become empty, or has stopped being empty.
        let text = "UPDATE runs SET emptied = ?4 \
                    WHERE room = ?1 AND author = ?2 AND run = ?3 AND (emptied IS NULL) != (?4 IS NULL)";
        let globals = &mut self.metadata.globals;
        let emptied_at = is_empty.then_some(globals.steady);
        if self.sql.change(text, &[&room, &author, &run, &emptied_at])? {
            globals.empty_runs = globals.empty_runs.saturating_add_signed(if is_empty { 1 } else { -1 });
        }
        Ok(is_empty)
    }

    /// Removes some runs that have been empty since before a time, or the longest empty ones if there are too
    /// many. Returns whether it has found any.
    pub(super) fn prune_runs(&mut self, before: Steady) -> Result<bool> {
        let surplus =
            self.metadata.globals.empty_runs.saturating_sub(self.space.ceiling / LIMIT_BYTES_PER_EMPTY_RUN);
        let (before, max_rows) = if surplus > 0 { (Steady::MAX, surplus) } else { (before, u64::MAX) };
        let text =
            "SELECT room, author, run, said FROM runs INDEXED BY emptied WHERE emptied < ? ORDER BY emptied";
        let runs =
            self.sql.numbers(text, &[&before], max_rows.min(self.space.step_rows() as u64) as usize)?;
        for &[room, author, run, last_written_at] in &runs {
            let id = (author as u64, run as u64);
            let record = self.view().run(room, id)?;
            if self.remove_run_if_empty([room, author, run])? {
                let floors = &mut self.metadata.tally_mut(room).floors;
                match record {
                    Some(record) => floors.raise_to_run(&record),
                    None => floors.raise(id, last_written_at),
                }
            }
        }
        Ok(!runs.is_empty())
    }

    /// Removes a run if it has no message left, and returns whether it had none.
    pub(super) fn remove_run_if_empty(&mut self, [room, author, run]: [i64; 3]) -> Result<bool> {
        let is_empty = self.update_emptied([room, author, run])?;
        if is_empty {
            let text = "DELETE FROM runs WHERE room = ? AND author = ? AND run = ?";
            if !self.sql.change(text, &[&room, &author, &run])? {
                return Err(Failure::Damaged);
            }
            self.unlist(room, (author as u64, run as u64), 0..u32::MAX)?;
            self.metadata.globals.empty_runs = self.metadata.globals.empty_runs.saturating_sub(1);
            self.space.count_changed_row(0);
        }
        Ok(is_empty)
    }
}

fn period_of(last_written_at: Steady) -> i64 {
    last_written_at.div_euclid(RUN_PERIOD_MS)
}

fn encode(run: &Run) -> Record {
    let Run {
        author,
        ref nick,
        ref received_messages,
        bytes: [chat_bytes, other_bytes],
        began,
        last_written_at,
        last_change,
        next_number,
        time,
        end_offset,
        end,
        since_join,
        unseen,
        dropped_until: [chat_dropped_until, other_dropped_until],
    } = *run;
    Record {
        author: author.to_bytes(),
        nick: nick.as_ref().map_or("", |nick| nick.as_str()).into(),
        received_messages: received_messages
            .iter()
            .flat_map(|span| [span.first.number, span.messages])
            .collect(),
        chat_bytes,
        other_bytes,
        began,
        last_written_at,
        last_change,
        next_number,
        time: time.bits(),
        end_offset,
        end: end as u32,
        exact_from: Some(received_messages.exact_from()),
        since_join,
        unseen,
        chat_dropped_until,
        other_dropped_until,
    }
}

fn decode(run: u64, record: &Record) -> Option<Run> {
    let Record { began, last_written_at, last_change, next_number, end_offset, .. } = *record;
    let mut decoded = Run {
        nick: record.nick.parse().ok(),
        bytes: [record.chat_bytes, record.other_bytes],
        began,
        last_change,
        next_number,
        time: Timestamp::from_bits(record.time),
        end_offset,
        end: *[End::Open, End::Unknown, End::Known].get(record.end as usize)?,
        since_join: record.since_join,
        unseen: record.unseen,
        dropped_until: [record.chat_dropped_until, record.other_dropped_until],
        ..Run::new(PeerId::from_bytes(&record.author).ok()?, run, last_written_at)
    };
    for &[number, count] in record.received_messages.as_chunks().0 {
        decoded
            .received_messages
            .cover(Span { first: SequenceNumber { run, number }, messages: count }, next_number);
    }
    match record.exact_from {
        Some(number) => decoded.received_messages.mark_inexact_below(number),
        None => decoded.received_messages.mark_inexact_if_full(),
    }
    Some(decoded)
}
