//! Keeps a trace of each author that the replay filter has evicted: the author's latest timestamp.
//!
//! Anybody can make keys, and so fill any table. When this table is full, the oldest timestamps are dropped.
//! From then on, an unknown author's messages up to those timestamps are stale, that is, treated as possible
//! replays. So a message that was seen does not count as new again. If timestamps in the future were dropped,
//! that rule would hit the current messages of honest authors, so they get at most half of the table.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher, Hash, RandomState},
    time::Duration,
};

use libp2p::PeerId;
use warren_model::{Timestamp, limits::CLOCK_AHEAD};

use crate::limits;

/// A map to numbers that stores only a salted hash of each key, so that an entry is small whatever its key
/// is.
#[derive(Default)]
pub(super) struct HashedMap {
    numbers: BTreeMap<u64, u64>,
    salt: RandomState,
}

/// The latest timestamp of each evicted author.
pub(super) struct Traces {
    latest: HashedMap,
    capacity: usize,
    /// The latest timestamp that was dropped to make room.
    floor: Timestamp,
    /// Whether timestamps more than [`limits::CLOCK_AHEAD`] in the future were dropped.
    has_dropped_far_future: bool,
}

impl HashedMap {
    pub(super) fn get(&self, key: &impl Hash) -> Option<u64> {
        self.numbers.get(&self.salt.hash_one(key)).copied()
    }

    pub(super) fn insert(&mut self, key: &impl Hash, number: u64) {
        self.numbers.insert(self.salt.hash_one(key), number);
    }

    pub(super) fn len(&self) -> usize {
        self.numbers.len()
    }

    /// Drops the lowest eighth of the numbers, and returns the greatest dropped number.
    pub(super) fn drop_lowest(&mut self) -> u64 {
        let numbers: Vec<u64> = self.numbers.values().copied().collect();
        if numbers.is_empty() {
            return 0;
        }
        let at = numbers.len() / 8;
        let greatest = nth_lowest(numbers, at);
        self.numbers.retain(|_, number| *number > greatest);
        greatest
    }
}

impl Traces {
    pub(super) fn new(capacity: usize) -> Self {
        Traces {
            latest: HashedMap::default(),
            capacity,
            floor: Timestamp::default(),
            has_dropped_far_future: false,
        }
    }

    /// Returns the latest timestamp of an author, if it is known.
    pub(super) fn latest(&self, author: &PeerId) -> Option<Timestamp> {
        self.latest.get(author).map(Timestamp::from_bits)
    }

    /// Stores the latest timestamp of an author. `now` is this node's time.
    pub(super) fn keep(&mut self, author: &PeerId, latest: Timestamp, now: Timestamp) {
        if self.latest.len() >= self.capacity && !self.drop_far_future(now) {
            self.floor = self.floor.max(Timestamp::from_bits(self.latest.drop_lowest()));
        }
        self.latest.insert(author, latest.bits());
    }

    /// Returns the time up to which the messages of unknown authors are stale.
    pub(super) fn floor(&self, now: Timestamp) -> Timestamp {
        // An attacker can raise `self.floor` by filling the table. So the floor is capped a little before the
        // present, or it would silence authors whose clocks are right.
        now.back(limits::STALE_AFTER).max(self.floor.min(now.back(limits::CLOCK_SLACK)))
    }

    /// Whether to accept a forwarded message above the floor from an unknown author. A message from the
    /// future is refused if it could only be remembered at the expense of others.
    pub(super) fn admits(&mut self, time: Timestamp, now: Timestamp) -> bool {
        let is_ahead = |time: Timestamp, by: Duration| time > now.ahead(by);
        if !is_ahead(time, limits::CLOCK_SLACK) {
            return true;
        }
        if self.latest.len() >= self.capacity / 2 {
            self.drop_far_future(now);
            let latest = self.latest.numbers.values().map(|bits| Timestamp::from_bits(*bits));
            if latest.filter(|time| is_ahead(*time, limits::CLOCK_SLACK)).count() >= self.capacity / 2 {
                return false;
            }
        }
        !(self.has_dropped_far_future && is_ahead(time, CLOCK_AHEAD))
    }

    /// Drops the timestamps that are further ahead than any honest clock. Returns whether there were any.
    fn drop_far_future(&mut self, now: Timestamp) -> bool {
        let before = self.latest.len();
        let latest_honest = now.ahead(CLOCK_AHEAD).bits();
        self.latest.numbers.retain(|_, latest| *latest <= latest_honest);
        let has_dropped = self.latest.len() < before;
        self.has_dropped_far_future |= has_dropped;
        has_dropped
    }
}

/// Returns the number that would be at `index` if all were sorted, or 0 if there are too few.
pub(super) fn nth_lowest(mut numbers: Vec<u64>, index: usize) -> u64 {
    numbers.sort_unstable();
    numbers.get(index).copied().unwrap_or(0)
}
