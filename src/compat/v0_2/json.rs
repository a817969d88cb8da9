//! The functions that release 0.2 published as `face::json`, which parse and encode JSON lines.
//!
//! They use the types of [`super::api`], which are frozen as in that release. Most functions convert those to
//! the current types, and call the JSON frontend. Only [`command`] has an encoder of its own.

use std::io;

use async_channel::Receiver;

use super::{
    api::{Answer, Command, Event, LATER_COMMAND, Refusal},
    handle::convert,
};
use crate::{
    app::frontend::{
        commands::{Parsed, parse_line},
        json::{self, BadLine, Object, answer_line, event_line},
        json_lines::LineSource,
        stdio::Line,
    },
    base::{
        base64,
        model::{PeerName, Role},
    },
    engine::api::{Earlier, FileCommand, MailCommand},
};

/// A parsed command, with the fields that its answer repeats.
#[derive(Debug)]
pub struct ParsedCommand {
    /// The command.
    pub command: Command,
    /// The command's name, repeated in the answer.
    pub name: &'static str,
    /// The command's `id`, as JSON, repeated in the answer.
    pub id: Option<String>,
}

/// Parses one line. A command that was added after 0.2 is an error.
pub fn parse(line: &str) -> Result<ParsedCommand, BadLine> {
    let Parsed { command, name, id, .. } = parse_line(line)?;
    // `take_mode` splits off the options for sending, which 0.2 lacks.
    match command.take_mode().0.into() {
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
    // Each method of `Object` adds one field: `show` adds the string form of a value, and `maybe` does so
    // unless the value is `None`.
    let cmd = |name| Object::command(name).number("id", id);
    match command {
        Command::Send { room, content } => json::content(cmd("send").maybe("room", room.as_ref()), content),
        Command::Join(room) => cmd("join").show("room", room),
        Command::Accept(invitation) => cmd("join").show("room", invitation),
        Command::Invite { room, role } => {
            cmd("invite").maybe("room", room.as_ref()).maybe("role", role.map(Role::word).as_ref())
        }
        Command::Revoke { room, keepers } => {
            cmd("revoke").maybe("room", room.as_ref()).flag("keepers", *keepers)
        }
        Command::Remove { room, peer } => with_peer(cmd("remove").maybe("room", room.as_ref()), peer),
        Command::Leave(room) => cmd("leave").show("room", room),
        Command::Visit(room) => cmd("visit").show("room", room),
        Command::Listen { own } => cmd("listen").flag("own", *own),
        // These have no JSON form: only frontends inside the node's process send them.
        Command::Disconnected | Command::Tunnel(_) => cmd(""),
        Command::Connect(addr) => cmd("connect").show("addr", addr),
        Command::Disconnect(peer) => cmd("disconnect").show("peerId", peer),
        Command::Mute(peer) => with_peer(cmd("mute"), peer),
        Command::Unmute(peer) => with_peer(cmd("unmute"), peer),
        Command::Muted => cmd("muted"),
        Command::Mail(command) => mail_command(command, &cmd),
        Command::Nick(nick) => cmd("nick").show("nick", nick),
        Command::File(command) => file_command(command, &cmd),
        Command::Peers => cmd("peers"),
        Command::Rooms => cmd("rooms"),
        Command::History { room, before, limit, wanted } => {
            let command = cmd("history").maybe("room", room.as_ref()).number("limit", limit);
            let command = command.maybe_number("before", before.map(|before| before as f64));
            match wanted {
                Earlier::Conversation => command,
                Earlier::Data(pattern) => command.show("subject", pattern),
                Earlier::Last(pattern) => command.show("subject", pattern).flag("retained", true),
            }
        }
        Command::WhoAmI => cmd("whoami"),
        Command::Stats => cmd("stats"),
        Command::Status => cmd("status"),
        Command::Nat => cmd("nat"),
        Command::Reload => cmd("reload"),
        Command::Quit => cmd("quit"),
    }
    .line()
}

/// Adds the field that identifies a peer: `peerId` or `nick`.
fn with_peer(object: Object, peer: &PeerName) -> Object {
    match peer {
        PeerName::Id(peer) => object.show("peerId", peer),
        PeerName::Word(word) => object.show("nick", word),
    }
}

/// Encodes a command about direct messages. `cmd` creates the object for a command of the given name.
fn mail_command(command: &MailCommand, cmd: &dyn Fn(&'static str) -> Object) -> Object {
    match command {
        MailCommand::Send(peer, text) => with_peer(cmd("direct"), peer).text("text", text),
        MailCommand::Typing(peer) => with_peer(cmd("typing"), peer),
        MailCommand::Inbox { peer, peek } => {
            let object = cmd("inbox").flag("peek", *peek);
            match peer {
                Some(peer) => with_peer(object, peer),
                None => object,
            }
        }
    }
}

fn file_command(command: &FileCommand, cmd: &dyn Fn(&'static str) -> Object) -> Object {
    match command {
        FileCommand::Send { peer, path } => with_peer(cmd("send_file"), peer).text("path", path),
        FileCommand::SendCopy { peer, name, size } => {
            with_peer(cmd("send_copy"), peer).text("name", name).number("size", *size)
        }
        FileCommand::Upload(number, bytes) => {
            cmd("upload").number("transfer", *number).text("bytes", &base64::encode(bytes))
        }
        FileCommand::Accept(number) => cmd("accept_file").number("transfer", *number),
        FileCommand::Cancel(number) => cmd("cancel_file").number("transfer", *number),
        FileCommand::List => cmd("files"),
    }
}

impl LineSource for Receiver<String> {
    async fn next(&mut self) -> io::Result<Option<Line>> {
        Ok(self.recv().await.ok().map(Line::Text))
    }
}
