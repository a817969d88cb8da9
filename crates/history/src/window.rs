//! The span of timestamps that one exchange compares. A long history is compared in a sweep of windows, the
//! oldest first. So an exchange costs the same however long the history is, and messages arrive nearly in
//! order.
//!
//! Each side sends a window in its greeting, together with its state and its *budget* (the bytes of messages
//! that it can keep):
//!
//! ```text
//! Hello::window = from, until, needed_after, budget, bytes, flags, run, next << 32 | gap_end,
//!                 and optionally waiting_from        8 bytes each, big-endian
//! flags         = 1 the side is a keeper, 2 it is still fetching from others, 4 it sends no messages,
//!                 8 it waits for messages of a neighbour, 16 its disk has failed, 32 messages are paced,
//!                 64 it is unsure of its retained values,
//!                 128 it has refused readings of the other side, halvings << 8
//! ```

use warren_gossip::internal::spans::SequenceNumber;
use warren_model::Timestamp;

use crate::limits::{self, HISTORY_SYNC_BYTES};

/// The bits of `flags` in an encoded window.
#[derive(Clone, Copy)]
enum Flag {
    IsKeeper = 1,
    IsFetching = 2,
    OnlyFetches = 4,
    AwaitsNeighbour = 8,
    HasDiskFailed = 16,
    IsPaced = 32,
    IsUnsure = 64,
    HasRefused = 128,
}

/// A span of timestamps, and the state of the side that sends it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Window {
    /// The first timestamp in the window.
    pub from: Timestamp,
    /// The first timestamp after the window. The responder may answer with an earlier one.
    pub until: Timestamp,
    /// Messages after this timestamp are compared even if they do not fit into the budget.
    pub needed_after: Timestamp,
    /// `None` if the side is a member page, which compares all of its messages at once.
    pub terms: Option<Terms>,
    /// Bytes of the initiator's messages in the window. The responder shortens the window until its own
    /// messages in it take at most `bytes + max_surplus_bytes()` bytes.
    pub bytes: usize,
    /// How often [`Self::max_surplus_bytes`] is halved, so that an exchange finishes in time on a slow link.
    pub halvings: u8,
    /// Whether the initiator sends no messages, so that the responder may still lack some afterwards.
    pub only_fetches: bool,
    /// Whether the side is still fetching from others, and so may soon have messages that it lacks.
    pub is_fetching: bool,
    /// Whether the side waits for messages of one of its neighbours, which may be too busy to answer.
    pub awaits_neighbour: bool,
    /// Whether the side's disk has failed. The disk may hold further messages.
    pub has_disk_failed: bool,
    /// Whether the messages of a comparison by numbers are sent in bursts, each of which is acknowledged. The
    /// initiator asks for that, and the responder repeats it to agree.
    pub is_paced: bool,
    /// Whether the side is [unsure](super::value_schedule) of its retained values.
    pub is_unsure: bool,
    /// Whether the side has refused readings that the other side has written, so that the exchange confirms none.
    pub has_refused: bool,
    /// How far the side has got in the messages that the other side has written.
    pub progress: Progress,
    /// The timestamp from which on the side has messages that wait for a receiver. The other side compares and
    /// accepts those even if they are older than its history.
    pub waiting_from: Option<Timestamp>,
}

/// How much of a room's history a member can keep.
#[derive(Clone, Copy, Debug)]
pub struct Terms {
    /// Bytes of the room's messages that the member would keep.
    pub budget: usize,
    /// Whether the side is a keeper, which cannot tell the authors apart.
    pub is_keeper: bool,
    /// The earliest timestamp that the member keeps, from its greeting. Retained values may be older.
    pub since: Timestamp,
}

impl Terms {
    /// Returns the terms that satisfy both members.
    pub fn common_with(self, other: Terms) -> Terms {
        let budget = self.budget.min(other.budget);
        let since = self.since.max(other.since);
        Terms { budget, is_keeper: self.is_keeper || other.is_keeper, since }
    }
}

