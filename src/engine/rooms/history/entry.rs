//! A message as the history has it, in memory and on disk. Pure.

use std::sync::Arc;

use libp2p::PeerId;

use super::version::Version;
use crate::{
    base::model::{
        MessageId, Timestamp,
        cursor::{Author, Place, Position, author_of},
        dating::{Dating, Steady},
        post::Origin,
        spans::Span,
    },
    engine::api::start_point::LineInfo,
};

/// An author, and the `run` of its places.
pub(crate) type RunId = (Author, u64);

/// A message of a room.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// By the author's clock.
    pub time: Timestamp,
    /// The SHA-256 of the data.
    pub id: MessageId,
    /// The lowest two bits are a [`Class`].
    pub(super) author: Author,
    /// As in [`Key`].
    pub(crate) subject: u64,
    /// Decides among the values of that subject.
    pub(crate) version: Version,
    /// The envelope. `None`: it is unwanted.
    pub data: Option<Arc<[u8]>>,
    /// Of its first line. It has no run if its author does not count, or if this node cannot read it.
    pub(crate) place: Place,
    pub(crate) lines: u32,
    /// Seconds by which `time` is ahead of the time to show.
    pub(crate) lead: u32,
    /// It refers to the body of a large value.
    pub(crate) is_large: bool,
    /// The number of edits of its line, or [`DELETED`](crate::base::model::links::DELETED).
    pub(crate) revision: u8,
    pub(crate) said: Dating,
    /// Its age in the history is counted from then.
    pub(crate) arrived: Steady,
    /// The offset of the message in this node's log, and how the message came. `None`: it waits for earlier messages.
    pub(crate) offset: Option<(u64, Origin)>,
    /// Of a last value: [`History::serial`](super::History::serial) when it came, and when the first one of its subject did.
    pub(crate) serial: u32,
    pub(crate) first_serial: u32,
}

/// What a message names.
#[derive(Clone, Copy, Debug)]
pub struct Key<'a> {
    pub author: &'a PeerId,
    pub time: Timestamp,
    pub id: MessageId,
    /// A number for the subject of which it may be the last value. 0: it is not retained.
    pub subject: u64,
    pub class: Class,
}

/// Each counts as an author of its own, so that a node's sensors do not push out its chat, nor its deletions its retained values.
#[derive(Clone, Copy, Debug)]
pub enum Class {
    /// Also what this node cannot read.
    Chat,
    Data,
    Deletion,
}

impl Entry {
    /// Of one line without a number.
    pub(crate) fn new(Key { author, time, id, subject, class }: Key<'_>, data: Option<Arc<[u8]>>) -> Self {
        Entry {
            time,
            id,
            author: author_of(author) | class as Author,
            subject,
            version: Version::of(time, Version::default()),
            data,
            place: Place::default(),
            lines: 1,
            lead: 0,
            is_large: false,
            revision: 0,
            said: Dating::default(),
            arrived: 0,
            offset: None,
            serial: 0,
            first_serial: 0,
        }
    }

    /// Logs are ordered by this.
    pub(super) fn place(&self) -> (Timestamp, &MessageId) {
        (self.time, &self.id)
    }

    /// Gives entries the order of a log.
    pub(super) fn sort(entries: &mut [Entry]) {
        entries.sort_by(|one, other| one.place().cmp(&other.place()));
    }

    pub(crate) fn author(&self) -> Author {
        self.author & !0b11
    }

    pub(crate) fn is_chat(&self) -> bool {
        self.author & 0b11 == Class::Chat as Author
    }

    /// Whether both are versions of one line.
    pub(crate) fn is_same_line(&self, other: &Entry) -> bool {
        let line =
            |entry: &Entry| (entry.author(), entry.time, entry.place, entry.lead, entry.lines, entry.subject);
        line(self) == line(other)
    }

    /// Whether it is a later version of the other one's line. IDs break a tie, so that the order of arrival decides nothing.
    pub(crate) fn replaces(&self, other: &Entry) -> bool {
        self.revision > 0 && self.is_same_line(other) && (self.revision, self.id) > (other.revision, other.id)
    }

    /// Brings a copy of an entry up to date. The copy keeps its ID, which is its position in a page.
    pub(crate) fn update(&mut self, version: &Entry) {
        if self.data.is_some() && version.replaces(self) {
            self.data = version.data.clone();
            self.revision = version.revision;
        }
    }

    pub(crate) fn run(&self) -> RunId {
        (self.author(), self.place.run)
    }

    /// The offsets of its lines in the log. They are empty while it waits for earlier messages.
    pub(crate) fn offsets(&self) -> std::ops::Range<u64> {
        self.offset.map_or(0..0, |(first, _)| first..first + u64::from(self.lines))
    }

    pub(crate) fn span(&self) -> Span {
        Span { first: self.place, lines: self.lines }
    }

    /// The time to show, in milliseconds since 1970.
    pub(crate) fn shown_ms(&self) -> u64 {
        self.time.shown_ms(self.lead)
    }

    /// Pages of the history are ordered by this.
    pub(crate) fn page_key(&self) -> (u64, Timestamp, MessageId) {
        (self.shown_ms(), self.time, self.id)
    }

    /// Of its last line.
    pub(crate) fn line_info(&self) -> LineInfo {
        let end = Position::new(self.author(), self.time, self.place.after(self.lines));
        LineInfo { end, shown_ms: self.shown_ms(), said: self.said, offset: self.offset }
    }

    /// Bytes of its data.
    pub(crate) fn size(&self) -> usize {
        self.data.as_ref().map_or(0, |data| data.len())
    }
}

impl<'a> Key<'a> {
    /// Of chat, or of a message that this node cannot read.
    pub fn new(author: &'a PeerId, time: Timestamp, id: MessageId) -> Self {
        Key { author, time, id, subject: 0, class: Class::Chat }
    }
}
