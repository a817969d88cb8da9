//! Parses slash commands, such as `/join den`, for the terminal and the node's web page.
//!
//! The typed words are matched to the operands of the command's [`Row`], and become its JSON fields.

use super::{
    AnswerContext, Row, TABLE, UserCommand,
    table::offered,
    usage::{first_word, operands, usage},
};
use crate::app::{
    cli::Times,
    frontend::json::{BadLine, Object, quote},
};

/// Parses the text after the slash. `room` is the chat's current room.
pub(in crate::app::frontend) fn parse(line: &str, room: Option<&str>) -> Result<UserCommand, BadLine> {
    let bad = |why| BadLine::new("bad_command", why);
    let (word, rest) = first_word(line);
    let row = TABLE.iter().find(|row| !word.is_empty() && row.chat_names.split(' ').any(|name| name == word));
    let takes_text = |row: &Row| operands(row).any(|operand| operand.times == Times::Many);
    if line.contains('\n') && !row.is_some_and(takes_text) {
        return Err(bad(
            "only commands with a text, such as /msg and /me, take several lines; nothing was sent".into(),
        ));
    }
    let Some(row) = row else {
        let word = quote(word);
        return Err(bad(format!(
            "/{word} is not a command; /help lists the commands, //{word} sends it as text"
        )));
    };
    row.check_built()?;
    let (mut command_json, other_words) = take_options(row, Object::command(row.name), rest)?;
    let mut room = room;
    let mut operands = operands(row).peekable();
    let mut rest = other_words.trim();
    while let Some(operand) = operands.next() {
        // The last operand gets the rest of the line. If that is a free text (`Times::Many`), its leading
        // white space is not trimmed here.
        let given;
        (given, rest) = match operands.peek() {
            Some(next) if next.times == Times::Many => first_word(rest),
            Some(_) => {
                let (first, remainder) = first_word(rest);
                (first, remainder.trim_start())
            }
            None => (rest, ""),
        };
        match given {
            "" if operand.times == Times::Optional => {}
            "" if row.is_room_implied && room.is_some() => {}
            "" => return Err(bad(format!("/{word} needs a word more: {}", usage(row, true)))),
            _ if operand.json_key == "room" => room = Some(given),
            _ => command_json = super::add_argument(command_json, operand, given)?,
        }
    }
    // `into_user_command` validates the JSON fields, and builds the command for the node.
    AnswerContext::new(row, &command_json.maybe("room", room.as_ref())).into_user_command()
}

/// Moves the options that a chat accepts, such as `--as NAME`, from `rest` into the JSON command. Returns that
/// command and the remaining words.
fn take_options(row: &Row, mut command_json: Object, rest: &str) -> Result<(Object, String), BadLine> {
    let options = || row.arguments.iter().filter(|spec| spec.is_in_chat);
    if options().next().is_none() {
        return Ok((command_json, rest.into()));
    }
    let mut words = rest.split_whitespace();
    let mut other_words = Vec::new();
    while let Some(word) = words.next() {
        if let Some(option) = options().find(|option| word.strip_prefix("--") == Some(&option.name())) {
            let value = if option.is_switch() { None } else { words.next() };
            command_json = super::add_argument(command_json, option, value.unwrap_or_default())?;
        } else {
            other_words.push(word);
        }
    }
    Ok((command_json, other_words.join(" ")))
}

/// Lists the slash commands for tab completion. A name ends with a space if the command requires an operand.
pub(in crate::app::frontend) fn names() -> Vec<String> {
    let name = |row: &Row| {
        let needs_more = operands(row).any(|operand| operand.times != Times::Optional);
        format!("/{}{}", first_word(row.chat_names).0, if needs_more { " " } else { "" })
    };
    offered().map(name).collect()
}
