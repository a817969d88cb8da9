//! The outbox as frontends see it. It holds typed chat messages until another member has them.

use crate::{Content, MessageId, MessageRef, Room};

/// A chat message in the outbox.
#[derive(Clone, Debug)]
pub struct OutboxMessage {
    /// A random ID, which survives a restart.
    pub id: u64,
    pub room: Room,
    /// Whether the room was private when the message was typed.
    pub is_private: bool,
    pub content: Content,
    /// The message to which this one replies.
    pub reply: Option<MessageRef>,
    /// The message that this one edits or deletes.
    pub corrects: Option<MessageRef>,
    /// When the message was typed, in milliseconds since 1970.
    pub time_ms: u64,
    /// The ID under which the message was sent. `None` if it has not left this node.
    pub message: Option<MessageId>,
    pub state: OutboxState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutboxState {
    /// Not delivered yet. There is a reason unless the message is simply in transit.
    Waiting(Option<&'static str>),
    /// The message has reached another member, or a keeper.
    Delivered,
    /// The user has withdrawn the message, or has left the room.
    Dropped,
}
