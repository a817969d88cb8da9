//! The state of a search in the history of a room, which goes from the latest message backwards.
//!
//! The node scans one slice of the history at a time, so that it can handle other events in between.
//! `scanning.rs` passes this state to the node again for each slice.

use warren_base::base64;
use warren_model::{Message, MessageId, Room, Timestamp, words::Words};

/// Total size of the hits at which a search stops, in bytes. JSON's escapes can make them six times as large.
/// Even then the answer fits into the message that is sent to an operator.
const SEARCH_HIT_BYTES: usize = 128 * 1024;

/// A search, and what it has found so far.
#[derive(Clone, Debug)]
pub struct Search {
    /// The room to search. `None` means the first room joined, which the node fills in with the first slice.
    pub room: Option<Room>,
    pub words: Words,
    /// Where the scan continues. `None` once it has reached the beginning of the history.
    pub next: Option<Bookmark>,
    /// The matching messages: the latest first during the search, and the oldest first once it is done.
    pub hits: Vec<Message>,
    /// Whether the room has messages that this node cannot read, and so cannot search.
    pub has_gap: bool,
    /// Maximum number of hits.
    limit: usize,
    /// The size of the hits' contents.
    hit_bytes: usize,
    /// Whether another hit was found for which the answer has no space.
    pub is_full: bool,
}

/// A position between two messages of the history. Unlike a time, it can lie within a millisecond.
#[derive(Clone, Copy, Debug)]
pub struct Bookmark {
    /// Identifies the last envelope that was scanned completely: the time that users are shown for it, its
    /// timestamp, and its ID.
    pub before: (u64, Timestamp, MessageId),
    /// How many messages of the next older envelope were scanned already, counted from its end.
    pub messages: u32,
}

impl Search {
    pub fn new(room: Option<Room>, words: Words, start: Bookmark, limit: usize) -> Self {
        Search {
            room,
            words,
            next: Some(start),
            hits: Vec::new(),
            has_gap: false,
            limit,
            hit_bytes: 0,
            is_full: false,
        }
    }

    /// Adds a message to the hits if its text or file name has the words. Returns whether the scan should go
    /// on: `false` only if the message matches but does not fit.
    pub(crate) fn add_if_match(&mut self, message: Message) -> bool {
        let file = message.content.attachment();
        let text = file.as_ref().map_or(message.content.text().0, |file| &file.name);
        if message.is_deleted() || !self.words.are_in(text.as_bytes()) {
            return true;
        }
        self.is_full = self.hits.len() >= self.limit || self.hit_bytes >= SEARCH_HIT_BYTES;
        if !self.is_full {
            self.hit_bytes += message.content.size();
            self.hits.push(message);
        }
        !self.is_full
    }
}

impl Bookmark {
    /// Returns the position before a time in milliseconds since 1970.
    pub fn before(time_ms: u64) -> Self {
        Bookmark { before: (time_ms, Timestamp::default(), [0; _]), messages: 0 }
    }

    /// Encodes the position as text, so that a client can continue the search from there.
    pub fn encode(&self) -> String {
        let (shown, time, id) = &self.before;
        let messages = self.messages.to_be_bytes();
        base64::encode(&[&shown.to_be_bytes()[..], &time.bits().to_be_bytes(), id, &messages].concat())
    }

    pub fn decode(text: &str) -> Option<Self> {
        let bytes = base64::decode(text)?;
        let (shown, rest) = bytes.split_first_chunk()?;
        let (time, rest) = rest.split_first_chunk()?;
        let (id, messages) = rest.split_first_chunk()?;
        Some(Bookmark {
            before: (u64::from_be_bytes(*shown), Timestamp::from_bits(u64::from_be_bytes(*time)), *id),
            messages: u32::from_be_bytes(messages.try_into().ok()?),
        })
    }
}
