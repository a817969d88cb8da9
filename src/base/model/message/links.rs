//! How a chat line refers to other lines: as a reply, as a replacement, or as a correction. Pure.
//!
//! A **replacement** is a later version of a line, with the same author, timestamp and place. It takes the line's place in the
//! history. A **correction** is a new line that carries replacements to the members, and says in words what has changed.

use super::{Message, MessageId};
use crate::base::features;

/// The revision of a deleted line, which no edit exceeds.
pub(crate) const DELETED: u8 = u8::MAX;

/// The text of a deleted line.
pub(crate) const DELETED_TEXT: &str = "(deleted)";

/// The text of a correction that deletes a line.
pub(crate) const DELETION_TEXT: &str = "deleted a message";

/// The text of a correction that edits a line. A colon, a space and the new text follow, until the line is deleted.
pub(crate) const EDIT_TEXT: &str = "edited a message";

/// Names a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LineRef {
    /// The ID of the line's first version.
    pub(crate) id: MessageId,
    /// The time that the line shows, by which the history finds it. 0: unknown.
    pub(crate) time_ms: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Links {
    /// The line that this one answers.
    pub(crate) reply: Option<LineRef>,
    /// An excerpt of that line, looked up for each reader. It is neither sent nor stored, so it cannot outlast a deletion.
    pub(crate) quote: Option<Message>,
    /// The line that this correction changes.
    pub(crate) corrects: Option<LineRef>,
    /// The number of edits, or [`DELETED`].
    pub(crate) revision: u8,
    /// The ID of the first version, under which readers get a replacement.
    pub(crate) original: Option<MessageId>,
}

impl LineRef {
    pub(crate) fn encode(&self) -> Vec<u8> {
        [&self.id[..], &self.time_ms.to_be_bytes()].concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (id, time) = bytes.split_first_chunk()?;
        Some(LineRef { id: *id, time_ms: u64::from_be_bytes(time.try_into().ok()?) })
    }
}

impl Message {
    pub(crate) fn revision(&self) -> u8 {
        self.links.as_ref().map_or(0, |links| links.revision)
    }

    pub(crate) fn is_deleted(&self) -> bool {
        self.revision() == DELETED
    }

    /// The line that this message changes, if it is a correction. Small builds show a correction as any action.
    pub(crate) fn corrects(&self) -> Option<LineRef> {
        self.links.as_ref().filter(|_| features::HAS_EDITING)?.corrects
    }

    /// The text that a correction gives to its line.
    pub(crate) fn new_text(&self) -> Option<&str> {
        self.corrects().and(edited_text(self.content.text().0))
    }
}

/// The new text of a line, within the text of its correction. `None`: the line is deleted.
pub(crate) fn edited_text(correction: &str) -> Option<&str> {
    correction.strip_prefix(EDIT_TEXT)?.strip_prefix(": ")
}
