//! Bounded sets of 64-bit IDs.
//!
//! The gossip router detects duplicate messages with [`Seen`]. The much smaller [`RecentIds`] holds what the
//! router knows about each peer, such as the messages that the peer has.

use std::{
    collections::{HashSet, VecDeque},
    time::Instant,
};

use super::limits;

/// A set that forgets old IDs in two generations. New IDs enter `recent`. When that is full or old, it
/// replaces `older`. This bounds the memory without tracking the age of each ID.
pub(super) struct Seen {
    recent: HashSet<u64>,
    older: HashSet<u64>,
    /// When `recent` was started.
    recent_started_at: Instant,
}

impl Seen {
    pub(super) fn new(now: Instant) -> Self {
        Seen { recent: HashSet::new(), older: HashSet::new(), recent_started_at: now }
    }

    /// Remembers an ID. Returns whether it is new.
    pub(super) fn insert(&mut self, id: u64, now: Instant) -> bool {
        if self.contains(id) {
            return false;
        }
        if self.recent.len() >= limits::SEEN_IDS || now >= self.recent_started_at + limits::SEEN_TIME {
            self.older = std::mem::take(&mut self.recent);
            self.recent_started_at = now;
        }
        self.recent.insert(id)
    }

    /// Forgets an ID. Returns whether it was in the set.
    pub(super) fn remove(&mut self, id: u64) -> bool {
        self.recent.remove(&id) || self.older.remove(&id)
    }

    pub(super) fn contains(&self, id: u64) -> bool {
        self.recent.contains(&id) || self.older.contains(&id)
    }
}

/// A small set that keeps only the most recently inserted IDs. Lookups are linear.
#[derive(Default)]
pub(super) struct RecentIds(VecDeque<u64>);

impl RecentIds {
    /// Remembers an ID among the latest [`limits::PEER_IDS`]. Returns whether it is new.
    pub(super) fn insert(&mut self, id: u64) -> bool {
        self.insert_with_limit(id, limits::PEER_IDS)
    }

    /// Remembers an ID among the latest `limit`. Returns whether it is new.
    pub(super) fn insert_with_limit(&mut self, id: u64, limit: usize) -> bool {
        if self.contains(id) {
            return false;
        }
        if self.0.len() >= limit {
            self.0.pop_front();
        }
        self.0.push_back(id);
        true
    }

    pub(super) fn contains(&self, id: u64) -> bool {
        self.0.contains(&id)
    }

    /// Forgets an ID. Returns whether it was in the set.
    pub(super) fn remove(&mut self, id: u64) -> bool {
        let at = self.0.iter().position(|other| *other == id);
        at.and_then(|at| self.0.remove(at)).is_some()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn an_id_is_new_once_within_the_time() {
        let start = Instant::now();
        let mut seen = Seen::new(start);
        assert!(seen.insert(1, start) && !seen.insert(1, start));
        let later = start + limits::SEEN_TIME;
        assert!(seen.insert(2, later) && !seen.insert(1, later), "the older set still has it");
        assert!(seen.insert(3, later + limits::SEEN_TIME));
        assert!(seen.insert(1, later + limits::SEEN_TIME + Duration::from_millis(1)), "forgotten by now");
    }

    #[test]
    fn memory_has_a_limit() {
        let now = Instant::now();
        let (mut seen, mut latest) = (Seen::new(now), RecentIds::default());
        for id in 0..5 * limits::SEEN_IDS as u64 {
            assert!(seen.insert(id, now) && latest.insert(id));
            assert!(seen.recent.len() + seen.older.len() <= 2 * limits::SEEN_IDS);
            assert!(latest.0.len() <= limits::PEER_IDS);
        }
        assert!(
            !seen.insert(4 * limits::SEEN_IDS as u64, now),
            "the latest ones are remembered in a flood, too"
        );
    }
}
