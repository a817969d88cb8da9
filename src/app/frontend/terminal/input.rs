//! Reads the chat's input from the line editor or from standard input, and returns parsed lines.
//!
//! Lines that are pasted together are examined as a whole first, so that an invitation among them, which may
//! be a secret, is recognised before any of them is sent to a room.

use std::{
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use async_channel::Receiver;
use warren_base::{text_input::NOT_TEXT, timeout::timeout};
use warren_engine::api::{Command, Handle, Refusal};
use warren_model::{Collector, Invitation, Room, features, limits::TEXT_BYTES, redaction::hide_secrets};

use super::{
    parse::{ParsedLine, invitation, parse},
    pipe::Pipe,
};
use crate::app::frontend::{
    limits,
    stdio::{Line, Lines},
};

/// Lines that arrive less than this far apart count as one paste. Each typed line is delayed by this much.
const PASTE_PAUSE: Duration = Duration::from_millis(50);

/// Maximum time spent collecting one paste. A program at a terminal may write without ever pausing.
const PASTE_TIME: Duration = Duration::from_secs(1);

pub(super) enum Source {
    /// Lines from the editor. A paste of several lines is one string, if the terminal supports bracketed
    /// paste.
    Editor(Receiver<String>),
    /// Standard input, and the rules that apply if it is no terminal.
    Stdin(Lines, Arc<Pipe>),
}

pub(super) struct Input {
    source: Source,
    /// Whether the input is a terminal, rather than the output of a program.
    is_typed: bool,
    /// Whether the program that writes the input has asked to join a room, and the join has not succeeded.
    /// Its next lines are not meant for the current room.
    pub(super) is_join_pending: bool,
    /// Recognises invitations, which may be spread over several lines.
    invitations: Collector,
    /// Lines that arrived together and contain no invitation, in reverse order.
    pasted_lines: Vec<String>,
    /// The line that was read after those in `pasted_lines`. `Some(None)` is the end of the input.
    lookahead: Option<Option<Line>>,
    /// The number of lines received from the source.
    line_count: usize,
}

impl Input {
    pub(super) fn new(source: Source) -> Self {
        let is_typed = match &source {
            Source::Editor(_) => true,
            Source::Stdin(lines, _) => lines.is_terminal(),
        };
        Input {
            source,
            is_typed,
            is_join_pending: false,
            invitations: Collector::default(),
            pasted_lines: Vec::new(),
            lookahead: None,
            line_count: 0,
        }
    }

    /// Returns the number of lines received from the editor, or `None` while some of them are still buffered
    /// here.
    pub(super) fn handled_line_count(&self) -> Option<u32> {
        (self.pasted_lines.is_empty() && self.lookahead.is_none()).then_some(self.line_count as u32)
    }

    /// Returns the number of the latest piped line, counted from 1.
    pub(super) fn line_number(&self) -> usize {
        self.line_count
    }

    /// Records that a line has failed, and returns the text to show.
    pub(super) fn on_failed(&self, line_number: usize, why: &str) -> String {
        let why = hide_secrets(why);
        let Some(pipe) = self.pipe() else { return format!("! {why}") };
        pipe.on_failed(line_number);
        format!("! {why} (line {line_number})")
    }

    /// Like [`Self::on_failed`], for a refusal of the node.
    pub(super) fn on_refused(&self, line_number: usize, refusal: &Refusal) -> String {
        match refusal {
            // The line has had its effect, or may have. The node itself fails if it stops without its disk.
            Refusal::NotStored(_) | Refusal::Ended => format!("! {refusal}"),
            _ => self.on_failed(line_number, &refusal.to_string()),
        }
    }

    /// Returns the rules of the input, if a program or a file provides it.
    pub(super) fn pipe(&self) -> Option<&Pipe> {
        match &self.source {
            Source::Stdin(_, pipe) if !self.is_typed => Some(pipe),
            _ => None,
        }
    }

    /// Lets a message from the line editor wait in the outbox, where the node keeps it until another member
    /// has it. A message from standard input is instead refused if no other member is there.
    pub(super) fn with_send_mode(&self, command: Command) -> Command {
        if features::OUTBOX.is_built && matches!(self.source, Source::Editor(_)) {
            command.via_outbox()
        } else {
            command
        }
    }

    /// Whether a program has written the next line already.
    pub(super) fn is_ready(&self) -> bool {
        !self.is_typed && matches!(&self.source, Source::Stdin(lines, _) if lines.has_line())
    }

    /// Returns the next parsed line and its text, or `None` at the end of the input. The text is empty for an
    /// invitation or an unreadable line. `current` is the room that typed lines go to.
    pub(super) async fn next(
        &mut self,
        current: Option<&Room>,
        node: &Handle,
    ) -> io::Result<Option<(ParsedLine, String)>> {
        loop {
            if let Some(line) = self.pasted_lines.pop() {
                return Ok(Some((parse(&line, current, self.is_typed), line)));
            }
            let line = match self.lookahead.take() {
                Some(line) => line,
                None => self.line().await?,
            };
            if let Some(Line::Text(line)) = &line
                && let Some(pipe) = self.pipe().filter(|pipe| !pipe.has_commands)
            {
                return Ok(Some((pipe.message(line, node.room(None)), String::new())));
            }
            let parsed = match line {
                None => return Ok(None),
                Some(Line::Text(line)) => {
                    let text = self.gather_paste(line).await?;
                    let parsed = invitation(&text, current, self.is_typed, &mut self.invitations);
                    let is_join_command =
                        matches!(text.split(char::is_whitespace).next(), Some("/join" | "/private"));
                    let asks_to_join = is_join_command || (parsed.is_some() && Invitation::begins(&text));
                    if !self.is_typed && asks_to_join {
                        self.is_join_pending = true;
                    }
                    parsed
                }
                Some(Line::TooLong) => Some(ParsedLine::Bad(format!(
                    "a line cannot have more than {} bytes",
                    limits::LINE_BYTES
                ))),
                Some(Line::NotText) => Some(ParsedLine::Bad(format!("a line is {NOT_TEXT}"))),
            };
            // Without a result, the lines have no invitation, and the next rounds parse them one by one.
            if let Some(parsed) = parsed {
                self.pasted_lines.clear();
                return Ok(Some((parsed, String::new())));
            }
        }
    }

    /// Queues a line and those that were pasted with it, and returns them as one text.
    ///
    /// A terminal without bracketed paste delivers an email line by line, and its greeting must not be sent
    /// before the invitation in it is seen. Lines that were pasted after `/msg` form one direct message, and
    /// none of them goes to the room.
    async fn gather_paste(&mut self, mut text: String) -> io::Result<String> {
        self.pasted_lines.push(text.clone());
        let is_direct = text.starts_with("/msg ");
        // Any other slash command ends with its line, unless it has an invitation, which may be wrapped.
        let may_span_lines = is_direct || !text.starts_with('/') || text.contains("warren:");
        let may_go_on = self.is_typed && may_span_lines;
        let began = Instant::now();
        while may_go_on && text.len() < TEXT_BYTES && began.elapsed() < PASTE_TIME {
            match timeout(PASTE_PAUSE, self.line()).await.transpose()? {
                Some(Some(Line::Text(line))) if !line.starts_with('/') => {
                    text.push('\n');
                    text += &line;
                    self.pasted_lines.push(line);
                }
                // The paste ends at a pause (`None`), a slash command, an unreadable line or the end of
                // input.
                lookahead => {
                    self.lookahead = lookahead;
                    break;
                }
            }
        }
        if is_direct {
            self.pasted_lines.clear();
            self.pasted_lines.push(text.clone());
        }
        self.pasted_lines.reverse();
        Ok(text)
    }

    async fn line(&mut self) -> io::Result<Option<Line>> {
        let line = match &mut self.source {
            Source::Editor(lines) => lines.recv().await.ok().map(Line::Text),
            Source::Stdin(_, pipe) if pipe.is_abandoned() => None,
            Source::Stdin(lines, _) => lines.next().await?,
        };
        self.line_count = self.line_count.wrapping_add(usize::from(line.is_some()));
        Ok(line)
    }
}
