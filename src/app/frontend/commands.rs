//! Parses the commands that a node accepts as JSON, from a shell and in a chat, and formats their answers.
//!
//! `commands/table.rs` has a [`Row`] for each command: its names, its arguments, the function that builds it,
//! and a text template for its answer (`View::fill` in `display.rs` defines the syntax). This module
//! interprets the rows.
//!
//! The words from a shell or from a slash command, such as `/join den`, are first converted to the command's
//! JSON fields, so that one function validates the command for all frontends. In the other direction, the
//! JSON of an answer fills the row's template.

pub(super) mod chat;
mod contacts;
mod devices;
mod forwards;
pub(super) mod inviting;
mod large;
mod leaves;
pub(super) mod outbox;
pub(super) mod pairing;
mod ping;
mod revising;
pub(super) mod roster;
mod row;
mod search;
mod session;
mod table;
mod usage;

use tinyjson::JsonValue;
use warren_engine::api::{Answer, Command, Handle, Refusal};
use warren_model::{Content, Room, features, redaction::excerpt};

pub(crate) use self::row::Row;
use self::table::TABLE;
use super::{
    display::View,
    json::{self, BadLine, Fields, Object, Reading, quote},
    limits::COMMAND_NAME_CHARS,
    privacy,
};
use crate::app::cli::{Grammar, Spec, Values};

/// A parsed input line of a program, with the fields that its answer must echo.
pub(crate) struct Parsed {
    pub(crate) command: Command,
    /// The command's name.
    pub(crate) name: &'static str,
    /// The command's `id`, as JSON.
    pub(crate) id: Option<String>,
    /// Set if the line wraps a slash command that a person typed. The answer is then also formatted as text.
    pub(super) typed: Option<AnswerContext>,
}

/// A command that a person gave, with the context for formatting its answer.
pub(super) struct UserCommand {
    pub(super) command: Command,
    pub(super) answer_context: AnswerContext,
}

/// The context for formatting an answer as text: the command's row, and the fields that were given.
pub(super) struct AnswerContext {
    pub(super) row: &'static Row,
    fields: Fields,
}

/// Parses one input line of a program: a JSON command, a slash command wrapped in JSON, `send TEXT` or
/// `connect ADDR`.
pub(crate) fn parse_line(line: &str) -> Result<Parsed, BadLine> {
    let line = line.trim();
    if !line.starts_with('{') {
        return parse_words(line);
    }
    let fields = Fields::parse(line)?;
    let id = fields.id(line)?;
    // If the line has `cmd`, then `slash` is one of the program's own fields, and is ignored.
    if !fields.value.has("cmd") && fields.value.has("slash") {
        return match parse_slash_command(&fields) {
            Ok(UserCommand { command, answer_context }) => {
                Ok(Parsed { command, name: answer_context.row.name, id, typed: Some(answer_context) })
            }
            Err(bad) => Err(BadLine { id, ..bad }),
        };
    }
    let row = fields.text("cmd").and_then(named).map_err(|bad| BadLine { id: id.clone(), ..bad })?;
    match row.command(&fields).and_then(|command| session::attach(command, &fields)) {
        Ok(command) => Ok(Parsed { command, name: row.name, id, typed: None }),
        Err(bad) => Err(BadLine { name: Some(row.name), id, ..bad }),
    }
}

/// Parses the slash command in the field `slash`.
fn parse_slash_command(fields: &Fields) -> Result<UserCommand, BadLine> {
    if !features::ROOMS.is_built {
        return Err(not_built(features::ROOMS.noun));
    }
    let line = fields.text("slash")?;
    let mut parsed = chat::parse(line.strip_prefix('/').unwrap_or(line), fields.optional("room")?)?;
    // `via_outbox` makes the node's outbox keep a message until another member has it.
    if fields.flag("outbox")? && features::OUTBOX.is_built {
        parsed.command = parsed.command.via_outbox();
    }
    Ok(parsed)
}

/// Parses the two commands that need no JSON.
fn parse_words(line: &str) -> Result<Parsed, BadLine> {
    let (word, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
    let (name, command) = match word {
        "send" => ("send", Command::Send { room: None, content: Content::Text(rest.into()) }),
        "connect" => {
            let addr =
                json::value("addr", rest.trim()).map_err(|bad| BadLine { name: Some("connect"), ..bad })?;
            ("connect", Command::Connect(addr))
        }
        _ => {
            let message =
                format!("'{}' is neither a JSON object nor 'send TEXT' or 'connect ADDR'", quote(line));
            return Err(BadLine::new("bad_json", message));
        }
    };
    Ok(Parsed { command, name, id: None, typed: None })
}

/// Looks up a row by the command's name in JSON (`cmd`).
pub(super) fn named(name: &str) -> Result<&'static Row, BadLine> {
    // A variant only gives a command another form in a shell or a chat, so it does not parse JSON.
    let rows = || TABLE.iter().filter(|row| !row.is_variant);
    rows().find(|row| row.name == name).ok_or_else(|| {
        let names: Vec<&str> = rows().map(|row| row.name).collect();
        let given = excerpt(name, COMMAND_NAME_CHARS);
        let message = format!("unknown command '{given}'; there are: {}", names.join(" "));
        BadLine::new("bad_command", message)
    })
}

/// Returns the parsed command line of `warren join` with this room or invitation.
pub(super) fn join_values(room: String) -> Values {
    let index = table::JOIN.arguments.iter().position(|argument| argument.field == "room");
    Vec::from_iter(index.map(|index| (index, room)))
}

