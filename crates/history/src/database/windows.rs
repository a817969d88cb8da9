//! Answers `Query::Window`: selects the messages in a span of timestamps, for an exchange that compares by
//! time. It follows the rules of `log/comparing.rs`, and `cutoffs.rs` determines which messages exceed the
//! peer's budget.

use super::{
    View,
    cutoffs::{Cut, Cutoffs},
    failure::Result,
    limits,
    rows::{ANY_KIND, RoomId, UNNUMBERED, time_column, timestamp_of_column},
    walk::{Direction::Forward, IndexKey, walk},
};
use crate::{
    Entry,
    limits::{HISTORY_ENTRIES, HISTORY_WINDOW},
    query::Found,
    window::Window,
};

impl View<'_, '_> {
    /// Returns the messages of a window, up to `max_bytes` bytes. `only_unnumbered` selects only the messages
    /// without a number, regardless of the budget, since the numbered ones have been compared by their
    /// numbers.
    ///
    /// The budget is applied by a [`Cut`].
    pub(super) fn window(
        &self,
        room: RoomId,
        window: &Window,
        max_bytes: usize,
        only_unnumbered: bool,
        cutoffs: &mut Cutoffs,
    ) -> Result<Found> {
        let since = window.terms.map_or(window.from, |terms| terms.since.max(window.from));
        let [from, since, until, needed_after] =
            [window.from, since, window.until, window.needed_after].map(time_column);
        // A peer without terms compares all its messages in one window.
        let (max_count, mut bytes_left) = match window.terms {
            Some(_) => (HISTORY_WINDOW, max_bytes.min(limits::ANSWER_BYTES) as i64),
            None => (HISTORY_ENTRIES, i64::MAX),
        };
        let mut keys = Vec::new();
        // Set if the window has to be shortened.
        let mut shortened_until = None;
        let mut select_key = |key: &IndexKey| {
            if key.time >= until {
                return Ok(false);
            }
            bytes_left = bytes_left.saturating_sub(key.size);
            if bytes_left < 0 || keys.len() >= max_count {
                // The window ends before this timestamp, so that messages with equal timestamps stay
                // together. It covers at least one timestamp, though.
                shortened_until = Some(key.time.max(from.saturating_add(1)));
                return Ok(false);
            }
            keys.push(*key);
            Ok(true)
        };
        // The timestamp of the first message that is left out because of the budget.
        let mut first_omitted_time = i64::MAX;
        let cut = if only_unnumbered { None } else { Some(cutoffs.cut(self, room, window.terms)?) };
        match cut {
            None => self.walk_kinds(room, UNNUMBERED, since, Forward, &mut select_key)?,
            Some(Cut::Common(cutoff)) => {
                // Messages after `needed_after` are compared even if they do not fit into the budget.
                let first_selected_time = cutoff.min(needed_after).saturating_add(1).max(since);
                self.walk_kinds(room, ANY_KIND, first_selected_time, Forward, &mut select_key)?;
                // Look at only the oldest message from `since` on, to find out whether any was left out.
                self.walk_kinds(room, ANY_KIND, since, Forward, &mut |key| {
                    if key.time < first_selected_time {
                        first_omitted_time = key.time;
                    }
                    Ok(false)
                })?;
            }
            Some(Cut::ByShare(mut starts)) => {
                let step = |key: &IndexKey| self.next_of_share(room, key, Forward);
                let just_before_since = since.saturating_sub(1);
                for start in &mut starts {
                    // The walk of a share begins after its cutoff, or after `needed_after` if that is
                    // earlier, but not before `since`.
                    start.time = start.time.min(needed_after).max(just_before_since);
                    // If the share's oldest message from `since` on is not after that start, it is left out.
                    if start.time > just_before_since
                        && let Some(oldest) = step(&IndexKey { time: just_before_since, ..*start })?
                        && oldest.time <= start.time
                    {
                        first_omitted_time = first_omitted_time.min(oldest.time);
                    }
                }
                walk(starts, Forward, &step, &mut select_key)?;
            }
        }
        let until = shortened_until.unwrap_or(until);
        Ok(Found {
            entries: self.read_selected(room, &keys, until)?,
            continues_at: shortened_until.map(timestamp_of_column),
            has_omissions: first_omitted_time < until,
            ..Found::default()
        })
    }

    /// Reads the messages of those `keys` that are before `until`. A window without terms may have more data
    /// than an answer holds. Only its latest messages get their envelopes then.
    fn read_selected(&self, room: RoomId, keys: &[IndexKey], until: i64) -> Result<Vec<Entry>> {
        let mut entries = Vec::with_capacity(keys.len());
        let mut bytes_left = limits::ANSWER_BYTES as i64;
        for key in keys.iter().rev().filter(|key| key.time < until) {
            bytes_left = bytes_left.saturating_sub(key.size);
            let with_data = bytes_left >= 0;
            entries.extend(self.read_message(room, key.seq, with_data)?);
        }
        entries.reverse();
        Ok(entries)
    }
}
