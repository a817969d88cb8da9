//! The JSON schema, with the types of 0.2.

use std::io;

use async_channel::Receiver;

use super::{
    api::{Answer, Command, Event, LATER_COMMAND, Refusal},
    handle::convert,
};
use crate::face::{
    json::{BadLine, Parsed, answer_line, command_line, event_line, parse_line},
    json_lines::LineSource,
    stdio::Line,
};

/// A parsed command, with what its answer repeats.
#[derive(Debug)]
pub struct ParsedCommand {
    /// The command.
    pub command: Command,
    /// The command's name, repeated in the answer.
    pub name: &'static str,
    /// The command's `id`, as JSON, repeated in the answer.
    pub id: Option<String>,
}

/// Parses one line.
pub fn parse(line: &str) -> Result<ParsedCommand, BadLine> {
    let Parsed { command, name, id, .. } = parse_line(line)?;
    match command.into() {
        Some(command) => Ok(ParsedCommand { command, name, id }),
        None => Err(BadLine { id, ..BadLine::new("bad_command", LATER_COMMAND.into()) }),
    }
}

/// Encodes an event as one line, or as one for each of its messages.
pub fn event(event: &Event) -> String {
    event_line(&event.clone().into())
}

/// Encodes the answer to a command as one line.
pub fn answer(name: &str, id: Option<&str>, result: &Result<Answer, Refusal>) -> String {
    answer_line(name, id, &convert(result.clone()))
}

/// Encodes a command as one line: the inverse of [`parse`].
pub fn command(command: &Command, id: u32) -> String {
    command_line(&command.clone().into(), id)
}

impl LineSource for Receiver<String> {
    async fn next(&mut self) -> io::Result<Option<Line>> {
        Ok(self.recv().await.ok().map(Line::Text))
    }
}
