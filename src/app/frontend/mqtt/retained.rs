//! The room's retained values by topic. The room has them encrypted: it would decrypt all for each subscription. Pure.

mod shedding;

use std::{collections::VecDeque, num::NonZeroU64, sync::Arc};

use self::shedding::Shed;
use super::{Uptime, publication::Publication, rights::Rights, subscriptions::Subscription};
use crate::{
    app::frontend::limits,
    base::model::Subject,
    engine::rooms::{
        history::limits::{HISTORY_ENTRY_BYTES, HISTORY_EVICTED},
        limits::FRAME_SIZES,
    },
};

#[derive(Default)]
pub(super) struct Retained {
    /// Sorted by topic. One without a payload keeps earlier values out.
    entries: Vec<RetainedEntry>,
    /// What the room has for them.
    pub(super) budget: usize,
    /// The room is public, and pads nothing.
    pub(super) is_unpadded: bool,
    /// Sum of [`Self::cost`] for each [`Kind`].
    bytes: [usize; 3],
    /// Their sum after the latest [`Self::keep_only`].
    checked_bytes: usize,
    /// Counts the insertions.
    pub(super) serial: u64,
    /// No value expires before.
    expiry: Option<Uptime>,
    /// Subscribers may have values that it does not have.
    pub(super) has_lost: bool,
    /// So may other members.
    has_evicted: bool,
    /// Topics whose shed payloads are to be fetched for restored sessions.
    pub(super) owed: Vec<String>,
}

#[derive(Clone)]
pub(super) struct RetainedEntry {
    pub(super) message: Arc<Publication>,
    pub(super) version: Version,
    serial: u64,
    kind: Kind,
    shed: Option<Shed>,
    /// The hash of its subject in the room, if that is not its topic.
    subject: Option<NonZeroU64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// A value of this node.
    Own,
    Foreign,
    Deletion,
}

/// The room decides which value counts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Version {
    /// The room has it: its rank there, and the end of its author's peer ID.
    Stored(u64, u32),
    /// It is in the envelope of this number, which beats all that this node has received.
    Pending(u32),
}

/// The subscriptions of a session that have yet to get retained values. They take no room in its queue, so a client gets all of
/// them at its own pace.
#[derive(Default)]
pub(super) struct Replays {
    /// Each with [`Retained::serial`] at its beginning: later values reach it as any message does.
    waiting: VecDeque<(Subscription, u64)>,
    /// The first one goes on behind this.
    passed: Option<Arc<Publication>>,
    /// It waits for the shed payload of this topic.
    pub(super) lacking: Option<String>,
}

impl Version {
    /// The greater one counts.
    pub(super) fn rank(self) -> u64 {
        if let Version::Stored(rank, _) = self { rank } else { u64::MAX }
    }

