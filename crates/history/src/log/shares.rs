//! Decides which messages of a room do not fit into a budget: the oldest messages of the authors that take
//! most space. An author's part of the log is its *share*.
//!
//! The history uses this to evict messages. Exchanges use it too: two members with different budgets both
//! leave out what exceeds the smaller one, and so compare the same messages.

use warren_base::flat::FlatMap;
use warren_model::{Timestamp, cursor::Author, dating::Steady, envelope::Class};

use super::{Log, Share};
use crate::{Entry, limits};

/// How messages are counted against a budget.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Measure {
    /// Bytes of memory, with a share for each author.
    Bytes,
    /// Like `Bytes`, but the messages of one author are not selected for eviction, except its deletions.
    BytesExcept(Author),
    /// Bytes of memory without shares. A keeper stores a private room that it cannot read, so it does not
    /// know the authors.
    AllBytes,
    /// Bytes of memory, but only deletions are selected for eviction. A deletion is an empty message that
    /// removes the retained value of a subject.
    Deletions,
    /// The number of messages, which is what is limited for a peer without terms.
    Count,
}

/// For each share, the messages that do not fit. Empty if all messages fit.
pub(super) struct Cutoffs {
    authors: FlatMap<Author, Cutoff>,
    measure: Measure,
}

#[derive(Default)]
struct Cutoff {
    /// How much of the share is kept, in the unit of the [`Measure`].
    kept_cost: usize,
    /// The share's messages up to this timestamp do not fit.
    time: Timestamp,
    /// When the share's message with the highest timestamp arrived. Only [`Log::evict`] sets this.
    last_entry_arrived: Steady,
}

impl Measure {
    /// Returns how much of a budget is taken by so many messages, with so many bytes of data.
    fn cost_of(self, entries: usize, bytes: usize) -> usize {
        if self == Measure::Count { entries } else { entries * limits::HISTORY_ENTRY_BYTES + bytes }
    }

    /// Whether the share with this key is exempt from eviction.
    fn spares(self, share: Author) -> bool {
        self == Measure::BytesExcept(share & !0b11) && share & 0b11 != Class::Deletion as Author
    }

    /// Returns the key of the share to which an author's messages count.
    fn share_of(self, author: Author) -> Author {
        if self == Measure::AllBytes { 0 } else { author }
    }
}

impl Cutoffs {
    /// Returns the timestamp up to which an author's messages do not fit.
    pub(super) fn of(&self, author: Author) -> Timestamp {
        self.authors.get(&self.measure.share_of(author)).map_or(Timestamp::default(), |cutoff| cutoff.time)
    }
}

impl Log {
    /// Returns the bytes of the budget that the log takes.
    pub(super) fn cost(&self) -> usize {
        Measure::Bytes.cost_of(self.entries.len(), self.bytes)
    }

    /// Determines which messages have to be left out so that the rest takes at most `budget`.
    pub(super) fn cutoffs(&self, measure: Measure, budget: usize) -> Cutoffs {
        let mut authors = FlatMap::default();
        let mut total = measure.cost_of(self.entries.len(), self.bytes);
        if total <= budget {
            return Cutoffs { authors, measure };
        }
        let mut shared_budget = budget;
        for (author, share) in &self.authors {
            let cost = measure.cost_of(share.entries, share.bytes);
            if measure.spares(*author) {
                shared_budget = shared_budget.saturating_sub(cost);
            } else {
                authors.get_or_insert(measure.share_of(*author), Cutoff::default()).kept_cost += cost;
            }
        }
        // A binary search for the largest size to which the shares can be capped so that all fit. It decides
        // one bit in each round. With shares of 10, 50 and 90 and a budget of 90, the cap is 40.
        let mut share_cap = 0;
        if measure != Measure::Deletions {
            for bit in (0..=budget.max(1).ilog2()).rev() {
                let candidate = share_cap | 1 << bit;
                if authors.values().map(|cutoff| candidate.min(cutoff.kept_cost)).sum::<usize>()
                    <= shared_budget
                {
                    share_cap = candidate;
                }
            }
        }
        // Drop the oldest messages of the shares above that cap until the rest fits. The two lowest bits of
        // `entry.author` hold the message's `Class`, so each class of an author has its own share.
        for entry in &self.entries {
            if total <= budget {
                break;
            }
            let is_deletion = entry.author & 0b11 == Class::Deletion as Author;
            let may_be_left_out = measure != Measure::Deletions || is_deletion;
            if let Some(cutoff) = authors.get_mut(&measure.share_of(entry.author))
                && cutoff.kept_cost > share_cap
                && may_be_left_out
            {
                let cost = measure.cost_of(1, entry.size());
                cutoff.kept_cost -= cost;
                cutoff.time = entry.time;
                total -= cost;
            }
        }
        Cutoffs { authors, measure }
    }

    /// Evicts messages until the rest takes at most `budget` bytes. They are not accepted again.
    ///
    /// Timestamps start lower again when a clock that was days ahead is corrected. A numbered message is
    /// therefore spared if it was written after its author's highest timestamp had arrived. Another call may
    /// then be needed.
    pub(super) fn evict(&mut self, measure: Measure, budget: usize) {
        let mut cutoffs = self.cutoffs(measure, budget).authors;
        let mut evicted = self.evicted;
        // The entries are sorted by timestamp, so the value that remains is that of each share's last entry.
        for entry in &self.entries {
            if let Some(cutoff) = cutoffs.get_mut(&entry.author) {
                cutoff.last_entry_arrived = entry.arrived.max(entry.said.at);
            }
        }
        // Only a log of retained values has `subjects`, and it spares nothing. Run 0 means that a message has
        // no number, and `said.at` is when it was written, by this node's steady clock.
        let is_message_log = self.subjects.is_empty();
        self.remove_if(&mut |entry, share| {
            let Some(&Cutoff { kept_cost, time: cutoff, last_entry_arrived }) = cutoffs.get(&entry.author)
            else {
                return false;
            };
            let is_spared = is_message_log && entry.place.run != 0 && entry.said.at > last_entry_arrived;
            let is_share_too_large = measure.cost_of(share.entries, share.bytes) > kept_cost;
            let is_removed = !is_spared && (entry.time <= cutoff || is_share_too_large);
            if is_removed {
                share.evicted_until = share.evicted_until.max(cutoff);
                evicted = evicted.max(cutoff);
            }
            is_removed
        });
        self.evicted = evicted;
    }

    /// Removes the entries for which the callback returns `true`, and returns their number.
    pub(super) fn remove_if(&mut self, should_remove: &mut dyn FnMut(&Entry, &mut Share) -> bool) -> usize {
        let Log { entries, authors, bytes, local, dropped_reading, .. } = self;
        let before = entries.len();
        entries.retain(|entry| {
            let Some(share) = authors.get_mut(&entry.author) else { return true };
            let is_removed = should_remove(entry, share);
            if is_removed {
                share.entries -= 1;
                share.bytes -= entry.size();
                *bytes -= entry.size();
                if *local == Some(entry.author()) && !entry.is_chat() {
                    *dropped_reading = (*dropped_reading).max(Some(entry.said.at));
                }
            }
            !is_removed
        });
        entries.shrink_to(entries.len() + entries.len() / 8);
        self.forget_authors();
        before - self.entries.len()
    }

    /// Forgets the authors that have no message left, if there are many. Their evicted messages may then be
    /// accepted once more.
    pub(super) fn forget_authors(&mut self) {
        if self.authors.len() > self.entries.len() + limits::HISTORY_FORMER_AUTHORS {
            self.authors.retain(|_, share| share.entries > 0);
        }
    }
}
