//! Encodes direct messages and their events as JSON.

use warren_model::event::{Direct, MailEvent};

use super::{Object, hex, nicknamed};

pub(super) fn event(event: &MailEvent) -> String {
    match event {
        MailEvent::Direct(message) => direct(
            Object::event(if message.state.is_received() { "direct" } else { "direct_state" }),
            message,
        ),
        MailEvent::Typing(peer, nick) => {
            nicknamed(Object::event("typing").show("peerId", peer), nick.as_ref())
        }
        MailEvent::Unread(count) => Object::event("inbox").number("unread", *count),
    }
    .line()
}

pub(super) fn direct(object: Object, message: &Direct) -> Object {
    nicknamed(object.show("peerId", &message.peer), message.nick.as_ref())
        .text("state", message.state.word())
        .text("text", &message.text)
        .number("timeMs", message.time_ms)
        .text("messageId", &hex(&message.id))
}

/// Adds a direct message that was just sent, and any further `copies` of it that the same command has sent.
pub(super) fn sent(object: Object, first: &Direct, copies: &[Direct]) -> Object {
    let object = direct(object, first);
    if copies.is_empty() { object } else { list(object, "copies", copies) }
}

pub(super) fn inbox(object: Object, messages: &[Direct]) -> Object {
    list(object, "messages", messages)
}

fn list(object: Object, name: &str, messages: &[Direct]) -> Object {
    object.array(name, messages.iter().map(|message| direct(Object::new(), message).line()))
}
