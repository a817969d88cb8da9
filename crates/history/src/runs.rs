//! The record of a [`Run`]. It notes which messages have arrived and which were appended to the room's log.
//! The ledger holds these records, and the database stores them. A record outlasts its messages, so that an
//! expired message is not accepted again.

use std::time::Duration;

use libp2p::PeerId;
use warren_gossip::internal::spans::{SequenceNumber, Spans};
use warren_model::{
    Nick, Timestamp,
    batch::{Appended, Batch},
    cursor::author_of,
    dating::{Dating, Steady},
};

pub(crate) use crate::entry::RunId;
use crate::{Entry, limits};

/// This node's record of one run: the series of messages that an author numbers from 0 after a start.
#[derive(Clone, Debug)]
pub struct Run {
    pub author: PeerId,
    pub nick: Option<Nick>,
    /// The run's ID and the messages that have arrived, whether the history still has them or not. Below
    /// [`Spans::exact_from`], the set may also include messages that never arrived.
    pub received_messages: Spans,
    /// Bytes of the history's memory budget that the run's messages have taken: first for chat, then for all
    /// other messages.
    pub bytes: [u64; 2],
    /// When the run's first message was written.
    pub began: Steady,
    /// When the run's latest message was written.
    pub last_written_at: Steady,
    /// How many numbered messages had arrived in the room once the run's latest message had arrived. The
    /// ledger calls this its count of changes.
    pub(crate) last_change: u64,
    /// The messages before this number have been appended to the log, or given up as lost.
    pub next_number: u32,
    /// The timestamp of the run's latest appended batch.
    pub time: Timestamp,
    /// The offset in the log just after that batch.
    pub end_offset: u64,
    pub end: End,
    pub since_join: Option<PartSinceJoin>,
    pub unseen: Option<UnseenStart>,
    /// The number after the last message that the disk has dropped on purpose, for its age or its bounds: first for
    /// chat, then for all other messages. A later message that has arrived and is not there is lost.
    pub(crate) dropped_until: [u32; 2],
}

/// The part of a run that may have been written while this node was in the room, so that missing messages of
/// it count as lost. `offset` and `number` are those of the part's first message.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct PartSinceJoin {
    #[prost(uint64, tag = "1")]
    pub offset: u64,
    #[prost(uint32, tag = "2")]
    pub number: u32,
    /// The part's last message was written no later than this time.
    #[prost(sint64, tag = "3")]
    pub written_until: i64,
}

/// The first messages of a run that began before this node was in the room, if no neighbour had them.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct UnseenStart {
    /// The length of the log when this node learnt of the run.
    #[prost(uint64, tag = "1")]
    pub offset: u64,
    /// The number of those messages.
    #[prost(uint32, tag = "2")]
    pub messages: u32,
    /// The unseen messages may have been written until this time. See [`Appended::unseen_until`].
    #[prost(sint64, tag = "3")]
    pub until: i64,
}

/// The end of a run, as its author has reported it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum End {
    /// The author has reported no end.
    #[default]
    Open,
    /// The author has crashed, and does not know how many messages the run had.
    Unknown,
    /// The author has reported how many messages the run had.
    Known,
}

impl Run {
    /// Creates the record of a run without any message. `written_at`: when its first known batch was written.
    pub fn new(author: PeerId, run: u64, written_at: Steady) -> Self {
        let mut received_messages = Spans::default();
        received_messages.set_run(run);
        Run {
            author,
            nick: None,
            received_messages,
            bytes: [0; 2],
            began: written_at,
            last_written_at: written_at,
            last_change: 0,
            next_number: 0,
            // A run's ID is the timestamp at which it began.
            time: Timestamp::from_bits(run),
            end_offset: 0,
            end: End::Open,
            since_join: None,
            unseen: None,
            dropped_until: [0; 2],
        }
    }

    pub fn id(&self) -> RunId {
        (author_of(&self.author), self.received_messages.run())
    }

    /// Returns the run and number of the next message to append.
    pub fn place(&self) -> SequenceNumber {
        SequenceNumber { run: self.received_messages.run(), number: self.next_number }
    }

