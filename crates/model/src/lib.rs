//! The types that all parts of warren share: names of rooms and peers, messages and their signed [`envelope`],
//! invitations, timestamps and cursors. It also has the build's [`features`], the node's [`clocks`] and its [`metrics`].
//!
//! A value that exists is valid, since text and bytes are checked where they enter. This crate knows no subsystem, and
//! opens no connection. Unlike `warren-base`, it is particular to warren, so the network crates do not use it.
//!
//! **This crate has no API of its own.** Any release may change what `warren` does not re-export.
#![forbid(unsafe_code)]

pub mod abridging;
pub mod batch;
pub mod clocks;
pub mod code;
mod content;
pub mod cursor;
pub mod dating;
pub mod derivation;
pub mod envelope;
pub mod error_stream;
pub mod event;
pub mod features;
pub mod file_name;
pub mod grantee;
pub mod identity;
pub mod invitation;
mod keep;
pub mod label;
pub mod large;
pub mod leaf;
pub mod limits;
mod mask;
mod message;
pub mod metrics;
pub mod names;
pub mod naming;
mod offline_after;
mod pass;
mod permission;
mod port;
pub mod profile;
pub mod provenance;
pub mod recovery_code;
pub mod redaction;
pub mod relation;
pub mod release;
pub mod removed;
mod role;
pub mod room_members;
pub mod roster_name;
pub mod scan;
pub mod series;
mod signature;
pub mod space;
pub mod spelling;
mod subnet;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod timestamp;
mod version;
mod weak_key;
pub mod words;

use std::{fmt, str::FromStr, sync::Arc};

pub(crate) use warren_base::spelling::{is_invisible, unprintable};

pub(crate) use self::message::links;
pub use self::{
    content::{Content, Data, Pattern, Subject},
    invitation::{Collector, Invitation, InvitationError, is_filler, secret::Secret},
    keep::{DiskKeep, HistoryExtent, Keep},
    mask::Mask,
    message::{
        Message, MessageId,
        links::{DELETED, DELETED_TEXT, DELETION_TEXT, EDIT_TEXT, Links, MessageRef, edited_text},
        unpacking::id_in_batch,
    },
    names::{MuteError, PeerName, PeerNameError},
    offline_after::OfflineAfter,
    pass::Pass,
    permission::Permission,
    port::Port,
    role::Role,
    signature::{sign, verify},
    subnet::Subnet,
    timestamp::Timestamp,
    version::{CEILING, LATEST, Version},
    weak_key::is_weak,
};

/// The name of a room: 1 to [`limits::ROOM_NAME_BYTES`] bytes of UTF-8 without white space or control
/// characters. It is the gossipsub topic.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Room(Arc<str>);

/// A nickname: 1 to [`limits::NICK_BYTES`] bytes of UTF-8 without control characters, trimmed. Nicknames are not
/// unique: only the peer ID identifies a peer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Nick {
    word: Arc<str>,
    /// Whether another member of the room used this nickname, or a similar-looking one, first.
    is_taken: bool,
}

/// Why a string is not a valid room name, nickname, subject or subject pattern. `what` is the kind of name,
/// such as "nickname", and `word` is the rejected string.
#[derive(Debug, PartialEq, Eq)]
pub enum NameError {
    /// The name is empty.
    Empty { what: &'static str },
    /// The name is longer than `most` bytes.
    Long { what: &'static str, word: String, most: usize },
    /// The name contains `bad`, which would garble lists and logs.
    Character { what: &'static str, word: String, bad: char },
    /// In an MQTT-style subject pattern, the wildcard `+` or `#` is not a whole level between slashes, or `#`
    /// is not the last level.
    Pattern(String),
}

impl FromStr for Room {
    type Err = NameError;

    fn from_str(word: &str) -> Result<Self, NameError> {
        check("room name", word, limits::ROOM_NAME_BYTES, |c| c.is_whitespace() || unprintable(c))?;
        Ok(Self(word.into()))
    }
}

impl FromStr for Nick {
    type Err = NameError;

    fn from_str(word: &str) -> Result<Self, NameError> {
        let word = word.trim();
        check("nickname", word, limits::NICK_BYTES, unprintable)?;
        Ok(Self { word: word.into(), is_taken: false })
    }
}

impl Room {
    /// Parses a name that a user has typed or pasted, ignoring white space and invisible formatting
    /// characters around it.
    pub fn read(text: &str) -> Result<Self, NameError> {
        text.trim_matches(|c: char| c.is_whitespace() || unprintable(c) && !c.is_control()).parse()
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Nick {
    /// The nickname.
    pub fn as_str(&self) -> &str {
        &self.word
    }

    /// Whether another member of the room used this nickname, or a similar-looking one, first.
    pub fn is_taken(&self) -> bool {
        self.is_taken
    }

    /// Returns this nickname with [`Self::is_taken`] set to the given value.
    pub fn marked(self, is_taken: bool) -> Self {
        Nick { is_taken, ..self }
    }
}

impl fmt::Display for Room {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for Nick {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.word)
    }
}

impl fmt::Display for NameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty { what } => write!(f, "a {what} cannot be empty"),
            Self::Long { what, word, most } => {
                let start = spelling::shortened(word);
                write!(f, "the {what} '{start}' has {} bytes; at most {most} fit", word.len())
            }
            Self::Character { what, word, bad } => {
                let word = spelling::shortened(word);
                write!(f, "the {what} '{}' contains {bad:?}; leave it out", word.escape_debug())
            }
            Self::Pattern(word) => {
                write!(f, "'{word}' selects no subjects: '+' is one whole level, and '#' all at the end")
            }
        }
    }
}

impl std::error::Error for NameError {}

/// Checks that a name is not empty, has at most `most` bytes and has no `bad` character. `what` names it in
/// errors.
fn check(what: &'static str, word: &str, most: usize, bad: impl Fn(char) -> bool) -> Result<(), NameError> {
    if word.is_empty() {
        return Err(NameError::Empty { what });
    }
    // `Character` quotes the whole word, so a huge word is reported as `Long`, which shortens it.
    if word.len() <= limits::COMMAND_WORD_BYTES
        && let Some(bad) = word.chars().find(|c| bad(*c))
    {
        return Err(NameError::Character { what, word: word.into(), bad });
    }
    if word.len() > most {
        return Err(NameError::Long { what, word: word.into(), most });
    }
    Ok(())
}
/// The room of a node that is given none.
pub const DEFAULT_ROOM: &str = "lobby";

pub fn is_lobby(room: &Room) -> bool {
    room.as_str() == DEFAULT_ROOM
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_checked_where_they_enter() {
        assert_eq!("lobby".parse::<Room>().map(|r| r.to_string()), Ok("lobby".into()));
        assert!("größe-🦫".parse::<Room>().is_ok());
        assert!("two words".parse::<Room>().is_err());
        assert!("".parse::<Room>().is_err());
        assert!("x".repeat(limits::ROOM_NAME_BYTES + 1).parse::<Room>().is_err());
        assert_eq!(" Ada L. ".parse::<Nick>().map(|n| n.to_string()), Ok("Ada L.".into()));
        assert!("a\u{1b}[2J".parse::<Nick>().is_err());
        assert!("a\u{202e}b".parse::<Nick>().is_err());
    }
}
