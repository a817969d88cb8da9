//! The methods of `RoomLog` for a disk that has failed or was missing, and comes back. Its database may
//! differ from the one that the node has had, as after a start without the disk. The node then loads that
//! database as a start would, and appends the log in memory to the stored log.
//!
//! An *offset* is the position of a message in a room's log, so appending one log to another changes offsets.
//! A room's *ledger* records which messages have arrived.

use std::mem;

use async_channel::Receiver;

use super::{RoomLog, store::PendingRestore};
use crate::{
    base::model::Room,
    engine::rooms::{
        history::{
            ledger::Ledger,
            record::{Opened, Write},
        },
        service::{clocks::Clocks, membership::Membership},
    },
};

impl RoomLog {
    /// Whether the history has a disk, and cannot write there.
    pub(crate) fn has_failed(&self) -> bool {
        self.store().is_some_and(|store| store.archive.has_failed())
    }

    /// If the disk has been missing or unresponsive since the start, returns a channel that closes when the
    /// node has its database.
    pub(crate) fn missing_disk(&self) -> Option<Receiver<()>> {
        let (_, receiver) = self.store()?.missing_disk_signal.as_ref()?;
        Some(receiver.clone())
    }

    /// Makes a last attempt to reach a disk that has failed.
    pub(crate) async fn await_disk(&mut self, clocks: &Clocks) {
        if let Some(store) = self.store_mut() {
            store.archive.finish(clocks.now()).await;
            let skips_pause = true;
            store.archive.retry(skips_pause, clocks.now());
            store.archive.finish(clocks.now()).await;
        }
    }

    /// If the disk has just come back, returns the joined rooms whose offsets have changed.
    pub(crate) fn take_recovered_database(
        &mut self,
        membership: &Membership,
        clocks: &Clocks,
    ) -> Option<Vec<Room>> {
        let unknown_database = self.store_mut()?.archive.take_recovered_database()?;
        // Connected members have not got the stored messages that they asked for meanwhile, so those are
        // offered again.
        for state in self.rooms.values_mut() {
            state.order.ledger.renew_runs();
        }
        match unknown_database {
            Some(opened) => self.merge(opened, membership, clocks),
            None => Some(Vec::new()),
        }
    }

    /// Loads a database that this node has not had. Returns the joined rooms whose logs were appended to
    /// stored ones.
    fn merge(&mut self, opened: Opened, membership: &Membership, clocks: &Clocks) -> Option<Vec<Room>> {
        self.history.set_age(opened.age);
        let store = self.store_mut()?;
        store.max_bytes = Some(opened.bytes);
        store.missing_disk_signal = None;
        let mut merged = Vec::new();
        for stored in opened.rooms {
            let store = self.store.get_mut()?.as_mut()?;
            let room = stored.room.clone();
            let length = stored.length;
            // The members of a private room must not be sent the history of a public room of the same name.
            if membership.knows_private_room(&room) && Ledger::was_public(&stored.state) {
                store.archive.write(&room, Write::Forget, clocks.now());
                continue;
            }
            let joined = self.rooms.get(&room).map(|state| &state.order.ledger);
            store.load(stored, joined, membership.privacy(), &mut self.history);
            // `load` has set the stored ledger aside in `parked_ledgers`. A joined room takes it, and appends
            // its own.
            if let Some(state) = self.rooms.get_mut(&room)
                && let Some(ledger) = store.parked_ledgers.remove(&room)
            {
                let ledger_in_memory = mem::replace(&mut state.order.ledger, ledger);
                state.order.ledger.append(&ledger_in_memory);
                // The readers have yet to get the stored messages.
                store.rooms_to_restore.push(PendingRestore {
                    room: room.clone(),
                    stored_length: length,
                    is_database_late: true,
                });
                // `joined` is set if this node has stayed in the room, and not only visited it.
                if ledger_in_memory.joined.is_some() {
                    self.listen_since_first_stay(&room, membership.is_private(&room), clocks);
                }
                merged.push(room);
            }
        }
        Some(merged)
    }
}
