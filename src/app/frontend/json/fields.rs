//! Reads and validates the fields of a command.
//!
//! A command is either a JSON line from a program, or a typed line whose words were converted into the same
//! fields. The table of commands (`commands/table.rs`) builds a [`Command`] with the accessors here. Each
//! accessor reports an invalid field as a [`BadLine`]. A field of the wrong type is never ignored, because the
//! command would then run without the limit that the field was meant to set. `null` counts as a missing field.

use libp2p::{Multiaddr, PeerId};
use tinyjson::JsonValue;
use warren_base::{base64, files, limits::COMMAND_WORD_BYTES};
use warren_engine::{api::Command, settings::AddressError};
use warren_model::{
    Content, Data, Invitation, InvitationError, Nick, Pattern, PeerName, Port, Role, Room, Subject,
    cursor::Cursor, features, grantee::Grantee, redaction::excerpt, roster_name::RosterName, spelling,
};
use warren_rooms::{Earlier, IfAlone, Paging, SendMode, Start, SubjectFilter, limits::BATCH_MESSAGES};
use warren_tunnels::Service;

use super::{
    BadLine,
    value::{brief, field, number_text, parse_command, string},
};
use crate::app::frontend::limits;

/// The fields of a command.
pub(in crate::app::frontend) struct Fields {
    pub(in crate::app::frontend) value: JsonValue,
    /// Whether a person typed the command. Errors about values then avoid field names, which that person does
    /// not know.
    is_typed: bool,
}

impl Fields {
    /// Parses a JSON line from a program.
    pub(in crate::app::frontend) fn parse(line: &str) -> Result<Self, BadLine> {
        match parse_command(line) {
            Ok(value) => Ok(Fields { value, is_typed: false }),
            Err(why) => Err(BadLine::new("bad_json", format!("'{}' {}", quote(line), quote(&why)))),
        }
    }

    /// Wraps the fields of a command that a person typed.
    pub(in crate::app::frontend) fn typed(value: JsonValue) -> Self {
        Fields { value, is_typed: true }
    }

    /// Returns the `id`, encoded as JSON. `line` is the text that the fields were parsed from.
    pub(in crate::app::frontend) fn id(&self, line: &str) -> Result<Option<String>, BadLine> {
        match field(&self.value, "id") {
            None | Some(JsonValue::Null) => Ok(None),
            Some(JsonValue::String(id)) => Ok(Some(string(id))),
            Some(JsonValue::Number(_)) => Ok(Some(number_text(line, "id").into())),
            Some(other) => Err(bad_value("id", &brief(other), "it must be a string or a number")),
        }
    }

    /// Parses a required string field as a `T`.
    pub(in crate::app::frontend) fn parsed<T: FromWord>(&self, name: &str) -> Result<T, BadLine> {
        read(name, self.text(name)?, self.is_typed)
    }

    /// Parses an optional string field as a `T`.
    pub(in crate::app::frontend) fn parsed_if_any<T: FromWord>(
        &self,
        name: &str,
    ) -> Result<Option<T>, BadLine> {
        self.optional(name)?.map(|word| read(name, word, self.is_typed)).transpose()
    }

    pub(in crate::app::frontend) fn room(&self) -> Result<Option<Room>, BadLine> {
        self.parsed_if_any("room")
    }

    /// Builds the command for `join`, whose field `room` is a room's name or an invitation.
    pub(in crate::app::frontend) fn join(&self) -> Result<Command, BadLine> {
        let word = self.text("room")?;
        if !Invitation::is_meant(word) {
            return self.parsed("room").map(Command::Join);
        }
        word.parse()
            .map(Command::Accept)
            .map_err(|e: InvitationError| BadLine::new("bad_value", e.to_string()))
    }

    /// Builds the command that turns the mainline DHT on or off. Without `state`, it queries the setting.
    pub(in crate::app::frontend) fn mainline(&self) -> Result<Command, BadLine> {
        match self.optional("state")? {
            None => Ok(Command::MainlineChoice),
            Some("on" | "ON") => Ok(Command::Mainline(true)),
            Some("off" | "OFF") => Ok(Command::Mainline(false)),
            Some(word) => Err(bad_value("state", word, "use on or off")),
        }
    }

