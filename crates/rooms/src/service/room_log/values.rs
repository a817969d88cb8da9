//! The part of `RoomLog` that limits the retained values, and moves their envelopes between memory and disk.

use std::time::{Duration, Instant};

use warren_history::{Early, Entry, Storage, Write};
use warren_model::{
    Room,
    batch::Batch,
    space::{BrokerStorage, Space},
};

use super::{LogEvent, RoomLog};

/// While the memory of the process is full, retained values that the disk has get a quarter of their usual
/// memory.
const LOW_MEMORY_DIVISOR: usize = 4;

/// Interval at which the disk is measured while a room lacks messages for want of space. Otherwise only a write
/// measures it.
const LOOK_INTERVAL: Duration = Duration::from_secs(30);

impl RoomLog {
    /// Retains a value that was fetched ahead of the past. Returns whether it becomes its subject's current one.
    ///
    /// Two kinds are left to the sweep. An unnumbered value would count as arrived, and the rival of a
    /// [lone](super::lone) value needs the age that only its message has.
    pub(crate) fn retain_early(&mut self, room: &Room, batch: Batch, mut entry: Entry, now: Instant) -> bool {
        entry.early = Some(Early::AwaitsMessage);
        let is_retained = entry.place.run != 0
            && !self.has_lone_value(room, entry.subject)
            && self.retain(room, &entry, now);
        if is_retained {
            self.events.push_back(LogEvent::EarlyValue { room: room.clone(), batch });
        }
        is_retained
    }

    /// Returns the space that a room has for retained values.
    pub(crate) fn retained_space(&self, room: &Room) -> Space {
        let is_public = |room: &Room| self.logged(room).is_some_and(|state| state.order.ledger.is_public);
        self.history.space(room, &is_public)
    }

    /// Returns what the MQTT server of a room has to know before it accepts a message.
    pub fn broker_storage(&self, room: &Room) -> BrokerStorage {
        let is_queue_full = self.store().is_some_and(|store| store.archive.is_queue_full());
        let has_failed = is_queue_full || (self.stores_before_acknowledging() && self.has_failed());
        BrokerStorage { space: self.retained_space(room), has_failed }
    }

    /// Tells the history what the disk offers now, and lets it shed envelopes that the disk has.
    pub(super) fn shed_values(&mut self) {
        let Some(Some(store)) = self.store.get() else { return };
        match store.archive.max_retained_bytes {
            Some(bytes) if !store.archive.has_failed() => {
                self.history.set_storage(Storage::Disk(bytes));
                let divisor = if self.is_low_on_memory { LOW_MEMORY_DIVISOR } else { 1 };
                self.history.shed(store.archive.committed_until, self.keep().retained_bytes() / divisor);
            }
            _ => self.history.set_storage(Storage::FailedDisk),
        }
    }

    /// Records that this node had no space to retain a value of a room.
    pub fn on_value_dropped(&mut self, room: &Room) {
        self.history.on_value_dropped(room);
    }

    /// Measures the disk if that is due, since another program may have made space for what is lacking.
    pub(super) fn look_for_space(&mut self, now: Instant) {
        let Some(store) = self.store_mut() else { return };
        if store.next_look_at.take_if(|due| *due <= now).is_some() {
            store.archive.measure();
        }
        if store.next_look_at.is_none()
            && (!store.rooms_lacking_values.is_empty() || store.archive.awaits_space())
        {
            store.next_look_at = Some(now + LOOK_INTERVAL);
        }
    }

    /// Returns a room whose retained values have to be requested again, because there is space for them now.
    pub(crate) fn next_readmitted_room(&mut self) -> Option<Room> {
        self.history.readmitted.pop()
    }

    /// Tells the disk which rooms have begun or ceased to lack retained values, so that their readers also get
    /// a gap after a restart.
    pub(super) fn store_lacking_rooms(&mut self, now: Instant) {
        let Some(Some(store)) = self.store.get_mut() else { return };
        for room in self.rooms.keys() {
            let lacks_values = self.history.dropped_values(room).has_any;
            if lacks_values != store.rooms_lacking_values.contains(room) {
                store.set_lacks_values(room, lacks_values);
                store.archive.write(room, Write::LacksValues(lacks_values), now);
            }
        }
    }
}
