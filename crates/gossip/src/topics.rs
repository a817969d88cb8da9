//! The joined topics. Each has a number below [`limits::TOPICS`], so that a set of them is one word.

use crate::{limits, spans::Spans};

/// The number of a joined topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicId(u8);

/// A set of joined topics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct TopicSet(u64);

const _: () = assert!(limits::TOPICS == u64::BITS as usize);

/// A joined topic.
pub(super) struct Topic {
    pub(super) name: Box<str>,
    /// Copies of messages that peers sent, with duplicates, and the bytes of their data.
    pub(super) copies: u64,
    pub(super) bytes: u64,
    /// This node is there only to send: see `router/senders.rs`.
    pub(super) sends_only: bool,
    /// The lines of this node that a receiver has.
    pub(super) acknowledged: Spans,
}

/// All joined topics.
#[derive(Default)]
pub(super) struct Topics(Vec<Option<Topic>>);

impl TopicId {
    #[cfg(test)]
    pub(super) const FIRST: Self = TopicId(0);

    /// What distinguishes copies of a message under several topics. `short`: of its ID.
    pub(super) fn key(self, short: u64) -> u64 {
        short ^ (u64::from(self.0) + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }
}

impl TopicSet {
    pub(super) fn contains(self, topic: TopicId) -> bool {
        self.0 & 1 << topic.0 != 0
    }

    /// Returns whether the topic was missing.
    pub(super) fn insert(&mut self, topic: TopicId) -> bool {
        let is_new = !self.contains(topic);
        self.0 |= 1 << topic.0;
        is_new
    }

    /// Returns whether the topic was there.
    pub(super) fn remove(&mut self, topic: TopicId) -> bool {
        let is_there = self.contains(topic);
        self.0 &= !(1 << topic.0);
        is_there
    }

    /// The topics that are in both sets.
    pub(super) fn and(self, other: Self) -> Self {
        TopicSet(self.0 & other.0)
    }

    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(super) fn iter(self) -> impl Iterator<Item = TopicId> {
        (0..u64::BITS as u8).map(TopicId).filter(move |topic| self.contains(*topic))
    }
}

impl Topics {
    pub(super) fn find(&self, name: &[u8]) -> Option<TopicId> {
        let is_meant =
            |topic: &Option<Topic>| topic.as_ref().is_some_and(|topic| topic.name.as_bytes() == name);
        self.0.iter().position(is_meant).map(|at| TopicId(at as u8))
    }

    pub(super) fn get(&self, id: TopicId) -> Option<&Topic> {
        self.0.get(usize::from(id.0))?.as_ref()
    }

    pub(super) fn get_mut(&mut self, id: TopicId) -> Option<&mut Topic> {
        self.0.get_mut(usize::from(id.0))?.as_mut()
    }

    /// `None` if there are [`limits::TOPICS`] topics.
    pub(super) fn insert(&mut self, name: &str) -> Option<TopicId> {
        let free = self.0.iter().position(Option::is_none).unwrap_or(self.0.len());
        if free == limits::TOPICS {
            return None;
        }
        if free == self.0.len() {
            self.0.push(None);
        }
        self.0[free] = Some(Topic {
            name: name.into(),
            copies: 0,
            bytes: 0,
            sends_only: false,
            acknowledged: Spans::default(),
        });
        Some(TopicId(free as u8))
    }

    pub(super) fn remove(&mut self, id: TopicId) -> Option<Topic> {
        self.0.get_mut(usize::from(id.0))?.take()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (TopicId, &Topic)> {
        let topics = self.0.iter().enumerate();
        topics.filter_map(|(at, topic)| Some((TopicId(at as u8), topic.as_ref()?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_keeps_its_number_until_it_is_left() {
        let (mut topics, mut set) = (Topics::default(), TopicSet::default());
        let ids: Vec<TopicId> = (0..limits::TOPICS).filter_map(|n| topics.insert(&n.to_string())).collect();
        assert_eq!((ids.len(), topics.insert("one more")), (limits::TOPICS, None));
        assert!(ids.iter().all(|id| set.insert(*id) && !set.insert(*id)));
        assert_eq!(topics.find(b"63"), ids.last().copied());
        assert_eq!(topics.remove(ids[7]).map(|topic| topic.name), Some("7".into()));
        assert!(set.remove(ids[7]) && !set.remove(ids[7]) && !set.contains(ids[7]));
        assert_eq!(set.iter().count(), limits::TOPICS - 1);
        assert_eq!((topics.find(b"7"), topics.insert("again")), (None, Some(ids[7])));
    }
}
