//! Protects the queue of a node without a disk: its own messages that no other member has. When the memory is
//! full, all other messages are evicted first.

use warren_model::{Room, cursor::Author, dating::Steady};

use super::{Entry, History, Log, shares::Measure};
use crate::limits;

/// The queued messages of one room.
#[derive(Clone, Copy, Debug)]
pub(super) struct Queue {
    author: Author,
    /// When the first of them was written.
    since: Steady,
}

impl History {
    /// Records a queued message, and so that the author's later ones are queued too.
    pub fn on_queued(&mut self, room: &Room, author: Author, written_at: Steady) {
        if let Some(log) = self.logs.get_mut(room) {
            log.queue.get_or_insert(Queue { author, since: written_at });
        }
    }

    pub fn on_queue_delivered(&mut self, room: &Room) {
        if let Some(log) = self.logs.get_mut(room) {
            log.queue = None;
        }
    }

    /// Returns a room in which readings of this node were evicted since the last call, and when the latest of
    /// them was written.
    pub fn take_dropped_reading(&mut self) -> Option<(Room, Steady)> {
        self.logs.iter_mut().find_map(|(room, log)| log.dropped_reading.take().map(|at| (room.clone(), at)))
    }

    /// Evicts other messages if the usual eviction would take queued ones. Returns whether it has done so.
    pub(super) fn evict_instead_of_queue(&mut self) -> bool {
        let Some((room, largest)) = self.logs.iter().max_by_key(|(_, log)| log.cost()) else { return false };
        let excess = largest.cost().div_ceil(limits::EVICTION_DIVISOR);
        if !largest.would_evict_queue(largest.cost() - excess) {
            return false;
        }
        let room = room.clone();
        let other = self.logs.values_mut().max_by_key(|log| log.cost_outside_queue());
        let has_evicted = other.is_some_and(|log| log.evict_outside_queue(excess));
        if !has_evicted {
            self.dropped_queue = Some(room);
        }
        has_evicted
    }
}

impl Log {
    /// Whether shrinking the log to `budget` bytes by its authors' shares would take a queued message.
    fn would_evict_queue(&self, budget: usize) -> bool {
        let Some(queue) = self.queue else { return false };
        let cutoffs = self.cutoffs(Measure::Bytes, budget);
        self.entries.iter().any(|entry| queue.has(entry) && entry.time <= cutoffs.of(entry.author))
    }

    fn cost_outside_queue(&self) -> usize {
        let others = self.entries.iter().filter(|entry| !self.queue.is_some_and(|queue| queue.has(entry)));
        others.map(cost_of).sum()
    }

    /// Evicts about `bytes` bytes of the oldest messages that are not queued. Returns whether there were any.
    fn evict_outside_queue(&mut self, mut bytes: usize) -> bool {
        let queue = self.queue;
        let mut evicted = self.evicted;
        let count = self.remove_if(&mut |entry, share| {
            if bytes == 0 || queue.is_some_and(|queue| queue.has(entry)) {
                return false;
            }
            bytes = bytes.saturating_sub(cost_of(entry));
            share.evicted_until = share.evicted_until.max(entry.time);
            evicted = evicted.max(entry.time);
            true
        });
        self.evicted = evicted;
        count > 0
    }
}

impl Queue {
    fn has(self, entry: &Entry) -> bool {
        entry.author() == self.author && entry.said.at >= self.since
    }
}

fn cost_of(entry: &Entry) -> usize {
    limits::HISTORY_ENTRY_BYTES + entry.size()
}
