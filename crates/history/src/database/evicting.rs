//! Evicts messages when the database has reached its size limit. The largest room drops the oldest messages
//! of its largest share, so that a flooder evicts nobody else's messages. A message that waits for its
//! receiver goes only at `--keep-disk`, and only if no other can. If the disk is what runs short, the node
//! refuses new messages instead: see [`Database::queue_space`].
//!
//! `seq` is the primary key of a message's row.

use std::cmp::Reverse;

use warren_model::{dating::Steady, envelope::Class};

use super::{
    Database, View, Writer,
    books::Share,
    expiring::stored_message,
    failure::{Failure, Result},
    repairing::Removal,
    rows::{ANY_KIND, RoomId, ShareId, cost_of},
    sql::{numbers_of, value_of},
    walk::Direction,
};
use crate::{
    ledger::{Ledger, undelivered::StoredMessage},
    limits::EVICTION_DIVISOR,
};

/// Maximum number of messages that are evicted before the largest room and share are chosen again.
const MAX_EVICTED_ROWS: usize = 32;

/// Number of a room's largest shares in which delivered messages are sought: this node's three, and the
/// others that may be larger.
const SEARCHED_SHARES: usize = 6;

/// Maximum number of waiting commands that the search in a share passes, since each eviction repeats it.
const MAX_PASSED_COMMANDS: usize = 512;

/// Bytes of delivered messages from which on [`Database::queue_space`] stops counting. They make space for
/// several of the largest messages.
const AMPLE_DELIVERED_BYTES: u64 = 128 * 1024;

/// The loss that the eviction of a message causes.
#[derive(PartialEq, Eq)]
enum Loss {
    /// The message waits for nobody.
    Delivered,
    /// This node passed the message to a neighbour before its queue began, and lacks only the confirmation.
    Unconfirmed,
    Queued {
        messages: u64,
    },
    /// A leaf may lack the message.
    Command,
}

impl Database {
    /// Returns how many more bytes the disk has for messages that wait for a receiver, or `None` if no stored
    /// message waits. It is `u64::MAX` if the disk is not their limit. `has_failed` is whether the latest write
    /// has failed.
    pub(crate) fn queue_space(&mut self, has_failed: bool) -> Option<u64> {
        if !self.metadata.has_waiting() || !self.file.is_sound || self.is_detached {
            return None;
        }
        if has_failed && self.space.is_disk_full(&self.file) {
            return Some(0);
        }
        // A failure is reported by the next write.
        let Some(spare) = self.space.spare_for_queue(&self.file, self.metadata.size_limit()).ok()? else {
            return Some(u64::MAX);
        };
        let delivered = self.read(|view, _| view.delivered_bytes()).ok()?;
        // An evicted row frees only a part of a page, so it counts half.
        Some(if delivered < AMPLE_DELIVERED_BYTES {
            (delivered / 2).saturating_add_signed(spare)
        } else {
            u64::MAX
        })
    }
}