    /// Returns the field `path`, with `~` expanded.
    pub(in crate::app::frontend) fn path(&self) -> Result<String, BadLine> {
        Ok(files::expanded(&self.unquoted(self.text("path")?)))
    }

    /// Removes the quoting from a typed file name. When a file is dropped on a terminal, the terminal quotes
    /// its name or escapes the spaces with backslashes.
    pub(in crate::app::frontend) fn unquoted(&self, name: &str) -> String {
        match name.strip_circumfix(spelling::is_quote, spelling::is_quote) {
            _ if !self.is_typed => name.into(),
            Some(inside) => inside.into(),
            None if name.contains("\\ ") => name.replace('\\', ""),
            None => name.into(),
        }
    }

    /// Returns where to start reading messages. A `cursor` is a client's record of how far it has read. It
    /// takes precedence over `since`, so that a client can resume by adding a cursor to its original command.
    pub(in crate::app::frontend) fn start(&self) -> Result<Start, BadLine> {
        let since = self.number("since")?.map_or(Start::Now, Start::Since);
        let Some(cursor) = self.optional("cursor")? else { return Ok(since) };
        Cursor::of_client(cursor).map(Start::Cursor).map_err(|e| BadLine::new("bad_value", e.to_string()))
    }

    /// Returns the filter or the hint of `follow`. With `"resume":false`, the client keeps no cursor.
    pub(in crate::app::frontend) fn filter(&self) -> Result<Option<SubjectFilter>, BadLine> {
        // A build without the control socket ignores the field.
        if !features::CONTROL.is_built {
            return Ok(None);
        }
        let is_resumable = self.flag_if_any("resume")?.unwrap_or(true);
        if let Some(pattern) = self.optional("filter")? {
            return Ok(Some(SubjectFilter::new(value("filter", pattern)?, is_resumable)));
        }
        let Some(pattern) = self.optional("hint")? else { return Ok(None) };
        Ok(Some(SubjectFilter::hint(value("hint", pattern)?)))
    }

    /// Returns the role that an invitation is to give its holder.
    pub(in crate::app::frontend) fn role(&self) -> Result<Option<Role>, BadLine> {
        let Some(word) = self.optional("role")? else { return Ok(None) };
        let role = Role::ALL.into_iter().find(|role| role.word() == word);
        role.map(Some).ok_or_else(|| bad_value("role", word, "use member, owner or keeper"))
    }

    /// Returns the peer that `nick` or else `peerId` names.
    pub(in crate::app::frontend) fn peer(&self) -> Result<PeerName, BadLine> {
        match (self.optional("nick")?, self.optional("peerId")?) {
            (Some(_), _) => self.parsed("nick"),
            (None, _) => self.parsed("peerId").map(PeerName::Id),
        }
    }

    pub(in crate::app::frontend) fn peer_if_any(&self) -> Result<Option<PeerName>, BadLine> {
        let nick = self.optional("nick")?;
        let peer_id = self.optional("peerId")?;
        if nick.is_some() || peer_id.is_some() { self.peer().map(Some) } else { Ok(None) }
    }

    pub(in crate::app::frontend) fn bytes(&self) -> Result<Vec<u8>, BadLine> {
        let word = self.text("bytes")?;
        base64::decode(word).ok_or_else(|| bad_value("bytes", word, "it must be base64"))
    }

    /// Returns the content of a message: data if the command has any field of data, and otherwise chat.
    pub(in crate::app::frontend) fn content(&self) -> Result<Content, BadLine> {
        let kind = self.optional("kind")?;
        let is_retained = self.flag("retain")?;
        let has_bytes = self.optional("bytes")?.is_some();
        if self.optional("subject")?.is_some() || is_retained || has_bytes {
            let subject = value("subject", self.text("subject")?)?;
            return Ok(Content::Data(Data::new(subject, self.payload()?, is_retained)));
        }
        let text = self.text("text")?.into();
        match kind {
            None | Some("text") => Ok(Content::Text(text)),
            Some("action") => Ok(Content::Action(text)),
            Some(kind) => Err(bad_value("kind", kind, "use text or action")),
        }
    }

