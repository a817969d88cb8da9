//! Decides how many retained values a node holds: which new values it refuses, and which it evicts.
//!
//! A node refuses a value of its own that does not fit, and so never has to evict one. It cannot refuse the
//! values of other members. If those do not fit, the largest room evicts the oldest values of its largest
//! authors, who still have them. Readers of retained values then get a gap.
//!
//! Without a disk, the values have to fit into `--keep-bytes`. With a disk, only their index has to, since
//! envelopes can be [shed](super::shedding).

use std::{mem, ops::Add};

use warren_model::{
    Room, Timestamp,
    batch::Origin,
    cursor::Author,
    envelope::Class,
    limits::FRAME_SIZES,
    space::{Cost, Space, UNLIMITED},
};

use super::{Entry, History, Log, shares::Measure};
use crate::limits::{
    ENVELOPE_OVERHEAD_BYTES, EVICTION_DIVISOR, FRAME_OVERHEAD_BYTES, HISTORY_ENTRY_BYTES, INDEX_ENTRY_BYTES,
    MIN_INDEX_BYTES,
};

/// Bytes of envelopes that may be on their way to the disk when it fails, and that the memory then holds in
/// addition.
const UNCOMMITTED_BYTES: usize = 2 * 1024 * 1024;

/// A node's own values are evicted only if they exceed the limit by more than a quarter.
const OWN_EXCESS_DIVISOR: usize = 4;

/// The space that the disk offers for retained values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Storage {
    #[default]
    Memory,
    /// The disk works, and has this many bytes for them.
    Disk(u64),
    FailedDisk,
}

/// Which retained values of a room this node has dropped for lack of space.
#[derive(Clone, Copy, Debug, Default)]
pub struct DroppedValues {
    pub has_any: bool,
    /// Whether one of them came from a history, so that not even a reader who followed the room has got it.
    pub has_fetched: bool,
}

/// A retained value that has yet to be accepted.
#[derive(Clone, Copy)]
pub struct NewValue {
    pub author: Author,
    /// The hash of the subject.
    pub subject: u64,
    pub cost: Cost,
}

/// Returns the cost of one value whose envelope has `bytes` bytes. The reference to a large payload is
/// never shed.
pub fn cost_of_value(bytes: usize, is_large: bool) -> Cost {
    cost_of_values(1, bytes, if is_large { bytes } else { 0 })
}

/// Returns an upper bound on the cost of a value in a private room, before it is sealed. `bytes` counts
/// its subject, its properties and its payload.
pub fn cost_of_private_value(bytes: usize, is_large: bool) -> Cost {
    let unpadded = bytes + ENVELOPE_OVERHEAD_BYTES;
    let padded = FRAME_SIZES.into_iter().find(|padded| unpadded <= *padded).unwrap_or(unpadded);
    cost_of_value(padded + FRAME_OVERHEAD_BYTES, is_large)
}

fn cost_of_values(count: usize, bytes: usize, large_bytes: usize) -> Cost {
    Cost { index: count * INDEX_ENTRY_BYTES + large_bytes, whole: count * HISTORY_ENTRY_BYTES + bytes }
}

impl History {
    /// Names this node, whose values are not evicted for those of others.
    pub fn set_local(&mut self, author: Author) {
        self.local = Some(author);
    }

    pub fn set_storage(&mut self, storage: Storage) {
        self.storage = storage;
        if let Storage::Disk(bytes) = storage {
            self.most_stored_bytes = self.most_stored_bytes.max(bytes.min(UNLIMITED as u64) as usize);
            if self.limit_at_eviction.is_some_and(|before| self.most_stored_bytes / 2 > before) {
                self.readmit_evicted_values();
            }
        }
    }

    /// Lets evicted values come back if there is space again.
    pub(super) fn readmit_evicted_values(&mut self) {
        let has_space = self.is_half_empty(Cost::default());
        self.limit_at_eviction =
            self.limit_at_eviction.filter(|_| !has_space).map(|_| self.eviction_limit().whole);
        self.retained.retain(|room, log| {
            if has_space {
                if mem::take(&mut log.dropped_values).has_any {
                    self.readmitted.push(room.clone());
                }
                for share in log.authors.values_mut() {
                    share.evicted_until = Timestamp::default();
                }
            }
            !log.entries.is_empty() || log.dropped_values.has_any
        });
    }