impl Window {
    /// Returns the window of a greeting without terms, which covers all time.
    pub(crate) fn unlimited() -> Window {
        Window { until: Timestamp::END, needed_after: Timestamp::END, ..Window::default() }
    }

    /// Returns by how many bytes the responder's messages in the window may exceed the initiator's. That
    /// many bytes fit into one exchange, after 2 bytes are set aside for each message's length prefix.
    pub fn max_surplus_bytes(&self) -> usize {
        (HISTORY_SYNC_BYTES - 2 * limits::HISTORY_ENTRIES) >> self.halvings
    }

    /// Whether the side keeps no messages of any time, and so compares only retained values.
    pub fn has_only_values(&self) -> bool {
        self.terms.is_some_and(|terms| terms.since.ms() == Timestamp::END.ms())
    }

    pub fn encode(&self) -> Vec<u8> {
        let Some(Terms { budget, is_keeper, .. }) = self.terms else { return Vec::new() };
        let Progress { next, gap_end } = self.progress;
        let bit = |flag: Flag, is_set: bool| if is_set { flag as u64 } else { 0 };
        let flags = bit(Flag::IsKeeper, is_keeper)
            | bit(Flag::IsFetching, self.is_fetching)
            | bit(Flag::OnlyFetches, self.only_fetches)
            | bit(Flag::AwaitsNeighbour, self.awaits_neighbour)
            | bit(Flag::HasDiskFailed, self.has_disk_failed)
            | bit(Flag::IsPaced, self.is_paced)
            | bit(Flag::IsUnsure, self.is_unsure)
            | bit(Flag::HasRefused, self.has_refused)
            | u64::from(self.halvings) << 8;
        let from = self.from.bits();
        let until = self.until.bits();
        let needed_after = self.needed_after.bits();
        let numbers = u64::from(next.number) << 32 | u64::from(gap_end);
        let words = [from, until, needed_after, budget as u64, self.bytes as u64, flags, next.run, numbers];
        words.into_iter().chain(self.waiting_from.map(Timestamp::bits)).flat_map(u64::to_be_bytes).collect()
    }

    /// Decodes a window, and ignores words that later versions may add. Too few bytes give
    /// [`Self::unlimited`].
    pub fn decode(bytes: &[u8], since: Timestamp) -> Window {
        let Some((words, optional_words)) = bytes.as_chunks().0.split_first_chunk() else {
            return Window::unlimited();
        };
        let [from, until, needed_after, budget, bytes, flags, run, numbers] = words.map(u64::from_be_bytes);
        let has = |flag: Flag| flags & flag as u64 != 0;
        // Sizes are capped at 1 GiB, so that their sums cannot overflow.
        let size = |bytes: u64| bytes.min(1 << 30) as usize;
        Window {
            from: Timestamp::from_bits(from),
            until: Timestamp::from_bits(until),
            needed_after: Timestamp::from_bits(needed_after),
            terms: Some(Terms { budget: size(budget), is_keeper: has(Flag::IsKeeper), since }),
            bytes: size(bytes),
            halvings: ((flags >> 8) as u8).min(limits::HISTORY_HALVINGS),
            only_fetches: has(Flag::OnlyFetches),
            is_fetching: has(Flag::IsFetching),
            awaits_neighbour: has(Flag::AwaitsNeighbour),
            has_disk_failed: has(Flag::HasDiskFailed),
            is_paced: has(Flag::IsPaced),
            is_unsure: has(Flag::IsUnsure),
            has_refused: has(Flag::HasRefused),
            progress: Progress {
                next: SequenceNumber { run, number: (numbers >> 32) as u32 },
                gap_end: numbers as u32,
            },
            waiting_from: optional_words.first().map(|word| Timestamp::from_bits(u64::from_be_bytes(*word))),
        }
    }
}

/// How far a node has got in an author's current run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    /// The run and number of the next message to deliver.
    pub next: SequenceNumber,
    /// The number of the first message after the latest gap, or 0.
    pub gap_end: u32,
}
