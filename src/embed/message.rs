//! [`Message`], the public view of a chat or data message that a subscription returns.

use std::{
    fmt,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use libp2p::PeerId;
use warren_model::{self as model, Content, Nick};

/// A message of a room. The node has checked its author's signature.
#[derive(Clone)]
pub struct Message {
    pub(super) author: PeerId,
    pub(super) inner: model::Message,
}

impl Message {
    /// Returns the peer that signed the message.
    pub fn author(&self) -> PeerId {
        self.author
    }

    /// Returns the nickname that the author has chosen. Anybody can use any nickname.
    pub fn nick(&self) -> &str {
        self.inner.nick.as_ref().map_or("", Nick::as_str)
    }

    /// Returns the name of the room.
    pub fn room(&self) -> &str {
        self.inner.room.as_str()
    }

    /// Returns the subject (the topic, such as `cellar/temp`) of a data message, or an empty string for chat.
    pub fn subject(&self) -> &str {
        self.inner.content.data().map_or("", |data| data.subject.as_str())
    }

    /// Returns the bytes of a data message, or the text of a chat message.
    pub fn payload(&self) -> &[u8] {
        self.inner.content.data().map_or(self.inner.content.text().0.as_bytes(), |data| &data.bytes)
    }

    /// Returns the payload as text, with `�` for bytes that are not UTF-8. It may contain control characters, so escape
    /// it before you show it at a terminal.
    pub fn text(&self) -> std::borrow::Cow<'_, str> {
        String::from_utf8_lossy(self.payload())
    }

    /// Whether members retain the message as the latest one of its subject.
    pub fn is_retained(&self) -> bool {
        self.inner.content.data().is_some_and(|data| data.is_retained)
    }

    /// Whether this is a chat message that describes what its author does, as after `/me`.
    pub fn is_action(&self) -> bool {
        matches!(self.inner.content, Content::Action(_))
    }

    /// Returns when the message was sent, by its author's clock.
    pub fn time(&self) -> SystemTime {
        time(self.inner.time_ms)
    }

    /// Returns the name of the leaf that published the message, if its author is a hub. A leaf is a device that takes part
    /// in a room only through one member, its hub. See [`Room::invite_leaves`](crate::Room::invite_leaves).
    pub fn device(&self) -> Option<&str> {
        self.inner.device()
    }

    /// Returns when the message was first published. That is before [`time`](Self::time) if the message was queued
    /// between a leaf and its hub.
    pub fn taken(&self) -> SystemTime {
        time(self.inner.taken_ms.as_ref().and_then(|all| all.first().copied()).unwrap_or(self.inner.time_ms))
    }

    /// Returns a hash that identifies the message, and is the same at all members.
    pub fn id(&self) -> [u8; 32] {
        self.inner.id
    }

    /// Returns `None` for an unsigned message, which only a node with `--plain` accepts.
    pub(super) fn new(inner: model::Message) -> Option<Self> {
        Some(Message { author: inner.author?, inner })
    }
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Message")
            .field("room", &self.room())
            .field("author", &self.author)
            .field("subject", &self.subject())
            .field("payload", &self.text())
            .finish_non_exhaustive()
    }
}

/// Converts a message's time in milliseconds since 1970. It has 48 bits on the wire, so the addition cannot overflow.
pub(super) fn time(ms: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(ms)
}
