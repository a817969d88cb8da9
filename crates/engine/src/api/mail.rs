//! The commands of direct messages, which the code also calls mail.
//!
//! A sent message waits in this node's outbox until it is delivered.

use warren_model::PeerName;

/// A command about messages to one peer.
#[derive(Clone, Debug)]
pub enum MailCommand {
    /// Put a text into the outbox. The answer has the message. If the node stores its messages on disk, the
    /// answer waits until this one is written.
    Send(PeerName, String),
    /// The user is typing to this peer. The node decides whether it notifies the peer.
    Typing(PeerName),
    /// List the conversation with one peer, or with all. Unless `peek`, the listed messages count as read afterwards.
    Inbox { peer: Option<PeerName>, peek: bool },
}
