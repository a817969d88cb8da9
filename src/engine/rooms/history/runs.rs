//! What this node has had of each run of each author. It outlasts the messages, so that none of them comes back. Pure.

use std::time::Duration;

use libp2p::PeerId;

pub(crate) use super::entry::RunId;
use super::{Entry, limits};
use crate::base::model::{
    Nick, Timestamp,
    cursor::{Place, author_of},
    dating::{Dating, Steady},
    post::Post,
    spans::Spans,
};

#[derive(Clone, Debug)]
pub(crate) struct Run {
    pub(crate) author: PeerId,
    pub(crate) nick: Option<Nick>,
    /// The lines that have arrived, whether the history still has them or not. Below [`Spans::exact_from`] it errs towards
    /// more lines.
    pub(crate) had: Spans,
    /// What its chat and its other messages have taken of a budget.
    pub(crate) bytes: [u64; 2],
    /// When the first and the latest of those lines were said.
    pub(crate) began: Steady,
    pub(crate) said: Steady,
    /// How many messages had arrived in the room with its latest one.
    pub(crate) changed: u64,
    /// The lines before this number have had their turns, or were given up.
    pub(crate) next: u32,
    /// The timestamp of the latest post that had its turn, and the number of the room's turns behind it.
    pub(crate) time: Timestamp,
    pub(crate) end_offset: u64,
    pub(crate) end: End,
    pub(crate) heard: Option<Heard>,
}

/// The part of a run that may have been said while this node listened: the turn and the number of its first line, and its end.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Heard {
    #[prost(uint64, tag = "1")]
    pub(crate) offset: u64,
    #[prost(uint32, tag = "2")]
    pub(crate) number: u32,
    /// Its last line was said no later than this.
    #[prost(sint64, tag = "3")]
    pub(crate) said_by: i64,
}

/// What its author has said about the end of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum End {
    #[default]
    Open,
    /// The author has crashed, and does not know how many lines the run had.
    Unknown,
    Known,
}

impl Run {
    /// Without any line. `said`: when its first known post was said.
    pub(crate) fn new(author: PeerId, run: u64, said: Steady) -> Self {
        let mut had = Spans::default();
        had.set_run(run);
        Run {
            author,
            nick: None,
            had,
            bytes: [0; 2],
            began: said,
            said,
            changed: 0,
            next: 0,
            time: Timestamp::from_bits(run),
            end_offset: 0,
            end: End::Open,
            heard: None,
        }
    }

    pub(crate) fn id(&self) -> RunId {
        (author_of(&self.author), self.had.run())
    }

    /// The place whose turn it is.
    pub(crate) fn place(&self) -> Place {
        Place { run: self.had.run(), number: self.next }
    }

    /// A post without lines at that place.
    pub(crate) fn head(&self) -> Post {
        // The age counts lines that still wait for their turns, and the time does not. The run must not seem to begin earlier.
        let run_age = self.said - self.began;
        let time = self.time.max(self.place().began().ahead(Duration::from_millis(run_age.unsigned_abs())));
        Post {
            said: Dating { at: self.said, is_exact: true, is_dated: false },
            run_age,
            ..Post::head(self.author, self.nick.clone(), time, self.place())
        }
    }

    /// One of its messages has arrived.
    pub(crate) fn add(&mut self, entry: &Entry, changed: u64) {
        self.had.cover(entry.span(), self.next);
        self.bytes[usize::from(!entry.is_chat())] += (limits::HISTORY_ENTRY_BYTES + entry.size()) as u64;
        (self.began, self.said) = (self.began.min(entry.said.at), self.said.max(entry.said.at));
        self.changed = changed;
    }

    /// Adds what another record has of the same run: one in memory may have begun anew while the disk had one.
    pub(crate) fn merge(&mut self, other: &Run) {
        self.nick = self.nick.take().or_else(|| other.nick.clone());
        self.bytes = [0, 1].map(|class| self.bytes[class].max(other.bytes[class]));
        (self.began, self.said) = (self.began.min(other.began), self.said.max(other.said));
        (self.changed, self.end_offset) =
            (self.changed.max(other.changed), self.end_offset.max(other.end_offset));
        (self.next, self.time) = (self.next.max(other.next), self.time.max(other.time));
        self.end = self.end.max(other.end);
        self.heard = self.heard.into_iter().chain(other.heard).reduce(|one, other| Heard {
            said_by: one.said_by.max(other.said_by),
            ..if one.offset <= other.offset { one } else { other }
        });
        self.had.doubt_below(other.had.exact_from());
        other.had.iter().for_each(|span| self.had.cover(span, self.next));
    }
}
