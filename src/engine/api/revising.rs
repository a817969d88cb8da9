//! The commands that answer, edit or delete a chat line.

use std::{fmt, sync::Arc};

use data_encoding::HEXLOWER_PERMISSIVE;

use crate::base::model::{Message, MessageId, Room, limits::NICK_BYTES, links::LineRef, words::Words};

/// What a user wants to do with a line. The node gets it twice: to find the line, and then to send.
#[derive(Clone, Debug)]
pub(crate) struct LineWish {
    pub(crate) room: Option<Room>,
    pub(crate) name: LineName,
    pub(crate) deed: Deed,
    /// The node's first answer, which a `Handle` fills in.
    pub(crate) found: Option<Box<FoundLine>>,
}

#[derive(Clone, Debug)]
pub(crate) enum Deed {
    Reply(String),
    Edit(String),
    Delete,
}

/// How a user names a line. Of several that fit, the latest one is meant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LineName {
    /// For a reply the latest line of another member, and otherwise the latest own line.
    Latest,
    Id(MessageId),
    /// Its [handle](Message::handle), or a whole word of its text: as it was typed, and for the search.
    Word(String, Words),
    /// Any part of its text. This is sought only if no line has the whole word.
    Part(String, Words),
}

#[derive(Clone, Debug)]
pub(crate) struct FoundLine {
    pub(crate) room: Room,
    pub(crate) message: Message,
    /// Its envelope, as the history has it.
    pub(crate) data: Arc<[u8]>,
    /// How many corrections the node had sent before the lookup. After another one, `data` may be outdated.
    pub(crate) corrections: u32,
}

impl LineWish {
    /// The words behind "no message" in an error.
    pub(crate) fn describe(&self) -> String {
        match (&self.name, &self.deed) {
            (LineName::Latest, Deed::Reply(_)) => "of another member".into(),
            (LineName::Latest, _) => "of yours".into(),
            (name, _) => format!("'{name}'"),
        }
    }
}

impl LineName {
    /// A whole message ID, or else a word.
    pub(crate) fn of(word: &str) -> Self {
        parse_id(word).map_or_else(|| LineName::Word(word.into(), Words::phrase(word)), LineName::Id)
    }

    pub(crate) fn fits(&self, line: &Message) -> bool {
        match self {
            LineName::Id(id) => line.id == *id,
            LineName::Word(word, _) if line.handle().eq_ignore_ascii_case(word) => true,
            _ => !line.is_deleted() && self.fits_text(&line.words()),
        }
    }

    pub(crate) fn fits_text(&self, text: &str) -> bool {
        match self {
            LineName::Latest => true,
            LineName::Id(_) => false,
            LineName::Word(_, phrase) => phrase.are_whole_in(text.as_bytes()),
            LineName::Part(_, phrase) => phrase.are_in(text.as_bytes()),
        }
    }
}

impl fmt::Display for LineName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LineName::Latest => Ok(()),
            LineName::Id(id) => f.write_str(&HEXLOWER_PERMISSIVE.encode(id)),
            LineName::Word(word, _) | LineName::Part(word, _) => {
                write!(f, "{:.NICK_BYTES$}", word.replace(char::is_control, " "))
            }
        }
    }
}

impl FoundLine {
    pub(crate) fn line(&self) -> LineRef {
        LineRef { id: self.message.id, time_ms: self.message.time_ms }
    }
}

impl Message {
    /// Its text, or the name of its attachment.
    pub(crate) fn words(&self) -> String {
        self.content.attachment().map_or_else(|| self.content.text().0.into(), |large| large.name)
    }
}

/// A message ID in 64 hexadecimal digits.
pub(crate) fn parse_id(word: &str) -> Option<MessageId> {
    HEXLOWER_PERMISSIVE.decode(word.as_bytes()).ok()?.try_into().ok()
}
