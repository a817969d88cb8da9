//! A search in the history of a room, from the latest message back. `scanning.rs` runs it. Pure.

use super::limits;
use crate::base::{
    base64,
    model::{Message, MessageId, Room, Timestamp, words::Words},
};

/// A search, and what it has found so far.
#[derive(Clone, Debug)]
pub(crate) struct Search {
    /// `None`: the first room joined. The first slice fills it in.
    pub(crate) room: Option<Room>,
    pub(crate) words: Words,
    /// Where the scan goes on. `None`: it has reached the beginning of the history.
    pub(crate) next: Option<Bookmark>,
    /// The latest first; when the search is done, the oldest first.
    pub(crate) hits: Vec<Message>,
    limit: usize,
    /// The size of the hits' contents.
    bytes: usize,
    /// A further hit was found that the answer has no space for.
    pub(super) is_full: bool,
}

/// A place between two lines of the history. Unlike a time, it can lie within a millisecond.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bookmark {
    /// The shown time, timestamp and ID of the last envelope that was scanned completely.
    pub(crate) before: (u64, Timestamp, MessageId),
    /// How many of the last lines of the next envelope were scanned.
    pub(crate) lines: u32,
}

impl Search {
    pub(crate) fn new(room: Option<Room>, words: Words, start: Bookmark, limit: usize) -> Self {
        Search { room, words, next: Some(start), hits: Vec::new(), limit, bytes: 0, is_full: false }
    }

    /// Keeps a line if its text or its file's name has the words. Returns `false` if there is no space for it.
    pub(crate) fn take(&mut self, line: Message) -> bool {
        let file = line.content.attachment();
        let text = file.as_ref().map_or(line.content.text().0, |file| &file.name);
        if line.is_deleted() || !self.words.are_in(text.as_bytes()) {
            return true;
        }
        self.is_full = self.hits.len() >= self.limit || self.bytes >= limits::SEARCH_HIT_BYTES;
        if !self.is_full {
            self.bytes += line.content.size();
            self.hits.push(line);
        }
        !self.is_full
    }
}

impl Bookmark {
    /// Before a time in milliseconds since 1970.
    pub(crate) fn before(time_ms: u64) -> Self {
        Bookmark { before: (time_ms, Timestamp::default(), [0; _]), lines: 0 }
    }

    pub(crate) fn encode(&self) -> String {
        let ((shown, time, id), lines) = (&self.before, self.lines.to_be_bytes());
        base64::encode(&[&shown.to_be_bytes()[..], &time.bits().to_be_bytes(), id, &lines].concat())
    }

    pub(crate) fn decode(text: &str) -> Option<Self> {
        let bytes = base64::decode(text)?;
        let (shown, rest) = bytes.split_first_chunk()?;
        let (time, rest) = rest.split_first_chunk()?;
        let (id, lines) = rest.split_first_chunk()?;
        Some(Bookmark {
            before: (u64::from_be_bytes(*shown), Timestamp::from_bits(u64::from_be_bytes(*time)), *id),
            lines: u32::from_be_bytes(lines.try_into().ok()?),
        })
    }
}
