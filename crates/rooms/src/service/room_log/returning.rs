//! The methods of `RoomLog` for a disk that has failed or was missing, and comes back. Its database may
//! differ from the one that the node has had, as after a start without the disk. The node then loads that
//! database as a start would, and appends the log in memory to the stored log.
//!
//! Appending one log to another changes offsets.

use std::mem;

use async_channel::Receiver;
use warren_base::flat::FlatMap;
use warren_gossip::internal::spans::SequenceNumber;
use warren_history::{Entry, Ledger, Opened, Write};
use warren_model::{Room, Timestamp, cursor::Author};

use super::{RoomLog, store::PendingRestore};
use crate::service::{clocks::Clocks, membership::Membership};

impl RoomLog {
    /// Whether the history has a disk, and cannot write there.
    pub fn has_failed(&self) -> bool {
        self.store().is_some_and(|store| store.archive.has_failed())
    }

    /// If the disk has been missing or unresponsive since the start, returns a channel that closes when the
    /// node has its database.
    pub fn missing_disk(&self) -> Option<Receiver<()>> {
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
                let entries = self.history.entries(&room, Timestamp::default());
                note_late_commands(&mut state.order.ledger, &ledger_in_memory, entries);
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

/// Records in a hub's `stored` ledger which of the messages in memory have arrived after later messages of their
/// authors. Without its disk, the hub knew neither its leaves nor the stored messages, so it could not tell.
fn note_late_commands<'a>(stored: &mut Ledger, in_memory: &Ledger, entries: impl Iterator<Item = &'a Entry>) {
    if !stored.leaf_links.has_leaves() {
        return;
    }
    let is_before = |author: Author, one: SequenceNumber, other: SequenceNumber| {
        if one.shares_run(other) {
            return one.number < other.number;
        }
        let by_ledger = |ledger: &Ledger| ledger.run_order.precedes(author, one.run, other.run);
        // A run's ID is the timestamp at which it began.
        by_ledger(in_memory).or_else(|| by_ledger(stored)).unwrap_or(one.run < other.run)
    };
    // The number after the latest message of each author.
    let mut reached = FlatMap::<Author, SequenceNumber>::default();
    let mut advance = |author: Author, first: SequenceNumber, count: u32| {
        let next = reached.get_or_insert(author, first);
        let is_late = is_before(author, first, *next);
        if !is_late {
            *next = first.after(count);
        }
        is_late
    };
    for run in stored.runs().filter(|run| run.next_number > 0) {
        advance(run.id().0, run.place(), 0);
    }
    let mut entries: Vec<_> =
        entries.filter(|entry| entry.offset.is_some() && entry.place.run != 0).collect();
    entries.sort_unstable_by_key(|entry| entry.offsets().start);
    let mut late = stored.leaf_links.late.clone().unwrap_or_default();
    late.on_timely();
    for entry in entries {
        if advance(entry.author(), entry.place, entry.messages) {
            // The hub has yet to find out which of these messages are commands.
            late.on_late(entry.offsets().start, entry.offsets().end, &|_| true);
        } else {
            late.on_timely();
        }
    }
    stored.leaf_links.late = Some(late);
}
