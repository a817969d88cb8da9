//! What one exchange compares. A long history is compared in a **sweep** of such windows, the oldest first, so that an exchange
//! costs the same however long the history is, and messages arrive nearly in order. Pure.
//!
//! ```text
//! Hello::window = from, until, needed, budget, bytes, flags, run, next << 32 | gap_end       8 bytes each, big-endian
//! flags         = 1 the side is a keeper, 2 it is still fetching from others
//! ```

use crate::{
    model::{Timestamp, cursor::Place},
    rooms::order::Progress,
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
    /// What the side lacks may yet reach it.
    pub(crate) is_fetching: bool,
    /// How far the side has come in the other one's messages.
    pub(crate) progress: Progress,
}

/// How much a member can keep of a room.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Terms {
    /// In bytes.
    pub(crate) budget: usize,
    pub(crate) is_keeper: bool,
}

impl Terms {
    /// What both can keep.
    pub(crate) fn and(self, other: Terms) -> Terms {
        Terms { budget: self.budget.min(other.budget), is_keeper: self.is_keeper || other.is_keeper }
    }
}

impl Window {
    pub(super) fn encode(&self) -> Vec<u8> {
        let Some(Terms { budget, is_keeper }) = self.terms else { return Vec::new() };
        let Progress { next, gap_end } = self.progress;
        let flags = u64::from(is_keeper) | u64::from(self.is_fetching) << 1;
        let (from, until, needed) = (self.from.bits(), self.until.bits(), self.needed.bits());
        let numbers = u64::from(next.number) << 32 | u64::from(gap_end);
        let words = [from, until, needed, budget as u64, self.bytes as u64, flags, next.run, numbers];
        words.map(u64::to_be_bytes).as_flattened().to_vec()
    }

    /// Later versions may add words.
    pub(super) fn decode(bytes: &[u8]) -> Window {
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
            terms: Some(Terms { budget: size(budget), is_keeper: flags & 1 != 0 }),
            bytes: size(bytes),
            is_fetching: flags & 2 != 0,
            progress: Progress {
                next: Place { run, number: (numbers >> 32) as u32 },
                gap_end: numbers as u32,
            },
        }
    }
}