    /// Returns one message for each line of `text`, under the subject if there is one.
    pub(in crate::app::frontend) fn lines(&self) -> Result<Vec<Content>, BadLine> {
        let subject: Option<Subject> =
            self.optional("subject")?.map(|word| value("subject", word)).transpose()?;
        let text = self.text("text")?;
        let mut lines = Vec::new();
        for line in text.split('\n') {
            if lines.len() == BATCH_MESSAGES {
                return Err(bad_value("text", text, &format!("it has more than {} lines", BATCH_MESSAGES)));
            }
            lines.push(match subject.clone() {
                Some(subject) => Content::Data(Data::new(subject, line.into(), false)),
                None => Content::Text(line.into()),
            });
        }
        Ok(lines)
    }

    /// Returns the payload of a data message: the decoded `bytes`, or else `text`.
    pub(in crate::app::frontend) fn payload(&self) -> Result<Vec<u8>, BadLine> {
        match (self.optional("bytes")?, self.optional("text")?) {
            (Some(_), _) => self.bytes(),
            (None, _) => Ok(self.text("text")?.into()),
        }
    }

    /// Returns which earlier messages are requested: chat, data, or retained data.
    pub(in crate::app::frontend) fn earlier(&self) -> Result<Earlier, BadLine> {
        let pattern = self.optional("subject")?.map(|word| value("subject", word)).transpose()?;
        Ok(match (pattern, self.flag("retained")?) {
            (Some(pattern), false) => Earlier::Data(pattern),
            (Some(pattern), true) => Earlier::Retained(pattern),
            (None, false) => Earlier::Conversation,
            // `retained` needs a subject, so this fails with the error for a missing field.
            (None, true) => Earlier::Retained(value("subject", self.text("subject")?)?),
        })
    }

    /// Returns the options for a page of history. A typed command always gets attachments, and exactly the
    /// requested number of messages.
    pub(in crate::app::frontend) fn paging(&self) -> Result<Paging, BadLine> {
        Ok(Paging {
            has_attachments: self.is_typed || self.flag("attachments")?,
            is_exact: self.is_typed || self.flag("exact")?,
        })
    }

    /// Returns a required string field.
    pub(in crate::app::frontend) fn text(&self, name: &str) -> Result<&str, BadLine> {
        self.optional(name)?.ok_or_else(|| {
            BadLine::new("bad_command", format!("the field '{name}' is missing; give it as a string"))
        })
    }

    /// Returns a boolean field, which is `false` if it is missing.
    pub(in crate::app::frontend) fn flag(&self, name: &str) -> Result<bool, BadLine> {
        Ok(self.flag_if_any(name)?.unwrap_or(false))
    }

    /// Returns an optional boolean field.
    pub(in crate::app::frontend) fn flag_if_any(&self, name: &str) -> Result<Option<bool>, BadLine> {
        match field(&self.value, name) {
            None | Some(JsonValue::Null) => Ok(None),
            Some(JsonValue::Boolean(flag)) => Ok(Some(*flag)),
            Some(other) => Err(bad_value(name, &brief(other), "it must be true or false")),
        }
    }

    /// Returns how messages are to be sent. `queue` accepts them even if nobody is there to receive them,
    /// `impatient` skips the wait for a peer that has just disconnected, and `outbox` keeps them until
    /// another member has them.
    pub(in crate::app::frontend) fn mode(&self) -> Result<SendMode, BadLine> {
        let if_alone = match (self.flag("queue")?, self.flag("impatient")?) {
            (true, _) => IfAlone::Queue,
            (false, true) => IfAlone::Refuse,
            (false, false) => IfAlone::Wait,
        };
        Ok(SendMode { if_alone, uses_outbox: self.flag("outbox")?, ..SendMode::default() })
    }

    /// Like [`Self::number`], but the field is required.
    pub(in crate::app::frontend) fn required_number(&self, name: &str) -> Result<u64, BadLine> {
        self.number(name)?.ok_or_else(|| {
            BadLine::new("bad_command", format!("the field '{name}' is missing; give it as a number"))
        })
    }

