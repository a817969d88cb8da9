//! Encodes the outbox as JSON. The schema calls its messages `lines`.

use super::{Object, content, hex};
use crate::{
    base::features,
    engine::api::{Answer, OutboxMessage, OutboxState},
};

/// Adds the content and the delivery state of one message in the outbox.
pub(super) fn line(object: Object, line: &OutboxMessage) -> Object {
    if !features::OUTBOX.is_built {
        return object;
    }
    let (state, reason) = match line.state {
        OutboxState::Waiting(reason) => ("waiting", reason),
        OutboxState::Delivered => ("delivered", None),
        OutboxState::Dropped => ("dropped", None),
    };
    content(object.show("room", &line.room).flag_if("private", line.is_private), &line.content)
        .show("outboxId", &line.id)
        .text("state", state)
        .number("timeMs", line.time_ms)
        .maybe("messageId", line.message.map(|id| hex(&id)).as_ref())
        .maybe("replyTo", line.reply.map(|other| hex(&other.id)).as_ref())
        .maybe_number("replyTimeMs", line.reply.map(|other| other.time_ms as f64))
        .maybe("corrects", line.corrects.map(|other| hex(&other.id)).as_ref())
        .maybe("reason", reason.as_ref())
}

/// Adds one message of the outbox, or all of them, to `ok`, the answer to a command.
pub(super) fn answer(ok: Object, answer: &Answer) -> Object {
    match answer {
        Answer::OutboxMessage(one) => line(ok, one),
        Answer::Outbox(all) if features::OUTBOX.is_built => {
            // The function `line` adds a message to an object. The method `line` encodes the object as JSON.
            ok.array("lines", all.iter().map(|one| line(Object::new(), one).line()))
        }
        _ => ok,
    }
}
