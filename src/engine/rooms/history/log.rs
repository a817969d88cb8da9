//! What this node remembers of its rooms: their messages of the last days, within limits. Pure.
//!
//! The only limits are an age and a number of bytes. When the bytes are used up, the largest room drops the oldest messages of the
//! authors that have most there, so that one flooder evicts nobody else.
//!
//! The last value of a retained subject stays beside them for as long as it is the last one.

mod answering;
mod comparing;
mod last;
mod replacing;
mod shares;

use std::{
    collections::{BTreeMap, VecDeque, vec_deque::Iter},
    sync::Arc,
    time::Duration,
};

use libp2p::PeerId;

pub use self::comparing::Remembered;
use self::shares::Measure;
use super::limits;
pub use super::{Class, Entry, Key};
use crate::{
    base::{
        accounts::Account,
        flat::FlatMap,
        model::{
            Keep, MessageId, Reach, Room, Timestamp,
            cursor::{Author, author_of},
            dating::Steady,
            post::Origin,
        },
    },
    engine::api::walk::Bookmark,
};

/// What an entry takes beyond [`limits::HISTORY_ENTRY_BYTES`], which has to stay as 0.3 has it: both sides of an exchange leave
/// out the same messages by it. A log has a reserve of an eighth, an `Arc` has two counters, and an offset takes 16 bytes.
const UNCOUNTED_BYTES: usize =
    size_of::<Entry>() / 8 * 9 + size_of::<[usize; 2]>() + 16 - limits::HISTORY_ENTRY_BYTES;

/// The messages of all rooms.
#[derive(Debug)]
pub struct History {
    keep: Keep,
    /// Bytes of the budget that are not for messages: the ledgers take them, or a disk has the messages.
    pub(crate) reserved: usize,
    /// What the memory budget allows for [`Self::message_cost`].
    allowed: usize,
    logs: FlatMap<Room, Log>,
    /// The last values of subjects.
    retained: FlatMap<Room, Log>,
    /// Counts the last values that it has taken, so that a reader can tell which ones are new. It wraps around.
    pub(crate) serial: u32,
    /// Last values that were dropped for want of room, and of which no warning has told yet.
    pub(crate) evicted: usize,
    /// How often `serial` has wrapped around.
    laps: u32,
    /// Subjects whose last value was dropped without a successor, until the disk is told.
    pub(crate) released: Vec<(Room, u64)>,
    /// The node's time, or 0 before it runs. See [`version`](super::version) for the little that it decides.
    pub(crate) now: Timestamp,
}

/// The messages of one room, by time and ID.
#[derive(Debug, Default)]
pub struct Log {
    entries: VecDeque<Entry>,
    /// The offset and the time of each appended entry, and of some that are gone, in ascending order.
    offsets: VecDeque<(u64, Timestamp)>,
    /// The greatest lead of an entry.
    lead: u32,
    /// Of all data.
    bytes: usize,
    authors: BTreeMap<Author, Share>,
    /// If it has last values: the time of each subject's.
    subjects: BTreeMap<u64, Timestamp>,
    /// The time of the latest message that was dropped for want of room, until that would have expired.
    evicted: Timestamp,
}

/// What an author has in a log.
#[derive(Debug, Default)]
struct Share {
    entries: usize,
    bytes: usize,
    /// Its messages up to this time were removed to make room, and do not come back.
    removed: Timestamp,
}

impl History {
    pub fn new(keep: Keep) -> Self {
        History {
            keep,
            reserved: 0,
            allowed: usize::MAX,
            logs: FlatMap::default(),
            retained: FlatMap::default(),
            serial: 0,
            evicted: 0,
            laps: 0,
            released: Vec::new(),
            now: Timestamp::default(),
        }
    }

    /// Bytes of memory that the messages and retained values of all rooms take, with their entries.
    pub fn bytes(&self) -> usize {
        let logs = self.logs.values().chain(self.retained.values());
        logs.map(Log::allocated).sum()
    }

    /// Whether anything is remembered.
    pub fn is_on(&self) -> bool {
        self.keep.bytes > 0 && !self.keep.age.is_zero()
    }

    /// The earliest time of messages that are remembered, if it is `now`.
    pub fn since(&self, now: Timestamp) -> Timestamp {
        now.back(self.keep.age)
    }

    /// Remembers a message. Returns `false` if it is known, or too old. Its signature must have been checked.
    pub fn insert(&mut self, room: &Room, key: Key<'_>, data: &[u8], now: Timestamp) -> bool {
        self.now = now;
        let entry = Entry::new(key, Some(data.into()));
        let since = self.since(now);
        let _entered = Account::History.enter();
        if !self.is_on() {
            return false;
        }
        let is_last = entry.subject != 0 && self.retain(room, entry.clone());
        self.add(room, entry, since) || is_last
    }

    /// Remembers only that there is such a message, so that neighbours do not send it again.
    pub fn insert_id(&mut self, room: &Room, key: Key<'_>, now: Timestamp) {
        let _entered = Account::History.enter();
        if self.is_on() {
            self.add(room, Entry::new(Key { subject: 0, ..key }, None), self.since(now));
        }
    }

