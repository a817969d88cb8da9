//! Fills and reads a history directly, for tests and fuzz targets.

use super::{Account, Entry, History, Room, Timestamp};
use crate::engine::rooms::history::Key;

impl History {
    /// Stores a message, whose signature must have been checked. Returns `false` if it is known or too old.
    pub(crate) fn insert(&mut self, room: &Room, key: Key<'_>, data: &[u8], now: Timestamp) -> bool {
        self.now = now;
        let entry = Entry::new(key, Some(data.into()));
        let since = self.since(now);
        let _entered = Account::History.enter();
        if !self.is_on() {
            return false;
        }
        let is_retained = if entry.subject == 0 { false } else { self.retain(room, entry.clone()) };
        let is_added = self.add(room, entry, since);
        is_added || is_retained
    }

    /// Stores only the ID of a message, so that neighbours do not send the message again.
    #[cfg(test)]
    pub(crate) fn insert_id(&mut self, room: &Room, key: Key<'_>, now: Timestamp) {
        let _entered = Account::History.enter();
        if self.is_on() {
            self.add(room, Entry::new(Key { subject: 0, ..key }, None), self.since(now));
        }
    }

    /// Adds a message unless its timestamp is before `since`, and expires the room's messages before that
    /// time.
    fn add(&mut self, room: &Room, entry: Entry, since: Timestamp) -> bool {
        if entry.time < since {
            return false;
        }
        if let Some(log) = self.logs.get_mut(room) {
            log.expire(since);
        }
        self.put(room, entry)
    }

    /// Returns the room and the envelope of each message and retained value, without duplicates.
    #[cfg(test)]
    pub(crate) fn stored(&self) -> impl Iterator<Item = (Room, std::sync::Arc<[u8]>)> {
        let is_only_retained = |room: &Room, entry: &Entry| {
            let Some(log) = self.logs.get(room) else { return true };
            let Ok(at) = log.find(entry.time, &entry.id) else { return true };
            log.entries[at].data.is_none()
        };
        let retained = all_entries(&self.retained).filter(move |(room, entry)| is_only_retained(room, entry));
        let messages = all_entries(&self.logs).chain(retained);
        messages.filter_map(|(room, entry)| Some((room.clone(), entry.data.clone()?)))
    }

    /// Removes the messages whose timestamps are too old. Retained values expire only in rooms that this node
    /// has not joined.
    #[cfg(test)]
    pub(crate) fn expire(&mut self, now: Timestamp, is_joined: impl Fn(&Room) -> bool) {
        let since = self.since(now);
        for log in self.logs.values_mut() {
            log.expire(since);
        }
        self.expire_retained(since, &is_joined);
    }
}

#[cfg(test)]
fn all_entries(logs: &super::FlatMap<Room, super::Log>) -> impl Iterator<Item = (&Room, &Entry)> {
    logs.iter().flat_map(|(room, log)| log.entries.iter().map(move |entry| (room, entry)))
}
