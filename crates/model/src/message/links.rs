//! References between chat messages, for replies, edits and deletions.
//!
//! A *replacement* is a later version of a message, with the same author, timestamp and sequence number. It
//! replaces the message in the history. A *correction* is a new message that carries replacements to the
//! members, and describes the change in words.

use super::{Message, MessageId};
use crate::features;

/// The revision of a deleted message, which no edit exceeds.
pub const DELETED: u8 = u8::MAX;

/// The text of a deleted message.
pub const DELETED_TEXT: &str = "(deleted)";

/// The text of a correction that deletes a message.
pub const DELETION_TEXT: &str = "deleted a message";

/// The text of a correction that edits a message. A colon, a space and the new text follow, until the message
/// is deleted.
pub const EDIT_TEXT: &str = "edited a message";

/// A reference to a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageRef {
    /// The ID of the message's first version.
    pub id: MessageId,
    /// The message's displayed time, by which the history finds it, or 0 if unknown.
    pub time_ms: u64,
}

/// The references of one message to others.
#[derive(Clone, Debug)]
pub struct Links {
    /// The message to which this one replies.
    pub reply: Option<MessageRef>,
    /// An excerpt of the `reply` message, looked up for each reader. It is neither sent nor stored, so it
    /// cannot outlast a deletion.
    pub quote: Option<Message>,
    /// The message that this correction changes.
    pub corrects: Option<MessageRef>,
    /// The number of edits, or [`DELETED`].
    pub revision: u8,
    /// The ID of the first version, under which readers get a replacement.
    pub original: Option<MessageId>,
}

impl MessageRef {
    pub fn encode(&self) -> Vec<u8> {
        [&self.id[..], &self.time_ms.to_be_bytes()].concat()
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (id, time) = bytes.split_first_chunk()?;
        Some(MessageRef { id: *id, time_ms: u64::from_be_bytes(time.try_into().ok()?) })
    }
}

impl Message {
    pub fn revision(&self) -> u8 {
        self.links.as_ref().map_or(0, |links| links.revision)
    }

    pub fn is_deleted(&self) -> bool {
        self.revision() == DELETED
    }

    /// If this message is a correction, returns the message that it changes. Builds without editing return
    /// `None`, and show a correction like any other action (a message such as IRC's `/me` sends).
    pub fn corrects(&self) -> Option<MessageRef> {
        if features::HAS_EDITING { self.links.as_ref()?.corrects } else { None }
    }

    /// If this message is a correction that edits another message, returns the new text.
    pub fn new_text(&self) -> Option<&str> {
        self.corrects().and(edited_text(self.content.text().0))
    }
}

/// Extracts the new text from the text of a correction. Returns `None` if the message is deleted.
pub fn edited_text(correction: &str) -> Option<&str> {
    correction.strip_prefix(EDIT_TEXT)?.strip_prefix(": ")
}
