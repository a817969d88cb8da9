//! Keeps the record of each room's [`Undelivered`] messages up to date: it decides which of this node's
//! messages wait for a receiver, and when they count as delivered.

use warren_base::faults::{Kind, faults};
use warren_history::{Ended, Entry, Ledger, Receipt, Undelivered};
use warren_model::{
    Room, Timestamp,
    cursor::author_of,
    dating::{Steady, millis},
};

use super::{RoomLog, queue::Inputs};
use crate::{
    limits::HISTORY_YOUNG,
    service::{clocks::Clocks, membership::Membership},
};

impl RoomLog {
    /// Exempts a message that this node has written from expiry, if anybody else should get it. Call it
    /// before the message is appended to the log.
    pub(crate) fn keep_until_delivered(&mut self, room: &Room, written_at: Steady, membership: &Membership) {
        let has_other_members = self.has_other_members(room, membership);
        let author = author_of(&self.local);
        let Some(ledger) = self.ledger_mut(room) else { return };
        ledger.undelivered.author = author;
        if membership.leaf(room).is_some() {
            ledger.undelivered.add_for_hub(ledger.counts.length);
        } else if has_other_members {
            ledger.undelivered.add_own(written_at);
        }
        // With a disk, the memory is only a cache.
        if ledger.queued > 0 && ledger.undelivered.keeps_own(written_at) && !self.has_disk() {
            self.history.on_queued(room, author, written_at);
        }
    }

    /// Reports as a fault that a full memory has evicted queued messages.
    pub(super) fn report_dropped_queue(&mut self) {
        if let Some(room) = self.history.dropped_queue.take() {
            let message = format!(
                "queued messages of '{room}' were dropped before they were delivered; raise --keep-bytes"
            );
            faults!(self.faults, Kind::OverBudget)
                .report_intermittent(&format_args!("queue of {room}"), message);
        }
    }

    /// Whether members may come for this node's messages. A node that is alone by design, such as a single
    /// MQTT broker or a hub that has only leaves, is the receiver itself.
    fn has_other_members(&self, room: &Room, membership: &Membership) -> bool {
        let has_met_member = self.ledger_of(room).is_some_and(|ledger| ledger.undelivered.has_met_member);
        match membership.private().get(room) {
            // The listed members may all be browsers, which keep too little to count. A node without a disk
            // does not remember whom it has met.
            Some(access) if access.is_owner() => {
                (has_met_member || !self.has_disk()) && access.listed().iter().any(|peer| *peer != self.local)
            }
            _ => has_met_member || membership.knows_private_room(room),
        }
    }

    /// Clears the queue if an exchange has given it to a member or a keeper. Only a member that is not
    /// ephemeral also ends the exemption from expiry, since a keeper passes messages on only while they are young.
    pub(crate) fn apply_receipt(&mut self, ended: &Ended, membership: &Membership, clocks: &Clocks) {
        let Some(receipt @ (Receipt::Member | Receipt::Keeper)) = ended.receipt() else { return };
        if self.store().is_some_and(|store| store.archive.was_unreachable()) {
            return;
        }
        let age_limit_ms = millis(self.keep().age);
        let Some(state) = self.rooms.get_mut(&ended.room) else { return };
        let ledger = &mut state.order.ledger;
        let is_lasting = !membership.knows_private_room(&ended.room)
            || membership.is_lasting_member(&ended.room, &ended.peer);
        if receipt == Receipt::Member && is_lasting {
            let now = clocks.steady();
            let began = now - millis(clocks.now().saturating_duration_since(ended.began));
            ledger.undelivered.has_met_member = true;
            if !ended.window.has_disk_failed && ledger.undelivered.on_delivered(began, now, age_limit_ms) {
                ledger.has_unsaved_deliveries = true;
            }
        }
        let first_queued = Timestamp::from_ms(ledger.undelivered.first_queued_ms);
        if ledger.queued > 0 && ended.covers(first_queued) && ended.began >= state.last_queued_at {
            ledger.queued = 0;
            ledger.queued_since = None;
            state.inputs = Inputs::default();
            self.history.on_queue_delivered(&ended.room);
            self.mark_ledger_changed(&ended.room, clocks.now());
        }
    }

    /// Returns the timestamp from which on this node compares a room's messages by time. That is the beginning of
    /// its history, unless older messages wait here or at a neighbour.
    pub(crate) fn compared_since(&self, room: &Room, clocks: &Clocks) -> Timestamp {
        let since = self.history.since(clocks.time());
        let Some(state) = self.logged(room) else { return since };
        let reach = state.order.ledger.undelivered.reach(clocks.steady());
        reach.into_iter().chain(state.waiting_from()).fold(since, Timestamp::min)
    }

