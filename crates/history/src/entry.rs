//! [`Entry`], the form in which the history stores a message, both in memory and on disk.
//!
//! An entry has the signed envelope, and the fields by which the history sorts, compares and expires it. One
//! envelope can carry several consecutive messages of a run.

use std::sync::Arc;

use warren_base::accounts::Account;
use warren_gossip::internal::spans::{SequenceNumber, Span};
use warren_model::{
    Data, Mask, MessageId, Timestamp, Version,
    batch::{Batch, Origin},
    cursor::{Author, Position, author_of},
    dating::{Dating, Steady},
    envelope::{Body, Class, Envelope, Key},
    features,
};

use crate::sieve::MessageInfo;

/// Identifies a run: its author, and the run's ID as in [`SequenceNumber::run`].
pub type RunId = (Author, u64);

/// The ID of a [stub](Entry::is_stub). A flag would make each entry 8 bytes larger.
const STUB_ID: MessageId = [0xfe; _];

/// One stored envelope of a room.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The timestamp, by the author's clock.
    pub time: Timestamp,
    /// The SHA-256 of the data.
    pub id: MessageId,
    /// The author. The lowest two bits hold the message's [`Class`], which [`Self::author`] masks out.
    pub author: Author,
    /// The hash of the subject if the message is retained, or else 0.
    pub subject: u64,
    /// Whether `subject` is still [masked](super::mask), because the database had no key when it read the entry.
    pub is_subject_masked: bool,
    /// Decides which retained value of the subject wins.
    pub version: Version,
    /// The envelope. `None` if only the ID is kept, as for a denied author or an outdated version of a
    /// message.
    pub data: Option<Arc<[u8]>>,
    /// The length of the envelope of a shed retained value, and otherwise 0. Only the disk has such an
    /// envelope, so `data` is `None`.
    pub shed_bytes: u16,
    /// The run and number of the first message. The run is 0 if the author does not number its messages, or
    /// if this node cannot read the message.
    pub place: SequenceNumber,
    /// The number of messages in the envelope.
    pub messages: u32,
    /// Seconds by which `time` is ahead of the time that readers are shown.
    pub lead: u32,
    /// Whether the message only refers to its payload, which is so large that members fetch it separately.
    pub is_large: bool,
    /// How often the message has been edited, or [`DELETED`](warren_model::links::DELETED).
    pub revision: u8,
    /// When the author wrote the message, in this node's steady time.
    pub said: Dating,
    /// When the message arrived at this node. Expiry counts from this time.
    pub arrived: Steady,
    /// The offset of the message in the room's log, and how the message arrived. `None` while it waits for
    /// earlier messages.
    pub offset: Option<(u64, Origin)>,
    /// How many of the first offsets may be those of other entries, which the log has before this one. Only a
    /// batch that the disk has fetched again can lack consecutive offsets of its own.
    pub(crate) borrowed_offsets: u16,
    /// For a retained value: [`History::serial`](super::History::serial) when the value was stored.
    pub serial: u32,
    /// For a retained value: the `serial` of the first value of its subject.
    pub first_serial: u32,
    /// Set for a retained value that was fetched ahead of its message. The disk does not store this.
    pub early: Option<Early>,
}

/// The state of a retained value that was fetched ahead of the past.
///
/// An early value is not in the log, and the ledger does not have its number. So its message is still fetched, and
/// reaches the readers of the log in its order. The readers of retained values get only the early value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Early {
    /// Sweeps treat the value as missing.
    AwaitsMessage,
    HasMessage,
}

impl Entry {
    /// Creates an entry with one unnumbered message.
    pub fn new(Key { author, time, id, subject, class }: Key<'_>, data: Option<Arc<[u8]>>) -> Self {
        Entry { id, subject, data, ..Entry::blank(author_of(author) | class as Author, time) }
    }

    /// Creates a [stub](Self::is_stub) without numbers.
    pub(crate) fn stub(author: Author, time: Timestamp, offset: u64) -> Self {
        Entry { id: STUB_ID, offset: Some((offset, Origin::Earlier)), ..Entry::blank(author, time) }
    }

    fn blank(author: Author, time: Timestamp) -> Self {
        Entry {
            time,
            id: MessageId::default(),
            author,
            subject: 0,
            is_subject_masked: false,
            version: Version::of(time, Version::default()),
            data: None,
            shed_bytes: 0,
            place: SequenceNumber::default(),
            messages: 1,
            lead: 0,
            is_large: false,
            revision: 0,
            said: Dating::default(),
            arrived: 0,
            offset: None,
            serial: 0,
            borrowed_offsets: 0,
            first_serial: 0,
            early: None,
        }
    }

    /// Returns the key by which the history sorts a room's entries. This is not the order of the offsets.
    pub(crate) fn sort_key(&self) -> (Timestamp, &MessageId) {
        (self.time, &self.id)
    }

