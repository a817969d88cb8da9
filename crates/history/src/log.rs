//! The history in memory: the recent messages of all rooms. `RoomLog` owns it. It does no I/O, and takes the
//! time as an argument.
//!
//! The only limits are an age and a budget in bytes. When the budget is used up, the largest room evicts the
//! oldest messages of its largest authors, so that a flooder evicts nobody else's messages.
//!
//! The retained value of a subject is kept in a separate log until another value replaces it.

mod answering;
pub(crate) mod capacity;
pub(crate) mod comparing;
mod last;
mod queues;
mod replacing;
mod shares;
mod shedding;

use std::{
    collections::{BTreeMap, VecDeque, vec_deque::Iter},
    ops::Range,
    time::Duration,
};

use libp2p::PeerId;
use warren_base::{accounts::Account, flat::FlatMap};
use warren_model::{
    HistoryExtent, Keep, MessageId, Room, Timestamp,
    batch::Origin,
    cursor::{Author, author_of},
    dating::Steady,
};

use self::shares::Measure;
pub(crate) use self::{
    capacity::{DroppedValues, Storage},
    comparing::Remembered,
};
pub(crate) use crate::Entry;
use crate::{Early, limits, walk::Bookmark};

/// Memory that an entry takes beyond [`limits::HISTORY_ENTRY_BYTES`]. That constant must not change, because
/// two neighbours that compare their histories use it to leave out the same messages. The real size is the
/// sum of an `Entry` with an eighth of spare capacity, the two counters of its `Arc`, and 16 bytes in
/// `Log::offsets`.
const UNCOUNTED_BYTES: usize =
    size_of::<Entry>() / 8 * 9 + size_of::<[usize; 2]>() + 16 - limits::HISTORY_ENTRY_BYTES;

/// The messages of all rooms that are in memory.
#[derive(Debug)]
pub struct History {
    /// The limits: the age, and the budget in bytes.
    keep: Keep,
    /// Bytes of the budget that messages may not use, because the ledgers need them or because the messages
    /// are on a disk.
    pub reserved: usize,
    /// The bound on [`Self::message_cost`] that the node's memory budget sets.
    max_message_cost: usize,
    logs: FlatMap<Room, Log>,
    /// The retained values of each room, one for each subject.
    retained: FlatMap<Room, Log>,
    /// Counts the retained values that were stored, so that a reader can tell which ones are new. It wraps
    /// around.
    pub serial: u32,
    /// The number of retained values that were evicted since the latest warning about that.
    pub evicted: usize,
    /// The bytes that retained values could take at their latest eviction. `None` once they have taken less than
    /// half of their limit again.
    limit_at_eviction: Option<usize>,
    /// The rooms that have lacked retained values and now have space for them, until those are requested.
    pub readmitted: Vec<Room>,
    /// This node as an author. Its retained values are not evicted for those of others.
    local: Option<Author>,
    storage: Storage,
    /// The most that the disk has offered for retained values, or has had of them, since the start.
    most_stored_bytes: usize,
    /// The time of the commit up to which [`Self::shed`] has found nothing more to shed.
    all_shed_until: Option<Steady>,
    /// A room whose queued messages were evicted, until that is reported.
    pub dropped_queue: Option<Room>,
    /// How often `serial` has wrapped around.
    serial_wraps: u32,
    /// The subjects whose retained value was dropped without a successor, and has yet to be removed from the
    /// disk.
    pub released: Vec<(Room, u64)>,
    /// The node's time, or 0 before it runs. [`version`](super::version) explains the few cases in which it
    /// matters.
    pub now: Timestamp,
}

/// The messages or the retained values of one room, sorted by timestamp and ID.
#[derive(Debug, Default)]
pub(crate) struct Log {
    entries: VecDeque<Entry>,
    /// An index from offsets to timestamps, in ascending order. The index covers each entry that has an
    /// offset, and some entries that were removed.
    offsets: VecDeque<(u64, Timestamp)>,
    /// An upper bound of [`Entry::lead`] in this log: of how far a timestamp is ahead of the time that
    /// readers are shown.
    lead: u32,
    /// The total size of the envelopes.
    bytes: usize,
    /// In a log of retained values: the part of `bytes` that only the disk has.
    shed_bytes: usize,
    /// In a log of retained values: the part of `bytes` that refers to large payloads.
    large_bytes: usize,
    authors: BTreeMap<Author, Share>,
    /// In a log of retained values: the timestamp of each subject's value.
    subjects: BTreeMap<u64, Timestamp>,
    /// The timestamp of the latest evicted message. It is reset when that message would have expired.
    evicted: Timestamp,
    queue: Option<queues::Queue>,
    /// In a log of messages: this node as an author.
    local: Option<Author>,
    /// When this node wrote the latest of its readings that were evicted, until that is reported.
    dropped_reading: Option<Steady>,
    /// In a log of retained values: whether some were dropped since the values last took less than half of
    /// their limit.
    dropped_values: DroppedValues,
}

