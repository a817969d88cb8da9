//! The parameters of the commands that reply to, edit or delete a chat message.

use std::{fmt, sync::Arc};

use data_encoding::HEXLOWER_PERMISSIVE;
use warren_model::{
    Message, MessageId, MessageRef, Room, limits::NICK_BYTES, redaction::excerpt, words::Words,
};

/// A request to reply to, edit or delete a message. The node receives it twice: first to find the message, and
/// then to send the change.
#[derive(Clone, Debug)]
pub struct ReviseRequest {
    pub room: Option<Room>,
    /// Selects the message.
    pub selector: MessageSelector,
    /// What to do with the message.
    pub action: ReviseAction,
    /// The node's answer to the first step, which the client fills in.
    pub found: Option<Box<FoundMessage>>,
}

/// The action on a message, with the new text.
#[derive(Clone, Debug)]
pub enum ReviseAction {
    Reply(String),
    Edit(String),
    Delete,
}

/// How a user selects a message. If several match, the latest one is selected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MessageSelector {
    /// For a reply, the latest message of another member. Otherwise, this node's latest message.
    Latest,
    Id(MessageId),
    /// The message's [handle](Message::handle), or a whole word of its text. The fields are the word as it was
    /// typed, and as it is searched for.
    Word(String, Words),
    /// Any part of the message's text, with the same fields as `Word`. This is tried only if no message has
    /// the whole word.
    Part(String, Words),
}

/// The message that the node has found in the first step.
#[derive(Clone, Debug)]
pub struct FoundMessage {
    pub room: Room,
    pub message: Message,
    /// The message's envelope, as the history stores it.
    pub data: Arc<[u8]>,
    /// How many edits and deletions the node had sent before the lookup. After another one, `data` may be
    /// outdated.
    pub(crate) corrections: u32,
}

impl ReviseRequest {
    /// Describes the wanted message, for the text after "no message" in an error.
    pub fn describe(&self) -> String {
        match (&self.selector, &self.action) {
            (MessageSelector::Latest, ReviseAction::Reply(_)) => "of another member".into(),
            (MessageSelector::Latest, _) => "of yours".into(),
            (selector, _) => format!("'{selector}'"),
        }
    }
}

impl MessageSelector {
    /// Parses a whole message ID, and treats anything else as a word.
    pub fn of(word: &str) -> Self {
        parse_id(word)
            .map_or_else(|| MessageSelector::Word(word.into(), Words::phrase(word)), MessageSelector::Id)
    }

    /// Whether this selector matches a message.
    pub fn fits(&self, message: &Message) -> bool {
        match self {
            MessageSelector::Id(id) => message.id == *id,
            MessageSelector::Word(word, _) if message.handle().eq_ignore_ascii_case(word) => true,
            _ => !message.is_deleted() && self.fits_text(&message.words()),
        }
    }

    /// Whether this selector matches a message of which only the text is known.
    pub(crate) fn fits_text(&self, text: &str) -> bool {
        match self {
            MessageSelector::Latest => true,
            MessageSelector::Id(_) => false,
            MessageSelector::Word(_, phrase) => phrase.are_whole_in(text.as_bytes()),
            MessageSelector::Part(_, phrase) => phrase.are_in(text.as_bytes()),
        }
    }
}

impl fmt::Display for MessageSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MessageSelector::Latest => Ok(()),
            MessageSelector::Id(id) => f.write_str(&HEXLOWER_PERMISSIVE.encode(id)),
            MessageSelector::Word(word, _) | MessageSelector::Part(word, _) => {
                f.write_str(&excerpt(&word.replace(char::is_control, " "), NICK_BYTES))
            }
        }
    }
}

impl FoundMessage {
    pub fn message(&self) -> MessageRef {
        MessageRef { id: self.message.id, time_ms: self.message.time_ms }
    }
}

/// Parses a message ID of 64 hexadecimal digits.
pub fn parse_id(word: &str) -> Option<MessageId> {
    HEXLOWER_PERMISSIVE.decode(word.as_bytes()).ok()?.try_into().ok()
}