    fn add(&mut self, room: &Room, entry: Entry, since: Timestamp) -> bool {
        if entry.time < since {
            return false;
        }
        if let Some(log) = self.logs.get_mut(room) {
            log.expire(since);
        }
        self.put(room, entry)
    }

    /// Adds a message of any time. Returns `false` if it is known.
    pub(crate) fn put(&mut self, room: &Room, entry: Entry) -> bool {
        let log = self.logs.get_or_insert(room.clone(), Log::default());
        // The ledger knows which numbers were dropped, and an author's timestamps can go back.
        let is_new = (entry.place.run != 0 || entry.time > log.floor(entry.author)) && log.insert(entry);
        self.make_room();
        is_new
    }

    /// Bytes that the messages of all rooms take of the budget.
    pub(crate) fn message_cost(&self) -> usize {
        self.logs.values().map(Log::cost).sum()
    }

    /// Drops messages until they take no more than so many bytes, and keeps it so.
    pub(crate) fn allow(&mut self, bytes: usize) {
        self.allowed = bytes;
        if self.message_cost() > bytes {
            self.make_room();
        }
    }

    fn make_room(&mut self) {
        while self.message_cost() > self.message_bytes()
            && let Some(largest) = self.logs.values_mut().max_by_key(|log| log.cost())
        {
            // A part at once, because that looks at each entry.
            largest.evict(Measure::Bytes, largest.cost() - largest.cost().div_ceil(limits::HISTORY_EVICTED));
        }
    }

    /// Bytes that the messages of all rooms may take. With the last values they take a quarter more than the budget at most.
    fn message_bytes(&self) -> usize {
        let entries: usize = self.logs.values().map(|log| log.entries.len()).sum();
        let taken = self.retained_cost().saturating_sub(self.keep.bytes / 4).max(self.reserved);
        self.keep.bytes.saturating_sub(taken + entries * UNCOUNTED_BYTES).min(self.allowed)
    }

    /// Notes the offset at which a message was appended.
    pub(crate) fn set_offset(&mut self, room: &Room, time: Timestamp, id: &MessageId, offset: (u64, Origin)) {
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

    /// A room's log gets so many lines before its first. The messages that are among those lines go.
    pub(crate) fn shift_offsets(&mut self, room: &Room, by: u64, is_among: &dyn Fn(&Entry) -> bool) {
        if let Some(log) = self.logs.get_mut(room) {
            log.remove_if(&mut |entry, _| is_among(entry));
        }
        for log in self.logs.get_mut(room).into_iter().chain(self.retained.get_mut(room)) {
            log.offsets.iter_mut().for_each(|(offset, _)| *offset += by);
            log.entries.iter_mut().flat_map(|entry| &mut entry.offset).for_each(|(offset, _)| *offset += by);
        }
    }

    pub(crate) fn set_age(&mut self, age: Duration) {
        self.keep.age = age;
    }

    /// Leaves only the IDs of messages whose data is unwanted.
    pub fn drop_data(&mut self, is_unwanted: impl Fn(&Room, &[u8]) -> bool) {
        for (room, log) in self.logs.iter_mut().chain(self.retained.iter_mut()) {
            for at in 0..log.entries.len() {
                if log.entries[at].data.as_deref().is_some_and(|data| is_unwanted(room, data)) {
                    log.drop_data(at);
                }
            }
        }
    }

    /// Whether a message is remembered.
    pub fn has(&self, room: &Room, time: Timestamp, id: &MessageId) -> bool {
        self.is_message(room, time, id) || self.is_last(room, time, id)
    }

    /// Whether it is remembered among the messages of its time, and not only as a last value.
    pub(crate) fn is_message(&self, room: &Room, time: Timestamp, id: &MessageId) -> bool {
        self.logs.get(room).is_some_and(|log| log.find(time, id).is_ok())
    }

    /// Whether a message of an author from a time is remembered.
    pub fn has_of(&self, room: &Room, time: Timestamp, author: &PeerId) -> bool {
        let mut entries = self.entries(room, time).take_while(|entry| entry.time == time);
        entries.any(|entry| entry.author() == author_of(author))
    }

    /// The messages of a room since a time, the oldest first.
    pub fn entries(&self, room: &Room, since: Timestamp) -> Iter<'_, Entry> {
        self.logs.get(room).map(|log| log.since(since)).unwrap_or_default()
    }

    /// Whether a message is the last value of its subject.
    pub(crate) fn is_last(&self, room: &Room, time: Timestamp, id: &MessageId) -> bool {
        self.retained.get(room).is_some_and(|log| log.find(time, id).is_ok())
    }

    pub(crate) fn keep(&self) -> Keep {
        self.keep
    }

    pub(crate) fn reach(&self, room: &Room) -> Reach {
        self.logs.get(room).map_or_else(Reach::default, |log| Reach {
            oldest_ms: log.entries.front().map(|entry| entry.shown_ms()),
            whole_since_ms: Some(log.evicted.ms()).filter(|ms| *ms > 0),
            messages: log.entries.len(),
            bytes: log.cost() + log.entries.len() * UNCOUNTED_BYTES,
            ..Reach::default()
        })
    }

