//! The messages that a client hands to the rooms, and how it wants them sent.

use warren_model::{Content, MessageRef};

use crate::answer::RoomReply;

/// How a client wants the messages of one command to be sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SendMode {
    /// Whether the node accepts the messages even if no receiver is online. Members then fetch them later
    /// from its history. For the outbox, see `uses_outbox`.
    pub is_queued: bool,
    /// Whether to send nothing if the client's previous command has left messages unsent. This lets a client
    /// pipeline commands, send the refused ones again, and still keep their order.
    pub is_chained: bool,
    /// For several messages: whether the client wants only the number of sent messages, and not
    /// their IDs.
    pub is_brief: bool,
    /// Whether the node skips waiting for a peer that has just disconnected, because the client retries until
    /// its own deadline.
    pub is_impatient: bool,
    /// Whether the answer does not wait for the disk, because nobody gets an acknowledgement.
    pub skips_sync: bool,
    /// The message to which these messages reply.
    pub reply: Option<MessageRef>,
    /// Whether the messages wait in the node's outbox until another member has them. This is for text that a
    /// person typed.
    pub uses_outbox: bool,
}

/// A message, with the channel for its answer if it has one of its own.
pub type Submission = (Content, Option<RoomReply>);