    /// Extends the comparisons by time to a neighbour's waiting messages, if those have used up half of `--keep`.
    /// The extension lasts for as long as this node stores them.
    pub(crate) fn reach_back(&mut self, room: &Room, waiting_from: Timestamp, clocks: &Clocks) {
        let age_limit = self.keep().age;
        if waiting_from < clocks.time().back(age_limit / 2)
            && let Some(ledger) = self.ledger_mut(room)
        {
            ledger.undelivered.reach_back(waiting_from, clocks.steady(), millis(age_limit));
            ledger.has_unsaved_deliveries = true;
        }
    }

    /// Records the timestamp of the oldest signed message in a room's outbox, and exempts those messages from
    /// expiry.
    pub(crate) fn set_outbox_from(&mut self, room: &Room, oldest: Option<Timestamp>, clocks: &Clocks) {
        let Some(state) = self.rooms.get_mut(room).filter(|state| state.outbox_from != oldest) else {
            return;
        };
        state.outbox_from = oldest;
        let ledger = &mut state.order.ledger;
        let written_at = |time: Timestamp| clocks.date_by_time(time.ms()).at - millis(HISTORY_YOUNG);
        let since = ledger.undelivered.outbox_since;
        ledger.undelivered.outbox_since = oldest.map(|time| since.unwrap_or(written_at(time)));
        ledger.has_unsaved_deliveries = true;
    }

    /// Stores a message of the outbox again that a full memory has evicted, and offers it to the neighbours anew.
    /// Local readers do not get it a second time.
    pub(crate) fn store_again(&mut self, room: &Room, entry: Entry) {
        if !self.has_disk()
            && !self.history.has(room, entry.time, &entry.id)
            && let Some(state) = self.rooms.get_mut(room)
        {
            state.order.ledger.mark_changed(entry.run());
            self.history.put(room, entry);
        }
    }

    /// Ends the exemptions that are over, and passes the changes on to the disk, which expires by its own
    /// copy of the record. `cutoff` is the time before which messages have expired.
    pub(super) fn review_undelivered(&mut self, cutoff: Steady, clocks: &Clocks) {
        let author = author_of(&self.local);
        // A crash may have left the exemption of an outbox that is empty.
        for state in self.rooms.values_mut().filter(|state| state.outbox_from.is_none()) {
            let ledger = &mut state.order.ledger;
            ledger.has_unsaved_deliveries |= ledger.undelivered.outbox_since.take().is_some();
        }
        let expiry = self.expiry(clocks);
        let mut changed_rooms = Vec::new();
        let joined = self.rooms.iter_mut().map(|(room, state)| (room, &mut state.order.ledger));
        let store = self.store.get_mut().and_then(Option::as_mut);
        let parked = store.into_iter().flat_map(|store| store.parked_ledgers.iter_mut());
        for (room, ledger) in joined.chain(parked) {
            ledger.undelivered.author = author;
            let before = ledger.undelivered.clone();
            ledger.undelivered.drop_periods_delivered_before(cutoff);
            ledger.undelivered.drop_acknowledged_commands(&ledger.leaf_links);
            ledger.has_unsaved_deliveries |= ledger.undelivered != before;
            let kept_since = ledger.undelivered.kept_since();
            if let Some(readings) = &mut ledger.undelivered.readings {
                ledger.has_unsaved_deliveries |= readings.review(expiry, kept_since);
            }
            if std::mem::take(&mut ledger.has_unsaved_deliveries) {
                changed_rooms.push(room.clone());
            }
        }
        let Some(Some(store)) = self.store.get_mut() else { return };
        for room in changed_rooms {
            store.archive.mark_ledger_dirty(&room, clocks.now());
            store.flush(&room, &self.rooms);
        }
    }

    /// Whether the payload of a large message has to stay for a receiver. `is_own` is whether this node may
    /// have written the message, and `is_command` whether the message is addressed to leaves.
    pub fn keeps_payload(&self, room: &Room, arrived: Steady, is_own: bool, is_command: bool) -> bool {
        self.undelivered(room).is_some_and(|undelivered| {
            let is_for_any_member = undelivered.kept_since().is_some_and(|since| arrived >= since);
            let is_for_members = is_own && (is_for_any_member || undelivered.keeps_reading(arrived));
            is_for_members || (is_command && undelivered.has_commands())
        })
    }

    pub fn undelivered(&self, room: &Room) -> Option<&Undelivered> {
        Some(&self.ledger_of(room)?.undelivered)
    }

    /// Returns the ledger of a room, also if this node has left it.
    fn ledger_of(&self, room: &Room) -> Option<&Ledger> {
        match self.rooms.get(room) {
            Some(state) => Some(&state.order.ledger),
            None => self.parked_ledger(room),
        }
    }
}