    /// Sorts entries by timestamp and ID, as the history does.
    pub fn sort(entries: &mut [Entry]) {
        entries.sort_by(|one, other| one.sort_key().cmp(&other.sort_key()));
    }

    pub fn author(&self) -> Author {
        self.author & !0b11
    }

    pub fn is_chat(&self) -> bool {
        self.author & 0b11 == Class::Chat as Author
    }

    /// Whether both entries are versions of the same message.
    pub(crate) fn is_same_message(&self, other: &Entry) -> bool {
        let message = |entry: &Entry| {
            (entry.author(), entry.time, entry.place, entry.lead, entry.messages, entry.subject)
        };
        message(self) == message(other)
    }

    /// Whether this entry is a later version of the message of `other`. IDs break a tie, so that the order of
    /// arrival does not matter.
    pub fn replaces(&self, other: &Entry) -> bool {
        self.revision > 0
            && self.is_same_message(other)
            && (self.revision, self.id) > (other.revision, other.id)
    }

    /// Applies an edit to a copy of an entry, if `version` replaces it. The copy keeps its ID, which is part
    /// of its `page_key`, and so keeps its position.
    pub fn update(&mut self, version: &Entry) {
        if self.data.is_some() && version.replaces(self) {
            self.data = version.data.clone();
            self.revision = version.revision;
        }
    }

    pub fn unmask_subject(&mut self, mask: Mask) {
        self.subject = mask.remove(self.subject);
        self.is_subject_masked = false;
    }

    pub fn run(&self) -> RunId {
        (self.author(), self.place.run)
    }

    /// Returns the offsets of the messages in the log. The range is empty while the entry waits for earlier
    /// messages.
    pub fn offsets(&self) -> std::ops::Range<u64> {
        self.offset.map_or(0..0, |(first, _)| first..first + u64::from(self.messages))
    }

    /// Whether the entry stands for a stored message that a [`Sieve`](super::sieve::Sieve) has ruled out. A stub
    /// has only the author, the timestamp, the numbers, the offset, and an upper bound of `arrived`.
    pub fn is_stub(&self) -> bool {
        self.id == STUB_ID
    }

    /// Returns the range of message numbers that the entry covers in its run.
    pub(crate) fn span(&self) -> Span {
        Span { first: self.place, messages: self.messages }
    }

    /// Returns the time that readers are shown, in milliseconds since 1970.
    pub fn shown_ms(&self) -> u64 {
        self.time.shown_ms(self.lead)
    }

    /// Returns the key by which entries are sorted in a page of the history.
    pub fn page_key(&self) -> (u64, Timestamp, MessageId) {
        (self.shown_ms(), self.time, self.id)
    }

    /// Returns the position and the times of the entry's last message.
    pub fn message_info(&self) -> MessageInfo {
        let end = Position::new(self.author(), self.time, self.place.after(self.messages));
        MessageInfo { end, shown_ms: self.shown_ms(), written: self.said, offset: self.offset }
    }

    /// Returns the length of the envelope in bytes, even if it is shed, or 0 without one.
    pub fn size(&self) -> usize {
        self.data.as_ref().map_or(self.shed_bytes as usize, |data| data.len())
    }

    /// Whether only the disk has the envelope of this retained value.
    pub fn is_shed(&self) -> bool {
        // Only a disk can take an envelope, and the test lets other builds drop the code for shed values.
        features::HISTORY.is_built && self.shed_bytes > 0
    }

    /// Returns a copy of the entry that has its envelope. A shed envelope is taken from `loaded`, the answer
    /// to a [`Query::Values`](super::query::Query::Values), and the result is `None` if that does not list
    /// the entry. The copy is still shed if the disk could not be read.
    pub fn with_envelope(&self, loaded: &[Entry]) -> Option<Entry> {
        if !self.is_shed() {
            return Some(self.clone());
        }
        let loaded = loaded.iter().find(|loaded| loaded.id == self.id)?;
        Some(Entry { data: loaded.data.clone(), shed_bytes: loaded.shed_bytes, ..self.clone() })
    }
}

impl Entry {
    /// Creates the history entry for an envelope. `data` is the message as gossipsub carries it, and `id` is
    /// its SHA-256.
    pub fn of(envelope: &Envelope, id: MessageId, data: &[u8]) -> Self {
        let _entered = Account::History.enter();
        let header = &envelope.header;
        let mut entry = Entry::new(envelope.key(id), Some(data.into()));
        entry.place = header.place;
        entry.lead = header.lead;
        entry.revision = header.revision();
        entry.version = Version::of(envelope.time, header.version);
        if let Body::Said(content) = &envelope.body {
            entry.messages = content.messages();
            entry.is_large = content.data().is_some_and(Data::is_large);
        }
        entry
    }

    /// Converts the entry's envelope into a batch, which is dated like the entry.
    pub fn batch(&self, envelope: Envelope, origin: Origin) -> Batch {
        Batch { written: self.said, ..Batch::new(envelope, self.id, origin) }
    }
}
