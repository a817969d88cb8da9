//! Selects the messages that this node compares with a neighbour in one exchange by time.
//!
//! An exchange covers a [`Window`] of timestamps. Both sides have to select by the same rules, since every
//! message that only one side lists is sent to the other.
//!
//! An *exchange* is one stream on which the two compare their histories. A *budget* is the number of bytes of
//! messages that a member can keep. Each side states it in its *terms*, which warren 0.2 does not send. A
//! *retained value* is the message that members keep as the current one of its *subject*, a label such as
//! `kitchen/temp`. The code also calls it a *last* value. A *share* is one author's part of a log, and a
//! *cutoff* is the timestamp up to which its messages do not fit into the budget.

use super::{Entry, History, Log, shares::Measure, size};
use crate::{
    base::model::{MessageId, Room, Timestamp, dating::Steady},
    engine::rooms::history::{limits, query::Found, window::Window},
};

/// The messages and retained values that one side of an exchange compares.
#[derive(Clone, Debug, Default)]
pub struct Remembered {
    /// The messages in the window, the oldest first.
    messages: Vec<Entry>,
    /// The retained values in the window. Some of them are in `messages` too.
    retained: Vec<Entry>,
    /// The authors whose retained values this node has evicted, in ascending order. Each is followed by the
    /// timestamp of its latest evicted value. Both are big-endian numbers of 8 bytes.
    pub(crate) evicted: Vec<u8>,
    /// Whether retained values are compared.
    pub has_last: bool,
    pub(crate) window: Window,
    /// Bytes of the budget that the whole room takes. A peer with a smaller budget would not compare the same
    /// messages.
    pub(crate) cost: usize,
    /// Whether a peer with 0.2, which has no windows, would compare the same messages.
    pub(crate) is_whole: bool,
}

impl History {
    /// Returns the messages to compare with a member that runs 0.2.
    pub fn remembered(&self, room: &Room, since: Timestamp, has_last: bool) -> Remembered {
        self.window(room, Window { from: since, ..Window::decode(&[], since) }, usize::MAX, has_last)
    }

    /// Returns the messages of a window. The window is shortened if they are too many, or have more than
    /// `most` bytes.
    pub(crate) fn window(&self, room: &Room, window: Window, most: usize, has_last: bool) -> Remembered {
        self.window_of(room, self.logs.get(room).unwrap_or(&Log::default()), (window, most), has_last)
    }

    /// Like [`Self::window`], but takes the messages from the result of a query.
    pub(crate) fn window_with(
        &self,
        room: &Room,
        found: Found,
        mut window: Window,
        most: usize,
        has_last: bool,
    ) -> Remembered {
        if let Some(next) = found.next
            && window.terms.is_some()
        {
            window.until =
                window.until.min(next.max(Timestamp::from_bits(window.from.bits().saturating_add(1))));
        }
        // This log has no shares, so the budget, which the query has applied, is not applied again.
        let log = Log { entries: found.entries.into(), ..Log::default() };
        let remembered = self.window_of(room, &log, (window, most), has_last);
        Remembered {
            is_whole: remembered.is_whole && found.next.is_none() && !found.is_thinned,
            ..remembered
        }
    }

    /// Selects the messages of a window from `log`, and with `has_last` also the room's retained values.
    fn window_of(
        &self,
        room: &Room,
        log: &Log,
        (mut window, most): (Window, usize),
        has_last: bool,
    ) -> Remembered {
        let empty = Log::default();
        let last = if has_last { self.retained.get(room).unwrap_or(&empty) } else { &empty };
        let (cutoffs, most_last, last_from, since) = match window.terms {
            None => {
                let cutoffs = log.cutoffs(Measure::Count, limits::HISTORY_ENTRIES);
                (cutoffs, limits::RETAINED_SUBJECTS, Timestamp::default(), window.from)
            }
            Some(terms) => {
                // A keeper stores a private room that it cannot read, so it cannot tell the authors apart.
                let measure = if terms.is_keeper { Measure::AllBytes } else { Measure::Bytes };
                (log.cutoffs(measure, terms.budget), usize::MAX, window.from, window.from.max(terms.since))
            }
        };
        let last_cutoffs = last.cutoffs(Measure::Count, most_last);
        let mut of_log = log.since(since);
        let mut of_last = last.since(last_from);
        let mut is_whole = of_last.len() == last.entries.len() && of_last.len() <= limits::RETAINED_SUBJECTS;
        // A vector that grows by doubling would leave holes of this size in the heap.
        let fitting = match window.terms {
            None => limits::HISTORY_ENTRIES,
            Some(_) => limits::HISTORY_WINDOW.min(most / limits::HISTORY_ENTRY_BYTES),
        };
        let expected = of_log.len().saturating_sub(log.since(window.until).len()).min(fitting);
        let mut messages = Vec::<Entry>::with_capacity(expected);
        let mut retained = Vec::new();
        let mut count = 0;
        window.bytes = 0;
        // Merges the messages and the retained values by timestamp, until the window is full.
        loop {
            let [message, value] = [&of_log, &of_last].map(|rest| rest.clone().next().map(Entry::sort_key));
            let is_last = message.is_none() || (value.is_some() && value < message);
            let next = if is_last { of_last.next() } else { of_log.next() };
            let Some(entry) = next.filter(|entry| entry.time < window.until) else { break };
            let cutoff = if is_last {
                last_cutoffs.of(entry.author)
            } else {
                cutoffs.of(entry.author).min(window.needed)
            };
            if entry.time <= cutoff {
                is_whole = false;
                continue;
            }
            if messages.last().is_none_or(|message| message.id != entry.id) {
                let is_full = count >= limits::HISTORY_WINDOW || window.bytes + size(entry) > most;
                if is_full && window.terms.is_some() {
                    // The window ends before this timestamp, so that messages with equal timestamps stay
                    // together. It covers at least one timestamp, though.
                    window.until = entry.time.max(Timestamp::from_bits(window.from.bits() + 1));
                    is_whole = false;
                    break;
                }
                count += 1;
                window.bytes += size(entry);
            }
            let list = if is_last { &mut retained } else { &mut messages };
            list.push(entry.clone());
        }
        let evicted = last.encode_evicted();
        let mut remembered =
            Remembered { messages, retained, evicted, has_last, window, cost: log.cost(), is_whole };
        remembered.end_at(window.until);
        remembered
    }

