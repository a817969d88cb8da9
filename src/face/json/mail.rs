//! Messages to one peer in JSON.

use super::{BadLine, Object, fields::Fields, hex, named, nicknamed};
use crate::{
    api::current::{Command, Direct, MailCommand, MailEvent, Refusal},
    features,
};

/// Reads `direct`, `typing` or `inbox`.
pub(super) fn parse(name: &str, fields: &Fields) -> Result<(&'static str, Command), BadLine> {
    if !features::MAIL.is_built {
        return Err(BadLine::new("not_built", Refusal::NotBuilt(features::MAIL.noun).to_string()));
    }
    let (name, command) = match name {
        "direct" => ("direct", MailCommand::Send(fields.peer()?, fields.text("text")?.into())),
        "typing" => ("typing", MailCommand::Typing(fields.peer()?)),
        _ => {
            let is_named = fields.optional("nick")?.or(fields.optional("peerId")?).is_some();
            let peer = if is_named { Some(fields.peer()?) } else { None };
            ("inbox", MailCommand::Inbox { peer, peek: fields.flag("peek")? })
        }
    };
    Ok((name, Command::Mail(command)))
}

/// `cmd` begins a command of a name.
pub(super) fn command(command: &MailCommand, cmd: &dyn Fn(&'static str) -> Object) -> Object {
    match command {
        MailCommand::Send(peer, text) => named(cmd("direct"), peer).text("text", text),
        MailCommand::Typing(peer) => named(cmd("typing"), peer),
        MailCommand::Inbox { peer, peek } => peer.iter().fold(cmd("inbox").flag("peek", *peek), named),
    }
}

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

pub(super) fn inbox(object: Object, messages: &[Direct]) -> Object {
    object.array("messages", messages.iter().map(|message| direct(Object::new(), message).line()))
}
