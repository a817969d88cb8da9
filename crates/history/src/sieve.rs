//! Lets the database's thread leave out the messages that a reader does not want.
//!
//! The database itself cannot read an envelope. The loop therefore lends it a [`Codec`] with each job that
//! needs one, and `service/codec.rs` implements that.

use std::sync::Arc;

use warren_gossip::internal::spans::SequenceNumber;
use warren_model::{
    Pattern,
    batch::{Batch, Origin},
    cursor::{Author, Position, author_of},
    dating::{Dating, Steady},
    timestamp::Timestamp,
    words::Words,
};

/// Reads the stored messages of one room, and protects its index of subjects as well as those messages.
pub trait Codec: Send + Sync {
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
pub struct Shortcuts {
    /// A query by offset may skip the entries that arrived before this time.
    pub since: Steady,
    pub sieve: Option<Sieve>,
}

/// Selects the entries that a reader needs. A query by offset has a [stub](super::Entry::is_stub) for each
/// other entry, and a [`Query::Page`](super::query::Query::Page) omits those.
pub struct Sieve {
    pub codec: Arc<dyn Codec>,
    pub wanted: Wanted,
}

pub enum Wanted {
    /// The data under these patterns, and attachments if `has_attachments`.
    Subjects { patterns: Vec<Pattern>, has_attachments: bool },
    /// The messages that contain these words.
    Words(Words),
}

impl Shortcuts {
    pub const NONE: Self = Shortcuts { since: Steady::MIN, sieve: None };
}

/// The facts about a message that decide whether it is meant for a reader.
#[derive(Clone, Copy, Debug)]
pub struct MessageInfo {
    /// The position just after the message.
    pub end: Position,
    /// The message's time as it is shown to users, in milliseconds since 1970.
    pub shown_ms: u64,
    /// The latest time at which the message can have been written, by this node's steady clock.
    pub written: Dating,
    /// The message's offset and how the message reached this node, or `None` if it is not in the log.
    pub offset: Option<(u64, Origin)>,
}

impl MessageInfo {
    /// Describes the last message of a batch.
    pub fn of(batch: &Batch, offset: Option<u64>) -> Self {
        let end = Position::new(author_of(&batch.author), batch.time, batch.place.after(batch.messages));
        let offset = offset.map(|offset| (offset, batch.origin));
        MessageInfo { end, shown_ms: batch.time.shown_ms(batch.lead), written: batch.written, offset }
    }

    /// Returns this message redated to `at`, the latest time at which it can have been written.
    pub fn redated_to(self, at: Steady) -> Self {
        let shown_ms = self.shown_ms.saturating_add_signed(at - self.written.at);
        MessageInfo { shown_ms, written: Dating { at, ..self.written }, ..self }
    }

    /// Describes the first message of a batch's run.
    pub fn first_of(batch: &Batch) -> Self {
        let shown_ms = batch.time.shown_ms(batch.lead).saturating_sub(batch.run_age.cast_unsigned());
        let written = Dating { at: batch.began(), ..batch.written };
        MessageInfo { shown_ms, ..MessageInfo::first(author_of(&batch.author), batch.place.run, written) }
    }

    /// Describes the first message of a run of which no batch is at hand.
    pub fn first(author: Author, run: u64, written: Dating) -> Self {
        let time = Timestamp::from_bits(run);
        MessageInfo {
            end: Position::new(author, time, SequenceNumber { run, number: 1 }),
            shown_ms: time.ms(),
            written,
            offset: None,
        }
    }
}