impl Writer<'_> {
    /// Evicts messages until a row with `data_bytes` bytes fits.
    pub(super) fn make_space(&mut self, data_bytes: usize) -> Result<()> {
        while !self.space.reserve(&self.sql, data_bytes + self.space.waiting_index_bytes)? {
            // `has_queue`: a room has messages of this node that no other member has. Evicting could lose
            // those, so the database first takes more of the disk if it can.
            if self.metadata.all_rooms().any(|(_, tally)| tally.has_queue)
                && self.space.raise_ceiling_for_queue()
            {
                continue;
            }
            // If the file may not even grow to its minimum size, nothing is evicted: each new message would
            // evict one that was just acknowledged.
            let is_below_minimum = self.space.ceiling < self.space.min_file_bytes;
            let max_rows = MAX_EVICTED_ROWS.min(self.space.step_rows());
            let has_evicted = if is_below_minimum { false } else { self.evict(max_rows)? };
            // No write fails for the sake of the index.
            if has_evicted || std::mem::take(&mut self.space.waiting_index_bytes) > 0 {
                continue;
            }
            if self.metadata.has_waiting() && self.space.raise_ceiling_for_accepted() {
                continue;
            }
            // Only retained values may be left, which are never evicted. They may take some more of the disk.
            if !self.space.raise_ceiling_for_retained() {
                return Err(if self.space.is_disk_short { Failure::DiskFull } else { Failure::BoundReached });
            }
        }
        Ok(())
    }

    /// Frees some space. It removes the data of rooms that were left and of denied authors, or surplus
    /// records of runs, if there are any. Otherwise it removes up to `max_rows` messages. Returns `false` if
    /// nothing can be removed.
    pub(super) fn evict(&mut self, max_rows: usize) -> Result<bool> {
        if self.remove_unwanted()? || self.prune_runs(Steady::MIN)? {
            return Ok(true);
        }
        let rooms = self.metadata.all_rooms().filter(|(_, tally)| tally.total.count > 0);
        let Some((room, _)) = rooms.max_by_key(|(_, tally)| tally.total.cost) else { return Ok(false) };
        let shares = self.metadata.largest_shares(&self.sql, room, 2)?;
        let Some(largest) = shares.first() else { return Ok(false) };
        let (mut victims, mut shown_ms_limit) = self.future_dated_messages(room, largest, max_rows)?;
        if victims.is_empty() {
            victims = self.oldest_victims(room, largest, shares.get(1), max_rows)?;
            // The times of these messages are credible.
            shown_ms_limit = i64::MAX;
        }
        let losses = self.losses(room, &victims)?;
        if losses.iter().any(|loss| *loss != Loss::Delivered) {
            if let Some((room, delivered)) = self.view().delivered_victims(max_rows)? {
                self.space.has_evicted = true;
                self.remove(room, &delivered, Removal::Eviction { shown_ms_limit: i64::MAX })?;
                return Ok(true);
            }
            if self.space.keeps_waiting() && self.metadata.has_waiting() {
                return Ok(false);
            }
        }
        self.space.has_evicted |= !victims.is_empty();
        let removed_count = self.remove(room, &victims, Removal::Eviction { shown_ms_limit })?;
        for loss in &losses[..removed_count] {
            let tally = self.metadata.tally_mut(room);
            if let Loss::Queued { messages } = loss {
                tally.dropped_queued_messages += messages;
            }
            if matches!(loss, Loss::Queued { .. } | Loss::Command) {
                self.space.dropped_queue = Some(tally.name.clone());
            }
        }
        Ok(!victims.is_empty())
    }

    /// Returns what the eviction of each of the messages with these `seq` would lose.
    fn losses(&self, room: RoomId, messages: &[[i64; 1]]) -> Result<Vec<Loss>> {
        let tally = self.metadata.tally(room);
        let undelivered = tally.undelivered();
        let queued_since = Ledger::queued_since_of(&tally.ledger_state).unwrap_or(Steady::MIN);
        let loss_of = |stored: StoredMessage, messages: i64| {
            if !undelivered.is_waiting(&stored, tally.has_queue) {
                Loss::Delivered
            } else if undelivered.is_command(&stored) {
                Loss::Command
            } else if stored.written_at < queued_since {
                Loss::Unconfirmed
            } else {
                Loss::Queued { messages: messages.unsigned_abs() }
            }
        };
        let mut losses = Vec::new();
        for [seq] in messages {
            let text = "SELECT share, said, ifnull(turn, -1), lines FROM messages WHERE seq = ?";
            let columns @ [_, _, _, messages] =
                self.sql.first(text, &[seq], numbers_of)?.ok_or(Failure::Damaged)?;
            losses.push(loss_of(stored_message(columns), messages));
        }
        Ok(losses)
    }

    /// Finds messages that a wrong clock has dated in the future, for example by days, so that they would
    /// otherwise be evicted last. These are the share's numbered messages with the highest timestamps, if
    /// they arrived before the message with the lowest timestamp was written (the column `said`).
    ///
    /// Returns their `seq`, and the shown time of the message with the lowest timestamp, as a substitute for
    /// their wrong times.
    fn future_dated_messages(
        &self,
        room: RoomId,
        share: &Share,
        max_rows: usize,
    ) -> Result<(Vec<[i64; 1]>, i64)> {
        let text =
            "SELECT said, shown FROM messages INDEXED BY by_share WHERE room = ? AND share = ? ORDER BY time";
        let [first_written_at, first_shown_ms] =
            self.sql.numbers(text, &[&room, &share.id], 1)?.pop().unwrap_or_default();
        let mut messages = Vec::new();
        let text = "SELECT seq, run != 0 AND arrived < ? FROM messages INDEXED BY by_share WHERE room = ? AND share = ? ORDER BY time DESC";
        self.sql.each(text, &[&first_written_at, &room, &share.id], &mut |row| {
            let [seq, arrived_earlier] = numbers_of(row)?;
            let is_future_dated = arrived_earlier != 0;
            if is_future_dated {
                messages.push([seq]);
            }
            Ok(is_future_dated && messages.len() < max_rows)
        })?;
        Ok((messages, first_shown_ms))
    }

    /// Returns the `seq` of up to `max_rows` old messages to evict, given the room's two largest shares.
    fn oldest_victims(
        &self,
        room: RoomId,
        largest: &Share,
        second: Option<&Share>,
        max_rows: usize,
    ) -> Result<Vec<[i64; 1]>> {
        let tally = self.metadata.tally(room);
        let mut victims = Vec::new();
        // If even the largest share is below 1/32 of the room, there are many authors with a message or two,
        // and no flooder. Then the room's oldest messages are evicted, except those of shares below half of
        // the mean size.
        if largest.cost < tally.total.cost / EVICTION_DIVISOR as i64 {
            let mean_share_cost = tally.total.cost / tally.share_count.max(1) as i64;
            let mut visited_count = 0;
            self.view().walk_kinds(room, ANY_KIND, i64::MIN, Direction::Forward, &mut |key| {
                let share = self.sql.number("SELECT share FROM messages WHERE seq = ?", &[&key.seq])?;
                if self.metadata.share(&self.sql, room, share.unwrap_or_default())?.cost
                    >= mean_share_cost / 2
                {
                    victims.push([key.seq]);
                }
                visited_count += 1;
                Ok(visited_count < max_rows)
            })?;
        }
        if victims.is_empty() {
            // Shrink the largest share to the size of the second, but at least by 1/32. So equal shares
            // take turns, a small part at a time.
            let mut excess = (largest.cost - second.map_or(0, |second| second.cost))
                .max(largest.cost / EVICTION_DIVISOR as i64);
            let text = "SELECT seq, ifnull(size, 0) FROM messages INDEXED BY by_share WHERE room = ? AND share = ? ORDER BY time";
            self.sql.each(text, &[&room, &largest.id], &mut |row| {
                victims.push([value_of(row, 0)?]);
                excess -= cost_of(value_of(row, 1)?);
                Ok(excess > 0 && victims.len() < max_rows)
            })?;
        }
        Ok(victims)
    }
}

