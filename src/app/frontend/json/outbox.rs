//! Encodes the outbox as JSON. The schema calls its messages `lines`.

use warren_engine::api::Answer;
use warren_model::{
    event::{OutboxMessage, OutboxState},
    features,
};

use super::{Object, content, hex};

/// Adds the content and the delivery state of one message in the outbox.
pub(super) fn line(object: Object, message: &OutboxMessage) -> Object {
    if !features::OUTBOX.is_built {
        return object;
    }
    let (state, reason) = match message.state {
        OutboxState::Waiting(reason) => ("waiting", reason),
        OutboxState::Delivered => ("delivered", None),
        OutboxState::Dropped => ("dropped", None),
    };
    content(object.show("room", &message.room).flag_if("private", message.is_private), &message.content)
        .show("outboxId", &message.id)
        .text("state", state)
        .number("timeMs", message.time_ms)
        .maybe("messageId", message.message.map(|id| hex(&id)).as_ref())
        .maybe("replyTo", message.reply.map(|other| hex(&other.id)).as_ref())
        .maybe_number("replyTimeMs", message.reply.map(|other| other.time_ms as f64))
        .maybe("corrects", message.corrects.map(|other| hex(&other.id)).as_ref())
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
