//! Merges several *stretches* of an SQLite index into one sorted sequence of messages, so that no statement
//! has to sort. A stretch is a range that is sorted already, such as a room's messages of one kind. A walk
//! holds one key of each stretch in memory, and seeks once for each step.
//!
//! For example, stretches with the timestamps 1, 4 and 2, 3 are visited as 1, 2, 3, 4: a heap has the next
//! message of each stretch, and a visited message is replaced by its successor in its stretch.
//!
//! A kind is a value of the column `kind`, whose flags `rows.rs` describes.

use std::{cmp::Reverse, collections::BinaryHeap};

use rusqlite::Row;
use warren_model::MessageId;

use super::{
    View,
    failure::{Failure, Result},
    rows::{RoomId, ShareId},
    sql::{numbers_of, value_of},
};

/// The position of a message in an index. The fields are columns, and those that a walk does not need are 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct IndexKey {
    /// The time that readers are shown, in milliseconds since 1970.
    pub(super) shown: i64,
    /// The timestamp, as `rows::time_column` converts it.
    pub(super) time: i64,
    pub(super) id: MessageId,
    /// The primary key of the row.
    pub(super) seq: i64,
    /// Bytes of the message's data.
    pub(super) size: i64,
    /// The number that the author has given to the message.
    pub(super) number: i64,
    /// The stretch that the message is from: a kind, a share, or an index into the caller's list.
    pub(super) stretch: i64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Forward,
    Back,
}

/// The next message of a stretch. It is ordered so that the greatest one is the one to visit first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum NextOfStretch {
    Forward(Reverse<IndexKey>),
    Back(IndexKey),
}

/// Finds the message that follows a key in its stretch.
pub(super) type Step<'a> = &'a dyn Fn(&IndexKey) -> Result<Option<IndexKey>>;

/// Handles a message, and returns whether the walk should continue.
pub(super) type Visit<'a> = &'a mut dyn FnMut(&IndexKey) -> Result<bool>;

/// Visits the messages after the `starts`, in order. Each stretch has one start.
pub(super) fn walk(
    starts: Vec<IndexKey>,
    direction: Direction,
    step: Step<'_>,
    visit: Visit<'_>,
) -> Result<()> {
    let heap_item = |key| match direction {
        Direction::Forward => NextOfStretch::Forward(Reverse(key)),
        Direction::Back => NextOfStretch::Back(key),
    };
    let mut heap = BinaryHeap::new();
    for start in starts {
        if let Some(first) = step(&start)? {
            heap.push(heap_item(first));
        }
    }
    while let Some(NextOfStretch::Forward(Reverse(current)) | NextOfStretch::Back(current)) = heap.pop()
        && visit(&current)?
    {
        let Some(next) = step(&current)? else { continue };
        // In a damaged index a walk could go round for ever.
        let order = |key: &IndexKey| (key.number, key.shown, key.time, key.id);
        let is_stuck = match direction {
            Direction::Forward => order(&next) <= order(&current),
            Direction::Back => order(&next) >= order(&current),
        };
        if is_stuck {
            return Err(Failure::Damaged);
        }
        heap.push(heap_item(next));
    }
    Ok(())
}

impl IndexKey {
    /// Returns a position before all messages with this `time`. No message has an ID of zeros, since IDs are
    /// hashes.
    pub(super) fn before(time: i64, stretch: i64) -> Self {
        IndexKey { time, stretch, ..IndexKey::default() }
    }

    /// Returns a position after all messages with this `time`.
    pub(super) fn after(time: i64, stretch: i64) -> Self {
        IndexKey { id: [u8::MAX; 32], ..IndexKey::before(time, stretch) }
    }

    /// Reads another position in the same stretch from the columns `shown, time, seq, size, number, id`.
    pub(super) fn read(&self, row: &Row<'_>) -> Result<IndexKey> {
        let [shown, time, seq, size, number] = numbers_of(row)?;
        Ok(IndexKey { shown, time, id: value_of(row, 5)?, seq, size, number, stretch: self.stretch })
    }
}

impl View<'_, '_> {
    /// Visits the messages whose kind has all bits of `mask`, by time and ID, beginning at the time `from`.
    pub(super) fn walk_kinds(
        &self,
        room: RoomId,
        mask: i64,
        from: i64,
        direction: Direction,
        visit: Visit<'_>,
    ) -> Result<()> {
        let start = if direction == Direction::Forward { IndexKey::before } else { IndexKey::after };
        // The room's tally knows which kinds occur in it. Each matching kind is one stretch.
        let kinds = self.metadata.tally(room).kinds().filter(|kind| kind & mask == mask);
        let starts = kinds.map(|kind| start(from, kind)).collect();
        walk(starts, direction, &|key| self.next_of_kind(room, key, direction), visit)
    }

    /// Returns the next message of the kind `key.stretch`.
    pub(super) fn next_of_kind(
        &self,
        room: RoomId,
        key: &IndexKey,
        direction: Direction,
    ) -> Result<Option<IndexKey>> {
        let text = match direction {
            Direction::Forward => {
                "SELECT 0, time, seq, ifnull(size, 0), 0, id FROM messages INDEXED BY by_time \
                 WHERE room = ? AND kind = ? AND (time, id) > (?, ?) ORDER BY time, id"
            }
            Direction::Back => {
                "SELECT 0, time, seq, ifnull(size, 0), 0, id FROM messages INDEXED BY by_time \
                 WHERE room = ? AND kind = ? AND (time, id) < (?, ?) ORDER BY time DESC, id DESC"
            }
        };
        self.sql.first(text, &[&room, &key.stretch, &key.time, &key.id], |row| key.read(row))
    }

    /// Returns the next message of the share `key.stretch`. An honest author gives no two messages the same
    /// timestamp. If an author does, this finds only one message for each timestamp.
    pub(super) fn next_of_share(
        &self,
        room: RoomId,
        key: &IndexKey,
        direction: Direction,
    ) -> Result<Option<IndexKey>> {
        let text = match direction {
            Direction::Forward => {
                "SELECT 0, time, seq, ifnull(size, 0), 0, id FROM messages INDEXED BY by_share \
                 WHERE room = ? AND share = ? AND time > ? ORDER BY time"
            }
            Direction::Back => {
                "SELECT 0, time, seq, ifnull(size, 0), 0, id FROM messages INDEXED BY by_share \
                 WHERE room = ? AND share = ? AND time < ? ORDER BY time DESC"
            }
        };
        let share: ShareId = key.stretch;
        self.sql.first(text, &[&room, &share, &key.time], |row| key.read(row))
    }
}
