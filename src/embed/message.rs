//! A message of a room.

use std::{
    fmt,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use libp2p::PeerId;

use crate::base::model::{self, Content, Nick};

/// A message of a room. The node has checked its author's signature.
#[derive(Clone)]
pub struct Message {
    pub(super) author: PeerId,
    pub(super) inner: model::Message,
}

impl Message {
    /// The peer that has signed it.
    pub fn author(&self) -> PeerId {
        self.author
    }

    /// The name that its author has given itself. Anybody can use any name.
    pub fn nick(&self) -> &str {
        self.inner.nick.as_ref().map_or("", Nick::as_str)
    }

    /// The name of its room.
    pub fn room(&self) -> &str {
        self.inner.room.as_str()
    }

    /// The subject of data. That of chat is empty.
    pub fn subject(&self) -> &str {
        self.inner.content.data().map_or("", |data| data.subject.as_str())
    }

    /// The data, or the text of chat.
    pub fn payload(&self) -> &[u8] {
        self.inner.content.data().map_or(self.inner.content.text().0.as_bytes(), |data| &data.bytes)
    }

    /// The payload as text, with `�` for bytes that are not UTF-8. It may contain control characters, so escape it
    /// before you show it at a terminal.
    pub fn text(&self) -> std::borrow::Cow<'_, str> {
        String::from_utf8_lossy(self.payload())
    }

    /// Whether members keep it as the last value of its subject.
    pub fn is_retained(&self) -> bool {
        self.inner.content.data().is_some_and(|data| data.is_retained)
    }

    /// Whether it is chat that describes what its author does, as after `/me`.
    pub fn is_action(&self) -> bool {
        matches!(self.inner.content, Content::Action(_))
    }

    /// When it was sent, by its author's clock.
    pub fn time(&self) -> SystemTime {
        time(self.inner.time_ms)
    }

    /// The name of the leaf that has published it, if its author is a hub. See [`Room::invite_leaves`](crate::Room::invite_leaves).
    pub fn device(&self) -> Option<&str> {
        self.inner.device()
    }

    /// When it was first published. That is before [`time`](Self::time) if it has waited between a leaf and its hub.
    pub fn taken(&self) -> SystemTime {
        time(self.inner.taken_ms.as_ref().and_then(|all| all.first().copied()).unwrap_or(self.inner.time_ms))
    }

    /// A hash that is the same at all members.
    pub fn id(&self) -> [u8; 32] {
        self.inner.id
    }

    /// `None`: it is unsigned, which only a node with `--plain` accepts.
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

/// A time of an envelope, which has 48 bits and so cannot overflow.
pub(super) fn time(ms: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(ms)
}
