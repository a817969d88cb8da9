//! How much of its rooms a node remembers.

use std::time::Duration;

use super::limits::RETAINED_SPARED_BYTES;

/// How much is remembered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keep {
    /// The greatest age of a message.
    pub age: Duration,
    /// Bytes of the messages of all rooms.
    pub bytes: usize,
}

/// What the options say about a history on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DiskKeep {
    /// `--keep`. `None`: as at the previous start.
    pub(crate) age: Option<Duration>,
    /// `--keep-disk`. `None`: as at the previous start.
    pub(crate) bytes: Option<u64>,
    /// `--keep-bytes`, which has also bounded the files of 0.2 and 0.3.
    pub(crate) memory_bytes: u64,
    /// Messages are acknowledged before they are stored, to spare flash memory.
    pub(crate) is_lazy: bool,
    /// The node is a leaf, whose commits have one small line each. A new database gets small pages.
    pub(crate) is_of_leaf: bool,
    /// A private room that this node founds or enters keeps its conversation.
    pub(crate) keeps_conversations: bool,
}

/// How far back the history of a room reaches.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Reach {
    /// The time of the oldest message, in milliseconds since 1970.
    pub(crate) oldest_ms: Option<u64>,
    /// Messages up to this time were dropped for want of room, before their age was over.
    pub(crate) whole_since_ms: Option<u64>,
    pub(crate) messages: usize,
    /// What it takes of `--keep-bytes`, or on disk of `--keep-disk`. It saturates.
    pub(crate) bytes: usize,
    pub(crate) is_on_disk: bool,
    /// Lines of this node that no other member is known to have.
    pub(crate) queued: u64,
}

impl Keep {
    /// Bytes of the retained values of all rooms. One room may have them all.
    pub fn retained_bytes(&self) -> usize {
        self.bytes - (self.bytes / 4).min(RETAINED_SPARED_BYTES)
    }
}
