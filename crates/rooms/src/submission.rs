//! The messages that a client hands to the rooms, and how it wants them sent.

use warren_model::{Content, MessageRef};

use crate::answer::RoomReply;

/// How a client wants the messages of one command to be sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SendMode {
    pub if_alone: IfAlone,
    pub answer: AnswerMode,
    /// Whether to send nothing if the client's previous command has left messages unsent. This lets a client
    /// pipeline commands, send the refused ones again, and still keep their order.
    pub is_chained: bool,
    /// The message to which these messages reply.
    pub reply: Option<MessageRef>,
    /// Whether the messages wait in the node's outbox until another member has them. This is for text that a
    /// person typed.
    pub uses_outbox: bool,
}

/// The handling of messages while no receiver is online, unless they wait in the outbox.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IfAlone {
    /// They wait for a peer that has just disconnected, and are otherwise refused.
    #[default]
    Wait,
    /// They are refused at once, because the client retries until its own deadline.
    Refuse,
    /// They are accepted, and members fetch them later from the node's history.
    Queue,
}

/// Which answer a client wants for messages that were sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AnswerMode {
    #[default]
    Full,
    /// The answer to several messages has only their number, and not their IDs.
    Brief,
    /// The answer to a single message does not wait for the disk, because nobody gets an acknowledgement.
    Unsynced,
}

impl SendMode {
    /// Returns the default mode, or one that queues the messages if `is_queued`.
    pub fn queued_if(is_queued: bool) -> Self {
        Self { if_alone: if is_queued { IfAlone::Queue } else { IfAlone::Wait }, ..Self::default() }
    }

    pub(crate) fn is_queued(&self) -> bool {
        self.if_alone == IfAlone::Queue
    }

    pub(crate) fn is_brief(&self) -> bool {
        self.answer == AnswerMode::Brief
    }
}

/// A message, with the channel for its answer if it has one of its own.
pub type Submission = (Content, Option<RoomReply>);
