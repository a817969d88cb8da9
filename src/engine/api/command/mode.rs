//! How a client wants its messages sent.

use super::Command;
use crate::base::model::links::LineRef;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SendMode {
    /// The node takes them without a receiver, and members fetch them later.
    pub(crate) is_queued: bool,
    /// For [`Command::SendLines`]: none is sent unless the client's previous such command has sent all of its lines. So
    /// a client need not wait for that answer to keep its order.
    pub(crate) is_chained: bool,
    /// For [`Command::SendLines`]: the client wants to know how many were sent, and not their IDs.
    pub(crate) is_brief: bool,
    /// The node does not wait for a peer that has just gone, since the client has a deadline and retries until then.
    pub(crate) is_impatient: bool,
    /// The line that they answer.
    pub(crate) reply: Option<LineRef>,
    /// A person has typed them, so the outbox keeps them until another member has them.
    pub(crate) is_kept: bool,
}

impl SendMode {
    pub(crate) fn apply(self, command: Command) -> Command {
        if self == Self::default() { command } else { Command::InMode(self, Box::new(command)) }
    }
}

impl Command {
    /// The same command with [`SendMode::is_kept`].
    pub(crate) fn kept(self) -> Command {
        let (command, mode) = self.take_mode();
        SendMode { is_kept: true, ..mode }.apply(command)
    }

    /// The inverse of [`SendMode::apply`].
    pub(crate) fn take_mode(self) -> (Command, SendMode) {
        match self {
            Command::InMode(mode, command) => (*command, mode),
            command => (command, SendMode::default()),
        }
    }

    pub(crate) fn without_mode(&self) -> &Command {
        if let Command::InMode(_, command) = self { command } else { self }
    }
}
