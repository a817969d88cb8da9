//! Defines the commands that reply to, edit and delete a chat message.
//!
//! In a shell, an operand selects the message. In a chat, a first word that begins with `^` selects it, and the
//! default is the latest message. The `TYPED_` rows are the forms for a chat.

use warren_engine::api::Command;
use warren_model::{
    MessageRef,
    features::{self, HISTORY},
};
use warren_rooms::{MessageSelector, ReviseAction, ReviseRequest, SendMode, parse_id};

use super::{
    row::{Row, command, operand, option, variant_of},
    usage::first_word,
};
use crate::app::{
    cli::{Group, Spec, Times},
    frontend::{
        display::View,
        json::{BadLine, Fields, Reading, quote},
        text::one_line,
    },
};

const ROOM_OPTION: Spec = option("room", "name", "room (default: the node's first one)").json_field("room");
const MESSAGE_OPERAND: Spec = operand(
    "message",
    "a word of the message, or its ID; the latest one with the whole word, or else with that part",
)
.json_field("match");
const TEXT: Spec = operand("text", "the new text").json_field("text").times(Times::Many);
const CHAT_TEXT_OPERAND: Spec = operand("[^word] text", "").json_field("text").times(Times::Many);

pub(super) const REPLY: Row = command("reply", |f| {
    revise_command(f, selected_message(f)?, ReviseAction::Reply(f.text("text")?.into()))
})
.takes(&[ROOM_OPTION, MESSAGE_OPERAND, TEXT])
.shell(Group::Messages, "reply", "Answer a message of a room.")
.answer_lines(quoted_original)
.answer_template("replied in {@room} to {@lines}|replied in {@room}")
.only_with(HISTORY);

pub(super) const EDIT: Row =
    command("edit", |f| revise_command(f, selected_message(f)?, ReviseAction::Edit(f.text("text")?.into())))
        .takes(&[ROOM_OPTION, MESSAGE_OPERAND, TEXT])
        .shell(Group::Messages, "edit", "Change the text of one of this node's messages.")
        .answer_lines(quoted_original)
        .answer_template("edited in {@room}; it was {@lines}|edited in {@room}")
        .only_with(HISTORY);

pub(super) const DELETE: Row =
    command("delete", |f| revise_command(f, selected_message(f)?, ReviseAction::Delete))
        .takes(&[ROOM_OPTION, MESSAGE_OPERAND])
        .shell(
            Group::Messages,
            "delete",
            "Delete one of this node's messages or attachments, also at the other members.",
        )
        .answer_lines(quoted_original)
        .answer_template("deleted in {@room}: {@lines}|deleted in {@room}")
        .only_with(HISTORY);

pub(super) const TYPED_REPLY: Row = variant_of("reply", |f| revise_from_chat(f, ReviseAction::Reply))
    .takes(&[CHAT_TEXT_OPERAND])
    .chat("reply", "answer the last line [with WORD]")
    .only_with(HISTORY);

pub(super) const TYPED_EDIT: Row = variant_of("edit", |f| revise_from_chat(f, ReviseAction::Edit))
    .takes(&[CHAT_TEXT_OPERAND])
    .chat("edit", "change your last line [with WORD]")
    .answer_lines(quoted_original)
    .chat_answer_template("edited in {@room}; it was {@lines}; /edit ^WORD TEXT chooses a line|edited")
    .only_with(HISTORY);

pub(super) const TYPED_DELETE: Row = variant_of("delete", |f| {
    revise_command(
        f,
        if f.value.has("match") { selected_message(f)? } else { MessageSelector::Latest },
        ReviseAction::Delete,
    )
})
.takes(&[operand("^word", "").json_field("match").times(Times::Optional)])
.chat("delete", "delete your last line [with WORD]")
.answer_lines(quoted_original)
.chat_answer_template("deleted in {@room}: {@lines}|deleted")
.only_with(HISTORY);

/// Returns the options of `send`, including the message that it replies to.
pub(super) fn send_mode(fields: &Fields) -> Result<SendMode, BadLine> {
    let mut mode = fields.mode()?;
    let time_ms = fields.number("replyTimeMs")?.unwrap_or(0);
    if features::HAS_EDITING
        && let Some(word) = fields.optional("replyTo")?
    {
        let id = parse_id(word).ok_or_else(|| no_message(word, "the 64 digits of its messageId"))?;
        mode.reply = Some(MessageRef { id, time_ms });
    }
    Ok(mode)
}

/// Quotes the text of the selected message, but only at a terminal.
fn quoted_original(view: &View<'_>) -> Vec<String> {
    // The state is `dropped` if the message was removed from the outbox. That answer has it in `text`.
    let text = view.answer.text(if view.answer.text("state") == "dropped" { "text" } else { "original" });
    if view.is_terminal && !text.is_empty() { vec![format!("'{}'", one_line(text))] } else { Vec::new() }
}

/// Builds the command that replies to, edits or deletes the message that `selector` selects.
fn revise_command(
    fields: &Fields,
    selector: MessageSelector,
    action: ReviseAction,
) -> Result<Command, BadLine> {
    let mode = fields.mode()?;
    let request = ReviseRequest { room: fields.room()?, selector, action, found: None };
    Ok(Command::Revise(Box::new(request)).in_mode(mode))
}

/// Reads which message is meant from the field `messageId`, or else from `match`.
fn selected_message(fields: &Fields) -> Result<MessageSelector, BadLine> {
    match fields.optional("match")? {
        Some(given) if !fields.value.has("messageId") => {
            match given.strip_prefix('^').unwrap_or(given).trim() {
                "" => Err(no_message(given, "a word of it, or its ID")),
                word => Ok(MessageSelector::of(word)),
            }
        }
        _ => {
            let word = fields.text("messageId")?;
            parse_id(word)
                .map(MessageSelector::Id)
                .ok_or_else(|| no_message(word, "the 64 digits of its messageId"))
        }
    }
}

fn no_message(word: &str, remedy: &str) -> BadLine {
    BadLine::new("bad_value", format!("'{}' names no message; give {remedy}", quote(word)))
}

/// Builds `/reply` or `/edit` from a text that may begin with `^WORD`.
fn revise_from_chat(fields: &Fields, make_action: fn(String) -> ReviseAction) -> Result<Command, BadLine> {
    let text = fields.text("text")?;
    let (first, rest) = first_word(text);
    // Emoticons such as `^^` and `^_^` are text.
    match first.strip_prefix('^').filter(|word| !word.is_empty() && !word.ends_with('^')) {
        Some(word) => {
            revise_command(fields, MessageSelector::of(word), make_action(rest.trim_start().into()))
        }
        None => revise_command(fields, MessageSelector::Latest, make_action(text.into())),
    }
}
