//! The broker's copy of the room's retained messages, by topic.
//!
//! The room stores them encrypted, and would have to decrypt all of them for each subscription. [`Retained`]
//! also estimates how much of the room's budget they use, and [`Replays`] sends them to new subscriptions.
//!
//! When memory is short, the copy sheds a payload, and fetches the payload from the room when it is needed.

mod shedding;

use std::{collections::VecDeque, num::NonZeroU64, sync::Arc};

use warren_history::{cost_of_private_value, cost_of_value, limits::EVICTION_DIVISOR};
use warren_model::{
    Subject,
    large::reference_in,
    leaf,
    series::HEADER_BYTES,
    space::{Cost, Space},
};

use self::shedding::Shed;
use crate::{
    Uptime, limits,
    permissions::Permissions,
    publication::Publication,
    subscriptions::{RETAIN_AS_PUBLISHED, Subscription},
};

/// Maximum number of retained messages that are compared with a client's filters in one turn without a match.
const MAX_REPLAY_COMPARISONS: usize = 256;

#[derive(Default)]
pub struct Retained {
    /// Sorted by topic. An entry without a payload is a deletion. It stays, so that a message of a lower rank
    /// that arrives later is rejected.
    entries: Vec<RetainedEntry>,
    /// The node's memory for retained messages, in bytes.
    pub budget: usize,
    /// The room's space for retained messages, which may be on a disk.
    pub space: Space,
    /// Whether the room is public, and so does not pad its messages.
    pub(crate) is_unpadded: bool,
    /// Sum of [`Self::cost`] for each [`Kind`].
    costs: [Cost; 3],
    /// Bytes of the payloads that were inserted or restored since payloads were last shed.
    unshed_bytes: usize,
    /// When the payloads that the room has failed to return count as available again.
    pub(crate) refetch_at: Option<Uptime>,
    /// The total cost of the entries that the latest [`Self::remove_evicted`] has checked.
    checked_cost: Cost,
    /// The number of insertions so far. Each entry records it, which shows whether the entry is older than a
    /// request or a subscription.
    pub(crate) serial: u64,
    /// A lower bound on the time at which the next message expires.
    earliest_expiry: Option<Uptime>,
    /// Whether subscribers may have got retained messages that are missing from this copy.
    pub(crate) may_lack_delivered_messages: bool,
    /// Whether other members may have retained messages that are missing from this copy.
    has_evicted: bool,
    /// Topics whose shed payloads are to be fetched for sessions that were restored after a restart.
    pub(crate) owed: Vec<String>,
}

#[derive(Clone)]
pub struct RetainedEntry {
    pub message: Arc<Publication>,
    pub version: Version,
    /// The value of [`Retained::serial`] when the entry was inserted.
    serial: u64,
    kind: Kind,
    /// Set if the payload was replaced by its hash, to save memory.
    shed: Option<Shed>,
    /// The hash of the message's subject in the room, if the subject differs from the topic.
    subject: Option<NonZeroU64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// A message that this node has published, and at a leaf has not got from the hub.
    Own,
    /// A message that another member has published.
    Foreign,
    Deletion,
}

/// Orders the retained messages of one topic. The room decides which message wins.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Version {
    /// The room has the message. The fields are its rank there, and the last four bytes of its author's peer
    /// ID.
    Stored(u64, u32),
    /// The message waits to be sent to the room, in the envelope with this number. It wins over all that this
    /// node has received.
    Pending(u32),
}

/// The subscriptions of a session that have yet to get their retained messages. These messages are queued one
/// at a time, so a client gets all of them at its own pace.
#[derive(Default)]
pub(crate) struct Replays {
    waiting: VecDeque<Replay>,
    /// The entry after which the first subscription continues.
    last_examined: Option<Arc<Publication>>,
    /// The topic whose shed payload the replay is waiting for.
    pub(crate) awaited_topic: Option<String>,
}

/// The retained messages that one subscription has yet to get.
pub(crate) struct Replay {
    subscription: Subscription,
    /// The [`Retained::serial`] at which the replay began. Later retained messages arrive like any other message.
    serial: u64,
    /// Whether deletions are sent too, since the client may have got the messages that they delete.
    pub(crate) has_deletions: bool,
}

impl Replay {
    pub(crate) fn new(mut subscription: Subscription, retained: &Retained) -> Self {
        subscription.options |= RETAIN_AS_PUBLISHED;
        Replay { subscription, serial: retained.serial, has_deletions: false }
    }
}

impl Version {
    /// Returns the rank. The message with the higher rank wins.
    pub(crate) fn rank(self) -> u64 {
        if let Version::Stored(rank, _) = self { rank } else { u64::MAX }
    }

