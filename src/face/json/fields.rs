//! Reads the fields of a command.

use libp2p::{Multiaddr, PeerId};
use tinyjson::JsonValue;

use super::{
    BadLine, Reading,
    value::{brief, field, number_text, string},
};
use crate::{
    api::current::{Command, Earlier, Start},
    base64,
    config::{Grantee, Port, Service},
    limits,
    model::{Content, Data, Invitation, InvitationError, Nick, Pattern, PeerName, Role, Room, Subject},
};

/// The fields of a command.
pub(super) struct Fields(pub(super) JsonValue);

/// All commands, in the order of docs/json.md.
const COMMANDS: &[&str] = &[
    "send",
    "join",
    "invite",
    "revoke",
    "remove",
    "leave",
    "visit",
    "listen",
    "connect",
    "disconnect",
    "mute",
    "unmute",
    "muted",
    "direct",
    "typing",
    "inbox",
    "nick",
    "peers",
    "rooms",
    "history",
    "follow",
    "confirm",
    "send_file",
    "send_copy",
    "upload",
    "accept_file",
    "cancel_file",
    "files",
    "whoami",
    "stats",
    "status",
    "nat",
    "reload",
    "quit",
];

impl Fields {
    /// The name of the command, if it is known.
    pub(super) fn name(&self) -> Option<&'static str> {
        let word = self.optional("cmd").ok()??;
        COMMANDS.iter().copied().find(|name| *name == word)
    }

    /// The `id` in JSON, if it is a string or a number. `line` is what the fields were parsed from.
    pub(super) fn id(&self, line: &str) -> Option<String> {
        match field(&self.0, "id")? {
            JsonValue::String(id) => Some(string(id)),
            JsonValue::Number(_) => Some(number_text(line, "id").into()),
            _ => None,
        }
    }

    pub(super) fn command(&self) -> Result<(&'static str, Command), BadLine> {
        Ok(match self.text("cmd")? {
            "send" => ("send", Command::Send { room: self.room()?, content: self.content()? }),
            "join" => ("join", join(self.text("room")?)?),
            "invite" => ("invite", Command::Invite { room: self.room()?, role: self.role()? }),
            "revoke" => ("revoke", Command::Revoke { room: self.room()?, keepers: self.flag("keepers")? }),
            "remove" => ("remove", Command::Remove { room: self.room()?, peer: self.peer()? }),
            "leave" => ("leave", Command::Leave(value("room", self.text("room")?)?)),
            "visit" => ("visit", Command::Visit(value("room", self.text("room")?)?)),
            "listen" => {
                // `live` was a field of the program's own in 0.2, so another value is no error.
                let live = field(&self.0, "live").and_then(|live| live.get().copied());
                ("listen", Command::Listen { own: self.flag("own")?, live })
            }
            "connect" => ("connect", Command::Connect(value("addr", self.text("addr")?)?)),
            "disconnect" => ("disconnect", Command::Disconnect(value("peerId", self.text("peerId")?)?)),
            "mute" => ("mute", Command::Mute(self.peer()?)),
            "unmute" => ("unmute", Command::Unmute(self.peer()?)),
            "muted" => ("muted", Command::Muted),
            name @ ("direct" | "typing" | "inbox") => super::mail::parse(name, self)?,
            "nick" => ("nick", Command::Nick(value("nick", self.text("nick")?)?)),
            "peers" => ("peers", Command::Peers),
            "rooms" => ("rooms", Command::Rooms),
            "history" => {
                let room = self.room()?;
                let limit = self.number("limit")?.map_or(limits::HISTORY_SHOWN, |limit| limit as usize);
                let limit = limit.min(limits::HISTORY_SHOWN_MOST);
                let before = self.number("before")?;
                ("history", Command::History { room, before, limit, wanted: self.earlier()? })
            }
            "follow" => {
                let has_last = self.flag("last")?;
                ("follow", Command::Follow { room: self.room()?, start: self.start()?, has_last })
            }
            "confirm" => {
                let lines = self.number("lines")?.map_or(1, |lines| lines.try_into().unwrap_or(u32::MAX));
                ("confirm", Command::Confirm { room: self.room()?, lines })
            }
            "send_file" | "send_copy" | "upload" | "accept_file" | "cancel_file" | "files" => {
                let name = self.name().unwrap_or_default();
                (name, Command::File(super::transfers::parse(name, self)?))
            }
            "whoami" => ("whoami", Command::WhoAmI),
            "stats" => ("stats", Command::Stats),
            "status" => ("status", Command::Status),
            "nat" => ("nat", Command::Nat),
            "reload" => ("reload", Command::Reload),
            "quit" => ("quit", Command::Quit),
            other => {
                let message =
                    format!("unknown command '{}'; the commands are {}", quote(other), COMMANDS.join(", "));
                return Err(BadLine::new("bad_command", message));
            }
        })
    }

    fn room(&self) -> Result<Option<Room>, BadLine> {
        self.optional("room")?.map(|room| value("room", room)).transpose()
    }

    /// A cursor outranks a time, so that a client can resume by adding it to its first command.
    fn start(&self) -> Result<Start, BadLine> {
        let since = self.number("since")?.map_or(Start::Now, Start::Since);
        let Some(cursor) = self.optional("cursor")? else { return Ok(since) };
        cursor.parse().map(Start::Cursor).map_err(|e| BadLine::new("bad_value", e.to_string()))
    }

    /// What an invitation makes of its holder.
    fn role(&self) -> Result<Option<Role>, BadLine> {
        let Some(word) = self.optional("role")? else { return Ok(None) };
        let role = Role::ALL.into_iter().find(|role| role.word() == word);
        role.map(Some).ok_or_else(|| bad_value("role", word, "use member, owner or keeper"))
    }

    /// A peer by its peer ID or by its name.
    pub(super) fn peer(&self) -> Result<PeerName, BadLine> {
        match self.optional("nick")? {
            Some(name) => value("nick", name),
            None => value("peerId", self.text("peerId")?).map(PeerName::Id),
        }
    }

    /// What a user says, or data.
    fn content(&self) -> Result<Content, BadLine> {
        let Some(subject) = self.subject()? else {
            let text = self.text("text")?.into();
            return match self.optional("kind")? {
                None | Some("text") => Ok(Content::Text(text)),
                Some("action") => Ok(Content::Action(text)),
                Some(kind) => Err(bad_value("kind", kind, "use text or action")),
            };
        };
        let bytes = match self.optional("bytes")? {
            Some(word) => {
                base64::decode(word).ok_or_else(|| bad_value("bytes", word, "it must be base64"))?
            }
            None => self.text("text")?.into(),
        };
        Ok(Content::Data(Data::new(subject, bytes, self.flag("retain")?)))
    }

    /// The subject, if the command sends data.
    ///
    /// For programs of 0.1, `subject`, `bytes` and `retain` were fields of their own. So a text without a valid subject
    /// is chat, unless the command shows by `retain` that the subject was meant.
    fn subject(&self) -> Result<Option<Subject>, BadLine> {
        let word = self.text("subject");
        let is_retained = word.is_ok() && matches!(self.flag("retain"), Ok(true));
        let is_data = is_retained || !self.0.has("text") && (word.is_ok() || self.0.has("bytes"));
        match word.and_then(|word| value("subject", word)) {
            Err(bad) if is_data => Err(bad),
            subject => Ok(subject.ok()),
        }
    }

    /// Which messages from before are wanted.
    fn earlier(&self) -> Result<Earlier, BadLine> {
        let pattern = self.optional("subject")?.map(|word| value("subject", word)).transpose()?;
        Ok(match (pattern, self.flag("retained")?) {
            (Some(pattern), false) => Earlier::Data(pattern),
            (Some(pattern), true) => Earlier::Last(pattern),
            (None, false) => Earlier::Conversation,
            (None, true) => Earlier::Last(value("subject", self.text("subject")?)?),
        })
    }

    pub(super) fn text(&self, name: &str) -> Result<&str, BadLine> {
        self.optional(name)?.ok_or_else(|| {
            BadLine::new("bad_command", format!("the field '{name}' is missing; give it as a string"))
        })
    }

    pub(super) fn flag(&self, name: &str) -> Result<bool, BadLine> {
        match field(&self.0, name) {
            None | Some(JsonValue::Null) => Ok(false),
            Some(JsonValue::Boolean(flag)) => Ok(*flag),
            Some(other) => Err(bad_value(name, &brief(other), "it must be true or false")),
        }
    }

    /// A whole number that is not negative.
    pub(super) fn number(&self, name: &str) -> Result<Option<u64>, BadLine> {
        match field(&self.0, name) {
            None | Some(JsonValue::Null) => Ok(None),
            Some(JsonValue::Number(number))
                if number.fract() == 0.0 && (0.0..limits::ID_NUMBER).contains(number) =>
            {
                Ok(Some(*number as u64))
            }
            Some(other) => Err(bad_value(name, &brief(other), "it must be a whole number")),
        }
    }

    pub(super) fn optional(&self, name: &str) -> Result<Option<&str>, BadLine> {
        match field(&self.0, name) {
            None | Some(JsonValue::Null) => Ok(None),
            Some(JsonValue::String(text)) => Ok(Some(text)),
            Some(other) => Err(bad_value(name, &brief(other), "it must be a string")),
        }
    }
}

