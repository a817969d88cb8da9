//! The table of joined topics, and sets of them.
//!
//! Each joined topic has a small number, its [`TopicId`]. The router keeps several sets of topics for each
//! peer, such as its subscriptions and its meshes, and stores them as bit sets.

use libp2p::PeerId;

use crate::{limits, spans::Spans};

/// Number of topics in one word of a [`TopicSet`].
const WORD_BITS: usize = u64::BITS as usize;

/// A handle for a joined topic, returned by [`Router::subscribe`](crate::Router::subscribe).
///
/// It is valid only for that router, and only until the topic is left. A later topic may get the same handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicId(u16);

/// A set of joined topics, with one bit for each. It allocates only for topics beyond the first 64.
#[derive(Clone, Debug, Default)]
pub(super) struct TopicSet {
    first_word: u64,
    other_words: Option<Box<[u64; limits::MAX_TOPICS / WORD_BITS - 1]>>,
}

const _: () = assert!(limits::TOPICS <= WORD_BITS && limits::MAX_TOPICS.is_multiple_of(WORD_BITS));

/// The state of a joined topic.
pub(super) struct Topic {
    pub(super) name: Box<str>,
    /// Number of messages that peers have sent, including duplicates.
    pub(super) copies: u64,
    /// Total size of the data of those messages.
    pub(super) bytes: u64,
    /// Whether this node has joined only to send. See `router/senders.rs`.
    pub(super) sends_only: bool,
    /// If this node only sends: its messages that a subscriber which reads the topic has acknowledged.
    pub(super) acknowledged: Spans,
    /// The only peers that may get messages, or `None` for all. See `router/audience.rs`.
    pub(super) audience: Option<Vec<PeerId>>,
}

/// The table of joined topics.
pub(super) struct Topics {
    /// Indexed by [`TopicId`]. The slot of a topic that was left is reused.
    slots: Vec<Option<Topic>>,
    /// Maximum number of slots, at most [`limits::MAX_TOPICS`].
    max: usize,
}

impl TopicId {
    #[cfg(test)]
    pub(super) const FIRST: Self = TopicId(0);

    /// Combines this topic with 8 bytes of a message's ID or of an author's peer ID into a key for the
    /// router's tables. The same message or author has a different key in each topic.
    pub(super) fn key(self, short: u64) -> u64 {
        // The factor is 2^64 divided by the golden ratio. It spreads the small topic number over all 64 bits.
        short ^ (u64::from(self.0) + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }

    /// Returns the index of the topic's word in a [`TopicSet`], and the mask of its bit.
    fn bit(self) -> (usize, u64) {
        let number = usize::from(self.0);
        (number / WORD_BITS, 1 << (number % WORD_BITS))
    }
}

impl TopicSet {
    pub(super) fn contains(&self, topic: TopicId) -> bool {
        let (index, mask) = topic.bit();
        self.word(index) & mask != 0
    }

    /// Adds a topic. Returns whether it was missing.
    pub(super) fn insert(&mut self, topic: TopicId) -> bool {
        let is_new = !self.contains(topic);
        if is_new {
            self.toggle(topic);
        }
        is_new
    }

    /// Removes a topic. Returns whether it was in the set.
    pub(super) fn remove(&mut self, topic: TopicId) -> bool {
        let was_present = self.contains(topic);
        if was_present {
            self.toggle(topic);
        }
        was_present
    }

