//! The room's retained values by topic. The room has them encrypted: it would decrypt all for each subscription. Pure.

use std::sync::Arc;

use super::{Uptime, packet::has_wildcard, publication::Publication};
use crate::limits;

pub(super) struct Retained {
    /// Sorted by topic. One without a payload keeps earlier values out.
    entries: Vec<RetainedEntry>,
    /// What the room has for them.
    budget: usize,
    /// Sum of [`Self::cost`].
    bytes: usize,
}

#[derive(Clone)]
pub(super) struct RetainedEntry {
    pub(super) message: Arc<Publication>,
    pub(super) version: Version,
}

/// The greater one counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Version {
    /// The room has it: milliseconds since 1970, and the end of its author's peer ID.
    Stored(u64, u32),
    /// It is in the envelope of this number, which gets a later time than all that this node has received.
    Pending(u32),
}

impl Version {
    pub(super) fn has_author_of(self, other: Self) -> bool {
        matches!((self, other), (Version::Stored(_, one), Version::Stored(_, other)) if one == other)
    }
}

impl Retained {
    pub(super) fn new(budget: usize) -> Self {
        Retained { entries: Vec::new(), budget, bytes: 0 }
    }

    /// The entries that a filter may match.
    pub(super) fn candidates(&self, filter: &str) -> &[RetainedEntry] {
        match self.find(filter) {
            Ok(at) => &self.entries[at..=at],
            Err(_) if has_wildcard(filter) => &self.entries,
            Err(_) => &[],
        }
    }

    /// Whether the room can retain a message without forgetting another one. `added`: the bytes that its connection has added.
    pub(super) fn admits(&self, message: &Publication, added: &mut usize) -> bool {
        let before = self.find(&message.topic).map_or(0, |at| self.cost(&self.entries[at].message));
        let after = self.cost(message);
        let total = (*added + after).saturating_sub(before);
        let modest = limits::MQTT_RETAINED_MODEST_BYTES.max(self.budget / limits::MQTT_RETAINED_MODEST_SHARE);
        let most = match total <= modest {
            true => self.budget,
            // Values can still grow when new topics are refused.
            false if before > 0 => self.budget / 8 * 7,
            false => self.budget / 4 * 3,
        };
        let fits = after <= before || self.bytes + after - before <= most;
        if fits {
            *added = total;
        }
        fits
    }

    /// A value that has expired, and still takes up the budget.
    pub(super) fn expired(&self, now: Uptime) -> Option<Arc<Publication>> {
        let mut messages = self.entries.iter().map(|entry| &entry.message);
        messages.find(|message| message.is_expired(now) && !message.payload.is_empty()).cloned()
    }

    /// Keeps a message, or returns the later one that it has.
    pub(super) fn insert(&mut self, message: &Arc<Publication>, version: Version) -> Option<RetainedEntry> {
        let found @ (Ok(at) | Err(at)) = self.find(&message.topic);
        if found.is_ok() {
            if version < self.entries[at].version {
                return Some(self.entries[at].clone());
            }
            self.remove(at);
        }
        self.bytes += self.cost(message);
        self.entries.insert(at, RetainedEntry { message: message.clone(), version });
        // Other members write, too. A public room pads nothing, and so may have four times as much.
        while self.bytes > 4 * self.budget {
            let worth =
                |at: &usize| (!self.entries[*at].message.payload.is_empty(), self.entries[*at].version);
            let Some(at) = (0..self.entries.len()).min_by_key(worth) else { break };
            self.remove(at);
        }
        None
    }

    /// The room has the envelope of a number.
    pub(super) fn on_stored(&mut self, topic: &str, number: u32, version: Version) {
        if let Ok(at) = self.find(topic)
            && self.entries[at].version == Version::Pending(number)
        {
            self.entries[at].version = version;
        }
    }

    /// Forgets all that the room has, to take it from there again.
    pub(super) fn forget(&mut self, is_stored: &dyn Fn(u32) -> bool) {
        for at in (0..self.entries.len()).rev() {
            if !matches!(self.entries[at].version, Version::Pending(number) if !is_stored(number)) {
                self.remove(at);
            }
        }
    }

    fn remove(&mut self, at: usize) {
        let entry = self.entries.remove(at);
        self.bytes -= self.cost(&entry.message);
    }

    fn find(&self, topic: &str) -> Result<usize, usize> {
        self.entries.binary_search_by(|entry| entry.message.topic.as_str().cmp(topic))
    }

    /// Bytes of the room's budget. Its number of subjects is limited, too, so each value costs at least an equal share.
    fn cost(&self, message: &Publication) -> usize {
        if message.payload.is_empty() {
            return message.properties.len();
        }
        let [inside, outside] = limits::MQTT_RETAINED_EXTRA_BYTES;
        let size = message.value().size() + inside;
        let padded = limits::FRAME_SIZES.into_iter().find(|padded| size <= *padded).unwrap_or(size);
        padded + outside
    }
}
