//! What a user types or pastes, or a program writes into a pipe, as parsed lines.

use std::{
    io,
    time::{Duration, Instant},
};

use async_channel::Receiver;

use super::parse::{ParsedLine, invitation, parse};
use crate::{
    app::frontend::{
        limits,
        stdio::{Line, Lines},
    },
    base::{
        features,
        model::{Collector, Invitation, Room, limits::TEXT_BYTES},
        text_input::NOT_TEXT,
        timeout::timeout,
    },
    engine::api::Command,
};

/// Lines that arrive less than this far apart count as one paste. Each typed line is delayed by this much.
const PASTE_PAUSE: Duration = Duration::from_millis(50);

/// Maximum time spent collecting one paste. A program at a terminal may write without ever pausing.
const PASTE_TIME: Duration = Duration::from_secs(1);

pub(super) enum Source {
    /// A paste of several lines is one text here, if the terminal marks pastes.
    Editor(Receiver<String>),
    Stdin(Lines),
}

pub(super) struct Input {
    source: Source,
    /// The input is a terminal. Otherwise it is the data of a program.
    is_typed: bool,
    /// A program has asked for another room, and has not got there. Its next lines are not meant for the present one.
    pub(super) is_join_pending: bool,
    invitations: Collector,
    /// Lines that arrived together and have no invitation, the next one last.
    waiting: Vec<String>,
    /// What was read behind those lines. The inner `None` is the end of the input.
    ahead: Option<Option<Line>>,
    /// How many lines the editor has passed on.
    taken: u32,
}

impl Input {
    pub(super) fn new(source: Source) -> Self {
        let is_typed = match &source {
            Source::Editor(_) => true,
            Source::Stdin(lines) => lines.is_terminal(),
        };
        Input {
            source,
            is_typed,
            is_join_pending: false,
            invitations: Collector::default(),
            waiting: Vec::new(),
            ahead: None,
            taken: 0,
        }
    }

    /// How many lines of the editor have been returned, unless some wait here.
    pub(super) fn finished(&self) -> Option<u32> {
        (self.waiting.is_empty() && self.ahead.is_none()).then_some(self.taken)
    }

    /// What a person types waits in the outbox. A program is told at once that nobody is there.
    pub(super) fn with_send_mode(&self, command: Command) -> Command {
        if features::OUTBOX.is_built && matches!(self.source, Source::Editor(_)) {
            command.kept()
        } else {
            command
        }
    }

    /// Whether a program has written the next line already.
    pub(super) fn is_ready(&self) -> bool {
        !self.is_typed && matches!(&self.source, Source::Stdin(lines) if lines.has_line())
    }

    /// The next line, with its text unless that is of an invitation; `None` at the end. `current`: the room that typed
    /// lines go to.
    pub(super) async fn next(&mut self, current: Option<&Room>) -> io::Result<Option<(ParsedLine, String)>> {
        loop {
            if let Some(line) = self.waiting.pop() {
                return Ok(Some((parse(&line, current, self.is_typed), line)));
            }
            let line = match self.ahead.take() {
                Some(line) => line,
                None => self.line().await?,
            };
            let parsed = match line {
                None => return Ok(None),
                Some(Line::Text(line)) => {
                    let text = self.gather(line).await?;
                    let parsed = invitation(&text, current, self.is_typed, &mut self.invitations);
                    let is_join =
                        matches!(text.split(char::is_whitespace).next(), Some("/join" | "/private"));
                    if !self.is_typed && (is_join || parsed.is_some() && Invitation::begins(&text)) {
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
            if let Some(parsed) = parsed {
                self.waiting.clear();
                return Ok(Some((parsed, String::new())));
            }
        }
    }

    /// Queues a line and those that were pasted with it, and returns them as one text. A terminal that does not mark pastes
    /// delivers a mail line by line, and its greeting must not be sent before the invitation in it is seen. Lines that
    /// were pasted behind `/msg` are one message: none of them is for the room.
    async fn gather(&mut self, mut text: String) -> io::Result<String> {
        self.waiting.push(text.clone());
        let is_direct = text.starts_with("/msg ");
        let may_go_on = self.is_typed && (is_direct || !text.starts_with('/') || text.contains("warren:"));
        let began = Instant::now();
        while may_go_on && text.len() < TEXT_BYTES && began.elapsed() < PASTE_TIME {
            match timeout(PASTE_PAUSE, self.line()).await.transpose()? {
                Some(Some(Line::Text(line))) if !line.starts_with('/') => {
                    text.push('\n');
                    text += &line;
                    self.waiting.push(line);
                }
                ahead => {
                    self.ahead = ahead;
                    break;
                }
            }
        }
        if is_direct {
            self.waiting.clear();
            self.waiting.push(text.clone());
        }
        self.waiting.reverse();
        Ok(text)
    }

    async fn line(&mut self) -> io::Result<Option<Line>> {
        match &mut self.source {
            Source::Editor(lines) => {
                let Ok(line) = lines.recv().await else { return Ok(None) };
                self.taken += 1;
                Ok(Some(Line::Text(line)))
            }
            Source::Stdin(lines) => lines.next().await,
        }
    }
}