/// The part of a log that one author's messages of one `Class` take. The class is in the lowest two bits of
/// the key in `Log::authors`.
#[derive(Debug, Default)]
struct Share {
    entries: usize,
    bytes: usize,
    /// The author's messages up to this timestamp were evicted, and are not accepted again.
    evicted_until: Timestamp,
}

impl History {
    pub fn new(keep: Keep) -> Self {
        History {
            keep,
            reserved: 0,
            max_message_cost: usize::MAX,
            logs: FlatMap::default(),
            retained: FlatMap::default(),
            serial: 0,
            evicted: 0,
            limit_at_eviction: None,
            readmitted: Vec::new(),
            local: None,
            storage: Storage::Memory,
            most_stored_bytes: 0,
            all_shed_until: None,
            dropped_queue: None,
            serial_wraps: 0,
            released: Vec::new(),
            now: Timestamp::default(),
        }
    }

    /// Returns the bytes of memory that the messages and retained values of all rooms take, including their
    /// entries.
    pub fn bytes(&self) -> usize {
        let logs = self.logs.values().chain(self.retained.values());
        logs.map(Log::allocated).sum()
    }

    /// Whether the history is enabled.
    pub fn is_on(&self) -> bool {
        self.keep.bytes > 0 && !self.keep.age.is_zero()
    }

    /// Returns the earliest timestamp of the messages that are kept at the time `now`.
    pub fn since(&self, now: Timestamp) -> Timestamp {
        now.back(self.keep.age)
    }

    /// Adds a message regardless of its age. Returns `false` if it is known or was evicted before.
    pub fn put(&mut self, room: &Room, entry: Entry) -> bool {
        let log = self.logs.get_or_insert(room.clone(), Log::default());
        log.local = self.local;
        // A numbered message (its `run` is not 0) skips the check for eviction: the ledger knows which
        // numbers have arrived, and an author's timestamps can go back.
        let was_evicted = entry.place.run == 0 && entry.time <= log.evicted_until(entry.author);
        let is_new = if was_evicted { false } else { log.insert(entry) };
        self.evict_excess();
        is_new
    }

    /// Returns the bytes of the budget that the messages of all rooms take.
    pub fn message_cost(&self) -> usize {
        self.logs.values().map(Log::cost).sum()
    }

    /// Limits the messages to `bytes`, and evicts the excess.
    pub fn limit_message_cost(&mut self, bytes: usize) {
        self.max_message_cost = bytes;
        if self.message_cost() > bytes {
            self.evict_excess();
        }
    }

    fn evict_excess(&mut self) {
        while self.message_cost() > self.message_budget() {
            if self.evict_instead_of_queue() {
                continue;
            }
            let Some(largest) = self.logs.values_mut().max_by_key(|log| log.cost()) else { break };
            // Each eviction scans the whole log, so it removes many messages at once.
            largest.evict(Measure::Bytes, largest.cost() - largest.cost().div_ceil(limits::EVICTION_DIVISOR));
        }
    }

    /// Returns the bytes that the messages of all rooms may take. Together with the retained values, they
    /// exceed the budget by a quarter at most.
    fn message_budget(&self) -> usize {
        let entries: usize = self.logs.values().map(|log| log.entries.len()).sum();
        let retained_excess = self.resident_cost().saturating_sub(self.keep.bytes / 4);
        let unavailable = retained_excess.max(self.reserved) + entries * UNCOUNTED_BYTES;
        self.keep.bytes.saturating_sub(unavailable).min(self.max_message_cost)
    }

