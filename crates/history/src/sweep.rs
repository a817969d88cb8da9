//! The state of a sweep: the series of exchanges in which this node compares a room's history with one
//! neighbour. Each exchange covers a window of timestamps, the oldest first. The schedule keeps this state
//! between the exchanges.

use std::time::Instant;

use warren_model::Timestamp;

use crate::window::Terms;

/// The part of a history that remains to be compared with a neighbour, and how to compare it.
#[derive(Clone, Copy)]
pub struct Sweep {
    /// The timestamp at which the next window begins.
    pub from: Timestamp,
    /// Messages after this timestamp are compared even if they exceed what a side can keep. See
    /// [`Window::needed_after`](super::window::Window::needed_after).
    pub needed_after: Timestamp,
    /// The neighbour's terms, which say how much history it can keep. `None` until it has answered, and
    /// `Some(None)` if it is a member page, which sends no terms.
    pub terms: Option<Option<Terms>>,
    /// The timestamp from which on the earlier exchanges have compared the messages by time, if any has.
    pub compared_since: Option<Timestamp>,
    /// Whether this node sends no more messages unasked, so that the neighbour has to fetch what it lacks.
    /// That is so once the neighbour was sent as much as it accepts unasked, or if the link is slow.
    pub only_fetches: bool,
    /// How often the size of a window is halved for a slow link. See
    /// [`Window::halvings`](super::window::Window::halvings).
    pub halvings: u8,
    /// Whether the latest exchange was so short that the next one need not be paced.
    pub is_link_fast: bool,
    /// Whether the sweep only passes on messages that gossip was still spreading. It is skipped if the
    /// neighbour has them when it is due.
    pub is_optional: bool,
    /// An exchange that the neighbour begins after this time makes the sweep unnecessary. `None` stands for
    /// the time at which the sweep is due.
    pub requested_at: Option<Instant>,
    /// Whether this node holds back messages until the sweep ends, because earlier ones are missing. Such a
    /// sweep runs even if the neighbour begins an exchange of its own.
    pub is_awaited: bool,
    /// Whether the latest exchange has brought new messages, or timed out while awaited messages were on
    /// their way.
    pub is_fetching: bool,
    /// The number of failed exchanges since the last one that made progress.
    pub failures: u32,
}

impl Sweep {
    /// Creates a sweep of all messages from a timestamp on.
    pub const fn since(from: Timestamp) -> Self {
        Sweep {
            from,
            needed_after: Timestamp::END,
            terms: None,
            compared_since: None,
            only_fetches: false,
            halvings: 0,
            is_link_fast: false,
            is_optional: false,
            requested_at: None,
            is_awaited: false,
            is_fetching: false,
            failures: 0,
        }
    }

    /// Creates a sweep that looks for missing messages, while the messages after them are held back.
    pub fn awaited(from: Timestamp, needed_after: Timestamp) -> Self {
        Sweep { needed_after, is_awaited: true, ..Sweep::since(from) }
    }

    /// Whether the neighbour has not answered any exchange of this sweep yet.
    pub(crate) fn is_first_exchange(&self) -> bool {
        self.terms.is_none()
    }

    /// Returns a sweep that covers both this one and `other`.
    pub(crate) fn merged_with(self, other: Sweep) -> Sweep {
        let halvings = self.halvings.max(other.halvings);
        // On a slow link this node sends nothing unasked.
        let is_link_slow = halvings > 0;
        let is_same_progress = self.from == other.from && self.compared_since == other.compared_since;
        Sweep {
            from: self.from.min(other.from),
            needed_after: self.needed_after.min(other.needed_after),
            terms: self.terms.or(other.terms),
            compared_since: if is_same_progress { self.compared_since } else { None },
            only_fetches: (self.only_fetches && other.only_fetches) || is_link_slow,
            halvings,
            is_link_fast: self.is_link_fast || other.is_link_fast,
            is_optional: self.is_optional && other.is_optional,
            requested_at: self.requested_at.zip(other.requested_at).map(|(one, other)| one.max(other)),
            is_awaited: self.is_awaited || other.is_awaited,
            is_fetching: self.is_fetching || other.is_fetching,
            failures: self.failures.max(other.failures),
        }
    }

    /// A sweep of the whole history.
    pub const ALL: Sweep = Sweep::since(Timestamp::from_bits(0));
}