    /// Whether the room has stored both versions, and they have the same author.
    pub(crate) fn has_author_of(self, other: Self) -> bool {
        matches!((self, other), (Version::Stored(_, one), Version::Stored(_, other)) if one == other)
    }
}

impl RetainedEntry {
    fn subject_hash(&self) -> Option<u64> {
        match self.subject {
            Some(hash) => Some(hash.get()),
            None => self.message.topic.parse().ok().map(|subject: Subject| subject.hash()),
        }
    }
}

impl Retained {
    pub fn new(budget: usize) -> Self {
        Retained { budget, space: Space::of_only_room(Cost::in_memory(budget)), ..Retained::default() }
    }

    /// Returns the number of topics that have a retained message.
    pub fn count(&self) -> usize {
        self.entries.iter().filter(|entry| !entry.message.payload.is_empty()).count()
    }

    /// Returns the retained message of a topic, or its deletion.
    pub fn get(&self, topic: &str) -> Option<&RetainedEntry> {
        self.find(topic).ok().map(|at| &self.entries[at])
    }

    /// Whether any member may have a retained message for a topic.
    pub(crate) fn may_have(&self, topic: &str) -> bool {
        self.get(topic).map_or(self.has_evicted, |entry| !entry.message.payload.is_empty())
    }

    /// Whether the room can retain a message without evicting another one, or may evict those of other
    /// members for it. A deletion always fits.
    ///
    /// `added_retained_bytes` is what the publisher's connection has added so far. It is updated if the
    /// message fits.
    pub(crate) fn admits(&self, message: &Publication, added_retained_bytes: &mut usize) -> bool {
        let known = self.get(&message.topic).filter(|entry| entry.kind != Kind::Deletion);
        let old_cost = known.map(|entry| self.cost(&entry.message, entry.shed)).unwrap_or_default();
        let new_cost = if message.payload.is_empty() { Cost::default() } else { self.cost(message, None) };
        let added_by_connection = (*added_retained_bytes + new_cost.whole).saturating_sub(old_cost.whole);
        // A full room evicts this much at once. At least as much is kept free of messages, so that a room that
        // has filled up with deletions can evict those, and loses no message.
        let step = self.space.available.divided_by(EVICTION_DIVISOR);
        // `reserve` is the end of the space that this message may not use. A connection that has added little
        // may use more of it than the others.
        let modest_bytes = limits::MQTT_RETAINED_MODEST_BYTES.max(self.budget / EVICTION_DIVISOR);
        let reserve = if added_by_connection <= modest_bytes {
            step
        } else if known.is_some() {
            // Existing topics can still grow when new topics are refused.
            step + step
        } else {
            step + step + step
        };
        let [own, foreign, _] = self.costs;
        let replaced_own =
            if known.is_some_and(|entry| entry.kind == Kind::Own) { old_cost } else { Cost::default() };
        let may_displace = self.space.may_displace || known.is_some();
        // The message fits if it needs no more space than the one that it replaces, if the room has space for
        // it, or if this node stays within its guaranteed part.
        let fits = new_cost.fits(old_cost)
            || (own + foreign + new_cost - old_cost).fits(self.space.available - reserve)
            || may_displace && (own + new_cost - replaced_own).fits(self.space.guaranteed);
        if fits {
            *added_retained_bytes = added_by_connection;
        }
        fits
    }

    /// Whether a hub would retain a message of this leaf beside its other ones.
    pub(crate) fn is_within_leaf_quota(&self, message: &Publication) -> bool {
        let cost = |message: &Publication, shed: Option<Shed>| {
            let payload_bytes = message.payload.len() + shed.map_or(0, |shed| shed.bytes);
            leaf::retained_cost(payload_bytes + HEADER_BYTES + message.properties.len())
        };
        let own_cost = |entry: &RetainedEntry| {
            if entry.kind == Kind::Own { cost(&entry.message, entry.shed) } else { 0 }
        };
        let new_cost = cost(message, None);
        let old_cost = self.get(&message.topic).map_or(0, own_cost);
        message.payload.is_empty()
            || new_cost <= old_cost
            || self.entries.iter().map(own_cost).sum::<usize>() + new_cost - old_cost <= leaf::RETAINED_BYTES
    }

