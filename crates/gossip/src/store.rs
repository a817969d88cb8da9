//! gossipsub's message cache: recent messages of all topics, for peers that ask (IWANT).

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use super::{Message, MessageId, limits, message::short, queue::Origin, topics::TopicId};

/// Bounded in bytes and in time. A queue that holds a message shares it.
pub(super) struct MessageCache {
    /// The oldest first.
    entries: VecDeque<StoredMessage>,
    bytes: usize,
    /// The configured maximum of `bytes`.
    max_bytes: usize,
    /// The current maximum of `bytes`, which is lower while the node is short of memory.
    limit: usize,
}

pub(super) struct StoredMessage {
    /// Of the message's ID, here so that a search reads no message.
    pub(super) short: u64,
    pub(super) topic: TopicId,
    pub(super) message: Arc<Message>,
    pub(super) at: Instant,
    /// What stands for its author in notes. 0: this node, or one that it cannot tell.
    pub(super) author: u64,
    pub(super) from: Origin,
    /// A second copy is welcome, and has not come: see `router/spares.rs`.
    pub(super) wants_copy: bool,
    /// The number of the parent, if the spare has brought the message first. Otherwise 0.
    pub(super) overdue: u32,
}

impl StoredMessage {
    pub(super) fn new(topic: TopicId, message: Arc<Message>, at: Instant) -> Self {
        StoredMessage {
            short: short(message.id()),
            topic,
            message,
            at,
            author: 0,
            from: Origin::Own,
            wants_copy: false,
            overdue: 0,
        }
    }

    /// See [`TopicId::key`].
    pub(super) fn key(&self) -> u64 {
        self.topic.key(self.short)
    }
}

impl MessageCache {
    pub(super) fn new(max_bytes: usize) -> Self {
        MessageCache { entries: VecDeque::new(), bytes: 0, max_bytes, limit: max_bytes }
    }

    pub(super) fn set_limit(&mut self, bytes: usize) {
        self.limit = bytes.min(self.max_bytes);
    }

    pub(super) fn insert(&mut self, entry: StoredMessage) {
        let now = entry.at;
        self.bytes += entry.message.size();
        self.entries.push_back(entry);
        while self.bytes > self.limit {
            self.pop();
        }
        self.expire(now);
    }

    /// Drops what is too old.
    pub(super) fn expire(&mut self, now: Instant) {
        while self.entries.front().is_some_and(|entry| now >= entry.at + limits::STORE_TIME) {
            self.pop();
        }
        // After a flood, the table is given back.
        if self.entries.capacity() > 64 && self.entries.len() < self.entries.capacity() / 4 {
            self.entries.shrink_to(2 * self.entries.len());
        }
    }

    fn pop(&mut self) {
        if let Some(entry) = self.entries.pop_front() {
            self.bytes -= entry.message.size();
        }
    }

    /// Drops the messages of a topic.
    pub(super) fn forget(&mut self, topic: TopicId) {
        self.entries.retain(|entry| entry.topic != topic);
        self.bytes = self.entries.iter().map(|entry| entry.message.size()).sum();
    }

    pub(super) fn remove(&mut self, id: &MessageId) {
        let at = self.entries.iter().position(|entry| entry.short == short(id) && entry.message.id() == id);
        if let Some(entry) = at.and_then(|at| self.entries.remove(at)) {
            self.bytes -= entry.message.size();
        }
    }

    pub(super) fn get(&self, id: &MessageId) -> Option<&StoredMessage> {
        // Requests are for recent messages.
        self.iter().find(|entry| entry.short == short(id) && entry.message.id() == id)
    }

    pub(super) fn find(&mut self, key: u64) -> Option<&mut StoredMessage> {
        self.entries.iter_mut().rfind(|entry| entry.key() == key)
    }

    /// All messages, the latest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = &StoredMessage> {
        self.entries.iter().rev()
    }

    /// The messages that are at most `age` old, the latest first.
    pub(super) fn since(&self, age: Duration, now: Instant) -> impl Iterator<Item = &StoredMessage> {
        self.iter().take_while(move |entry| now <= entry.at + age)
    }

    /// When all messages are too old: an idle node wakes once for them.
    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.entries.back().map(|entry| entry.at + limits::STORE_TIME)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{message_id, wire::RawMessage};

    /// The longest message that warren publishes.
    const ENVELOPE_BYTES: usize = 17 * 1024;

    fn entry(data: &[u8], at: Instant) -> StoredMessage {
        let raw = RawMessage { data, topic: b"den", ..RawMessage::default() };
        let message = Arc::new(Message::new(&raw, message_id(data)));
        StoredMessage::new(TopicId::FIRST, message, at)
    }

    #[test]
    fn messages_are_found_until_they_are_too_old() {
        let start = Instant::now();
        let mut store = MessageCache::new(limits::STORE_BYTES);
        store.insert(entry(b"one", start));
        assert_eq!(store.get(&message_id(b"one")).map(|entry| entry.message.data()), Some(&b"one"[..]));
        let later = start + limits::STORE_TIME;
        store.insert(entry(b"two", later));
        assert_eq!(store.since(Duration::from_secs(1), later).count(), 1);
        assert!(store.get(&message_id(b"one")).is_none() && store.get(&message_id(b"two")).is_some());
        store.forget(TopicId::FIRST);
        assert_eq!((store.entries.len(), store.bytes), (0, 0));
    }

    #[test]
    fn bytes_are_limited() {
        let now = Instant::now();
        let mut store = MessageCache::new(limits::STORE_BYTES);
        for number in 0..3 * limits::STORE_BYTES / ENVELOPE_BYTES {
            let mut data = vec![0; ENVELOPE_BYTES];
            data[..8].copy_from_slice(&(number as u64).to_be_bytes());
            store.insert(entry(&data, now));
            assert!(store.bytes <= limits::STORE_BYTES);
        }
        assert!(store.entries.len() > 1);
    }
}
