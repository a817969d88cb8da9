//! Options for sending messages, which a frontend attaches to a command as [`Command::InMode`].

use warren_rooms::SendMode;

use super::Command;

impl Command {
    /// Attaches a mode to the command, unless it is the default mode.
    pub fn in_mode(self, mode: SendMode) -> Command {
        if mode == SendMode::default() { self } else { Command::InMode(mode, Box::new(self)) }
    }

    /// Returns the command with [`SendMode::uses_outbox`] set.
    pub fn via_outbox(self) -> Command {
        let (command, mode) = self.take_mode();
        command.in_mode(SendMode { uses_outbox: true, ..mode })
    }

    /// The inverse of [`Self::in_mode`].
    pub(crate) fn take_mode(self) -> (Command, SendMode) {
        match self {
            Command::InMode(mode, command) => (*command, mode),
            command => (command, SendMode::default()),
        }
    }

    pub fn without_mode(&self) -> &Command {
        if let Command::InMode(_, command) = self { command } else { self }
    }
}