    /// Like [`Self::retain`], for a value that the disk has already, and that therefore needs no space there.
    pub fn retain_stored(&mut self, room: &Room, entry: Entry) {
        let cost = self.total_cost() + cost_of_value(entry.size(), entry.is_large);
        self.most_stored_bytes = self.most_stored_bytes.max(cost.whole);
        self.retain(room, entry);
    }

    /// Returns the space of a room. `is_public` tells the rooms in which strangers can write.
    pub fn space(&self, room: &Room, is_public: &dyn Fn(&Room) -> bool) -> Space {
        let limit = self.limit();
        let mut space =
            Space { may_displace: self.limit_at_eviction.is_some(), ..Space::of_only_room(limit) };
        for (other, log) in self.retained.iter().filter(|(other, _)| *other != room) {
            let cost = log.value_cost();
            let own_cost = self.local.map(|local| log.author_cost(local)).unwrap_or_default();
            space.available = space.available - cost;
            space.guaranteed = space.guaranteed - own_cost;
            space.may_displace |= is_public(other) && !(cost - own_cost).fits(limit.divided_by(2));
        }
        space
    }

    /// Whether a value fits into a room's `space`, together with the `pending` values that were accepted
    /// before it and are not stored yet. A deletion needs no such check.
    pub fn admits(&self, room: &Room, value: NewValue, space: Space, pending: Cost) -> bool {
        let current = self.retained_value(room, value.subject).filter(|current| !current.is_deletion());
        let current_cost = current.map(|current| cost_of_value(current.size(), current.is_large));
        if current_cost.is_some_and(|current_cost| value.cost.fits(current_cost)) {
            return true;
        }
        let log = self.retained.get(room);
        let cost_after = |before: Option<Cost>| {
            before.unwrap_or_default() + pending + value.cost - current_cost.unwrap_or_default()
        };
        // The end of the space stays free for deletions, and for values that members write at the same time.
        // Existing subjects can still grow when new ones are refused.
        let step = space.available.divided_by(EVICTION_DIVISOR);
        let reserve = if current.is_some() { step } else { step + step };
        if cost_after(log.map(Log::value_cost)).fits(space.available - reserve) {
            return true;
        }
        let own_cost = cost_after(log.map(|log| log.author_cost(value.author)));
        (space.may_displace || current.is_some()) && own_cost.fits(space.guaranteed)
    }

    /// Whether the retained values, together with `pending` ones, take at most half of their limit.
    pub fn is_half_empty(&self, pending: Cost) -> bool {
        (self.total_cost() + pending).fits(self.limit().divided_by(2))
    }

    pub fn dropped_values(&self, room: &Room) -> DroppedValues {
        self.retained.get(room).map(|log| log.dropped_values).unwrap_or_default()
    }

    /// Records that a room lacks a value for which this node had no space.
    pub fn on_value_dropped(&mut self, room: &Room) {
        self.retained.get_or_insert(room.clone(), Log::default()).dropped_values.has_any = true;
    }

    /// Evicts values until the rest fit: first deletions, and then the values of other members.
    pub(super) fn evict_values(&mut self) {
        let limit = self.eviction_limit();
        while !self.total_cost().fits(limit) {
            let of_others = self.local.map_or(Measure::Bytes, Measure::BytesExcept);
            if self.evict_step(Measure::Deletions) || self.evict_step(of_others) {
                continue;
            }
            // This node's own values exceed the limit by much only if it accepted them with more memory. The
            // memory has to stay bounded even then, but the disk keeps them.
            if self.total_cost().fits(limit + limit.divided_by(OWN_EXCESS_DIVISOR)) {
                return;
            }
            let released_count = self.released.len();
            let has_evicted = self.evict_step(Measure::Bytes);
            self.released.truncate(released_count);
            if !has_evicted {
                return;
            }
        }
    }

