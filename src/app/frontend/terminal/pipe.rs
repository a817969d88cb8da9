//! The rules for chat input that comes from a program or a file instead of a terminal.
//!
//! Such input may contain what strangers have written, as a log does. So each line is a message, unless the
//! user has given `--piped-commands`. A script that lacks the option shows by its commands before the first message.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use warren_engine::api::Command;
use warren_model::{Content, Invitation, Room, error_stream::print_error, is_filler, is_lobby};

use super::parse::ParsedLine;
use crate::app::frontend::commands::{UserCommand, chat};

const NOT_FOR_THE_ROOM: &str = "not sent: this line seems not to be meant for the room; --piped-commands obeys it, 'warren pub' sends it as text";

const NO_OTHER_ROOM: &str = "neither this line nor any later one was sent, since they seem to be meant for another \
    room; --piped-commands obeys such a line, 'warren pub' sends it as text";

/// How piped lines are read, and which of them have failed.
#[derive(Default)]
pub(crate) struct Pipe {
    /// Whether slash commands and invitations are obeyed, as at a terminal.
    pub(super) has_commands: bool,
    /// The number of texts of `--publish`, for which the end of the input waits.
    pub(super) configured_texts: usize,
    /// Whether the user has been notified that a command was sent as text.
    has_explained: AtomicBool,
    /// Whether a line that is no command has come, so that the input counts as data.
    has_data: AtomicBool,
    /// Whether the rest of the input must not be read.
    is_abandoned: AtomicBool,
    /// The number of the line that waits for a member, or 0.
    waiting_line: AtomicUsize,
    failed_lines: AtomicUsize,
    first_failed_line: AtomicUsize,
}

impl Pipe {
    pub(crate) fn new(has_commands: bool, configured_texts: usize) -> Self {
        Pipe { has_commands, configured_texts, ..Pipe::default() }
    }

    /// Describes the lines that have failed, if there are any. Call it when the node has stopped.
    pub(crate) fn failure(&self) -> Option<String> {
        let waiting_line = self.waiting_line.swap(0, Relaxed);
        if waiting_line > 0 {
            self.on_failed(waiting_line);
            self.is_abandoned.store(true, Relaxed);
        }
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

    /// Records which line waits for a member, and so is not sent if the node stops now.
    pub(super) fn set_waiting(&self, line_number: Option<usize>) {
        self.waiting_line.store(line_number.unwrap_or(0), Relaxed);
    }

    /// Turns a line into a message for the node's first room. `room` is that room, and whether it is private.
    ///
    /// A user who has forgotten `--piped-commands` must not publish what is meant for others. So the choice of another
    /// room ends the input before the first message, and in the lobby. A public room gets no direct message.
    pub(super) fn message(&self, line: &str, room: Option<(Room, bool)>) -> ParsedLine {
        let line = line.trim_end();
        if line.is_empty() {
            return ParsedLine::Nothing;
        }
        let word = line.split(char::is_whitespace).next().unwrap_or_default();
        let may_be_script = !self.has_data.load(Relaxed);
        let is_public = matches!(room, Some((_, false)));
        let is_in_lobby = is_public && room.is_some_and(|(room, _)| is_lobby(&room));
        let enters_room = matches!(word, "/join" | "/private") || is_invitation(line);
        let may_change_room = enters_room || word == "/leave" || (word == "/invite" && line != word);
        if (may_be_script && may_change_room) || (is_in_lobby && enters_room) {
            self.is_abandoned.store(true, Relaxed);
            return ParsedLine::Bad(NO_OTHER_ROOM.into());
        }
        if (may_be_script && matches!(word, "/msg" | "/pair")) || (is_public && word == "/msg") {
            return ParsedLine::Bad(NOT_FOR_THE_ROOM.into());
        }
        let is_command = || word.starts_with('/') && chat::names().iter().any(|name| name.trim_end() == word);
        if may_be_script && !is_command() {
            self.has_data.store(true, Relaxed);
        }
        if !self.has_explained.load(Relaxed) && (enters_room || is_command()) {
            self.has_explained.store(true, Relaxed);
            print_error("piped commands and invitations are sent as text; --piped-commands obeys them");
        }
        let content = Content::Text(line.into());
        ParsedLine::UserCommand(UserCommand::of(Command::Send { room: None, content }))
    }
}

/// Whether a line is an invitation with an address, or the beginning of a private one. `warren:started` is neither.
fn is_invitation(line: &str) -> bool {
    let line = line.trim_start_matches(is_filler);
    let has_address = || line.parse::<Invitation>().is_ok_and(|invitation| !invitation.addrs.is_empty());
    Invitation::begins(line) && (Invitation::private_room(line).is_some() || has_address())
}