    /// Removes the topics that are not in `other`.
    pub(super) fn intersect(&mut self, other: &Self) {
        self.first_word &= other.first_word;
        if let Some(words) = &mut self.other_words {
            for (index, word) in words.iter_mut().enumerate() {
                *word &= other.word(index + 1);
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.first_word == 0
            && self.other_words.as_ref().is_none_or(|words| words.iter().all(|word| *word == 0))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = TopicId> {
        let end = if self.other_words.is_some() { limits::MAX_TOPICS } else { WORD_BITS };
        (0..end as u16).map(TopicId).filter(move |topic| self.contains(*topic))
    }

    fn word(&self, index: usize) -> u64 {
        match index {
            0 => self.first_word,
            _ => self.other_words.as_ref().map_or(0, |words| words[index - 1]),
        }
    }

    fn toggle(&mut self, topic: TopicId) {
        match topic.bit() {
            (0, mask) => self.first_word ^= mask,
            (index, mask) => self.other_words.get_or_insert_default()[index - 1] ^= mask,
        }
    }
}

impl Topics {
    pub(super) fn new(max: usize) -> Self {
        Topics { slots: Vec::new(), max }
    }

    pub(super) fn find(&self, name: &[u8]) -> Option<TopicId> {
        let has_name =
            |slot: &Option<Topic>| slot.as_ref().is_some_and(|topic| topic.name.as_bytes() == name);
        self.slots.iter().position(has_name).map(|index| TopicId(index as u16))
    }

    pub(super) fn get(&self, id: TopicId) -> Option<&Topic> {
        self.slots.get(usize::from(id.0))?.as_ref()
    }

    pub(super) fn get_mut(&mut self, id: TopicId) -> Option<&mut Topic> {
        self.slots.get_mut(usize::from(id.0))?.as_mut()
    }

    /// Whether a peer may get the messages of a topic.
    pub(super) fn is_open_to(&self, id: TopicId, peer: &PeerId) -> bool {
        self.get(id).and_then(|topic| topic.audience.as_ref()).is_none_or(|audience| audience.contains(peer))
    }

    /// Adds a topic under the lowest free number. Returns `None` if the table is full.
    pub(super) fn insert(&mut self, name: &str) -> Option<TopicId> {
        let free = self.slots.iter().position(Option::is_none).unwrap_or(self.slots.len());
        if free == self.max {
            return None;
        }
        if free == self.slots.len() {
            self.slots.push(None);
        }
        self.slots[free] = Some(Topic {
            name: name.into(),
            copies: 0,
            bytes: 0,
            sends_only: false,
            acknowledged: Spans::default(),
            audience: None,
        });
        Some(TopicId(free as u16))
    }

    pub(super) fn remove(&mut self, id: TopicId) -> Option<Topic> {
        self.slots.get_mut(usize::from(id.0))?.take()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (TopicId, &Topic)> {
        let slots = self.slots.iter().enumerate();
        slots.filter_map(|(index, slot)| Some((TopicId(index as u16), slot.as_ref()?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_keeps_its_number_until_it_is_left() {
        let mut topics = Topics::new(limits::TOPICS);
        let mut set = TopicSet::default();
        let ids: Vec<TopicId> = (0..limits::TOPICS).filter_map(|n| topics.insert(&n.to_string())).collect();
        assert_eq!((ids.len(), topics.insert("one more")), (limits::TOPICS, None));
        assert!(ids.iter().all(|id| set.insert(*id) && !set.insert(*id)));
        assert_eq!(topics.find(b"63"), ids.last().copied());
        assert_eq!(topics.remove(ids[7]).map(|topic| topic.name), Some("7".into()));
        assert!(set.remove(ids[7]) && !set.remove(ids[7]) && !set.contains(ids[7]));
        assert_eq!(set.iter().count(), limits::TOPICS - 1);
        assert_eq!((topics.find(b"7"), topics.insert("again")), (None, Some(ids[7])));
        assert!(set.other_words.is_none(), "the default number of topics needs no allocation");
    }

    #[test]
    fn a_set_holds_topics_beyond_its_first_word() {
        let ids = [0, 63, 64, 200, limits::MAX_TOPICS as u16 - 1].map(TopicId);
        let mut set = TopicSet::default();
        assert!(ids.iter().all(|id| !set.remove(*id) && set.insert(*id) && !set.insert(*id)));
        assert!(set.iter().eq(ids));
        let mut other = TopicSet::default();
        other.insert(TopicId(200));
        other.insert(TopicId(201));
        set.intersect(&other);
        assert!(set.iter().eq([TopicId(200)]) && !set.is_empty());
        set.intersect(&TopicSet::default());
        assert!(set.is_empty());
    }
}
