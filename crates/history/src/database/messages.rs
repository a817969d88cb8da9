//! Answers `Query::Messages`: finds the messages that a member has asked for by run and number.
//!
//! One entry can carry several messages of a run. A [`Want`] corresponds to stretches of the index
//! `by_number`, and `walk.rs` merges the stretches by timestamp.

use warren_model::Timestamp;

use super::{
    View,
    failure::Result,
    limits,
    rows::{RoomId, ShareId, shares_of, time_column, timestamp_of_column},
    sql::numbers_of,
    walk::{Direction, IndexKey, walk},
};
use crate::{
    limits::HISTORY_WINDOW,
    query::{Found, Want},
};

impl View<'_, '_> {
    /// Returns the wanted messages with a timestamp above `after`, sorted by timestamp, up to `max_bytes`
    /// bytes.
    pub(super) fn messages(
        &self,
        room: RoomId,
        wants: &[Want],
        after: Timestamp,
        max_bytes: usize,
    ) -> Result<Found> {
        let after = time_column(after);
        let mut stretches = Vec::new();
        let mut starts = Vec::new();
        for want in wants.iter().filter(|want| !want.numbers.is_empty()) {
            // Each share has a stretch of its own. An author's first share is that of chat.
            let (author, _) = want.run;
            let max_shares = if want.only_chat { 1 } else { usize::MAX };
            for share in shares_of(author).into_iter().take(max_shares) {
                if !self.metadata.tally(room).is_denied(share)
                    && let Some(first) = self.first_wanted_number(room, share, want, after)?
                {
                    // A walk begins after its start key.
                    starts.push(IndexKey {
                        number: first - 1,
                        stretch: stretches.len() as i64,
                        ..IndexKey::default()
                    });
                    stretches.push((share, want));
                }
            }
        }
        // Returns the message that follows `key` in its stretch. The column `said` is the time of writing.
        let step = |key: &IndexKey| {
            let (share, want) = stretches[key.stretch as usize];
            let text = "SELECT 0, time, seq, size, number, id FROM messages INDEXED BY by_number \
                        WHERE room = ? AND share = ? AND run = ? AND run != 0 AND size IS NOT NULL \
                        AND number > ? AND number < ? AND time > ? AND said >= ? ORDER BY number";
            let values = rusqlite::params![
                room,
                share,
                want.run.1 as i64,
                key.number,
                want.numbers.end,
                after,
                want.since
            ];
            self.sql.first(text, values, |row| key.read(row))
        };
        let mut found = Found::default();
        let mut bytes_left = max_bytes.min(limits::ANSWER_BYTES) as i64;
        walk(starts, Direction::Forward, &step, &mut |key| {
            // Two wants may name messages of one message.
            if found.entries.last().is_some_and(|last| last.id == key.id) {
                return Ok(true);
            }
            bytes_left = bytes_left.saturating_sub(key.size);
            // The first message is returned even if it alone exceeds the limit.
            let is_too_large = bytes_left < 0 && !found.entries.is_empty();
            if is_too_large || found.entries.len() >= HISTORY_WINDOW {
                found.continues_at = Some(timestamp_of_column(key.time));
                return Ok(false);
            }
            found.entries.extend(self.message(room, key.seq)?);
            Ok(true)
        })?;
        // Messages with equal timestamps stay together in one answer, unless it has no others.
        if let Some(last) = found.entries.iter().rposition(|entry| Some(entry.time) != found.continues_at) {
            found.entries.truncate(last + 1);
        }
        Ok(found)
    }

    /// Returns the first number from which a share's messages satisfy a want, or `None` if none does. Within
    /// a run, neither the timestamps nor the times of writing fall as the numbers rise, so a binary search
    /// finds it.
    fn first_wanted_number(
        &self,
        room: RoomId,
        share: ShareId,
        want: &Want,
        after: i64,
    ) -> Result<Option<i64>> {
        const AT_OR_BEFORE: &str = "SELECT number, lines FROM messages INDEXED BY by_number WHERE room = ? AND share = ? \
                              AND run = ? AND run != 0 AND size IS NOT NULL AND number <= ? ORDER BY number DESC";
        const AT_OR_AFTER: &str = "SELECT number, time, said FROM messages INDEXED BY by_number WHERE room = ? AND share = ? \
                            AND run = ? AND run != 0 AND size IS NOT NULL AND number >= ? ORDER BY number";
        let run = want.run.1 as i64;
        let mut low = i64::from(want.numbers.start);
        let mut high = i64::from(want.numbers.end);
        // A message that begins before the wanted range may have messages in it.
        if let Some([number @ 0..=i64::MAX, messages]) =
            self.sql.first(AT_OR_BEFORE, &[&room, &share, &run, &low], numbers_of)?
            && number.saturating_add(messages) > low
        {
            low = number;
        }
        // The search begins at the first message, which is the most common result.
        let mut probe = low;
        let mut is_found = false;
        while low < high {
            let row = self.sql.first(AT_OR_AFTER, &[&room, &share, &run, &probe], numbers_of)?;
            match row.filter(|[number, _, _]| *number < high) {
                // This message is too old, and so are all before it.
                Some([number, time, written_at]) if time <= after || written_at < want.since => {
                    low = number.max(probe) + 1
                }
                // This message is wanted, but an earlier one may be too.
                Some(_) => {
                    high = probe;
                    is_found = true;
                }
                // The share has no message in `probe..high`.
                None => high = probe,
            }
            probe = low.midpoint(high);
        }
        Ok(is_found.then_some(low))
    }
}
