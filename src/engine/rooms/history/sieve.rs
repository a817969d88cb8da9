//! Lets the database's thread leave out the messages that a reader does not want.
//!
//! The database itself cannot read an envelope. The loop therefore lends it a [`Codec`] with each job that
//! needs one, and `service/codec.rs` implements that.

use std::sync::Arc;

use warren_model::{Pattern, dating::Steady, words::Words};

/// Reads the stored messages of one room, and protects its index of subjects as well as those messages.
pub(crate) trait Codec: Send + Sync {
    /// Returns the subjects of a stored message. Returns `None` if the message cannot be read, or concerns
    /// readers of other subjects too.
    fn subjects(&self, data: &[u8]) -> Option<Vec<String>>;

    /// Whether a stored message is readable, and certainly lacks one of the words.
    fn lacks_words(&self, data: &[u8], words: &Words) -> bool;

    /// Prepares a block of the index for the disk. It may append zeros.
    fn seal(&self, block: Vec<u8>) -> Option<Vec<u8>>;

    /// Reverses [`Self::seal`]. Returns `None` if the key is unknown.
    fn open(&self, sealed: &[u8]) -> Option<Vec<u8>>;
}

/// Lets the disk leave messages out of the answer to a query. It need not, and the memory never does, so the reader
/// still checks each message.
pub(crate) struct Shortcuts {
    /// A query by offset may skip the entries that arrived before this time.
    pub(crate) since: Steady,
    pub(crate) sieve: Option<Sieve>,
}

/// Selects the entries that a reader needs. A query by offset has a [stub](super::Entry::is_stub) for each
/// other entry, and a [`Query::Page`](super::query::Query::Page) omits those.
pub(crate) struct Sieve {
    pub(crate) codec: Arc<dyn Codec>,
    pub(crate) wanted: Wanted,
}

pub(crate) enum Wanted {
    /// The data under these patterns, and attachments if `has_attachments`.
    Subjects { patterns: Vec<Pattern>, has_attachments: bool },
    /// The messages that contain these words.
    Words(Words),
}

impl Shortcuts {
    pub(crate) const NONE: Self = Shortcuts { since: Steady::MIN, sieve: None };
}