    pub(super) fn has_author_of(self, other: Self) -> bool {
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
    pub(super) fn new(budget: usize) -> Self {
        Retained { budget, ..Retained::default() }
    }

    /// How many topics have a value.
    pub(super) fn count(&self) -> usize {
        self.entries.iter().filter(|entry| !entry.message.payload.is_empty()).count()
    }

    /// The value of a topic, or its deletion.
    pub(super) fn get(&self, topic: &str) -> Option<&RetainedEntry> {
        self.find(topic).ok().map(|at| &self.entries[at])
    }

    /// Whether some member may have a value for a topic.
    pub(super) fn may_have(&self, topic: &str) -> bool {
        self.get(topic).map_or(self.has_evicted, |entry| !entry.message.payload.is_empty())
    }

    /// Whether the room can retain a message without forgetting another one, unless a member has far more than this node.
    /// `added`: the bytes that its connection has added.
    pub(super) fn admits(&self, message: &Publication, added: &mut usize) -> bool {
        let cost = |message: &Publication, shed| {
            if message.payload.is_empty() { 0 } else { self.cost(message, shed) }
        };
        let known = self.get(&message.topic);
        let before = known.map_or(0, |entry| cost(&entry.message, entry.shed));
        let after = cost(message, None);
        let total = (*added + after).saturating_sub(before);
        // A room that is full of deletions drops one such part, and must not need a value for that.
        let part = self.budget / HISTORY_EVICTED;
        let spared = match total <= limits::MQTT_RETAINED_MODEST_BYTES.max(part) {
            true => part,
            // Values can still grow when new topics are refused.
            false if before > 0 => 2 * part,
            false => 3 * part,
        };
        let [own, foreign, _] = self.bytes;
        let replaced = if known.is_some_and(|entry| entry.kind == Kind::Own) { before } else { 0 };
        let fits = after <= before
            || own + foreign + after - before + spared <= self.budget
            || own + after - replaced <= self.budget / limits::MQTT_RETAINED_OWN_SHARE;
        if fits {
            *added = total;
        }
        fits
    }

    /// A value that has expired, and still takes up the budget.
    pub(super) fn expired(&mut self, now: Uptime) -> Option<Arc<Publication>> {
        self.expiry.filter(|expiry| *expiry <= now)?;
        let mut next = None;
        for RetainedEntry { message, .. } in
            self.entries.iter().filter(|entry| !entry.message.payload.is_empty())
        {
            if message.is_expired(now) {
                return Some(message.clone());
            }
            next = Uptime::first(next, message.expires);
        }
        self.expiry = next;
        None
    }

    /// Keeps a message, or returns the later one that it has.
    pub(super) fn insert(
        &mut self,
        message: &Arc<Publication>,
        version: Version,
        is_own: bool,
    ) -> Option<RetainedEntry> {
        let kind = match is_own {
            _ if message.payload.is_empty() => Kind::Deletion,
            true => Kind::Own,
            false => Kind::Foreign,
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
                self.bytes[old.kind as usize] -= self.cost(&old.message, old.shed);
            }
            Err(at) => self.entries.insert(at, new),
        }
        self.bytes[kind as usize] += self.cost(message, None);
        self.expiry = Uptime::first(self.expiry, message.expires.filter(|_| !message.payload.is_empty()));
        self.serial += 1;
        None
    }

    /// The room has the envelope of a number.
    pub(super) fn on_stored(&mut self, topic: &str, number: u32, version: Version, subject: &Subject) {
        if let Ok(at) = self.find(topic)
            && self.entries[at].version == Version::Pending(number)
        {
            self.entries[at].version = version;
            self.set_subject(topic, subject);
        }
    }

    /// Notes the subject under which the room has the value of a topic.
    pub(super) fn set_subject(&mut self, topic: &str, subject: &Subject) {
        if subject.as_str() != topic
            && let Ok(at) = self.find(topic)
        {
            self.entries[at].subject = NonZeroU64::new(subject.hash());
        }
    }

    /// Returns the hash of the subject under which the room has the value of a topic.
    pub(super) fn subject_hash(&self, topic: &str) -> Option<u64> {
        self.get(topic)?.subject_hash()
    }

    /// Whether it is time for [`Self::keep_only`]: the room may have dropped some, since other members write, too.
    pub(super) fn is_overfull(&self) -> bool {
        let most = self.budget.max(self.checked_bytes + self.budget / HISTORY_EVICTED);
        self.bytes.iter().sum::<usize>() > most
    }

    /// Forgets what the room did not have at a serial, and tells `evicted` the topic of each such value. `subjects`: the hashes of
    /// those that it had, in ascending order.
    pub(super) fn keep_only(&mut self, subjects: &[u64], serial: u64, evicted: &mut dyn FnMut(&str)) {
        let mut entries = std::mem::take(&mut self.entries);
        entries.retain(|entry| {
            let RetainedEntry { message, version, serial: own, kind, shed, .. } = entry;
            let stays = *own >= serial
                || matches!(version, Version::Pending(_))
                || entry.subject_hash().is_some_and(|hash| subjects.binary_search(&hash).is_ok());
            if !stays {
                self.bytes[*kind as usize] -= self.cost(message, *shed);
                if !message.payload.is_empty() {
                    self.has_lost = true;
                    self.has_evicted = true;
                    evicted(&message.topic);
                }
            }
            stays
        });
        // What has come since the serial needs another check.
        let checked = entries.iter().filter(|entry| entry.serial < serial);
        self.checked_bytes = checked.map(|entry| self.cost(&entry.message, entry.shed)).sum();
        self.entries = entries;
    }

