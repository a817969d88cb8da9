//! The rules for chat input that comes from a program or a file instead of a terminal.
//!
//! Such input may contain what strangers have written, as a log does. So each line is a message, unless the
//! user has given `--piped-commands`.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use super::parse::ParsedLine;
use crate::{
    app::frontend::commands::{UserCommand, chat},
    base::{
        model::{Content, Invitation, Room},
        standard_streams::print_error,
    },
    engine::{api::Command, settings::is_lobby},
};

const NO_DIRECT_MESSAGE: &str = "not sent: this room is public, and /msg needs --piped-commands";

const NO_OTHER_ROOM: &str = "neither this line nor any later one was sent, since they seem to be meant for another \
    room, and strangers read the lobby; give --room, or --piped-commands";

/// How piped lines are read, and which of them have failed.
#[derive(Default)]
pub(crate) struct Pipe {
    /// Whether slash commands and invitations are obeyed, as at a terminal.
    pub(super) has_commands: bool,
    /// Whether the user has been notified that a command was sent as text.
    has_explained: AtomicBool,
    /// Whether the rest of the input must not be read.
    is_abandoned: AtomicBool,
    failed_lines: AtomicUsize,
    first_failed_line: AtomicUsize,
}

impl Pipe {
    pub(crate) fn new(has_commands: bool) -> Self {
        Pipe { has_commands, ..Pipe::default() }
    }

    /// Describes the lines that have failed, if there are any.
    pub(crate) fn failure(&self) -> Option<String> {
        let first = self.first_failed_line.load(Relaxed);
        let fate = if self.has_commands { "failed" } else { "not sent" };
        let rest = if self.is_abandoned() { "; the rest of the input was not read" } else { "" };
        match self.failed_lines.load(Relaxed) {
            0 => None,
            1 => Some(format!("{fate}: line {first} of standard input{rest}")),
            count => Some(format!("{fate}: {count} lines of standard input, first line {first}{rest}")),
        }
    }

    pub(super) fn on_failed(&self, line_number: usize) {
        if self.failed_lines.fetch_add(1, Relaxed) == 0 {
            self.first_failed_line.store(line_number, Relaxed);
        }
    }

    pub(super) fn is_abandoned(&self) -> bool {
        self.is_abandoned.load(Relaxed)
    }

    /// Turns a line into a message for the node's first room. `room` is that room, and whether it is private.
    ///
    /// A user who has forgotten `--piped-commands` must not publish what is meant for others. So a public
    /// room gets no direct message, and the lobby nothing that follows the choice of another room.
    pub(super) fn message(&self, line: &str, room: Option<(Room, bool)>) -> ParsedLine {
        let line = line.trim_end();
        let Some(word) = line.split_whitespace().next() else { return ParsedLine::Nothing };
        let is_invitation = || {
            let invitation = line.parse::<Invitation>();
            invitation.is_ok_and(|invitation| invitation.secret.is_some() || !invitation.addrs.is_empty())
        };
        let chooses_room =
            matches!(word, "/join" | "/private") || (Invitation::begins(line) && is_invitation());
        if let Some((room, false)) = room {
            if word == "/msg" {
                return ParsedLine::Bad(NO_DIRECT_MESSAGE.into());
            }
            if chooses_room && is_lobby(&room) {
                self.is_abandoned.store(true, Relaxed);
                return ParsedLine::Bad(NO_OTHER_ROOM.into());
            }
        }
        let is_command = || word.starts_with('/') && chat::names().iter().any(|name| name.trim_end() == word);
        if !self.has_explained.load(Relaxed) && (chooses_room || is_command()) {
            self.has_explained.store(true, Relaxed);
            print_error("piped commands and invitations are sent as text; --piped-commands obeys them");
        }
        let content = Content::Text(line.into());
        ParsedLine::UserCommand(UserCommand::of(Command::Send { room: None, content }))
    }
}
