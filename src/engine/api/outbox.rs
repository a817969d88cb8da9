//! The outbox as frontends see it. It holds typed chat messages until another member has them.

use warren_model::{Content, MessageId, MessageRef, Room};

/// A chat message in the outbox.
#[derive(Clone, Debug)]
pub(crate) struct OutboxMessage {
    /// A random ID, which survives a restart.
    pub(crate) id: u64,
    pub(crate) room: Room,
    /// Whether the room was private when the message was typed.
    pub(crate) is_private: bool,
    pub(crate) content: Content,
    /// The message to which this one replies.
    pub(crate) reply: Option<MessageRef>,
    /// The message that this one edits or deletes.
    pub(crate) corrects: Option<MessageRef>,
    /// When the message was typed, in milliseconds since 1970.
    pub(crate) time_ms: u64,
    /// The ID under which the message was sent. `None` if it has not left this node.
    pub(crate) message: Option<MessageId>,
    pub(crate) state: OutboxState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OutboxState {
    /// Not delivered yet. There is a reason unless the message is simply in transit.
    Waiting(Option<&'static str>),
    /// The message has reached another member, or a keeper.
    Delivered,
    /// The user has withdrawn the message, or has left the room.
    Dropped,
}