    /// Returns the number before which the disk has dropped all messages on purpose.
    pub(crate) fn kept_from(&self) -> u32 {
        let classes = self.bytes.iter().zip(self.dropped_until).filter(|(bytes, _)| **bytes > 0);
        classes.map(|(_, until)| until).min().unwrap_or(0)
    }

    pub(crate) fn raise_dropped_until(&mut self, until: [u32; 2]) {
        self.dropped_until = [0, 1].map(|class| self.dropped_until[class].max(until[class]));
    }

    /// Returns a head: a batch without messages, which reports that the run has reached [`Self::place`].
    pub fn head(&self) -> Batch {
        // A batch implies that its run began `run_age` before its timestamp. `run_age` includes messages that
        // have arrived but are not appended yet, and `self.time` does not. The timestamp is therefore raised,
        // so that the run does not seem to have begun earlier than it did.
        let run_age = self.last_written_at - self.began;
        let time = self.time.max(
            Timestamp::before_run(self.place().run).ahead(Duration::from_millis(run_age.unsigned_abs())),
        );
        Batch {
            written: Dating { at: self.last_written_at, is_exact: true, is_shown_time_trusted: false },
            run_age,
            ..Batch::head(self.author, self.nick.clone(), time, self.place())
        }
    }

    /// Records the arrival of a message. `last_change` is the ledger's new count of changes.
    pub fn add(&mut self, entry: &Entry, last_change: u64) {
        self.received_messages.cover(entry.span(), self.next_number);
        self.bytes[usize::from(!entry.is_chat())] += (limits::HISTORY_ENTRY_BYTES + entry.size()) as u64;
        self.began = self.began.min(entry.said.at);
        self.last_written_at = self.last_written_at.max(entry.said.at);
        self.last_change = last_change;
    }

    /// Updates `unseen` for a batch that is appended at `offset`. If the batch is itself one of the unseen
    /// messages and has arrived late, only the messages before it remain unseen.
    pub(crate) fn note_unseen_start(&mut self, Appended { batch, unseen_until, .. }: &Appended, offset: u64) {
        let messages_before_batch = batch.place.number;
        let unseen = match self.unseen {
            None => unseen_until.map(|until| UnseenStart { offset, messages: messages_before_batch, until }),
            Some(known) if messages_before_batch >= known.messages => Some(known),
            Some(known) => Some(UnseenStart {
                messages: messages_before_batch,
                until: known.until.min(batch.written.at),
                ..known
            }),
        };
        self.unseen = unseen.filter(|unseen| unseen.messages > 0);
    }

    /// Merges another record of the same run into this one. A record in memory may have been created anew
    /// while the disk still had one.
    pub fn merge(&mut self, other: &Run) {
        self.nick = self.nick.take().or_else(|| other.nick.clone());
        self.bytes = [0, 1].map(|class| self.bytes[class].max(other.bytes[class]));
        self.began = self.began.min(other.began);
        self.last_written_at = self.last_written_at.max(other.last_written_at);
        self.last_change = self.last_change.max(other.last_change);
        self.end_offset = self.end_offset.max(other.end_offset);
        self.next_number = self.next_number.max(other.next_number);
        self.time = self.time.max(other.time);
        self.end = self.end.max(other.end);
        self.raise_dropped_until(other.dropped_until);
        self.unseen = self.unseen.into_iter().chain(other.unseen).min_by_key(|unseen| unseen.messages);
        self.since_join = match (self.since_join, other.since_join) {
            (Some(own_part), Some(other_part)) => {
                let earlier = if own_part.offset <= other_part.offset { own_part } else { other_part };
                Some(PartSinceJoin {
                    written_until: own_part.written_until.max(other_part.written_until),
                    ..earlier
                })
            }
            (own_part, other_part) => own_part.or(other_part),
        };
        self.received_messages.mark_inexact_below(other.received_messages.exact_from());
        for span in other.received_messages.iter() {
            self.received_messages.cover(span, self.next_number);
        }
    }
}
