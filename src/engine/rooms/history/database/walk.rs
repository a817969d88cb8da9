//! Walks several stretches of an index as one sorted sequence. It holds one key of each, and seeks once for each step.

use std::{cmp::Reverse, collections::BinaryHeap};

use rusqlite::Row;

use super::{
    View,
    failure::{Failure, Result},
    rows::{RoomId, ShareId},
    sql::numbers_of,
};
use crate::base::model::MessageId;

/// Where a message stands. The fields are columns, and those that a walk does not need are 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Mark {
    pub(super) shown: i64,
    pub(super) time: i64,
    pub(super) id: MessageId,
    pub(super) seq: i64,
    pub(super) size: i64,
    pub(super) number: i64,
    /// Which stretch it is from: a kind, a share, or a position in a list.
    pub(super) stretch: i64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Forward,
    Back,
}

/// The next message of a stretch. The greatest one is visited first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Head {
    Forward(Reverse<Mark>),
    Back(Mark),
}

/// Finds the message that follows a mark in its stretch.
pub(super) type Step<'a> = &'a dyn Fn(&Mark) -> Result<Option<Mark>>;

/// Takes a message, and returns whether it wants another one.
pub(super) type Visit<'a> = &'a mut dyn FnMut(&Mark) -> Result<bool>;

/// Visits what follows the `starts`, of which each stretch has one.
pub(super) fn walk(starts: Vec<Mark>, direction: Direction, step: Step<'_>, visit: Visit<'_>) -> Result<()> {
    let head_of = |mark| match direction {
        Direction::Forward => Head::Forward(Reverse(mark)),
        Direction::Back => Head::Back(mark),
    };
    let mut heads = BinaryHeap::new();
    for start in starts {
        if let Some(first) = step(&start)? {
            heads.push(head_of(first));
        }
    }
    while let Some(Head::Forward(Reverse(head)) | Head::Back(head)) = heads.pop()
        && visit(&head)?
    {
        let Some(next) = step(&head)? else { continue };
        // In a damaged index a walk could go round for ever.
        let key = |mark: &Mark| (mark.number, mark.shown, mark.time, mark.id);
        let is_stuck = match direction {
            Direction::Forward => key(&next) <= key(&head),
            Direction::Back => key(&next) >= key(&head),
        };
        if is_stuck {
            return Err(Failure::Damaged);
        }
        heads.push(head_of(next));
    }
    Ok(())
}

impl Mark {
    /// Before all messages of a time. No data has a hash of zeros.
    pub(super) fn before(time: i64, stretch: i64) -> Self {
        Mark { time, stretch, ..Mark::default() }
    }

    /// Behind all messages of a time.
    pub(super) fn behind(time: i64, stretch: i64) -> Self {
        Mark { id: [u8::MAX; 32], ..Mark::before(time, stretch) }
    }

    /// Another mark of the same stretch, from the columns `shown, time, seq, size, number, id`.
    pub(super) fn read(&self, row: &Row<'_>) -> Result<Mark> {
        let [shown, time, seq, size, number] = numbers_of(row)?;
        Ok(Mark { shown, time, id: row.get(5)?, seq, size, number, stretch: self.stretch })
    }
}

impl View<'_, '_> {
    /// Visits the messages of the kinds that have all bits of `mask`, by time and ID, from a time on.
    pub(super) fn walk_kinds(
        &self,
        room: RoomId,
        mask: i64,
        from: i64,
        direction: Direction,
        visit: Visit<'_>,
    ) -> Result<()> {
        let start = if direction == Direction::Forward { Mark::before } else { Mark::behind };
        let kinds = self.books.tally(room).kinds().filter(|kind| kind & mask == mask);
        let starts = kinds.map(|kind| start(from, kind)).collect();
        walk(starts, direction, &|mark| self.next_of_kind(room, mark, direction), visit)
    }

    pub(super) fn next_of_kind(
        &self,
        room: RoomId,
        mark: &Mark,
        direction: Direction,
    ) -> Result<Option<Mark>> {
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
        self.sql.first(text, &[&room, &mark.stretch, &mark.time, &mark.id], |row| mark.read(row))
    }

    /// An author gives no two messages the same stamp. Of one that does, this finds only one for each stamp.
    pub(super) fn next_of_share(
        &self,
        room: RoomId,
        mark: &Mark,
        direction: Direction,
    ) -> Result<Option<Mark>> {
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
        let share: ShareId = mark.stretch;
        self.sql.first(text, &[&room, &share, &mark.time], |row| mark.read(row))
    }
}