/// Looks up a row by the command's name in a shell.
pub(crate) fn row_by_shell_name(name: &str) -> Option<&'static Row> {
    TABLE.iter().find(|row| row.shell_name == name)
}

/// Returns the grammars of the subcommands of `warren ctl`.
pub(crate) fn grammars() -> Vec<Grammar> {
    TABLE.iter().filter_map(Row::grammar).collect()
}

impl Row {
    /// Validates the JSON fields, and builds the command.
    fn command(&self, fields: &Fields) -> Result<Command, BadLine> {
        self.check_built()?;
        (self.build)(fields)
    }

    /// Fails if this build lacks the feature that the command needs.
    pub(super) fn check_built(&self) -> Result<(), BadLine> {
        self.missing_feature.map_or(Ok(()), |noun| Err(not_built(noun)))
    }

    /// Returns the values that a command line has for the argument `name`.
    pub(super) fn words<'a>(&self, values: &'a Values, name: &str) -> Vec<&'a str> {
        let given = values.iter().filter(|(at, _)| self.arguments[*at].field == name);
        given.map(|(_, word)| word.as_str()).collect()
    }

    /// Converts a parsed command line to a JSON command whose `cmd` is `name`.
    pub(super) fn command_json(&self, name: &str, values: &Values) -> Result<Object, BadLine> {
        let mut command_json = Object::command(name);
        // An argument's `field` is its name on the command line, and `json_key` is its JSON field, if it has
        // one.
        for argument in self.arguments.iter().filter(|argument| !argument.json_key.is_empty()) {
            let words = self.words(values, argument.field);
            if !words.is_empty() {
                command_json = add_argument(command_json, argument, &words.join(" "))?;
            }
        }
        Ok(command_json)
    }
}

fn not_built(noun: &'static str) -> BadLine {
    BadLine::new("not_built", Refusal::NotBuilt(noun).to_string())
}

/// Adds the value of an argument to a JSON command.
fn add_argument(command_json: Object, argument: &Spec, word: &str) -> Result<Object, BadLine> {
    if argument.is_switch() {
        return Ok(command_json.flag(argument.json_key, true));
    }
    if !argument.is_number {
        return Ok(command_json.text(argument.json_key, word));
    }
    let number: u32 = word.parse().map_err(|_| {
        let name = if argument.is_operand { String::new() } else { format!("--{} ", argument.field) };
        BadLine::new("bad_value", format!("{name}'{}' is not a whole number", quote(word)))
    })?;
    Ok(command_json.number(argument.json_key, number))
}

impl UserCommand {
    /// Wraps a command that needed no slash command: a typed text, or a pasted invitation.
    pub(super) fn of(command: Command) -> Self {
        let row = if matches!(command, Command::Send { .. }) { &table::SEND } else { &table::JOIN };
        UserCommand { command, answer_context: AnswerContext::bare(row) }
    }
}

impl AnswerContext {
    pub(super) fn new(row: &'static Row, command_json: &Object) -> Self {
        AnswerContext {
            row,
            fields: Fields::typed(json::read(&command_json.clone().line()).unwrap_or(JsonValue::Null)),
        }
    }

    /// Creates the context for a command whose template uses only fields of the answer.
    pub(super) fn bare(row: &'static Row) -> Self {
        AnswerContext { row, fields: Fields::typed(JsonValue::Null) }
    }

    /// Creates the context for showing the history of a room.
    pub(super) fn history() -> Self {
        Self::bare(&table::HISTORY)
    }

    /// Copies the context, for a typed command that is sent again.
    pub(super) fn copy_for_resend(&self) -> Self {
        AnswerContext { row: self.row, fields: Fields::typed(self.fields.value.clone()) }
    }

    /// Validates the fields, and builds the command.
    pub(super) fn into_user_command(self) -> Result<UserCommand, BadLine> {
        Ok(UserCommand { command: self.row.command(&self.fields)?, answer_context: self })
    }

    /// Formats the answer for a shell, without a final newline. If `is_terminal`, no script reads the text, so
    /// room names are marked as private or public.
    pub(super) fn in_shell(&self, answer: &JsonValue, is_terminal: bool) -> String {
        let is_private = is_terminal.then(|| answer.has("private"));
        View { command_fields: &self.fields.value, answer, is_terminal, is_private }
            .fill(self.row.answer_template, self.row.lines)
    }

    /// Formats the answer for a chat. The result is empty if events already show the command's effect.
    pub(super) fn in_chat(&self, answer: Answer, node: &Handle, is_terminal: bool) -> String {
        // `answer_template` is the template for a shell, and `chat_answer_template` replaces it in a chat.
        let template = self.row.chat_answer_template.unwrap_or(self.row.answer_template);
        if template.is_empty() {
            return String::new();
        }
        let answer = Ok(answer);
        let line = privacy::of_answer(json::answer_line(self.row.name, None, &answer), &answer, node);
        let answer = &json::read(&line).unwrap_or(JsonValue::Null);
        let room = if is_terminal { answer.text("room").parse::<Room>().ok() } else { None };
        let is_private = room.and_then(|room| node.room(Some(&room))).map(|(_, is_private)| is_private);
        let view = View { command_fields: &self.fields.value, answer, is_terminal, is_private };
        let words = view.fill(template, self.row.lines);
        answer.texts("notes").iter().fold(words, |words, note| words + "\n* " + note)
    }
}

#[cfg(test)]
mod tests;
