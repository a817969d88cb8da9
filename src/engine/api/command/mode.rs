//! Options for sending messages, which a frontend attaches to a command as [`Command::InMode`].

use warren_model::MessageRef;

use super::Command;

/// How a client wants the messages of one command to be sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SendMode {
    /// Whether the node accepts the messages even if no receiver is online. Members then fetch them later
    /// from its history. For the outbox, see `uses_outbox`.
    pub(crate) is_queued: bool,
    /// Whether to send nothing if the client's previous command has left messages unsent. This lets a client
    /// pipeline commands, send the refused ones again, and still keep their order.
    pub(crate) is_chained: bool,
    /// For [`Command::SendMessages`]: whether the client wants only the number of sent messages, and not
    /// their IDs.
    pub(crate) is_brief: bool,
    /// Whether the node skips waiting for a peer that has just disconnected, because the client retries until
    /// its own deadline.
    pub(crate) is_impatient: bool,
    /// Whether the answer does not wait for the disk, because nobody gets an acknowledgement.
    pub(crate) skips_sync: bool,
    /// The message to which these messages reply.
    pub(crate) reply: Option<MessageRef>,
    /// Whether the messages wait in the node's outbox until another member has them. This is for text that a
    /// person typed.
    pub(crate) uses_outbox: bool,
}

impl SendMode {
    /// Attaches this mode to a command, unless it is the default mode.
    pub(crate) fn apply(self, command: Command) -> Command {
        if self == Self::default() { command } else { Command::InMode(self, Box::new(command)) }
    }
}

impl Command {
    /// Returns the command with [`SendMode::uses_outbox`] set.
    pub(crate) fn via_outbox(self) -> Command {
        let (command, mode) = self.take_mode();
        SendMode { uses_outbox: true, ..mode }.apply(command)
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