    /// Records the offset at which a message was appended to the room's log.
    pub fn set_offset(&mut self, room: &Room, time: Timestamp, id: &MessageId, offset: (u64, Origin)) {
        if let Some(log) = self.logs.get_mut(room) {
            let _entered = Account::History.enter();
            log.note_offset(offset.0, time);
        }
        for logs in [&mut self.logs, &mut self.retained] {
            if let Some(log) = logs.get_mut(room)
                && let Ok(at) = log.find(time, id)
            {
                log.entries[at].offset = Some(offset);
            }
        }
    }

    /// Adds `by` to all offsets of a room, because `by` stored messages are put in front of its log. Removes
    /// the messages for which `is_among` reports that they are among those messages.
    pub fn shift_offsets(&mut self, room: &Room, by: u64, is_among: &dyn Fn(&Entry) -> bool) {
        if let Some(log) = self.logs.get_mut(room) {
            log.remove_if(&mut |entry, _| is_among(entry));
        }
        for log in self.logs.get_mut(room).into_iter().chain(self.retained.get_mut(room)) {
            for (offset, _) in &mut log.offsets {
                *offset += by;
            }
            for entry in &mut log.entries {
                if let Some((offset, _)) = &mut entry.offset {
                    *offset += by;
                }
            }
        }
    }

    pub fn set_age(&mut self, age: Duration) {
        self.keep.age = age;
    }

    /// Drops the envelopes for which `is_unwanted` returns `true`, and keeps their IDs.
    pub fn drop_data(&mut self, is_unwanted: impl Fn(&Room, &[u8]) -> bool) {
        for (room, log) in self.logs.iter_mut().chain(self.retained.iter_mut()) {
            for at in 0..log.entries.len() {
                if log.entries[at].data.as_deref().is_some_and(|data| is_unwanted(room, data)) {
                    log.drop_data(at);
                }
            }
        }
        for log in self.retained.values_mut() {
            log.recount_values();
        }
    }

    /// Whether a message is stored, in the room's log or as a retained value.
    pub fn has(&self, room: &Room, time: Timestamp, id: &MessageId) -> bool {
        self.is_message(room, time, id) || self.is_retained_value(room, time, id)
    }

    /// Whether a message is the retained value of its subject, and has come only as an early one.
    pub fn awaits_message(&self, room: &Room, time: Timestamp, id: &MessageId) -> bool {
        let value = self.retained.get(room).and_then(|log| log.entries.get(log.find(time, id).ok()?));
        value.is_some_and(|value| value.early == Some(Early::AwaitsMessage))
    }

    /// Whether a message is in the room's log, as opposed to being stored only as a retained value.
    pub fn is_message(&self, room: &Room, time: Timestamp, id: &MessageId) -> bool {
        self.logs.get(room).is_some_and(|log| log.find(time, id).is_ok())
    }

    /// Whether the memory has a message for each of the last `offsets` of a room's log.
    pub fn has_offsets(&self, room: &Room, offsets: Range<u64>) -> bool {
        let taken = self.entries(room, Timestamp::default()).map(Entry::offsets);
        let count: u64 =
            taken.filter(|taken| taken.start >= offsets.start).map(|taken| taken.end - taken.start).sum();
        offsets.start + count >= offsets.end
    }

    /// Whether a message with this author and timestamp is stored.
    pub fn has_of(&self, room: &Room, time: Timestamp, author: &PeerId) -> bool {
        let mut entries = self.entries(room, time).take_while(|entry| entry.time == time);
        entries.any(|entry| entry.author() == author_of(author))
    }