    /// Returns how many bytes of a room's messages this node would keep. A full room reports a little less,
    /// to leave out what it is about to evict.
    pub(crate) fn budget(&self, room: &Room) -> usize {
        let others = self.logs.iter().filter(|(other, _)| *other != room).map(|(_, log)| log.cost());
        let all = self.message_bytes();
        let free = all.saturating_sub(others.sum()).max(all / (self.logs.len() + 1));
        let is_full = self.logs.get(room).is_some_and(|log| log.evicted != Timestamp::default());
        if is_full { free - 2 * (free / limits::EVICTION_DIVISOR) } else { free }
    }
}

impl Log {
    /// Returns the value of [`Remembered::evicted`] for a log of retained values.
    fn encode_evicted(&self) -> Vec<u8> {
        let mut evicted = Vec::new();
        for (author, share) in &self.authors {
            if share.evicted_until.bits() > 0 && evicted.len() < 16 * limits::HISTORY_FORMER_AUTHORS {
                evicted.extend_from_slice(&author.to_be_bytes());
                evicted.extend_from_slice(&share.evicted_until.bits().to_be_bytes());
            }
        }
        evicted
    }
}

impl Remembered {
    /// Creates a value that only names a window. The exchange reads the entries later.
    pub(crate) fn naming(window: Window, has_last: bool) -> Self {
        Remembered { window, has_last, ..Remembered::default() }
    }

    /// Returns the sorted entries that both members compare, if the other one keeps messages since `time`.
    ///
    /// `has_last`: both want retained values. Those are included whatever their age, since a member that
    /// returns after a month needs them.
    pub fn since(self, time: Timestamp, has_last: bool) -> Vec<Entry> {
        let Remembered { mut messages, mut retained, .. } = self;
        messages.drain(..messages.partition_point(|entry| entry.time < time));
        retained.retain(|last| {
            has_last && messages.binary_search_by_key(&last.sort_key(), Entry::sort_key).is_err()
        });
        if !retained.is_empty() {
            messages.append(&mut retained);
            Entry::sort(&mut messages);
        }
        messages
    }

    /// Leaves out the retained values that the other side has evicted. `evicted` is the other side's
    /// [`Self::evicted`].
    pub(crate) fn leave_out(&mut self, evicted: &[u8]) {
        let (evicted, _) = evicted.as_chunks::<16>();
        self.retained.retain(|entry| {
            let own = (u128::from(entry.author) << 64 | u128::from(entry.time.bits())).to_be_bytes();
            evicted
                .get(evicted.partition_point(|other| *other < own))
                .is_none_or(|next| next[..8] != own[..8])
        });
    }

    /// Leaves out the retained values that the peer gets as numbered lines, in their order: the values that
    /// it has just been sent, and the numbered values that have arrived since the exchange `began`.
    pub(crate) fn leave_out_sent(&mut self, sent: &[MessageId], began: Steady) {
        self.retained
            .retain(|entry| !sent.contains(&entry.id) && (entry.arrived < began || entry.place.run == 0));
    }

    /// Leaves out the entries from `time` on, without shortening the window.
    pub(crate) fn leave_out_after(&mut self, time: Timestamp) {
        let until = self.window.until;
        self.end_at(time);
        self.window.until = until;
    }

    /// Shortens the window so that it ends before `until`, and drops the entries beyond it.
    pub(crate) fn end_at(&mut self, until: Timestamp) {
        self.window.until = self.window.until.min(until);
        for entries in [&mut self.messages, &mut self.retained] {
            entries.truncate(entries.partition_point(|entry| entry.time < until));
        }
    }
}
