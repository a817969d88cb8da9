//! The events of direct messages.

use libp2p::PeerId;

use crate::{Nick, message::MessageId};

/// An event about messages to one peer.
#[derive(Clone, Debug)]
pub enum MailEvent {
    /// A message was received, or a sent message has changed its state.
    Direct(Direct),
    /// A peer is typing to this node.
    Typing(PeerId, Option<Nick>),
    /// This many messages from before the node's start are unread.
    Unread(usize),
}

/// A message between this node and one peer.
#[derive(Clone, Debug)]
pub struct Direct {
    /// The other peer.
    pub peer: PeerId,
    /// The nickname of that peer.
    pub nick: Option<Nick>,
    pub state: MailState,
    /// The text as the author wrote it, without any sanitizing.
    pub text: String,
    /// Milliseconds since 1970 by the author's clock.
    pub time_ms: u64,
    /// SHA-256 of the signed envelope; the same at both peers.
    pub id: MessageId,
}

/// The delivery state of a message. The state file stores these numbers, so they must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MailState {
    /// In the inbox.
    Unread = 1,
    /// Received and shown.
    Read = 2,
    /// In the outbox.
    Sent = 3,
    /// In the recipient's mailbox.
    Held = 4,
    /// The recipient has stored it.
    Delivered = 5,
    /// This node has given up on the message: it was old or `Held` when a full outbox needed room, or its
    /// recipient is a removed device. A mailbox may still deliver a message that it holds.
    Expired = 6,
}

impl MailState {
    pub const ALL: [Self; 6] =
        [Self::Unread, Self::Read, Self::Sent, Self::Held, Self::Delivered, Self::Expired];

    /// Whether this node is the recipient.
    pub fn is_received(self) -> bool {
        matches!(self, Self::Unread | Self::Read)
    }

    /// Returns the state's name, for text output and JSON.
    pub fn word(self) -> &'static str {
        match self {
            Self::Unread => "unread",
            Self::Read => "read",
            Self::Sent => "sent",
            Self::Held => "held",
            Self::Delivered => "delivered",
            Self::Expired => "expired",
        }
    }
}
