//! The retained values in memory. Each subject has at most one. `capacity.rs` limits them.
//!
//! When two neighbours compare their histories, each reports up to which timestamp it has evicted each
//! author's values, so that the other does not send them again.
//!
//! Subjects are identified by their hashes. A deletion is an empty retained value.

use std::collections::vec_deque::Iter;

use warren_model::{MessageId, Room, Timestamp, Version, batch::Standing, limits::CLOCK_FOLLOWED};

use super::{Entry, History, Log};
use crate::{Early, rivals, walk::Bookmark};

impl History {
    /// Returns the retained values of a room.
    pub fn retained(&self, room: &Room) -> Iter<'_, Entry> {
        self.retained_after(room, &Bookmark::default())
    }

    /// Returns the retained values of a room that follow a bookmark, which is the timestamp and ID of the
    /// last value that a reader has got.
    pub fn retained_after(&self, room: &Room, bookmark: &Bookmark) -> Iter<'_, Entry> {
        self.retained.get(room).map(|log| log.entries_after(bookmark)).unwrap_or_default()
    }

    /// Returns the subjects of a room that have a retained value or a deletion, in ascending order.
    pub fn subjects(&self, room: &Room) -> Vec<u64> {
        self.retained.get(room).map(|log| log.subjects.keys().copied().collect()).unwrap_or_default()
    }

    /// Returns the retained value of a subject, or its deletion.
    pub fn retained_value(&self, room: &Room, subject: u64) -> Option<&Entry> {
        let log = self.retained.get(room)?;
        let time = *log.subjects.get(&subject)?;
        log.entries.get(log.find_subject(subject, time)?)
    }

    /// Returns the version that the next value of a subject has to exceed.
    pub fn version(&self, room: &Room, subject: u64) -> Version {
        self.retained_value(room, subject)
            .map(|current| current.version.unless_void(self.now))
            .unwrap_or_default()
    }

    /// Returns how the value with this ID ranks against the subject's current retained value.
    pub fn standing(&self, room: &Room, subject: u64, id: &MessageId) -> Standing {
        // Each stored value gets the next serial, which wraps at 32 bits and is widened to 64 here. The rank
        // is `2 * serial + 1` for the current value, and one less for a value that has lost against it.
        let next_serial = u64::from(self.serial_wraps) << 32 | u64::from(self.serial);
        let Some(current) = self.retained_value(room, subject) else {
            return Standing { rank: 2 * next_serial, ..Standing::default() };
        };
        let serial = next_serial - u64::from(self.serial.wrapping_sub(current.serial));
        // Readers never get an entry without data, so no value counts as having lost against such an entry.
        let has_lost = current.id != *id && (current.data.is_some() || current.is_shed());
        let winner_offset = if has_lost { current.offset.map(|(offset, _)| offset) } else { None };
        let winner = if has_lost { (current.author(), current.place) } else { Default::default() };
        Standing {
            rank: 2 * serial + u64::from(!has_lost),
            winner_offset,
            winner,
            is_winner_early: current.early.is_some(),
        }
    }

    /// Stores the entry as the retained value of its subject if it [wins](rivals) against the current one.
    /// Returns whether it was stored.
    pub fn retain(&mut self, room: &Room, mut entry: Entry) -> bool {
        let log = self.retained.get_or_insert(room.clone(), Log::default());
        let subject = entry.subject;
        let time = entry.time;
        entry.serial = self.serial;
        entry.first_serial = self.serial;
        let current_index = log.subjects.get(&subject).and_then(|time| log.find_subject(subject, *time));
        if let Some(at) = current_index {
            let current = &mut log.entries[at];
            if current.id == entry.id && current.early == Some(Early::AwaitsMessage) && entry.early.is_none()
            {
                // The serial stays, since walks have passed the value already.
                current.early = Some(Early::HasMessage);
                current.said = entry.said;
                current.offset = entry.offset;
                return true;
            }
            if !rivals::replaces(&entry, current, self.now) {
                return false;
            }
            entry.first_serial = current.first_serial;
            // The old value is removed even if the new one is refused below.
            log.remove(at);
        }
        // A value that is no later than its author's evicted values counts as evicted and is refused, unless
        // it is known to be new: it has just beaten a stored value, or the author's timestamps have gone
        // back. The sign of that is a much earlier timestamp on a value that has an exact age or is dated
        // about now.
        let evicted_until = log.evicted_until(entry.author);
        let is_far_before_evicted = time.ahead(CLOCK_FOLLOWED) < evicted_until;
        let is_time_credible = entry.said.is_exact || time.is_near(self.now, CLOCK_FOLLOWED);
        let has_gone_back = is_far_before_evicted && is_time_credible;
        // For a value that was stored without a version, only the timestamp decides.
        let is_new = entry.version.is_stated() && (current_index.is_some() || has_gone_back);
        let shed_bytes = entry.shed_bytes as usize;
        let large_bytes = entry.large_bytes();
        let is_kept = if is_new || time > evicted_until { log.insert(entry) } else { false };
        if !is_kept {
            if log.subjects.remove(&subject).is_some() {
                self.released.push((room.clone(), subject));
            }
            return false;
        }
        log.subjects.insert(subject, time);
        log.shed_bytes += shed_bytes;
        log.large_bytes += large_bytes;
        self.serial = self.serial.wrapping_add(1);
        if self.serial == 0 {
            self.serial_wraps += 1;
        }
        self.evict_values();
        true
    }

    /// Removes the value of a subject from memory.
    pub(super) fn forget_value(&mut self, room: &Room, subject: u64) {
        if let Some(log) = self.retained.get_mut(room)
            && let Some(time) = log.subjects.remove(&subject)
            && let Some(at) = log.find_subject(subject, time)
        {
            log.remove(at);
        }
    }
}

impl Log {
    /// Returns the index of a subject's value, which has the timestamp `time`.
    fn find_subject(&self, subject: u64, time: Timestamp) -> Option<usize> {
        let from = self.count_before(time);
        let mut same_time = self.entries.range(from..).take_while(|entry| entry.time == time);
        Some(from + same_time.position(|entry| entry.subject == subject)?)
    }

    /// Forgets the subjects whose value has been removed, and adds them to `released`, the list of subjects
    /// that have yet to be removed from the disk.
    pub(super) fn prune_subjects(&mut self, room: &Room, released: &mut Vec<(Room, u64)>) {
        let mut subjects = std::mem::take(&mut self.subjects);
        subjects.retain(|subject, time| {
            let stays = self.find_subject(*subject, *time).is_some();
            if !stays {
                released.push((room.clone(), *subject));
            }
            stays
        });
        self.subjects = subjects;
        self.recount_values();
    }

    fn remove(&mut self, at: usize) {
        self.shed_bytes -= self.entries[at].shed_bytes as usize;
        self.large_bytes -= self.entries[at].large_bytes();
        self.drop_data(at);
        if let Some(share) = self.entries.remove(at).and_then(|entry| self.authors.get_mut(&entry.author)) {
            share.entries -= 1;
        }
        self.forget_authors();
    }
}
