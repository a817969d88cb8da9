//! What one exchange compares. A long history is compared in a **sweep** of such windows, the oldest first, so that an exchange
//! costs the same however long the history is, and messages arrive nearly in order. Pure.
//!
//! ```text
//! Hello::window = from, until, needed, budget, bytes, flags, run, next << 32 | gap_end       8 bytes each, big-endian
//! flags         = 1 the side is a keeper, 2 it is still fetching from others, 4 it sends no messages,
//!                 8 it waits for messages of a neighbour, halvings << 8
//! ```

use super::limits;
use crate::{
    base::model::{Timestamp, cursor::Place},
    engine::rooms::limits::HISTORY_SYNC_BYTES,
};

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Window {
    pub(crate) from: Timestamp,
    /// The first time behind it. The answer may name an earlier one.
    pub(crate) until: Timestamp,
    /// Messages after this time are compared although they do not fit into the budget.
    pub(crate) needed: Timestamp,
    /// `None`: the side is of 0.2, which compares all of its messages at once.
    pub(crate) terms: Option<Terms>,
    /// Of the initiator's messages in it. The responder ends the window before it has much more.
    pub(crate) bytes: usize,
    /// How often [`Self::step`] is halved, so that an exchange ends in time on a slow link.
    pub(crate) halvings: u8,
    /// The initiator sends no messages, so the responder may still lack some afterwards.
    pub(crate) only_fetches: bool,
    /// What the side lacks may yet reach it.
    pub(crate) is_fetching: bool,
    /// The side waits for messages of one of its neighbours, which may be too busy to answer.
    pub(crate) awaits_neighbour: bool,
    /// The side's disk has failed, and may have further messages.
    pub(crate) is_disk_away: bool,
    /// How far the side has come in the other one's messages.
    pub(crate) progress: Progress,
}

/// How much a member can keep of a room.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Terms {
    /// In bytes.
    pub(crate) budget: usize,
    pub(crate) is_keeper: bool,
    /// The earliest time of its messages, which its greeting names. Last values may be older.
    pub(crate) since: Timestamp,
}

impl Terms {
    /// What both can keep.
    pub(crate) fn and(self, other: Terms) -> Terms {
        let budget = self.budget.min(other.budget);
        let since = self.since.max(other.since);
        Terms { budget, is_keeper: self.is_keeper || other.is_keeper, since }
    }
}

impl Window {
    /// Bytes that the responder's side may have more than the initiator's. They fit into one exchange, each message with its
    /// length.
    pub(crate) fn step(&self) -> usize {
        (HISTORY_SYNC_BYTES - 2 * limits::HISTORY_ENTRIES) >> self.halvings
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let Some(Terms { budget, is_keeper, .. }) = self.terms else { return Vec::new() };
        let Progress { next, gap_end } = self.progress;
        let flags = u64::from(is_keeper)
            | u64::from(self.is_fetching) << 1
            | u64::from(self.only_fetches) << 2
            | u64::from(self.awaits_neighbour) << 3
            | u64::from(self.is_disk_away) << 4
            | u64::from(self.halvings) << 8;
        let from = self.from.bits();
        let until = self.until.bits();
        let needed = self.needed.bits();
        let numbers = u64::from(next.number) << 32 | u64::from(gap_end);
        let words = [from, until, needed, budget as u64, self.bytes as u64, flags, next.run, numbers];
        words.map(u64::to_be_bytes).as_flattened().to_vec()
    }

    /// Later versions may add words.
    pub(super) fn decode(bytes: &[u8], since: Timestamp) -> Window {
        let Some(words) = bytes.as_chunks().0.first_chunk() else {
            return Window { until: Timestamp::END, needed: Timestamp::END, ..Window::default() };
        };
        let [from, until, needed, budget, bytes, flags, run, numbers] = words.map(u64::from_be_bytes);
        // Sums of these must not overflow.
        let size = |bytes: u64| bytes.min(1 << 30) as usize;
        Window {
            from: Timestamp::from_bits(from),
            until: Timestamp::from_bits(until),
            needed: Timestamp::from_bits(needed),
            terms: Some(Terms { budget: size(budget), is_keeper: flags & 1 != 0, since }),
            bytes: size(bytes),
            halvings: ((flags >> 8) as u8).min(limits::HISTORY_HALVINGS),
            only_fetches: flags & 4 != 0,
            is_fetching: flags & 2 != 0,
            awaits_neighbour: flags & 8 != 0,
            is_disk_away: flags & 16 != 0,
            progress: Progress {
                next: Place { run, number: (numbers >> 32) as u32 },
                gap_end: numbers as u32,
            },
        }
    }
}

/// How far this node has come in an author's current run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    pub(crate) next: Place,
    /// The number behind the latest gap.
    pub(crate) gap_end: u32,
}
