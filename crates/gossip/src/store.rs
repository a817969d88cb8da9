//! gossipsub's message cache: the recent messages of all topics.
//!
//! The router offers these messages to peers (IHAVE), and answers their requests (IWANT) from the cache. An
//! entry also records where its message came from, which the trees of `router/tree.rs` need when a duplicate
//! arrives.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use super::{Message, MessageId, limits, message::short_id, queue::Origin, topics::TopicId};

/// Recent messages, limited by total size and by age. Queues share the messages with the cache.
pub(super) struct MessageCache {
    /// The messages, the oldest first.
    entries: VecDeque<StoredMessage>,
    /// The total size of the messages.
    bytes: usize,
    /// The configured maximum of `bytes`.
    max_bytes: usize,
    /// The current maximum of `bytes`, which is lower while the node is short of memory.
    current_max_bytes: usize,
}

/// A message in the cache.
pub(super) struct StoredMessage {
    /// The first 8 bytes of the message's ID. They are copied here so that a search need not follow a pointer
    /// for each entry.
    pub(super) short_id: u64,
    pub(super) topic: TopicId,
    pub(super) message: Arc<Message>,
    /// When the message was published or accepted.
    pub(super) cached_at: Instant,
    /// The author's tag, which is 8 bytes of its peer ID, or 0 if the author is this node or unknown.
    pub(super) author_tag: u64,
    /// Whether this node published the message, or which peer delivered it first.
    pub(super) origin: Origin,
    /// Whether a second copy is wanted as a guard against lost packets, and has not arrived yet. See
    /// `router/spares.rs`.
    pub(super) wants_spare_copy: bool,
    /// The peer number of the parent, if the peer that sends the second copies has delivered this message
    /// before it. Otherwise 0.
    pub(super) overtaken_parent: u32,
}

impl StoredMessage {
    pub(super) fn new(topic: TopicId, message: Arc<Message>, cached_at: Instant) -> Self {
        StoredMessage {
            short_id: short_id(message.id()),
            topic,
            message,
            cached_at,
            author_tag: 0,
            origin: Origin::Own,
            wants_spare_copy: false,
            overtaken_parent: 0,
        }
    }

    /// Returns one number that identifies the message together with its topic. See [`TopicId::key`].
    pub(super) fn key(&self) -> u64 {
        self.topic.key(self.short_id)
    }
}

impl MessageCache {
    pub(super) fn new(max_bytes: usize) -> Self {
        MessageCache { entries: VecDeque::new(), bytes: 0, max_bytes, current_max_bytes: max_bytes }
    }

    pub(super) fn set_limit(&mut self, bytes: usize) {
        self.current_max_bytes = bytes.min(self.max_bytes);
    }

    pub(super) fn insert(&mut self, entry: StoredMessage) {
        let now = entry.cached_at;
        self.bytes += entry.message.size();
        self.entries.push_back(entry);
        while self.bytes > self.current_max_bytes {
            self.drop_oldest();
        }
        self.expire(now);
    }

    /// Drops the messages that are too old.
    pub(super) fn expire(&mut self, now: Instant) {
        while self.entries.front().is_some_and(|entry| now >= entry.cached_at + limits::STORE_TIME) {
            self.drop_oldest();
        }
        // Release the memory that a flood has left behind.
        if self.entries.capacity() > 64 && self.entries.len() < self.entries.capacity() / 4 {
            self.entries.shrink_to(2 * self.entries.len());
        }
    }

    fn drop_oldest(&mut self) {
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
        let at =
            self.entries.iter().position(|entry| entry.short_id == short_id(id) && entry.message.id() == id);
        if let Some(entry) = at.and_then(|at| self.entries.remove(at)) {
            self.bytes -= entry.message.size();
        }
    }

    pub(super) fn get(&self, id: &MessageId) -> Option<&StoredMessage> {
        // Search from the newest, since requests are usually for recent messages.
        self.iter().find(|entry| entry.short_id == short_id(id) && entry.message.id() == id)
    }

    /// Finds a message by its [key](TopicId::key).
    pub(super) fn find(&mut self, key: u64) -> Option<&mut StoredMessage> {
        self.entries.iter_mut().rfind(|entry| entry.key() == key)
    }

    /// Returns all messages, the newest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = &StoredMessage> {
        self.entries.iter().rev()
    }

    /// Returns the messages that are at most `age` old, the newest first.
    pub(super) fn since(&self, age: Duration, now: Instant) -> impl Iterator<Item = &StoredMessage> {
        self.iter().take_while(move |entry| now <= entry.cached_at + age)
    }

    /// Returns when the newest message expires, so that an idle node wakes only once to drop them all.
    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.entries.back().map(|entry| entry.cached_at + limits::STORE_TIME)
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