impl View<'_, '_> {
    /// Finds up to `max_rows` old messages that wait for no receiver, in the largest room and share that has
    /// any.
    fn delivered_victims(&self, max_rows: usize) -> Result<Option<(RoomId, Vec<[i64; 1]>)>> {
        for (room, share) in self.yielding_shares()? {
            let mut victims = Vec::new();
            self.each_delivered(room, share, &mut |seq, _| {
                victims.push([seq]);
                victims.len() < max_rows
            })?;
            if !victims.is_empty() {
                return Ok(Some((room, victims)));
            }
        }
        Ok(None)
    }

    /// Returns the bytes of the messages that would yield to a queue, up to about [`AMPLE_DELIVERED_BYTES`].
    fn delivered_bytes(&self) -> Result<u64> {
        let mut bytes = 0;
        for (room, share) in self.yielding_shares()? {
            self.each_delivered(room, share, &mut |_, size| {
                bytes += cost_of(size).unsigned_abs();
                bytes < AMPLE_DELIVERED_BYTES
            })?;
        }
        Ok(bytes)
    }

    /// Returns the shares whose delivered messages yield to a queue, the largest first. Chat that is kept for
    /// ever does not yield.
    fn yielding_shares(&self) -> Result<Vec<(RoomId, ShareId)>> {
        let mut rooms = Vec::from_iter(self.metadata.all_rooms());
        rooms.sort_unstable_by_key(|(_, tally)| Reverse(tally.total.cost));
        let mut shares = Vec::new();
        for (room, tally) in rooms {
            let keeps_chat = tally.keeps_conversation && !self.metadata.is_age_given;
            for share in self.metadata.largest_shares(self.sql, room, SEARCHED_SHARES)? {
                if !keeps_chat || share.id & 0b11 != Class::Chat as ShareId {
                    shares.push((room, share.id));
                }
            }
        }
        Ok(shares)
    }

    /// Passes the `seq` and the size of a share's messages that wait for no receiver to `visit`, the oldest
    /// first, until `visit` returns `false`.
    fn each_delivered(
        &self,
        room: RoomId,
        share: ShareId,
        visit: &mut dyn FnMut(i64, i64) -> bool,
    ) -> Result<()> {
        let tally = self.metadata.tally(room);
        let undelivered = tally.undelivered();
        let mut passed_count = 0;
        let text = "SELECT share, said, ifnull(turn, -1), lines, seq, ifnull(size, 0) FROM messages INDEXED BY by_share \
                    WHERE room = ? AND share = ? ORDER BY time";
        self.sql.each(text, &[&room, &share], &mut |row| {
            let message = stored_message(numbers_of(row)?);
            if !undelivered.is_waiting(&message, tally.has_queue) {
                return Ok(visit(value_of(row, 4)?, value_of(row, 5)?));
            }
            // A queue reaches to the end of its share, whereas commands lie among other messages.
            passed_count += 1;
            Ok(undelivered.is_command(&message) && passed_count < MAX_PASSED_COMMANDS)
        })?;
        Ok(())
    }
}