    fn find(&self, topic: &str) -> Result<usize, usize> {
        self.entries.binary_search_by(|entry| entry.message.topic.as_str().cmp(topic))
    }

    /// Bytes of the room's budget, at most.
    fn cost(&self, message: &Publication, shed: Option<Shed>) -> usize {
        let [inside, outside] = limits::MQTT_RETAINED_EXTRA_BYTES;
        let size = message.value().size() + shed.map_or(0, |shed| shed.bytes) + inside;
        let padded = FRAME_SIZES.into_iter().find(|padded| !self.is_unpadded && size <= *padded);
        padded.map_or(size, |padded| padded + outside) + HISTORY_ENTRY_BYTES
    }
}

impl Replays {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// A subscription has none of its own yet: see [`Self::cancel`].
    pub(super) fn push(&mut self, subscription: Subscription, retained: &Retained) {
        self.waiting.push_back((subscription, retained.serial));
    }

    /// A subscription ends, or begins again.
    pub(super) fn cancel(&mut self, filter: &str) {
        if let Some(at) = self.waiting.iter().position(|(other, _)| other.filter.as_str() == filter) {
            self.waiting.remove(at);
            self.passed.take_if(|_| at == 0);
        }
    }

    /// The one that [`Self::next`] has returned a value for.
    pub(super) fn subscription(&self) -> Option<&Subscription> {
        self.waiting.front().map(|(subscription, _)| subscription)
    }

    /// The next value to send. Without one, there may be more in the next turn.
    pub(super) fn next(
        &mut self,
        retained: &Retained,
        rights: &Rights,
        work: &mut usize,
    ) -> Option<Arc<Publication>> {
        for _ in 0..limits::MQTT_REPLAY_PASSED {
            let (subscription, serial) = self.waiting.front()?;
            *work += limits::MQTT_ITEM_BYTES;
            let filter = subscription.filter.as_str();
            // `a/#` matches `a`, too.
            let prefix = filter.bytes().position(|byte| matches!(byte, b'+' | b'#'));
            let prefix = prefix.map(|at| &filter[..at.saturating_sub(1)]);
            let at = match &self.passed {
                Some(passed) => retained.find(&passed.topic).map_or_else(|at| at, |at| at + 1),
                None => retained.find(prefix.unwrap_or(filter)).unwrap_or_else(|at| at),
            };
            let is_near = |topic: &str| prefix.map_or(topic == filter, |prefix| topic.starts_with(prefix));
            let entry = retained.entries.get(at).filter(|entry| is_near(&entry.message.topic));
            let before = std::mem::replace(&mut self.passed, entry.map(|entry| entry.message.clone()));
            let Some(RetainedEntry { message, serial: own, shed, .. }) = entry else {
                self.waiting.pop_front();
                if self.waiting.is_empty() {
                    self.waiting = VecDeque::new();
                }
                continue;
            };
            if own < serial
                && !message.payload.is_empty()
                && subscription.matches(&message.topic)
                && rights.may_read(&message.topic)
                && shed.is_none_or(|shed| !shed.is_gone)
            {
                if shed.is_none() {
                    return Some(message.clone());
                }
                self.passed = before;
                // To look again while the room is being asked is no work.
                if self.lacking.replace(message.topic.clone()).is_some() {
                    *work -= limits::MQTT_ITEM_BYTES;
                }
                return None;
            }
        }
        None
    }
}