    /// Returns a message that has expired, but still uses the budget.
    pub fn expired(&mut self, now: Uptime) -> Option<Arc<Publication>> {
        if self.earliest_expiry.is_none_or(|earliest_expiry| earliest_expiry > now) {
            return None;
        }
        let mut next = None;
        for RetainedEntry { message, .. } in
            self.entries.iter().filter(|entry| !entry.message.payload.is_empty())
        {
            if message.is_expired(now) {
                return Some(message.clone());
            }
            next = Uptime::earliest(next, message.expires);
        }
        self.earliest_expiry = next;
        None
    }

    /// Stores a message. If the topic has a message of a higher rank, returns that instead.
    pub fn insert(
        &mut self,
        message: &Arc<Publication>,
        version: Version,
        is_own: bool,
    ) -> Option<RetainedEntry> {
        let kind = if message.payload.is_empty() {
            Kind::Deletion
        } else if is_own {
            Kind::Own
        } else {
            Kind::Foreign
        };
        let new = RetainedEntry {
            message: message.clone(),
            version,
            serial: self.serial,
            kind,
            shed: None,
            subject: None,
        };
        match self.find(&message.topic) {
            Ok(at) if version.rank() < self.entries[at].version.rank() => {
                return Some(self.entries[at].clone());
            }
            Ok(at) => {
                let old = std::mem::replace(&mut self.entries[at], new);
                self.uncount(&old);
            }
            Err(at) => self.entries.insert(at, new),
        }
        self.costs[kind as usize] = self.costs[kind as usize] + self.cost(message, None);
        self.unshed_bytes += message.payload.len();
        if !message.payload.is_empty() {
            self.earliest_expiry = Uptime::earliest(self.earliest_expiry, message.expires);
        }
        self.serial += 1;
        None
    }

    /// Sets the version of a pending message, after the room has stored the envelope with this number.
    pub(crate) fn on_stored(&mut self, topic: &str, number: u32, version: Version, subject: &Subject) {
        if let Ok(at) = self.find(topic)
            && self.entries[at].version == Version::Pending(number)
        {
            self.entries[at].version = version;
            self.set_subject(topic, subject);
        }
    }

    /// Notes the subject under which the room has a topic's message.
    pub(crate) fn set_subject(&mut self, topic: &str, subject: &Subject) {
        if subject.as_str() != topic
            && let Ok(at) = self.find(topic)
        {
            self.entries[at].subject = NonZeroU64::new(subject.hash());
        }
    }

    /// Returns the hash of the subject under which the room has a topic's message.
    pub(crate) fn subject_hash(&self, topic: &str) -> Option<u64> {
        self.get(topic)?.subject_hash()
    }

    /// Whether the copy has outgrown the budget, so that it is time for [`Self::remove_evicted`]. Other
    /// members publish too, so the room may have evicted messages.
    pub(crate) fn is_overfull(&self) -> bool {
        let Cost { index, whole } = self.total_cost();
        let limit = self.space.available;
        let due = self.checked_cost + limit.divided_by(EVICTION_DIVISOR);
        index > limit.index.max(due.index) || whole > limit.whole.max(due.whole)
    }

    /// Removes the entries that the room has evicted, and calls `evicted` with the topic of each removed
    /// message.
    ///
    /// `subjects` are the sorted hashes of the subjects that the room had when this copy's serial was
    /// `serial`.
    pub(crate) fn remove_evicted(&mut self, subjects: &[u64], serial: u64, evicted: &mut dyn FnMut(&str)) {
        let mut entries = std::mem::take(&mut self.entries);
        entries.retain(|entry| {
            let RetainedEntry { message, version, serial: entry_serial, .. } = entry;
            // `subjects` says nothing about an entry that the room could not have had then.
            let is_too_new = *entry_serial >= serial || matches!(version, Version::Pending(_));
            let stays =
                is_too_new || entry.subject_hash().is_some_and(|hash| subjects.binary_search(&hash).is_ok());
            if !stays {
                self.uncount(entry);
                if !message.payload.is_empty() {
                    self.may_lack_delivered_messages = true;
                    self.has_evicted = true;
                    evicted(&message.topic);
                }
            }
            stays
        });
        // Entries that were inserted since `serial` need another check.
        let checked = entries.iter().filter(|entry| entry.serial < serial);
        self.checked_cost =
            checked.fold(Cost::default(), |sum, entry| sum + self.cost(&entry.message, entry.shed));
        self.entries = entries;
    }

    fn find(&self, topic: &str) -> Result<usize, usize> {
        self.entries.binary_search_by(|entry| entry.message.topic.as_str().cmp(topic))
    }

    fn total_cost(&self) -> Cost {
        let [own, foreign, deletions] = self.costs;
        own + foreign + deletions
    }

