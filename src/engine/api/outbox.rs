//! What frontends see of the chat lines that no other member has yet.

use crate::base::model::{Content, MessageId, Room, links::LineRef};

#[derive(Clone, Debug)]
pub(crate) struct OutboxLine {
    /// Random, and the same after a restart.
    pub(crate) id: u64,
    pub(crate) room: Room,
    /// The room was private when the line was typed.
    pub(crate) is_private: bool,
    pub(crate) content: Content,
    /// The line that it answers.
    pub(crate) reply: Option<LineRef>,
    /// The line that it edits or deletes.
    pub(crate) corrects: Option<LineRef>,
    /// When it was typed, in milliseconds since 1970.
    pub(crate) time_ms: u64,
    /// `None`: it has not left this node.
    pub(crate) message: Option<MessageId>,
    pub(crate) state: LineState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LineState {
    /// With the reason, unless the line is only on its way.
    Waiting(Option<&'static str>),
    /// Another member or a keeper has it.
    Delivered,
    /// The user has taken it back, or has left the room.
    Dropped,
}