    /// Returns the messages of a room from a timestamp on, the oldest first.
    pub fn entries(&self, room: &Room, since: Timestamp) -> Iter<'_, Entry> {
        self.logs.get(room).map(|log| log.since(since)).unwrap_or_default()
    }

    /// Whether a message is the retained value of its subject.
    pub fn is_retained_value(&self, room: &Room, time: Timestamp, id: &MessageId) -> bool {
        self.retained.get(room).is_some_and(|log| log.find(time, id).is_ok())
    }

    pub fn keep(&self) -> Keep {
        self.keep
    }

    /// Returns how far back a room's history reaches, and how large it is.
    pub fn reach(&self, room: &Room) -> HistoryExtent {
        self.logs.get(room).map_or_else(HistoryExtent::default, |log| HistoryExtent {
            oldest_ms: log.entries.front().map(|entry| entry.shown_ms()),
            whole_since_ms: Some(log.evicted.ms()).filter(|ms| *ms > 0),
            messages: log.entries.len(),
            bytes: log.cost() + log.entries.len() * UNCOUNTED_BYTES,
            ..HistoryExtent::default()
        })
    }

    /// Removes the messages that arrived before `since`, unless `is_undelivered` holds for them. `confirmed`
    /// is the present time, if another clock confirms it.
    pub fn expire_arrived(
        &mut self,
        since: Steady,
        confirmed: Option<Timestamp>,
        is_undelivered: &dyn Fn(&Room, &Entry) -> bool,
    ) {
        for (room, log) in self.logs.iter_mut() {
            // An evicted message may have had a timestamp in the future, but it was written no later than
            // now.
            log.evicted = log.evicted.min(confirmed.unwrap_or(Timestamp::END));
            // Once stored messages expire, the evicted ones count as expired too.
            if log.remove_if(&mut |entry, _| entry.arrived < since && !is_undelivered(room, entry)) > 0 {
                log.evicted = Timestamp::default();
                log.dropped_reading = None;
            }
        }
        self.readmit_evicted_values();
    }

    /// Removes the messages and retained values of a room that this node has left.
    pub fn forget(&mut self, room: &Room) {
        self.logs.remove(room);
        self.retained.remove(room);
    }
}

impl Log {
    fn find(&self, time: Timestamp, id: &MessageId) -> Result<usize, usize> {
        self.entries.binary_search_by_key(&(time, id), Entry::sort_key)
    }

    /// Returns the timestamp up to which an author's messages were evicted.
    fn evicted_until(&self, author: Author) -> Timestamp {
        self.authors.get(&author).map(|share| share.evicted_until).unwrap_or_default()
    }

    fn count_before(&self, time: Timestamp) -> usize {
        self.entries.partition_point(|entry| entry.time < time)
    }

    fn since(&self, time: Timestamp) -> Iter<'_, Entry> {
        self.entries.range(self.count_before(time)..)
    }

    /// Returns the entries after a bookmark, which is the timestamp and ID of the last entry that a reader
    /// has got.
    fn entries_after(&self, (time, id): &Bookmark) -> Iter<'_, Entry> {
        let start = match self.find(*time, id) {
            Ok(at) => at + 1,
            Err(at) => at,
        };
        self.entries.range(start..)
    }

    /// Returns the bytes that the log has allocated. An `Arc` has two counters.
    fn allocated(&self) -> usize {
        let arcs = self.entries.iter().filter(|entry| entry.data.is_some()).count();
        self.bytes - self.shed_bytes
            + arcs * size_of::<[usize; 2]>()
            + self.entries.capacity() * size_of::<Entry>()
            + self.offsets.capacity() * size_of::<(u64, Timestamp)>()
    }

    /// Inserts an entry. Returns `false` if the log has it already.
    fn insert(&mut self, entry: Entry) -> bool {
        let Err(at) = self.find(entry.time, &entry.id) else { return false };
        let share = self.authors.entry(entry.author).or_default();
        let size = entry.size();
        share.entries += 1;
        share.bytes += size;
        self.bytes += size;
        // A full ring buffer touches all of its capacity in turn, so the capacity grows by an eighth instead
        // of doubling.
        if self.entries.len() == self.entries.capacity() {
            self.entries.reserve_exact(self.entries.len() / 8 + 1);
        }
        self.lead = self.lead.max(entry.lead);
        self.entries.insert(at, entry);
        true
    }

    /// Adds an offset to the index. Before the index grows, the offsets of removed entries are dropped.
    fn note_offset(&mut self, offset: u64, time: Timestamp) {
        if self.offsets.len() == self.offsets.capacity() {
            let mut offsets = std::mem::take(&mut self.offsets);
            offsets.retain(|(offset, time)| self.at_offset(*offset, *time).is_some());
            offsets.shrink_to_fit();
            offsets.reserve_exact(offsets.len() / 4 + 1);
            self.offsets = offsets;
        }
        self.offsets.push_back((offset, time));
    }

    /// Drops the envelope of the entry at an index, and keeps its ID.
    fn drop_data(&mut self, at: usize) {
        let entry = &mut self.entries[at];
        let size = entry.size();
        entry.data = None;
        entry.shed_bytes = 0;
        self.bytes -= size;
        if let Some(share) = self.authors.get_mut(&entry.author) {
            share.bytes -= size;
        }
    }
}

#[cfg(test)]
mod tests;
