//! Removes expired messages, forgotten rooms, and the envelopes of denied authors. The work is done in small
//! steps, since everything that a transaction removes passes through the write-ahead log.
//!
//! A room is *forgotten* once all of it is to be removed, as when the user has left it.

use std::time::Duration;

use warren_model::{
    dating::{Steady, millis},
    envelope::Class,
};

use super::{
    Writer,
    books::{Denial, Share, Skipped},
    failure::{Failure, Result},
    repairing::{Removal, Removed},
    rows::{LANES, NOT_CHAT, RoomId, author_of_share, cost_of, lane_start},
    sql::numbers_of,
    subjects::block_of,
};
use crate::{ledger::undelivered::StoredMessage, record::ExpiryContext};

/// How long the record of a run outlives its messages: three times as long as the history files that
/// `disk.rs` reads could keep them.
const EMPTY_RUN_AGE: Duration = Duration::from_secs(90 * 24 * 60 * 60);

/// Maximum number of undelivered messages that one step skips, so that other jobs get their turn.
const MAX_SKIPPED_ROWS: usize = 4096;

/// How long skipped messages are not examined again, unless the age limit is shorter. A long outage leaves
/// too many of them to read in each round of expiry.
const SKIPPED_REVIEW: Duration = Duration::from_secs(24 * 60 * 60);