    /// Subtracts the cost of an entry that is removed.
    fn uncount(&mut self, entry: &RetainedEntry) {
        let kind = entry.kind as usize;
        self.costs[kind] = self.costs[kind] - self.cost(&entry.message, entry.shed);
    }

    /// Returns an upper bound on what a message uses of the room's space. What this copy cannot shed counts
    /// towards the index, so that the copy is bounded too.
    fn cost(&self, message: &Publication, shed: Option<Shed>) -> Cost {
        let shed_bytes = shed.map_or(0, |shed| shed.bytes);
        let size = message.value().size() + shed_bytes;
        let is_large = shed.is_none() && reference_in(&message.payload).is_some();
        let in_room = if self.is_unpadded {
            let [envelope_bytes, _] = limits::MQTT_RETAINED_EXTRA_BYTES;
            cost_of_value(size + envelope_bytes, is_large)
        } else {
            cost_of_private_value(size, is_large)
        };
        let kept_payload_bytes = shedding::kept_bytes(message.payload.len() + shed_bytes);
        in_room
            + Cost { index: message.topic.len() + message.properties.len() + kept_payload_bytes, whole: 0 }
    }
}

impl Replays {
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Schedules the replay for a subscription. The caller must first [cancel](Self::cancel) any replay for
    /// the same filter.
    pub(crate) fn push(&mut self, replay: Replay) {
        self.waiting.push_back(replay);
    }

    /// Cancels the replay for a filter whose subscription is removed or replaced.
    pub(crate) fn cancel(&mut self, filter: &str) {
        if let Some(at) = self.waiting.iter().position(|other| other.subscription.filter.as_str() == filter) {
            self.waiting.remove(at);
            if at == 0 {
                self.last_examined = None;
            }
        }
    }

    /// Returns the subscription for which [`Self::next`] has just returned a message.
    pub(crate) fn subscription(&self) -> Option<&Subscription> {
        self.waiting.front().map(|replay| &replay.subscription)
    }

    /// Returns the next message to send. After `None`, there may still be more in a later turn of the server.
    /// Each comparison adds to `work`, the broker's measure in bytes of what it has done in this turn.
    pub(crate) fn next(
        &mut self,
        retained: &Retained,
        permissions: &Permissions,
        work: &mut usize,
    ) -> Option<Arc<Publication>> {
        for _ in 0..MAX_REPLAY_COMPARISONS {
            let Replay { subscription, serial, has_deletions } = self.waiting.front()?;
            *work += limits::MQTT_ITEM_BYTES;
            let filter = subscription.filter.as_str();
            // Matching topics begin with the text before the first wildcard. The `/` before the wildcard is
            // left out, since `a/#` matches `a`, too.
            let prefix = filter.bytes().position(|byte| matches!(byte, b'+' | b'#'));
            let prefix = prefix.map(|at| &filter[..at.saturating_sub(1)]);
            let at = match &self.last_examined {
                Some(last_examined) => match retained.find(&last_examined.topic) {
                    Ok(at) => at + 1,
                    // The entry was removed, so its successor has taken its index.
                    Err(at) => at,
                },
                None => retained.find(prefix.unwrap_or(filter)).unwrap_or_else(|at| at),
            };
            let has_filter_prefix =
                |topic: &str| prefix.map_or(topic == filter, |prefix| topic.starts_with(prefix));
            let entry = retained.entries.get(at).filter(|entry| has_filter_prefix(&entry.message.topic));
            let previously_examined =
                std::mem::replace(&mut self.last_examined, entry.map(|entry| entry.message.clone()));
            let Some(RetainedEntry { message, serial: entry_serial, shed, .. }) = entry else {
                // No further topic can match, so this subscription's replay is complete.
                self.waiting.pop_front();
                if self.waiting.is_empty() {
                    self.waiting = VecDeque::new();
                }
                continue;
            };
            let predates_subscription = entry_serial < serial;
            let is_sent =
                (*has_deletions || !message.payload.is_empty()) && shed.is_none_or(|shed| !shed.is_gone);
            if !predates_subscription || !is_sent {
                continue;
            }
            if !subscription.matches(&message.topic) || !permissions.may_read(&message.topic) {
                continue;
            }
            if shed.is_none() {
                return Some(message.clone());
            }
            // The payload is shed, so step back, and examine this entry again when it has been fetched.
            self.last_examined = previously_examined;
            // Checking again while the payload is being fetched does not count as work, which would cause
            // another turn.
            if self.awaited_topic.replace(message.topic.clone()).is_some() {
                *work -= limits::MQTT_ITEM_BYTES;
            }
            return None;
        }
        None
    }
}
