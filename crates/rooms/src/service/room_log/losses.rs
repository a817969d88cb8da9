//! The part of `RoomLog` that knows what the disk has lost, and gives fetched messages back to it.

use std::{ops::Range, time::Instant};

use warren_history::{Entry, Extent, Write};
use warren_model::Room;

use super::RoomLog;
use crate::limits::ORDER_PATIENCE;

impl RoomLog {
    /// Whether the disk has lost messages of a room, and could store them now.
    pub(crate) fn wants_lost_messages(&self, room: &Room) -> bool {
        self.has_working_disk() && self.stored_extent(room).is_some_and(|extent| extent.lost_until.is_some())
    }

    /// Whether the disk has lost retained values of a room, which have not come back yet.
    pub(crate) fn has_lost_values(&self, room: &Room) -> bool {
        self.stored_extent(room).is_some_and(|extent| extent.has_lost_values)
    }

    /// Whether the disk is about to find out which messages of a room it has lost.
    pub(crate) fn is_searching_for_losses(&self, room: &Room) -> bool {
        self.store().is_some_and(|store| store.archive.is_searching(room))
    }

    /// Whether messages from `offset` on are lost, and have just been requested.
    pub(crate) fn is_repairing(&self, room: &Room, offset: u64) -> bool {
        self.store().is_some_and(|store| store.repair_deadline.is_some())
            && self.stored_extent(room).is_some_and(|extent| extent.lost_until > Some(offset))
    }

    /// Returns the offsets among which repairs may have moved the messages of different authors.
    pub(crate) fn reordered_offsets(&self, room: &Room) -> Range<u64> {
        self.stored_extent(room).map_or(0..0, |extent| extent.reordered.clone())
    }

    /// Returns a room that has to be compared with its neighbours from the start, because the disk has lost some of it.
    pub(crate) fn next_room_to_repair(&mut self, now: Instant) -> Option<Room> {
        let store = self.store.get_mut()?.as_mut()?;
        store.repair_deadline.take_if(|deadline| *deadline <= now);
        let room = store.archive.next_room_to_repair(&|room| self.rooms.contains_key(room))?;
        store.repair_deadline = Some(now + ORDER_PATIENCE);
        Some(room)
    }

    /// Gives the disk a message that it may have lost. Readers are not notified, since they may have had it.
    pub(crate) fn repair(&mut self, room: &Room, entry: Entry, now: Instant) {
        if let Some(state) = self.rooms.get_mut(room) {
            state.repair_count = state.repair_count.wrapping_add(1);
            // A neighbour may have asked this node for the message in vain.
            state.order.ledger.mark_changed(entry.run());
        }
        if let Some(store) = self.store_mut() {
            store.archive.write(room, Write::Repair(entry), now);
            store.repair_deadline = Some(now + ORDER_PATIENCE);
        }
    }

    fn stored_extent(&self, room: &Room) -> Option<&Extent> {
        self.store()?.archive.extent(room)
    }
}