/// A room's name, or an invitation, which may have a secret.
fn join(word: &str) -> Result<Command, BadLine> {
    if Invitation::is_meant(word) {
        return word
            .parse()
            .map(Command::Accept)
            .map_err(|e: InvitationError| BadLine::new("bad_value", e.to_string()));
    }
    value("room", word).map(Command::Join)
}

/// A type that a string in a command can stand for.
pub(super) trait FromWord: Sized {
    fn parse(word: &str) -> Result<Self, String>;
}

macro_rules! value_by_from_str {
    ($($type:ty),*) => {
        $(impl FromWord for $type {
            fn parse(word: &str) -> Result<Self, String> {
                word.parse().map_err(|e| format!("{e}"))
            }
        })*
    };
}
value_by_from_str!(Room, Nick, Subject, Pattern, Multiaddr, PeerId, PeerName, Grantee, Port, Service);

pub(super) fn value<T: FromWord>(name: &str, word: &str) -> Result<T, BadLine> {
    // The time to decode base58 grows with the square of the length.
    if word.len() > limits::COMMAND_WORD_BYTES {
        let why = format!("it has more than {} bytes", limits::COMMAND_WORD_BYTES);
        return Err(bad_value(name, word, &why));
    }
    T::parse(word).map_err(|why| bad_value(name, word, &why))
}

pub(super) fn bad_value(name: &str, word: &str, why: &str) -> BadLine {
    BadLine::new("bad_value", format!("'{}' is no good as '{name}': {why}", quote(word)))
}

/// Shortens a quoted text so that it can still be recognised. Messages of tinyjson fit, unless they quote a value.
pub(super) fn quote(word: &str) -> String {
    const MOST: usize = 120;
    let mut short: String = word.chars().take(MOST).collect();
    if short.len() < word.len() {
        short.push('…');
    }
    short
}