    /// Evicts some of the values that `measure` selects, in the room that has most of them. Returns `false`
    /// if there are none.
    fn evict_step(&mut self, measure: Measure) -> bool {
        let limit = self.eviction_limit();
        let largest = self.retained.iter_mut().max_by_key(|(_, log)| log.evictable_cost(measure));
        let Some((room, log)) = largest.filter(|(_, log)| log.evictable_cost(measure) > 0) else {
            return false;
        };
        let before = log.entries.len();
        let fetched_before = log.fetched_count();
        // Evict a fraction of the room at once, since each eviction scans all its values.
        log.evict(measure, log.cost() - log.cost().div_ceil(EVICTION_DIVISOR));
        log.prune_subjects(room, &mut self.released);
        let count = before - log.entries.len();
        if measure != Measure::Deletions {
            self.evicted += count;
            self.limit_at_eviction = Some(limit.whole);
            log.dropped_values.has_any |= count > 0;
            log.dropped_values.has_fetched |= log.fetched_count() < fetched_before;
        }
        count > 0
    }

    /// Returns how much the retained values of all rooms may take.
    fn limit(&self) -> Cost {
        let memory_bytes = self.keep.retained_bytes();
        let index = memory_bytes.max(MIN_INDEX_BYTES);
        match self.storage {
            Storage::Memory => Cost::in_memory(memory_bytes),
            Storage::Disk(bytes) => Cost { index, whole: bytes.min(UNLIMITED as u64) as usize },
            Storage::FailedDisk => {
                let shed_bytes: usize = self.retained.values().map(|log| log.shed_bytes).sum();
                Cost { index, whole: shed_bytes + index + UNCOMMITTED_BYTES }
            }
        }
    }

    /// Like [`Self::limit`], except that values are not evicted because another program fills the disk.
    fn eviction_limit(&self) -> Cost {
        match self.storage {
            Storage::Disk(_) => Cost { whole: self.most_stored_bytes, ..self.limit() },
            Storage::Memory | Storage::FailedDisk => self.limit(),
        }
    }

    fn total_cost(&self) -> Cost {
        self.retained.values().map(Log::total_cost).fold(Cost::default(), Add::add)
    }
}

impl Entry {
    fn is_deletion(&self) -> bool {
        is_deletion_share(self.author)
    }
}

impl Log {
    /// Returns the number of values that have not reached this node as new messages.
    fn fetched_count(&self) -> usize {
        self.entries
            .iter()
            .filter(|entry| entry.offset.is_none_or(|(_, origin)| origin == Origin::Earlier))
            .count()
    }

    /// Returns the cost of the values and deletions in a log of retained values.
    fn total_cost(&self) -> Cost {
        cost_of_values(self.entries.len(), self.bytes, self.large_bytes)
    }

    /// Returns the cost without the deletions, which can always be evicted.
    fn value_cost(&self) -> Cost {
        self.total_cost() - self.deletion_cost()
    }

    fn deletion_cost(&self) -> Cost {
        let shares = self.authors.iter().filter(|(share, _)| is_deletion_share(**share));
        shares.map(|(_, share)| cost_of_values(share.entries, share.bytes, 0)).fold(Cost::default(), Add::add)
    }

    /// Returns the cost of an author's values, without its deletions.
    fn author_cost(&self, author: Author) -> Cost {
        let shares = self.authors.range(author..author | Class::Deletion as Author);
        shares.map(|(_, share)| cost_of_values(share.entries, share.bytes, 0)).fold(Cost::default(), Add::add)
    }

    /// Returns the bytes of the values that an eviction by `measure` may remove.
    fn evictable_cost(&self, measure: Measure) -> usize {
        match measure {
            Measure::Deletions => self.deletion_cost().whole,
            Measure::BytesExcept(author) => self.cost() - self.author_cost(author).whole,
            _ => self.cost(),
        }
    }
}

/// Whether a key of [`Log::authors`] is that of an author's deletions.
fn is_deletion_share(share: Author) -> bool {
    share & 0b11 == Class::Deletion as Author
}
