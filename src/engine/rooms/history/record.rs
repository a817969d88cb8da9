//! What a node hands to its history on disk, and what it gets back.

use std::time::Duration;

use libp2p::PeerId;

use super::{Entry, floors::Floors, runs::Run};
use crate::base::model::{
    MessageId, Nick, Reach, Room, Timestamp, cursor::Author, dating::Steady, post::Origin,
};

/// A change to a room.
#[derive(Debug)]
pub(crate) enum Write {
    /// A message. If the room has it already, only a missing offset is added.
    Add(Entry),
    /// Another version of a line. It is dropped if the room does not have that line.
    Replace(Entry),
    /// A message that waited has been appended.
    Offset(Timestamp, MessageId, (u64, Origin)),
    /// The last value of its subject. It stays until it is replaced or released.
    Retain(Entry),
    /// The last value of a subject has made way for others.
    Release(u64),
    /// It is [merged](Run::merge) with what the room has of that run.
    Run(Box<Run>),
    /// See [`StoredRoom`].
    Counts { length: u64, changes: u64, state: Vec<u8> },
    /// Whether the room has lines of this node that no other member has yet.
    HasQueue(bool),
    /// The data of an author's messages and last values is unwanted.
    Deny(Author),
    /// The room's chat does not expire, unless `--keep` is given.
    KeepConversation,
    /// The user has left the room, and all of it goes.
    Forget,
}

/// What a node makes of a message in a file of 0.2 or 0.3.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "nearly all are messages, and none is kept")]
pub(crate) enum Import {
    /// The message and its author. The import dates it, and gives it an offset.
    Message(Entry, PeerId, Option<Nick>),
    /// It is unreadable now, but its key may come back: the file stays.
    Later,
    Never,
}

/// Finds the room and the author of a stored message.
pub(crate) type Identify<'a> = &'a dyn Fn(&[u8]) -> Option<(Room, PeerId)>;

/// What earlier starts have left.
#[derive(Debug, Default)]
pub(crate) struct Opened {
    /// Of the latest commit.
    pub(crate) steady: Steady,
    /// The age and the bytes that hold now: those of the options, or else of an earlier start.
    pub(crate) age: Duration,
    pub(crate) bytes: u64,
    pub(crate) rooms: Vec<StoredRoom>,
    /// Damage has cut off the latest commits, which may have been acknowledged.
    pub(crate) is_cut: bool,
}

#[derive(Debug)]
pub(crate) struct StoredRoom {
    pub(crate) room: Room,
    /// The length of the log, and how many messages have arrived.
    pub(crate) length: u64,
    pub(crate) changes: u64,
    /// What else the node has noted of the room. Empty after an import.
    pub(crate) state: Vec<u8>,
    pub(crate) keeps_conversation: bool,
    pub(crate) extent: Extent,
    /// Those that have changed last: [`RUNS`](super::limits::RUNS) at most.
    pub(crate) runs: Vec<Run>,
    pub(crate) floors: Floors,
    pub(crate) retained: Vec<Entry>,
    /// The messages that have no offset, by their timestamps.
    pub(crate) waiting: Vec<Entry>,
    /// The latest messages that refer to a large value, by their offsets.
    pub(crate) large: Vec<Entry>,
}

/// How much the disk has of a room, and what it has dropped.
#[derive(Clone, Debug)]
pub(crate) struct Extent {
    pub(crate) reach: Reach,
    /// The floors of the evicted lines that have no number. They hold shown times, not steady ones.
    pub(crate) unnumbered: Floors,
}

impl Extent {
    /// Whether a line without a number may have been evicted.
    pub(crate) fn covers(&self, entry: &Entry) -> bool {
        Some(entry.shown_ms() as i64) <= self.unnumbered.until(entry.run())
    }
}

/// What time it is, for expiry.
#[derive(Clone, Debug)]
pub(crate) struct Tidy {
    pub(crate) steady: Steady,
    /// Milliseconds since 1970, if another clock confirms them. Only then does the time between two starts count, and only for
    /// messages that are [dated](crate::base::model::dating::Dating::is_dated).
    pub(crate) confirmed_ms: Option<u64>,
    /// Last values have no age in these rooms.
    pub(crate) joined: Vec<Room>,
}

/// Tells whether a file is the database that this start of the node has had open, with all its commits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Trace {
    /// The database's number for this start.
    pub(crate) start: i64,
    /// The start and the time of the latest commit, and those of a failed one that may have reached the disk.
    pub(crate) commits: [(i64, Steady); 2],
}