impl Writer<'_> {
    /// Performs one step. Returns `false` if there was nothing to do.
    pub(super) fn tidy(&mut self, now: &ExpiryContext) -> Result<bool> {
        self.metadata.advance_steady_time(now.steady);
        let age_limit = millis(self.metadata.age_limit());
        // Only the running time counts. A wall clock that has jumped looks the same as a long time off.
        let horizon = now.steady.saturating_sub(age_limit);
        if now.steady.saturating_sub(self.metadata.skipped.since) > age_limit.min(millis(SKIPPED_REVIEW)) {
            self.metadata.skipped = Skipped { since: now.steady, ..Skipped::default() };
        }
        let empty_run_horizon = now.steady.saturating_sub(millis(EMPTY_RUN_AGE));
        if self.remove_unwanted()? {
            return Ok(true);
        }
        let rooms: Vec<_> =
            self.metadata.unforgotten_rooms().map(|(id, room, _)| (id, now.joined.contains(&room))).collect();
        for (room, is_joined) in rooms {
            let tally = self.metadata.tally_mut(room);
            // An evicted message may have had a timestamp in the future, but it was written no later than
            // now.
            tally.evicted_ms = tally.evicted_ms.map(|ms| ms.min(now.confirmed_ms.unwrap_or(u64::MAX)));
            tally.absent_since =
                if is_joined { None } else { Some(tally.absent_since.unwrap_or(now.steady)) };
            // Retained values expire only after the node has run without the room for the whole age limit.
            // One start without the room must not delete values that are years old.
            let absent_since = tally.absent_since.unwrap_or(Steady::MAX);
            self.expire_losses(room, empty_run_horizon)?;
            if self.expire_messages(room, horizon)? {
                return Ok(true);
            }
            if absent_since < horizon && self.expire_retained(room, horizon)? {
                return Ok(true);
            }
            // A room that is not joined and has nothing left loses its tally, too.
            if absent_since < horizon.max(empty_run_horizon) && self.is_empty(room)? {
                self.purge(room)?;
            }
        }
        let exceeds_limit = self.space.is_over_limit(&self.sql)?;
        if self.prune_runs(empty_run_horizon)? || self.space.shrink(&self.sql)? {
            return Ok(true);
        }
        if exceeds_limit { self.evict(self.space.step_rows()) } else { Ok(false) }
    }

    /// Removes some messages of a room that arrived before `horizon`, unless they are undelivered. Returns
    /// whether there may be more.
    fn expire_messages(&mut self, room: RoomId, horizon: Steady) -> Result<bool> {
        let undelivered = self.metadata.tally(room).undelivered();
        // Some rooms keep their chat beyond the age limit, unless the user has set that limit with `--keep`.
        let keeps_chat = self.metadata.tally(room).keeps_conversation && !self.metadata.is_age_given;
        let tally = self.metadata.tally_mut(room);
        // Forget the evictions once all evicted messages would have expired anyway.
        if !keeps_chat && tally.evicted_arrival < horizon {
            tally.evicted_ms = None;
            tally.unnumbered_floors = None;
        }
        let mut expired = Vec::new();
        let mut skipped_count = 0;
        let max_rows = self.space.step_rows();
        // `seq` is the primary key of a message's row. A lane is a range of `seq` whose messages expire by
        // the same rules, and so in the order of `seq`.
        for lane in LANES.filter(|lane| !keeps_chat || lane & NOT_CHAT != 0) {
            let text = "SELECT share, said, ifnull(turn, -1), lines, seq, arrived FROM messages WHERE seq >= ? AND seq < ? ORDER BY seq";
            let start = lane_start(room, lane);
            let end = lane_start(room, lane + 1);
            let skipped_end = self.metadata.skipped.ends.get_or_insert(start, start);
            let from = *skipped_end;
            let earlier_count = expired.len();
            self.sql.each(text, &[&from, &end], &mut |row| {
                let [share, said, turn, messages, seq, arrived] = numbers_of(row)?;
                if arrived >= horizon || expired.len() >= max_rows || skipped_count >= MAX_SKIPPED_ROWS {
                    return Ok(false);
                }
                if undelivered.keeps(&stored_message([share, said, turn, messages])) {
                    skipped_count += 1;
                    if expired.len() == earlier_count {
                        *skipped_end = seq + 1;
                    }
                } else {
                    expired.push([seq]);
                }
                Ok(true)
            })?;
        }
        self.remove(room, &expired, Removal::NoLongerWanted)?;
        Ok(!expired.is_empty() || skipped_count >= MAX_SKIPPED_ROWS)
    }

    /// Removes some expired retained values of a room. Returns whether there were any.
    fn expire_retained(&mut self, room: RoomId, horizon: Steady) -> Result<bool> {
        let text = "SELECT subject, ifnull(size, 0) FROM retained WHERE room = ? AND arrived < ?";
        let expired = self.sql.numbers(text, &[&room, &horizon], self.space.step_rows())?;
        let mut bytes_left = self.space.step_bytes();
        for &[subject, size] in &expired {
            self.release(room, subject)?;
            if !self.count_against_step(&mut bytes_left, size) {
                break;
            }
        }
        Ok(!expired.is_empty())
    }

    /// Whether a room has nothing left that has to be kept.
    fn is_empty(&self, room: RoomId) -> Result<bool> {
        let tally = self.metadata.tally(room);
        Ok(tally.total.count == 0 && !tally.keeps_conversation && !self.has_values_or_runs(room)?)
    }

    fn has_values_or_runs(&self, room: RoomId) -> Result<bool> {
        Ok(self.sql.number("SELECT 1 FROM retained WHERE room = ?", &[&room])?.is_some()
            || self.sql.number("SELECT 1 FROM runs WHERE room = ?", &[&room])?.is_some())
    }

    /// Continues the removal of a forgotten room, or of a denied author's envelopes. Returns `false` if there
    /// is neither.
    pub(super) fn remove_unwanted(&mut self) -> Result<bool> {
        let room_with_denials =
            self.metadata.all_rooms().find(|(_, tally)| !tally.denials.is_empty()).map(|(room, _)| room);
        // A forgotten room has an empty name.
        if let Some(room) = self.metadata.find("") {
            self.purge(room)?;
        } else if let Some(room) = room_with_denials {
            self.remove_denied_data(room)?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Removes some rows of a room. After the last ones, it also removes the room's tally.
    pub(super) fn purge(&mut self, room: RoomId) -> Result<()> {
        let start = lane_start(room, 0);
        let end = lane_start(room, LANES.end);
        let max_rows = self.space.step_rows();
        let text = "SELECT seq FROM messages WHERE seq >= ? AND seq < ?";
        self.remove(room, &self.sql.numbers(text, &[&start, &end], max_rows)?, Removal::NoLongerWanted)?;
        if self.sql.number(text, &[&start, &end])?.is_some() {
            return Ok(());
        }
        // With this horizon, every retained value counts as expired.
        self.expire_retained(room, Steady::MAX)?;
        for run in
            self.sql.numbers("SELECT room, author, run FROM runs WHERE room = ?", &[&room], max_rows)?
        {
            self.remove_run_if_empty(run)?;
        }
        if !self.has_values_or_runs(room)? {
            self.metadata.remove(room);
            self.cutoffs.clear();
            self.space.wants_checkpoint = true;
        }
        Ok(())
    }

    /// Removes some envelopes of the share that was denied last.
    pub(super) fn remove_denied_data(&mut self, room: RoomId) -> Result<()> {
        let Some(Denial { share, removed_before }) = self.metadata.tally_mut(room).denials.pop() else {
            return Ok(());
        };
        let text = "SELECT seq, time, size, run FROM messages INDEXED BY by_share \
                    WHERE room = ? AND share = ? AND time >= ? AND size IS NOT NULL ORDER BY time";
        let max_rows = self.space.step_rows();
        let mut bytes_left = self.space.step_bytes();
        for ([seq, time, size, run], nth) in
            self.sql.numbers(text, &[&room, &share, &removed_before], max_rows)?.into_iter().zip(1..)
        {
            self.sql.change("UPDATE messages SET data = NULL, size = NULL WHERE seq = ?", &[&seq])?;
            self.metadata.add_to_share(
                &self.sql,
                room,
                Share { id: share, count: 0, cost: cost_of(0) - cost_of(size) },
            )?;
            self.update_emptied([room, author_of_share(share), run])?;
            if !self.count_against_step(&mut bytes_left, size) || nth == max_rows {
                // The next step continues from this message.
                self.metadata.tally_mut(room).denials.push(Denial { share, removed_before: time });
                return Ok(());
            }
        }
        self.space.wants_checkpoint = true;
        Ok(())
    }

    /// Removes the messages with these `seq` until a step is full, but at least one. Returns how many it has
    /// removed.
    pub(super) fn remove(&mut self, room: RoomId, messages: &[[i64; 1]], removal: Removal) -> Result<usize> {
        let mut bytes_left = self.space.step_bytes();
        let mut runs = Vec::new();
        let mut removed = Vec::new();
        for [seq] in messages {
            let text = "SELECT share, run, ifnull(size, 0), shown, arrived, number + lines, ifnull(turn, -1) \
                        FROM messages WHERE seq = ?";
            let [id, run, size, shown, arrived, end_number, offset] =
                self.sql.first(text, &[seq], numbers_of)?.ok_or(Failure::Damaged)?;
            removed.push(Removed { share: id, run, end_number, offset, size });
            self.sql.change("DELETE FROM messages WHERE seq = ?", &[seq])?;
            self.metadata.add_to_share(&self.sql, room, Share { id, count: -1, cost: -cost_of(size) })?;
            let author = author_of_share(id);
            runs.push([room, author, run]);
            if let Removal::Eviction { shown_ms_limit } = removal {
                let shown = shown.min(shown_ms_limit);
                let tally = self.metadata.tally_mut(room);
                // An author's floor is the time of its latest evicted message that has no run (`run == 0`).
                let floors = tally.unnumbered_floors.get_or_insert(tally.shared_floor());
                if run == 0 {
                    floors.raise((author as u64, 0), shown);
                }
                tally.evicted_ms = tally.evicted_ms.max(Some(shown as u64));
                tally.evicted_arrival = tally.evicted_arrival.max(arrived);
            }
            if !self.count_against_step(&mut bytes_left, size) {
                break;
            }
        }
        if !messages.is_empty() {
            self.metadata.tally_mut(room).oldest_ms = self.view().oldest_ms(room)?;
        }
        self.note_removal(room, &removed, removal)?;
        let removed_count = runs.len();
        for in_block in
            messages[..removed_count].chunk_by(|[one], [other]| block_of(*one) == block_of(*other))
        {
            let [seq] = in_block[0];
            self.prune_block(room, block_of(seq))?;
        }
        runs.dedup();
        for run in runs {
            self.update_emptied(run)?;
        }
        Ok(removed_count)
    }

    /// Subtracts the size of removed data from the `bytes_left` of a step. Returns whether the step
    /// may continue.
    fn count_against_step(&mut self, bytes_left: &mut u64, size: i64) -> bool {
        self.space.count_changed_row(size as u64);
        *bytes_left = bytes_left.saturating_sub(size as u64);
        *bytes_left > 0
    }
}

/// Converts the columns `share`, `said`, `turn` and `lines` of a message. A `turn` of -1 stands for null.
pub(super) fn stored_message([share, said, turn, messages]: [i64; 4]) -> StoredMessage {
    let offsets = u64::try_from(turn).map_or(0..0, |first| first..first.saturating_add_signed(messages));
    let has_subject = share & 0b11 != Class::Chat as i64;
    StoredMessage { author: author_of_share(share) as u64, has_subject, written_at: said, offsets }
}
