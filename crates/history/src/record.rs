//! The data that passes between the node's loop and the history on disk: the changes to store, and what the
//! database returns when it is opened. The archive passes these types between the loop's thread and the
//! database's thread.

use std::time::Duration;

use libp2p::PeerId;
use warren_model::{
    HistoryExtent, MessageId, Nick, Room, Timestamp, batch::Origin, cursor::Author, dating::Steady,
};

use crate::{Entry, floors::Floors, runs::Run};

/// A change to the stored history of a room.
#[derive(Debug)]
pub enum Write {
    /// Adds a message. If the room has the message already, only a missing offset is added.
    Add(Entry),
    /// Stores another version of a message. It is ignored if the room does not have that message.
    Replace(Entry),
    /// Puts a message back into the log. It is ignored unless the room has lost that message.
    Repair(Entry),
    /// Records that messages from this offset on may have been lost before they were written.
    MayLack(u64),
    /// Sets the offset of a stored message that has waited for earlier ones, and has been appended to the
    /// log.
    Offset(Timestamp, MessageId, (u64, Origin)),
    /// Stores a retained value. It stays until it is replaced or released.
    Retain(Entry),
    /// Removes the retained value of the subject with this hash, because the history in memory has dropped
    /// it.
    Release(u64),
    /// Stores the record of a run, [merged](Run::merge) with the one that the room has already.
    Run(Box<Run>),
    /// Stores the counts and the encoded state of the room's ledger. See [`StoredRoom`] for the fields.
    Counts { length: u64, changes: u64, state: Vec<u8> },
    /// Records whether the room has messages of this node that no other member has yet.
    HasQueue(bool),
    /// Records whether the node has dropped retained values of the room for lack of space.
    LacksValues(bool),
    /// Removes the envelopes of an author's messages and retained values, and keeps their IDs.
    Deny(Author),
    /// Exempts the room's chat from expiry, unless `--keep` is given.
    KeepConversation,
    /// Removes everything of a room that the user has left.
    Forget,
}

/// The node's decision about a message in a history file that is imported.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "nearly all are messages, and none is kept")]
pub enum Import {
    /// The message is imported, with this author and nickname. The import sets its times and its offset.
    Message(Entry, PeerId, Option<Nick>),
    /// The message cannot be decrypted, but its key may come back. The file is kept for a later start.
    Later,
    /// The message is skipped for good.
    Never,
}

/// Returns the room and the author of a stored envelope.
pub(crate) type Identify<'a> = &'a dyn Fn(&[u8]) -> Option<(Room, PeerId)>;

/// The contents of a database that has just been opened, as earlier starts have left them.
#[derive(Debug, Default)]
pub struct Opened {
    /// The steady time just after the latest commit. The node's clock continues from here.
    pub steady: Steady,
    /// The age limit in force: that of `--keep`, or else that of an earlier start.
    pub age: Duration,
    /// The size limit in force: that of `--keep-disk`, or else that of an earlier start.
    pub bytes: u64,
    pub rooms: Vec<StoredRoom>,
    /// Whether damage has cut off the latest commits, which may have been acknowledged.
    pub has_lost_commits: bool,
    /// Whether the database has replaced a damaged one, whose copy is still there.
    pub is_rebuilt: bool,
}

/// The part of a stored room that the node loads into memory.
#[derive(Debug)]
pub struct StoredRoom {
    pub room: Room,
    /// The length of the room's log.
    pub length: u64,
    /// The ledger's count of changes to runs, which rises with each numbered message that arrives.
    pub changes: u64,
    /// The other fields of the room's ledger, encoded. Empty after an import.
    pub state: Vec<u8>,
    /// See [`Write::KeepConversation`].
    pub keeps_conversation: bool,
    pub extent: Extent,
    /// The most recently changed runs, [`RUNS`](super::limits::RUNS) at most.
    pub runs: Vec<Run>,
    /// The floors of the runs that the history has forgotten.
    pub floors: Floors,
    pub retained: Vec<Entry>,
    /// The messages that have no offset yet, sorted by timestamp.
    pub waiting: Vec<Entry>,
    /// The latest messages that refer to a large value, whose payload is fetched separately. They are sorted
    /// by offset.
    pub large: Vec<Entry>,
}

/// How much of a room's history is on the disk, and what has been evicted.
#[derive(Clone, Debug)]
pub struct Extent {
    /// The number and size of the stored messages, and how far back they reach.
    pub reach: HistoryExtent,
    /// The floors of the evicted messages that have no number. They hold the times that readers are shown,
    /// not steady times.
    pub(crate) unnumbered: Floors,
    /// The number of queued messages that were evicted since the latest `Write::HasQueue(false)`.
    pub(crate) dropped_queued_messages: u64,
    /// See [`Write::LacksValues`].
    pub lacks_values: bool,
    /// Whether the room has to be searched for lost messages.
    pub(crate) needs_search: bool,
    /// Whether messages were evicted because the disk was short of space, and are sought once it has more.
    pub awaits_space: bool,
    /// If the room has lost messages: the offset behind all of them.
    pub lost_until: Option<u64>,
    /// The offsets among which lost messages return, each in its author's order but not at its former offset.
    pub reordered: std::ops::Range<u64>,
    /// Whether damage has destroyed retained values that have not come back yet.
    pub has_lost_values: bool,
    /// Whether enough messages have arrived to extend the index of subjects.
    pub(crate) needs_indexing: bool,
    /// Whether some rows may lack the room's [mask](super::mask), if it has one.
    pub(crate) needs_masking: bool,
}

impl Extent {
    pub(crate) fn has_losses(&self) -> bool {
        self.lost_until.is_some() || self.has_lost_values
    }

    /// Whether a message without a number may have been evicted.
    pub fn covers(&self, entry: &Entry) -> bool {
        let evicted_until_ms = self.unnumbered.until(entry.run());
        evicted_until_ms.is_some_and(|until_ms| entry.shown_ms() as i64 <= until_ms)
    }
}

/// The present time and the joined rooms, by which the database decides what has expired.
#[derive(Clone, Debug)]
pub struct ExpiryContext {
    pub steady: Steady,
    /// Milliseconds since 1970, if another clock confirms them. They delete nothing, since both clocks may be
    /// wrong.
    pub confirmed_ms: Option<u64>,
    /// The joined rooms, whose retained values do not expire.
    pub joined: Vec<Room>,
}

/// Identifies a database that was closed after a failure. When a file is opened again, the trace shows
/// whether it is the same database, with all its commits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Trace {
    /// The number that the database has given to this start of the node.
    pub(crate) start: i64,
    /// The start number and the steady time of the latest commit, and of a failed commit that may have
    /// reached the disk.
    pub(crate) commits: [(i64, Steady); 2],
}
