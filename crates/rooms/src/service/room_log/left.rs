//! The methods of `RoomLog` for the rooms that this node has left. Their history stays until it expires, or
//! until the user deletes it, since this node may have the only copy.
//!
//! A room's ledger is *parked* while this node is not in the room: by the `Store` if the history is on disk,
//! and otherwise here.

use std::{mem, time::Instant};

use warren_history::{Entry, Ledger};
use warren_model::{Room, Timestamp, batch::Origin, features, limits::ROOMS};

use super::RoomLog;
use crate::service::{
    clocks::Clocks,
    privacy::{Privacy, decode_envelope},
};

/// The log's records of the rooms that this node is no longer in.
#[derive(Default)]
pub(super) struct LeftRooms {
    /// The parked ledgers of a node without a disk, the oldest first. There are at most [`ROOMS`], so they take
    /// no more memory than the ledgers of the joined rooms can.
    ledgers: Vec<(Room, Ledger)>,
    /// The rooms whose history was deleted, until the store of large payloads has deleted theirs too.
    forgotten: Vec<Room>,
}

impl RoomLog {
    /// Removes the state of a room that this node has left. The history is kept, unless the node has only
    /// visited the room.
    pub fn on_left(&mut self, room: &Room, now: Instant) {
        debug_assert!(self.is_drained(), "readers get a room's last batches before it is left");
        let Some(left) = self.rooms.remove(room) else { return };
        self.review_unreadable(room);
        let mut ledger = left.order.ledger;
        if !left.has_stayed {
            self.forget(room, now);
        } else if let Some(store) = self.store_mut() {
            store.park(room, ledger);
        } else if self.may_have_messages(room) {
            ledger.is_ending = false;
            self.left.ledgers.push((room.clone(), ledger));
            self.limit_parked_ledgers(now);
        }
    }

    /// Forgets the room that was left first if too many ledgers are parked in memory. Rooms with undelivered
    /// messages come last.
    fn limit_parked_ledgers(&mut self, now: Instant) {
        if self.left.ledgers.len() > ROOMS
            && let Some((room, _)) = self.left.ledgers.iter().min_by_key(|(_, ledger)| ledger.queued > 0)
        {
            self.forget(&room.clone(), now);
        }
    }

    /// Deletes a room's history from memory and disk.
    pub fn forget(&mut self, room: &Room, now: Instant) {
        self.history.forget(room);
        self.left.ledgers.retain(|(other, _)| other != room);
        if features::HAS_LARGE {
            self.left.forgotten.push(room.clone());
        }
        if let Some(store) = self.store_mut() {
            store.forget(room, now);
        }
    }

    /// Takes the rooms whose history was deleted since the last call.
    pub fn take_forgotten(&mut self) -> Vec<Room> {
        mem::take(&mut self.left.forgotten)
    }

    /// Takes the parked ledger of a room that is being joined.
    pub(super) fn take_parked_ledger(
        &mut self,
        room: &Room,
        is_private: bool,
        privacy: &Privacy,
        now: Instant,
    ) -> Option<Ledger> {
        if let Some(store) = self.store_mut() {
            return store.on_joined(room, is_private, privacy, now);
        }
        let at = self.left.ledgers.iter().position(|(other, _)| other == room)?;
        let (_, ledger) = self.left.ledgers.remove(at);
        Some(ledger)
    }

    /// Without a disk, gives the ordering stage of a room that was just joined the messages that it still held
    /// when this node left. [`Self::restore_next`] does that for a history on disk.
    pub(crate) fn restore_from_memory(&mut self, room: &Room, privacy: &Privacy, clocks: &Clocks) {
        if self.has_disk() {
            return;
        }
        let entries = self.history.entries(room, Timestamp::default());
        let held: Vec<Entry> = entries.filter(|entry| entry.offset.is_none()).cloned().collect();
        self.push_stored(room, &held, privacy, clocks);
    }

    /// Gives stored messages that have no offset yet to the ordering stage.
    pub(super) fn push_stored(&mut self, room: &Room, entries: &[Entry], privacy: &Privacy, clocks: &Clocks) {
        for entry in entries {
            if let Some(envelope) = decode_envelope(&privacy.private_rooms, room, entry) {
                let endings = envelope.header.endings.clone();
                let batch = entry.batch(envelope, Origin::Earlier);
                // The first message of a run may have waited for the end of the previous run.
                self.push_goodbyes(room, &batch, &endings, clocks);
                let is_new = true;
                self.push(room, batch, is_new, clocks);
            }
        }
    }

    /// Returns the parked ledgers, each with its room.
    pub(super) fn parked_ledgers(&self) -> impl Iterator<Item = (&Room, &Ledger)> {
        let on_disk = self.store().into_iter().flat_map(|store| store.parked_ledgers.iter());
        on_disk.chain(self.left.ledgers.iter().map(|(room, ledger)| (room, ledger)))
    }

    pub(super) fn parked_ledger(&self, room: &Room) -> Option<&Ledger> {
        self.parked_ledgers().find(|(other, _)| *other == room).map(|(_, ledger)| ledger)
    }

    /// Whether this node has the history of a room that it is not in.
    pub fn has_left(&self, room: &Room) -> bool {
        self.parked_ledger(room).is_some()
    }

    /// Whether this node has the history of a public room of this name, which it is not in.
    pub(crate) fn has_left_public(&self, room: &Room) -> bool {
        match self.store() {
            Some(store) => store.has_public(room),
            None => self.parked_ledger(room).is_some_and(|ledger| ledger.is_public),
        }
    }

    /// Whether the history has messages or retained values of a room, or may have some on a disk that is away.
    pub(crate) fn may_have_messages(&self, room: &Room) -> bool {
        self.is_disk_away()
            || self.extent(room).messages > 0
            || self.history.entries(room, Timestamp::default()).len() > 0
            || self.history.retained(room).next().is_some()
    }
}