    /// All messages that are remembered with their data.
    pub fn stored(&self) -> impl Iterator<Item = (Room, Arc<[u8]>)> {
        let is_missing = |room: &Room, entry: &Entry| {
            let at = self.logs.get(room).and_then(|log| Some((log, log.find(entry.time, &entry.id).ok()?)));
            at.is_none_or(|(log, at)| log.entries[at].data.is_none())
        };
        let retained = entries(&self.retained).filter(move |(room, entry)| is_missing(room, entry));
        let messages = entries(&self.logs).chain(retained);
        messages.filter_map(|(room, entry)| Some((room.clone(), entry.data.clone()?)))
    }

    /// Forgets what is too old. The last values of subjects have no age in the rooms that this node is in.
    pub fn expire(&mut self, now: Timestamp, is_joined: impl Fn(&Room) -> bool) {
        let since = self.since(now);
        self.logs.values_mut().for_each(|log| log.expire(since));
        self.expire_retained(since, &is_joined);
    }

    /// Forgets the messages that have arrived before a time. `confirmed` is the present time, if another clock confirms it.
    pub(crate) fn expire_arrived(&mut self, since: Steady, confirmed: Option<Timestamp>) {
        for log in self.logs.values_mut() {
            // A message that was dated ahead has been said by now.
            log.evicted = log.evicted.min(confirmed.unwrap_or(Timestamp::END));
            if log.remove_if(&mut |entry, _| entry.arrived < since) > 0 {
                log.evicted = Timestamp::default();
            }
        }
        self.expire_retained(Timestamp::default(), &|_| true);
    }

    /// This node has left a room.
    pub fn forget(&mut self, room: &Room) {
        self.logs.remove(room);
        self.retained.remove(room);
    }
}

fn entries(logs: &FlatMap<Room, Log>) -> impl Iterator<Item = (&Room, &Entry)> {
    logs.iter().flat_map(|(room, log)| log.entries.iter().map(move |entry| (room, entry)))
}

impl Log {
    fn find(&self, time: Timestamp, id: &MessageId) -> Result<usize, usize> {
        self.entries.binary_search_by_key(&(time, id), Entry::place)
    }

    /// The time up to which an author's messages were removed to make room.
    fn floor(&self, author: Author) -> Timestamp {
        self.authors.get(&author).map(|share| share.removed).unwrap_or_default()
    }

    fn count_before(&self, time: Timestamp) -> usize {
        self.entries.partition_point(|entry| entry.time < time)
    }

    fn since(&self, time: Timestamp) -> Iter<'_, Entry> {
        self.entries.range(self.count_before(time)..)
    }

    fn behind(&self, (time, id): &Bookmark) -> Iter<'_, Entry> {
        self.entries.range(self.find(*time, id).map_or_else(|at| at, |at| at + 1)..)
    }

    /// Bytes that it has asked the allocator for. An `Arc` has two counters.
    fn allocated(&self) -> usize {
        let arcs = self.entries.iter().filter(|entry| entry.data.is_some()).count();
        self.bytes
            + arcs * size_of::<[usize; 2]>()
            + self.entries.capacity() * size_of::<Entry>()
            + self.offsets.capacity() * size_of::<(u64, Timestamp)>()
    }

    fn insert(&mut self, entry: Entry) -> bool {
        let Err(at) = self.find(entry.time, &entry.id) else { return false };
        let share = self.authors.entry(entry.author).or_default();
        let size = size(&entry);
        share.entries += 1;
        share.bytes += size;
        self.bytes += size;
        // A full log goes round through all of its capacity, so that is not doubled.
        if self.entries.len() == self.entries.capacity() {
            self.entries.reserve_exact(self.entries.len() / 8 + 1);
        }
        self.lead = self.lead.max(entry.lead);
        self.entries.insert(at, entry);
        true
    }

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

    /// Removes messages from before a time.
    fn expire(&mut self, since: Timestamp) {
        let count = self.count_before(since);
        for entry in self.entries.drain(..count) {
            let size = size(&entry);
            self.bytes -= size;
            if let Some(share) = self.authors.get_mut(&entry.author) {
                share.entries -= 1;
                share.bytes -= size;
            }
        }
        if self.evicted < since {
            self.evicted = Timestamp::default();
        }
        // Rarely, because it looks at each author.
        if count > 0 && (self.entries.is_empty() || self.authors.len() > self.entries.len()) {
            self.authors.retain(|_, share| share.entries > 0 || share.removed >= since);
            self.entries.shrink_to(2 * self.entries.len());
        }
    }

    /// Leaves only the ID of a message.
    fn drop_data(&mut self, at: usize) {
        let entry = &mut self.entries[at];
        let size = size(entry);
        entry.data = None;
        self.bytes -= size;
        if let Some(share) = self.authors.get_mut(&entry.author) {
            share.bytes -= size;
        }
    }
}

fn size(entry: &Entry) -> usize {
    entry.data.as_ref().map_or(0, |data| data.len())
}

#[cfg(test)]
mod tests;
