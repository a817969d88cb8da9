//! The retention settings for the histories of rooms, and a summary of what one history holds.

use std::time::Duration;

/// Retained messages may use `--keep-bytes`, the memory for histories, except for a reserve for other
/// messages. The reserve is a quarter of that memory, but at most this many bytes.
///
/// A home router then has 3 MB for retained messages, of which an MQTT server holds a copy. A machine with
/// 512 MB has 12 MB or more for them: 2,800 messages that a private room pads to 4 kB.
const MAX_UNRETAINED_RESERVE_BYTES: usize = 1024 * 1024;

/// Limits on the age and total size of the messages that a node keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keep {
    /// Maximum age of a message.
    pub age: Duration,
    /// Maximum total size of the messages of all rooms.
    pub bytes: usize,
}

/// The settings for a history on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskKeep {
    /// The maximum age of a message (`--keep`), or `None` to reuse the value of the previous start.
    pub age: Option<Duration>,
    /// The maximum size on disk (`--keep-disk`), or `None` to reuse the value of the previous start.
    pub bytes: Option<u64>,
    /// The maximum size in memory (`--keep-bytes`).
    pub memory_bytes: u64,
    /// Messages are acknowledged before they are stored, to spare flash memory.
    pub is_lazy: bool,
    /// Whether the node is a leaf. A leaf commits one small message at a time, so a new database gets small
    /// pages.
    pub is_of_leaf: bool,
    /// Whether the chat messages of a private room that this node newly creates or joins never expire. This
    /// applies only while `age` is `None`.
    pub keeps_conversations: bool,
}

/// How far back the history of a room reaches.
#[derive(Clone, Copy, Debug, Default)]
pub struct HistoryExtent {
    /// The time of the oldest message, in milliseconds since 1970.
    pub oldest_ms: Option<u64>,
    /// Messages up to this time were dropped for lack of space before they expired.
    pub whole_since_ms: Option<u64>,
    pub messages: usize,
    /// The room's usage of `--keep-bytes`, or of `--keep-disk` if it is on disk. The value saturates.
    pub bytes: usize,
    pub is_on_disk: bool,
    /// Number of this node's messages that no other member is known to have.
    pub queued: u64,
}

impl Keep {
    /// Returns the maximum total size of the retained messages of all rooms. One room may use all of it.
    pub fn retained_bytes(&self) -> usize {
        self.bytes - (self.bytes / 4).min(MAX_UNRETAINED_RESERVE_BYTES)
    }
}
