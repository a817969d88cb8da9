//! The part of `RoomLog` that keeps each room's record of [`Unreadable`] messages.

use std::time::{Duration, Instant};

use super::RoomLog;
use crate::{
    base::model::{
        Room,
        dating::{Steady, millis},
    },
    engine::rooms::history::ledger::unreadable::{Unreadable, UnreadableMessage},
};

/// Minimum time for which an unreadable message is remembered. A neighbour repeats a retained one only in an
/// exchange, and those of an idle room are hours apart.
const MIN_AGE: Duration = Duration::from_hours(24);

impl RoomLog {
    pub(crate) fn unreadable(&self, room: &Room) -> Option<&Unreadable> {
        Some(&self.logged(room)?.order.ledger.unreadable)
    }

    /// For changes that can wait for the next commit.
    pub(crate) fn unreadable_mut(&mut self, room: &Room) -> Option<&mut Unreadable> {
        Some(&mut self.rooms.get_mut(room)?.order.ledger.unreadable)
    }

    /// Records a dropped message that readers miss. Returns whether the record is new.
    pub(crate) fn add_unreadable(&mut self, room: &Room, message: UnreadableMessage, now: Instant) -> bool {
        let is_new = self.unreadable_mut(room).is_some_and(|unreadable| unreadable.add(message));
        if is_new {
            self.mark_ledger_changed(room, now);
        }
        is_new
    }

    /// Forgets the unreadable messages that are beyond the age limit. Any of them may be chat.
    pub(super) fn expire_unreadable(&mut self, now: Steady) {
        for room in Vec::from_iter(self.rooms.keys().cloned()) {
            let is_chat = true;
            let cutoff = now - millis(self.max_age(&room, is_chat).max(MIN_AGE));
            if let Some(unreadable) = self.unreadable_mut(&room) {
                unreadable.expire(cutoff);
            }
        }
    }
}