    /// Returns an optional field that must be a non-negative integer.
    pub(in crate::app::frontend) fn number(&self, name: &str) -> Result<Option<u64>, BadLine> {
        match field(&self.value, name) {
            None | Some(JsonValue::Null) => Ok(None),
            Some(JsonValue::Number(number))
                if number.fract() == 0.0 && (0.0..limits::ID_NUMBER).contains(number) =>
            {
                Ok(Some(*number as u64))
            }
            Some(other) => Err(bad_value(name, &brief(other), "it must be a whole number")),
        }
    }

    /// Returns an optional string field.
    pub(in crate::app::frontend) fn optional(&self, name: &str) -> Result<Option<&str>, BadLine> {
        match field(&self.value, name) {
            None | Some(JsonValue::Null) => Ok(None),
            Some(JsonValue::String(text)) => Ok(Some(text)),
            Some(other) => Err(bad_value(name, &brief(other), "it must be a string")),
        }
    }

    /// Returns a field that must be a list of strings, and is empty if it is missing.
    pub(super) fn texts(&self, name: &str) -> Result<Vec<&str>, BadLine> {
        let bad = |other| bad_value(name, &brief(other), "it must be a list of strings");
        match field(&self.value, name) {
            None | Some(JsonValue::Null) => Ok(Vec::new()),
            Some(JsonValue::Array(values)) => {
                values.iter().map(|value| value.get().map(String::as_str).ok_or_else(|| bad(value))).collect()
            }
            Some(other) => Err(bad(other)),
        }
    }
}

/// A type that can be parsed from a string field of a command.
pub(in crate::app::frontend) trait FromWord: Sized {
    /// Parses `word`. If `is_typed`, the error is shown without a prefix, so it has to quote the word itself.
    fn parse(word: &str, is_typed: bool) -> Result<Self, String>;
}

/// Implements `FromWord` for each of the types through its `FromStr`.
macro_rules! value_by_from_str {
    ($($type:ty),*) => {
        $(impl FromWord for $type {
            fn parse(word: &str, _: bool) -> Result<Self, String> {
                word.parse().map_err(|e| format!("{e}"))
            }
        })*
    };
}
value_by_from_str!(Nick, Subject, Pattern, PeerName, Grantee, Port, Service, RosterName);

impl FromWord for Room {
    fn parse(word: &str, _: bool) -> Result<Self, String> {
        Room::read(word).map_err(|e| format!("{e}"))
    }
}

impl FromWord for Multiaddr {
    fn parse(word: &str, is_typed: bool) -> Result<Self, String> {
        spelling::multiaddr(word)
            .map_err(|why| if is_typed { AddressError::new(word, &why).to_string() } else { why })
    }
}

impl FromWord for PeerId {
    fn parse(word: &str, is_typed: bool) -> Result<Self, String> {
        spelling::peer(word).ok_or_else(|| {
            if is_typed {
                format!("'{word}' is not a peer ID; 'warren peers' lists those connected")
            } else {
                "it is not a peer ID, as 'warren id' prints it".into()
            }
        })
    }
}

/// Parses `word`, the value of the field `name` in a program's command.
pub(in crate::app::frontend) fn value<T: FromWord>(name: &str, word: &str) -> Result<T, BadLine> {
    read(name, word, false)
}

fn read<T: FromWord>(name: &str, word: &str, is_typed: bool) -> Result<T, BadLine> {
    check_length(name, word)?;
    T::parse(word, is_typed)
        .map_err(|why| if is_typed { BadLine::new("bad_value", why) } else { bad_value(name, word, &why) })
}

/// Rejects overlong words, because the time to decode base58 grows with the square of the length.
fn check_length(name: &str, word: &str) -> Result<(), BadLine> {
    if word.len() > COMMAND_WORD_BYTES {
        return Err(bad_value(name, word, &format!("it has more than {} bytes", COMMAND_WORD_BYTES)));
    }
    Ok(())
}

fn bad_value(name: &str, word: &str, why: &str) -> BadLine {
    BadLine::new("bad_value", format!("'{}' is no good as '{name}': {why}", quote(word)))
}

/// Truncates a text for quoting in an error. The messages of tinyjson fit, unless they quote a value.
pub(in crate::app::frontend) fn quote(word: &str) -> String {
    const MAX_CHARS: usize = 120;
    excerpt(word, MAX_CHARS)
}
