//! Queries for a room's history, and their results. Readers and exchanges send them. The history in memory
//! and the database answer the same queries.

use std::ops::Range;

use warren_model::{MessageId, Timestamp, dating::Steady};

use crate::{
    Entry,
    floors::Floors,
    runs::{Run, RunId},
    window::Window,
};

/// The `before` of the [`Query::Page`] that has the latest entries.
pub const AFTER_ALL: (u64, Timestamp, MessageId) = (u64::MAX, Timestamp::END, [u8::MAX; _]);

/// A request to read from a room's history.
///
/// A page has at least one item if any matches. It ends after [`QUERY_ENTRIES`](super::limits::QUERY_ENTRIES)
/// entries, [`QUERY_BYTES`](super::limits::QUERY_BYTES) of data, or [`QUERY_RUNS`](super::limits::QUERY_RUNS)
/// runs.
#[derive(Clone, Debug)]
pub enum Query {
    /// A page of the entries that have a message with this offset or a later one, in the order of their
    /// offsets.
    FromOffset(u64),
    /// A page of the entries before this shown time, timestamp and ID, the latest first. `only_chat`
    /// restricts it to [`Class::Chat`](super::Class::Chat).
    Page { before: (u64, Timestamp, MessageId), only_chat: bool },
    /// A page of the runs with `last_change > after` and `last_written_at >= since`. A run's `last_change` is
    /// how many numbered messages had arrived in the room with the run's latest one. If more runs match than
    /// fit, the page has those with the lowest `last_change`.
    Changed { after: u64, since: Steady },
    /// The runs with these IDs. Unknown ones are left out.
    Runs(Vec<RunId>),
    /// The entries that have an envelope, a wanted message and a timestamp above `after`, sorted by
    /// timestamp. The result ends before it exceeds `max_bytes` bytes or
    /// [`HISTORY_WINDOW`](super::limits::HISTORY_WINDOW) entries.
    Messages { wants: Vec<Want>, after: Timestamp, max_bytes: usize },
    /// The entries of a window, sorted by timestamp and ID. `log/comparing.rs` selects those that fit its
    /// terms. The result ends early if they are too many, or have more than `max_bytes` bytes.
    ///
    /// `only_unnumbered` selects only the entries that belong to no run, regardless of the budget in the
    /// terms. They are what remains to be compared after the runs were compared by their message numbers.
    Window { window: Window, max_bytes: usize, only_unnumbered: bool },
    /// The envelopes of [shed](Entry::shed_bytes) retained values, each given by its subject's hash and its
    /// ID. Values that were replaced meanwhile are left out.
    Values(Vec<(u64, MessageId)>),
}

impl Query {
    /// Returns the query for the first shed values among `entries`: at least one, and otherwise up to a page
    /// of `max_bytes` bytes. Returns `None` if no entry is shed.
    pub fn for_shed(entries: &mut dyn Iterator<Item = &Entry>, max_bytes: usize) -> Option<Query> {
        let mut values = Vec::new();
        let mut bytes = 0;
        for entry in entries.filter(|entry| entry.is_shed()) {
            values.push((entry.subject, entry.id));
            bytes += entry.size();
            if bytes >= max_bytes {
                break;
            }
        }
        if values.is_empty() { None } else { Some(Query::Values(values)) }
    }
}

/// A range of messages of one run that a node asks for. A list of wants is sorted by run and number, without
/// overlaps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Want {
    pub run: RunId,
    pub numbers: Range<u32>,
    /// Whether only messages of [`Class::Chat`](super::Class::Chat) are wanted.
    pub only_chat: bool,
    /// Only messages that were written at or after this time are wanted.
    pub since: Steady,
}

/// The result of a [`Query`].
#[derive(Clone, Debug, Default)]
pub struct Found {
    pub entries: Vec<Entry>,
    pub runs: Vec<Run>,
    /// For [`Query::Runs`]: the summary of the runs that the history has forgotten.
    pub floors: Floors,
    /// For [`Query::Runs`]: the messages of those runs that the disk has lost.
    pub lost: Vec<Want>,
    /// `Some` if the result was cut short. It holds the timestamp of the next entry, or 0 in a result with
    /// runs.
    pub continues_at: Option<Timestamp>,
    /// Whether entries of a window were left out because they do not fit its terms.
    pub has_omissions: bool,
    /// Whether the disk could not be read, so that the result has only what is in memory.
    pub is_disk_unreadable: bool,
}

impl Found {
    /// Returns the last entry, if more entries follow it.
    pub fn continues_after(&self) -> Option<&Entry> {
        self.continues_at.and(self.entries.last())
    }
}
