//! Formats the usage of a slash command, for `/help` and for error messages.

use super::Row;
use crate::app::cli::{Spec, Times};

pub(super) fn operands(row: &Row) -> impl Iterator<Item = &'static Spec> + use<> {
    row.arguments.iter().filter(|argument| argument.is_operand)
}

/// Returns the usage, such as `/msg PEER TEXT`. If `needs_room`, there is no current room to default to.
pub(super) fn usage(row: &Row, needs_room: bool) -> String {
    let mut usage = format!("/{}", first_word(row.chat_names).0);
    for operand in operands(row) {
        let is_optional = operand.times == Times::Optional || (row.is_room_implied && !needs_room);
        let (before, after) = if is_optional { (" [", "]") } else { (" ", "") };
        usage = usage + before + &operand.field.to_ascii_uppercase() + after;
    }
    usage
}

/// Splits a text at its first white space character.
pub(super) fn first_word(text: &str) -> (&str, &str) {
    text.split_once(char::is_whitespace).unwrap_or((text, ""))
}
