//! The queue of messages that wait to be sent to one peer.
//!
//! The queue is fair, so that one peer's flood does not delay the messages of others. Each origin, such as a
//! peer whose messages are forwarded, has a lane. The lanes take turns, and so do the authors within a lane.
//! The messages of one author keep their order. All queues share the messages' memory.

use std::{collections::VecDeque, sync::Arc};

use super::{Message, limits, message::short_id, topics::TopicId};

/// The reason why a message is in a queue. Each origin has its own byte limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// This node has published the message.
    Own,
    /// The queue's peer has requested the message, or may have lost it with a connection.
    Answer,
    /// The message is forwarded from the peer with this number.
    Peer(u32),
}

#[derive(Default)]
pub(super) struct Queue {
    /// The lanes, none of which is empty.
    lanes: Vec<Lane>,
    /// The index of the lane whose turn it is.
    next_lane: usize,
    /// The queued bytes of each origin.
    bytes: Vec<(Origin, usize)>,
}

/// The messages of one origin, in the order of arrival. If an author already has messages in another lane,
/// its next message joins that lane instead, so that they keep their order.
struct Lane {
    origin: Origin,
    messages: VecDeque<QueuedMessage>,
    /// The author of the message that was last taken from this lane.
    last_author: Author,
}

struct QueuedMessage {
    origin: Origin,
    author: Author,
    topic: TopicId,
    message: Arc<Message>,
}

/// A short hash of an author, or [`UNKNOWN_AUTHOR`].
pub(super) type Author = u32;

/// Stands for the author of a message that need not keep its order with messages in other lanes.
pub(super) const UNKNOWN_AUTHOR: Author = 0;

/// Number of messages at the front of a lane that are searched for one of another author.
const LOOKAHEAD: usize = 64;

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.lanes.is_empty()
    }

    /// Returns the number of queued bytes of one origin.
    pub(super) fn bytes(&self, origin: Origin) -> usize {
        self.bytes.iter().find(|(other, _)| *other == origin).map_or(0, |(_, bytes)| *bytes)
    }

    /// Returns the numbers of the peers whose forwarded messages have reached their byte limit in this queue.
    /// The node stops reading from those peers until some of the messages have left it.
    pub(super) fn paused_origins(&self) -> Vec<u32> {
        let mut numbers = Vec::new();
        for (origin, bytes) in &self.bytes {
            if let Origin::Peer(number) = origin
                && *bytes >= limits::FORWARD_BYTES
            {
                numbers.push(*number);
            }
        }
        numbers
    }

    /// Returns the number of queued bytes of all origins.
    pub(super) fn total_bytes(&self) -> usize {
        self.bytes.iter().map(|(_, bytes)| bytes).sum()
    }

    pub(super) fn push(&mut self, origin: Origin, author: Author, topic: TopicId, message: Arc<Message>) {
        let lane = self.choose_lane(origin, author);
        match self.bytes.iter_mut().find(|(other, _)| *other == origin) {
            Some((_, bytes)) => *bytes += message.size(),
            None => self.bytes.push((origin, message.size())),
        }
        self.lanes[lane].messages.push_back(QueuedMessage { origin, author, topic, message });
    }

    /// Returns the index of the lane for a new message: the lane in which its author already has messages, or
    /// else the lane of its origin, which is created if necessary.
    fn choose_lane(&mut self, origin: Origin, author: Author) -> usize {
        let has_author = |lane: &Lane| lane.messages.iter().any(|item| item.author == author);
        if author != UNKNOWN_AUTHOR
            && let Some(index) = self.lanes.iter().position(has_author)
        {
            return index;
        }
        if let Some(index) = self.lanes.iter().position(|lane| lane.origin == origin) {
            return index;
        }
        self.lanes.push(Lane { origin, messages: VecDeque::new(), last_author: UNKNOWN_AUTHOR });
        self.lanes.len() - 1
    }

    /// Takes the next message, from the lane whose turn it is.
    pub(super) fn pop(&mut self) -> Option<(TopicId, Arc<Message>)> {
        if self.next_lane >= self.lanes.len() {
            self.next_lane = 0;
        }
        let lane = self.lanes.get_mut(self.next_lane)?;
        let item = lane.pop()?;
        if lane.messages.is_empty() {
            self.lanes.remove(self.next_lane);
        } else {
            self.next_lane += 1;
        }
        self.subtract_bytes(&item);
        Some((item.topic, item.message))
    }

    /// Drops a message that the peer already has. `id` is the message's short ID (the first 8 bytes of its
    /// ID), or its key, which combines the short ID with the topic.
    pub(super) fn remove(&mut self, id: u64) {
        let is_match = |item: &QueuedMessage| {
            let short = short_id(item.message.id());
            id == short || id == item.topic.key(short)
        };
        for lane in 0..self.lanes.len() {
            let messages = &mut self.lanes[lane].messages;
            if let Some(item) = messages.iter().position(is_match).and_then(|at| messages.remove(at)) {
                self.subtract_bytes(&item);
            }
        }
        self.lanes.retain(|lane| !lane.messages.is_empty());
    }

    /// Subtracts a removed message from the bytes of its origin.
    fn subtract_bytes(&mut self, item: &QueuedMessage) {
        if let Some((_, bytes)) = self.bytes.iter_mut().find(|(origin, _)| *origin == item.origin) {
            *bytes -= item.message.size();
        }
        self.bytes.retain(|(_, bytes)| *bytes > 0);
    }

    /// Drops all messages, and returns their number.
    pub(super) fn clear(&mut self) -> usize {
        let lanes = std::mem::take(self).lanes;
        lanes.iter().map(|lane| lane.messages.len()).sum()
    }
}

