//! Answers `Query::Window`: selects the messages in a span of timestamps, for an exchange that compares by
//! time. It follows the rules of `log/comparing.rs`, and `cutoffs.rs` determines which messages exceed the
//! peer's budget.
//!
//! An *exchange* is one stream on which two neighbours compare their histories of a room. The span is its
//! *window*. A *budget* is the number of bytes of messages that a member can keep. The peer states it in its
//! *terms*, which warren 0.2 does not send. A message's *envelope* is its signed data.

use super::{
    View,
    cutoffs::{Cut, Cutoffs},
    failure::Result,
    limits,
    rows::{RoomId, UNNUMBERED, time_column, time_of},
    walk::{Direction::Forward, IndexKey, walk},
};
use crate::engine::rooms::history::{
    limits::{HISTORY_ENTRIES, HISTORY_WINDOW},
    query::Found,
    window::Window,
};

impl View<'_, '_> {
    /// Returns the messages of a window, up to `max_bytes` bytes. `only_unnumbered` selects only the messages
    /// without a number, regardless of the budget, since the numbered ones have been compared by their
    /// numbers.
    ///
    /// The budget is applied by a *cut*, which gives the times up to which messages exceed it: one time for
    /// the whole room, or one for each *share*, which is the messages of one class of one author.
    pub(super) fn window(
        &self,
        room: RoomId,
        window: &Window,
        max_bytes: usize,
        only_unnumbered: bool,
        cutoffs: &mut Cutoffs,
    ) -> Result<Found> {
        let since = window.terms.map_or(window.from, |terms| terms.since.max(window.from));
        let [from, since, until, needed] = [window.from, since, window.until, window.needed].map(time_column);
        let (count, mut bytes_left) = match window.terms {
            Some(_) => (HISTORY_WINDOW, max_bytes.min(limits::ANSWER_BYTES) as i64),
            None => (HISTORY_ENTRIES, i64::MAX),
        };
        let mut keys = Vec::new();
        let mut next = None;
        let mut take = |key: &IndexKey| {
            if key.time >= until {
                return Ok(false);
            }
            bytes_left = bytes_left.saturating_sub(key.size);
            if bytes_left < 0 || keys.len() >= count {
                // The window ends before this timestamp, so that messages with equal timestamps stay
                // together. It covers at least one timestamp, though.
                next = Some(key.time.max(from.saturating_add(1)));
                return Ok(false);
            }
            keys.push(*key);
            Ok(true)
        };
        // The timestamp of the first message that is left out because of the budget.
        let mut first_omitted_time = i64::MAX;
        let cut = if only_unnumbered { None } else { Some(cutoffs.cut(self, room, window.terms)?) };
        // `walk_kinds` visits the messages whose kind has all bits of a mask, so the mask 0 selects all.
        match cut {
            None => self.walk_kinds(room, UNNUMBERED, since, Forward, &mut take)?,
            Some(Cut::Common(cutoff)) => {
                // Messages after `needed` are compared even if they do not fit into the budget.
                let first = cutoff.min(needed).saturating_add(1).max(since);
                self.walk_kinds(room, 0, first, Forward, &mut take)?;
                // Look at only the oldest message from `since` on, to find out whether any was left out.
                self.walk_kinds(room, 0, since, Forward, &mut |key| {
                    if key.time < first {
                        first_omitted_time = key.time;
                    }
                    Ok(false)
                })?;
            }
            Some(Cut::ByShare(mut starts)) => {
                let step = |key: &IndexKey| self.next_of_share(room, key, Forward);
                let before = since.saturating_sub(1);
                for start in &mut starts {
                    start.time = start.time.min(needed).max(before);
                    if start.time > before
                        && let Some(first) = step(&IndexKey { time: before, ..*start })?
                        && first.time <= start.time
                    {
                        first_omitted_time = first_omitted_time.min(first.time);
                    }
                }
                walk(starts, Forward, &step, &mut take)?;
            }
        }
        let until = next.unwrap_or(until);
        // The single window of 0.2 may have more data than an answer holds. Only its latest messages get
        // their envelopes then.
        let mut entries = Vec::with_capacity(keys.len());
        let mut bytes_left = limits::ANSWER_BYTES as i64;
        for key in keys.iter().rev().filter(|key| key.time < until) {
            bytes_left = bytes_left.saturating_sub(key.size);
            entries.extend(self.message(room, key.seq, bytes_left >= 0)?);
        }
        entries.reverse();
        Ok(Found {
            entries,
            next: next.map(time_of),
            has_omissions: first_omitted_time < until,
            ..Found::default()
        })
    }
}
