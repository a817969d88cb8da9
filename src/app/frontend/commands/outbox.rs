//! Defines the commands `outbox` and `unsend`.

use tinyjson::JsonValue;
use warren_engine::api::Command;

use super::row::{Row, command};
use crate::app::{
    cli::Group,
    frontend::{
        json::{BadLine, Reading, quote},
        text,
    },
};

pub(super) const OUTBOX: Row = command("outbox", |_| Ok(Command::Outbox))
    .answer_lines(|view| view.each("lines", &line))
    .shell(Group::Messages, "outbox", "List the typed lines that no other member has yet.")
    .answer_template("{@lines}|no line waits")
    .chat("outbox", "list your lines that wait")
    .chat_answer_template("in the outbox:\n{@lines}|no line waits");

pub(super) const UNSEND: Row = command("unsend", |f| {
    let bad = |id| {
        BadLine::new("bad_value", format!("'{}' is no outboxId; the command 'outbox' lists them", quote(id)))
    };
    let id = f.optional("outboxId")?.map(|id| id.parse().map_err(|_| bad(id))).transpose()?;
    Ok(Command::Unsend { room: f.room()?, id })
})
.chat("unsend", "take back your latest waiting line");

/// Formats a message of the outbox with its state.
pub(in crate::app::frontend) fn line(line: &JsonValue) -> String {
    let mark = match (line.text("state"), line.text("reason")) {
        ("delivered", _) => "another member has it".into(),
        ("dropped", _) => "taken out of the outbox".into(),
        (_, "") => "waiting".into(),
        (_, reason) => format!("waiting ({reason})"),
    };
    // The state is shown in place of the author. `false` says that the message is no `/me` action.
    text::message(
        &text::room_name(line.text("room"), Some(line.has("private"))),
        Some(mark),
        false,
        line.text("text"),
    )
}
