//! What is read of a room's history. The log in memory and the database answer the same queries.

use std::ops::Range;

use super::{
    Entry,
    floors::Floors,
    runs::{Run, RunId},
    window::Window,
};
use crate::base::model::{MessageId, Timestamp, dating::Steady};

/// A page has at least one item if there is any. It ends after [`QUERY_ENTRIES`](super::limits::QUERY_ENTRIES) entries,
/// [`QUERY_BYTES`](super::limits::QUERY_BYTES) of data, or [`QUERY_RUNS`](super::limits::QUERY_RUNS) runs.
#[derive(Clone, Debug)]
pub(crate) enum Query {
    /// A page of the entries that have a line with this offset or a later one, in the order of their offsets.
    FromOffset(u64),
    /// A page of the entries before one with this shown time, timestamp and ID, the latest first. They are of
    /// [`Class::Chat`](super::Class::Chat), or else of any class.
    Page { before: (u64, Timestamp, MessageId), is_chat: bool },
    /// A page of the runs whose `changed` is above `after` and whose `said` is at least `since`: those with the lowest `changed`.
    Changed { after: u64, since: Steady },
    /// These runs, as far as they are known.
    Runs(Vec<RunId>),
    /// The entries with data that have a wanted line and a timestamp above `after`, by their timestamps. They end before
    /// they exceed `most` bytes or [`HISTORY_WINDOW`](super::limits::HISTORY_WINDOW) entries.
    Lines { wants: Vec<Want>, after: Timestamp, most: usize },
    /// The entries of a window that fit its terms, by timestamp and ID, as `log/comparing.rs` chooses them. They end early if
    /// they are too many, or have more than `most` bytes. `is_rest`: only those without numbers, whatever the budget.
    Window { window: Window, most: usize, is_rest: bool },
}

/// Lines of a run. Wants are sorted by run and number, and do not overlap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Want {
    pub(crate) run: RunId,
    pub(crate) numbers: Range<u32>,
    /// Only those of [`Class::Chat`](super::Class::Chat).
    pub(crate) is_chat: bool,
    /// Only those that were said then or later.
    pub(crate) since: Steady,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Found {
    pub(crate) entries: Vec<Entry>,
    pub(crate) runs: Vec<Run>,
    /// For [`Query::Runs`]: what remains of the runs that are no longer known.
    pub(crate) floors: Floors,
    /// `Some`: the answer ends early. It is the timestamp of the next entry, or 0 behind runs.
    pub(crate) next: Option<Timestamp>,
    /// Entries of a window were left out, since they do not fit its terms.
    pub(crate) is_thinned: bool,
}