impl Lane {
    /// Takes the first message whose author differs from that of the previously taken one. If there is none
    /// within `LOOKAHEAD`, takes the first message.
    fn pop(&mut self) -> Option<QueuedMessage> {
        let other_author_index =
            self.messages.iter().take(LOOKAHEAD).position(|item| item.author != self.last_author);
        let item = self.messages.remove(other_author_index.unwrap_or(0))?;
        self.last_author = item.author;
        Some(item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{message_id, wire::RawMessage};

    fn message(data: &str) -> Arc<Message> {
        let data = data.as_bytes();
        Arc::new(Message::new(&RawMessage { data, topic: b"den", ..RawMessage::default() }, message_id(data)))
    }

    fn texts(queue: &mut Queue) -> Vec<String> {
        let messages = std::iter::from_fn(|| queue.pop());
        messages.map(|(_, message)| String::from_utf8_lossy(message.data()).into_owned()).collect()
    }

    #[test]
    fn sources_take_turns_and_so_do_authors() {
        let mut queue = Queue::default();
        for (origin, author, text) in [
            (Origin::Peer(1), 7, "a1"),
            (Origin::Peer(1), 7, "a2"),
            (Origin::Peer(1), 7, "a3"),
            (Origin::Peer(1), 8, "b1"),
            (Origin::Own, 9, "own"),
        ] {
            queue.push(origin, author, TopicId::FIRST, message(text));
        }
        assert_eq!(queue.bytes(Origin::Own), message("own").size());
        assert_eq!(texts(&mut queue), ["a1", "own", "b1", "a2", "a3"]);
        assert!(queue.is_empty() && queue.bytes(Origin::Peer(1)) == 0);
    }

    #[test]
    fn an_author_keeps_its_order_whichever_way_its_messages_come() {
        let mut queue = Queue::default();
        for (origin, author, text) in [(1, 9, "x"), (1, 7, "a1"), (2, 7, "a2"), (2, 8, "b"), (1, 7, "a3")] {
            queue.push(Origin::Peer(origin), author, TopicId::FIRST, message(text));
        }
        assert_eq!(queue.bytes(Origin::Peer(2)), message("a2").size() + message("b").size());
        assert_eq!(texts(&mut queue), ["x", "b", "a1", "a2", "a3"]);
        assert!(queue.bytes.is_empty());
    }

    #[test]
    fn what_the_peer_has_is_dropped() {
        let mut queue = Queue::default();
        for text in ["1", "2", "3"] {
            queue.push(Origin::Peer(1), 7, TopicId::FIRST, message(text));
        }
        queue.remove(short_id(&message_id(b"2")));
        assert_eq!(texts(&mut queue), ["1", "3"]);
        queue.push(Origin::Own, 7, TopicId::FIRST, message("4"));
        assert_eq!((queue.clear(), queue.pop().is_none()), (1, true));
        queue.push(Origin::Own, 7, TopicId::FIRST, message("5"));
        queue.remove(short_id(&message_id(b"5")));
        assert!(queue.is_empty());
    }
}
