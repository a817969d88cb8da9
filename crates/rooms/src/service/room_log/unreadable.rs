//! The part of `RoomLog` that keeps each room's record of [`Unreadable`] messages.

use std::time::{Duration, Instant};

use warren_base::faults::{Kind, faults};
use warren_history::Unreadable;
use warren_model::{
    Room,
    dating::{Steady, millis},
    features,
};

use super::RoomLog;

/// Minimum time for which an unreadable message is remembered. A neighbour repeats a retained one only in an
/// exchange, and those of an idle room are hours apart.
const MIN_AGE: Duration = Duration::from_hours(24);

impl RoomLog {
    pub fn unreadable(&self, room: &Room) -> Option<&Unreadable> {
        Some(&self.logged(room)?.order.ledger.unreadable)
    }

    /// For changes that can wait for the next commit.
    pub(crate) fn unreadable_mut(&mut self, room: &Room) -> Option<&mut Unreadable> {
        Some(&mut self.rooms.get_mut(room)?.order.ledger.unreadable)
    }

    /// Calls `change` with a room's record, and commits the record if that returns `true`. Returns the same.
    pub(crate) fn change_unreadable(
        &mut self,
        room: &Room,
        now: Instant,
        change: &dyn Fn(&mut Unreadable) -> bool,
    ) -> bool {
        let has_changed = self.unreadable_mut(room).is_some_and(change);
        if has_changed {
            self.mark_ledger_changed(room, now);
            self.review_unreadable(room);
        }
        has_changed
    }

    /// Keeps a fault active while retained messages of a joined room may be unreadable, since MQTT clients cannot
    /// get a gap.
    pub(super) fn review_unreadable(&self, room: &Room) {
        if !features::PRIVATE.is_built {
            return;
        }
        let faults = faults!(self.faults, Kind::Unavailable);
        let subject = format!("messages of {room}");
        if self.unreadable(room).is_some_and(Unreadable::may_have_retained) {
            let message = format!(
                "retained messages of '{room}' may be missing, because this node or its hub cannot read them; bring an owner online, or publish them again"
            );
            faults.begin(&subject, message);
        } else {
            faults.end(&subject);
        }
    }

    /// Forgets the unreadable messages that are beyond the age limit. Any of them may be chat.
    pub(super) fn expire_unreadable(&mut self, now: Steady) {
        for room in Vec::from_iter(self.rooms.keys().cloned()) {
            let is_chat = true;
            let cutoff = now - millis(self.max_age(&room, is_chat).max(MIN_AGE));
            if let Some(unreadable) = self.unreadable_mut(&room) {
                unreadable.expire(cutoff);
            }
            self.review_unreadable(&room);
        }
    }
}
