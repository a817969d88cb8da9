//! The last values of subjects. Only bytes limit them. Pure.
//!
//! When those are used up, the largest room drops its deletions, and then the oldest values of the authors that have most. It
//! tells its neighbours up to which time it has dropped each author's, so that they do not send them again.

use std::collections::vec_deque::Iter;

use super::{Entry, History, Log, shares::Measure};
use crate::{
    base::model::{Room, Timestamp},
    engine::{api::walk::Bookmark, rooms::history::limits},
};

impl History {
    /// The last values of the subjects of a room.
    pub fn retained(&self, room: &Room) -> Iter<'_, Entry> {
        self.retained_behind(room, &Bookmark::default())
    }

    pub(crate) fn retained_behind(&self, room: &Room, bookmark: &Bookmark) -> Iter<'_, Entry> {
        self.retained.get(room).map(|log| log.behind(bookmark)).unwrap_or_default()
    }

    /// The subjects of a room that have a last value or a deletion, in ascending order.
    pub(crate) fn subjects(&self, room: &Room) -> Vec<u64> {
        self.retained.get(room).map(|log| log.subjects.keys().copied().collect()).unwrap_or_default()
    }

    /// Bytes that the last values of all rooms take of their budget.
    pub(super) fn retained_cost(&self) -> usize {
        self.retained.values().map(Log::cost).sum()
    }

    /// Keeps the message if it is the last value of its subject: the later one counts, and of two at the same time the one with
    /// the greater ID.
    pub(super) fn retain(&mut self, room: &Room, mut entry: Entry) -> bool {
        let log = self.retained.get_or_insert(room.clone(), Log::default());
        let (subject, time) = (entry.subject, entry.time);
        (entry.serial, entry.first_serial) = (self.serial, self.serial);
        if let Some(at) = log.subjects.get(&subject).and_then(|time| log.find_subject(subject, *time)) {
            if entry.place() <= log.entries[at].place() {
                return false;
            }
            entry.first_serial = log.entries[at].first_serial;
            // Also if the later one is refused.
            log.remove(at);
        }
        if !log.insert(entry) {
            log.subjects.remove(&subject);
            return false;
        }
        log.subjects.insert(subject, time);
        self.serial = self.serial.wrapping_add(1);
        while self.retained_cost() > self.keep.retained_bytes()
            && let Some(largest) = self.retained.values_mut().max_by_key(|log| log.cost())
        {
            let most = largest.cost() - largest.cost().div_ceil(limits::HISTORY_EVICTED);
            largest.evict(Measure::Deletions, most);
            let before = largest.entries.len();
            largest.evict(Measure::Bytes, most);
            self.evicted += before - largest.entries.len();
            largest.prune_subjects();
        }
        true
    }

    /// Last values have no age in the rooms that this node is in.
    pub(super) fn expire_retained(&mut self, since: Timestamp, is_joined: &dyn Fn(&Room) -> bool) {
        let has_room = self.retained_cost() < self.keep.retained_bytes() / 2;
        self.retained.retain(|room, log| {
            if has_room {
                // What was dropped may come back.
                log.authors.values_mut().for_each(|share| share.removed = Timestamp::default());
            }
            if !is_joined(room) {
                log.expire(since);
                log.prune_subjects();
            }
            !log.entries.is_empty()
        });
    }
}

impl Log {
    fn find_subject(&self, subject: u64, time: Timestamp) -> Option<usize> {
        let from = self.count_before(time);
        let mut of_time = self.entries.range(from..).take_while(|entry| entry.time == time);
        Some(from + of_time.position(|entry| entry.subject == subject)?)
    }

    fn prune_subjects(&mut self) {
        let mut subjects = std::mem::take(&mut self.subjects);
        subjects.retain(|subject, time| self.find_subject(*subject, *time).is_some());
        self.subjects = subjects;
    }

    fn remove(&mut self, at: usize) {
        self.drop_data(at);
        if let Some(share) = self.entries.remove(at).and_then(|entry| self.authors.get_mut(&entry.author)) {
            share.entries -= 1;
        }
        self.forget_authors();
    }
}
