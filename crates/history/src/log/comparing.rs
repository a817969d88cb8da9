//! Selects the messages that this node compares with a neighbour in one exchange by time.
//!
//! An exchange covers a [`Window`] of timestamps. Both sides have to select by the same rules, since every
//! message that only one side lists is sent to the other.

use warren_model::{MessageId, Room, Timestamp, dating::Steady};

use super::{
    Entry, History, Log,
    shares::{Cutoffs, Measure},
};
use crate::{
    Early,
    limits::{self, HISTORY_SYNC_BYTES},
    query::{Found, Query},
    window::Window,
};

/// Bytes of one record in [`Remembered::evicted`]: an author and a timestamp.
const EVICTED_RECORD_BYTES: usize = 16;

/// The selection of messages and retained values that one side of an exchange compares.
#[derive(Clone, Debug, Default)]
pub struct Remembered {
    /// The messages in the window, the oldest first.
    messages: Vec<Entry>,
    /// The retained values in the window. Some of them are in `messages` too.
    retained: Vec<Entry>,
    /// The authors whose retained values this node has evicted, in ascending order. Each is followed by the
    /// timestamp of its latest evicted value. Both are big-endian numbers of 8 bytes.
    pub evicted: Vec<u8>,
    /// Whether retained values are compared.
    pub has_retained: bool,
    pub window: Window,
    /// Bytes of the budget that the whole room takes. A peer with a smaller budget would not compare the same
    /// messages.
    pub cost: usize,
    /// Whether a peer without terms would select the same messages. Such a peer has no windows and compares
    /// all its messages at once, so this is false if a limit has left anything out.
    pub(crate) matches_without_terms: bool,
}

/// Which messages and retained values a window may have, by its terms.
struct SelectionRules {
    /// The earliest timestamp of a message, and that of a retained value.
    messages_from: Timestamp,
    retained_from: Timestamp,
    /// For each author, the messages that do not fit into the budget, and the same for retained values.
    message_cutoffs: Cutoffs,
    retained_cutoffs: Cutoffs,
}

impl SelectionRules {
    fn new(log: &Log, retained_log: &Log, window: &Window) -> Self {
        match window.terms {
            // Without terms, numbers are limited and not bytes, and retained values of any age are compared.
            None => SelectionRules {
                messages_from: window.from,
                retained_from: Timestamp::default(),
                message_cutoffs: log.cutoffs(Measure::Count, limits::HISTORY_ENTRIES),
                retained_cutoffs: retained_log.cutoffs(Measure::Count, limits::RETAINED_SUBJECTS),
            },
            Some(terms) => {
                // A keeper stores a private room that it cannot read, so it cannot tell the authors apart.
                let measure = if terms.is_keeper { Measure::AllBytes } else { Measure::Bytes };
                SelectionRules {
                    messages_from: window.from.max(terms.since),
                    retained_from: window.from,
                    message_cutoffs: log.cutoffs(measure, terms.budget),
                    retained_cutoffs: retained_log.cutoffs(Measure::Count, usize::MAX),
                }
            }
        }
    }
}

impl History {
    /// Returns the messages of a window. The window is shortened if they are too many, or have more than
    /// `max_bytes` bytes.
    pub fn window(&self, room: &Room, window: Window, max_bytes: usize, with_retained: bool) -> Remembered {
        self.select_window(
            room,
            self.logs.get(room).unwrap_or(&Log::default()),
            window,
            max_bytes,
            with_retained,
        )
    }

    /// Like [`Self::window`], but takes the messages from the result of a query.
    pub fn window_from_query(
        &self,
        room: &Room,
        found: Found,
        mut window: Window,
        max_bytes: usize,
        with_retained: bool,
    ) -> Remembered {
        // If the query was cut short at `next`, the window ends there, but covers at least one timestamp.
        if let Some(next) = found.continues_at
            && window.terms.is_some()
        {
            window.until =
                window.until.min(next.max(Timestamp::from_bits(window.from.bits().saturating_add(1))));
        }
        // The query has applied the budget already. This temporary log does not count the bytes of each
        // author, so `select_window` does not apply the budget again.
        let log = Log { entries: found.entries.into(), ..Log::default() };
        let selection = self.select_window(room, &log, window, max_bytes, with_retained);
        Remembered {
            matches_without_terms: selection.matches_without_terms
                && found.continues_at.is_none()
                && !found.has_omissions,
            ..selection
        }
    }

    /// Selects the messages of a window from `log`, and with `with_retained` also the room's retained values.
    /// It merges the messages and the retained values by timestamp, until the window is full.
    ///
    /// Messages after `window.needed_after` are compared even if they do not fit into the budget.
    fn select_window(
        &self,
        room: &Room,
        log: &Log,
        mut window: Window,
        max_bytes: usize,
        with_retained: bool,
    ) -> Remembered {
        let empty = Log::default();
        let retained_log = if with_retained { self.retained.get(room).unwrap_or(&empty) } else { &empty };
        let rules = SelectionRules::new(log, retained_log, &window);
        let mut messages_left = log.since(rules.messages_from);
        let mut retained_left = retained_log.since(rules.retained_from);
        let mut matches_without_terms = retained_left.len() == retained_log.entries.len()
            && retained_left.len() <= limits::RETAINED_SUBJECTS;
        // The vector gets its full capacity at once. If it grew by doubling, each freed buffer would leave a
        // large hole in the heap.
        let max_entries = match window.terms {
            None => limits::HISTORY_ENTRIES,
            Some(_) => limits::HISTORY_WINDOW.min(max_bytes / limits::HISTORY_ENTRY_BYTES),
        };
        let expected = messages_left.len().saturating_sub(log.since(window.until).len()).min(max_entries);
        let mut messages = Vec::<Entry>::with_capacity(expected);
        let mut retained = Vec::new();
        let mut count = 0;
        // The exchange has to read these bytes from the disk.
        let mut shed_bytes = 0;
        window.bytes = 0;
        loop {
            let next_message = messages_left.clone().next().map(Entry::sort_key);
            let next_retained = retained_left.clone().next().map(Entry::sort_key);
            let is_retained = match (next_message, next_retained) {
                (None, _) => true,
                (Some(_), None) => false,
                (Some(message_key), Some(retained_key)) => retained_key < message_key,
            };
            let next = if is_retained { retained_left.next() } else { messages_left.next() };
            let Some(entry) = next.filter(|entry| entry.time < window.until) else { break };
            let cutoff = if is_retained {
                rules.retained_cutoffs.of(entry.author)
            } else {
                rules.message_cutoffs.of(entry.author).min(window.needed_after)
            };
            let counts_as_missing = entry.early == Some(Early::AwaitsMessage) && !window.has_only_values();
            if entry.time <= cutoff || counts_as_missing {
                matches_without_terms = false;
                continue;
            }
            // A retained value that was just added as a message counts only once.
            if messages.last().is_none_or(|message| message.id != entry.id) {
                shed_bytes += entry.shed_bytes as usize;
                let is_too_large = window.bytes + entry.size() > max_bytes || shed_bytes > HISTORY_SYNC_BYTES;
                let is_full = count >= limits::HISTORY_WINDOW || is_too_large;
                if is_full && window.terms.is_some() {
                    // The window ends before this timestamp, so that messages with equal timestamps stay
                    // together. It covers at least one timestamp, though.
                    window.until = entry.time.max(Timestamp::from_bits(window.from.bits() + 1));
                    matches_without_terms = false;
                    break;
                }
                count += 1;
                window.bytes += entry.size();
            }
            let list = if is_retained { &mut retained } else { &mut messages };
            list.push(entry.clone());
        }
        let evicted = retained_log.encode_evicted();
        let mut selection = Remembered {
            messages,
            retained,
            evicted,
            has_retained: with_retained,
            window,
            cost: log.cost(),
            matches_without_terms,
        };
        selection.end_at(window.until);
        selection
    }

    /// Returns how many bytes of a room's messages this node would keep. A room that has evicted messages
    /// reports less, by twice what one eviction frees, to leave out what it is about to evict.
    pub fn budget(&self, room: &Room) -> usize {
        let other_rooms = self.logs.iter().filter(|(other, _)| *other != room).map(|(_, log)| log.cost());
        let total = self.message_budget();
        // The room gets what the other rooms leave, but at least an equal part, since those would evict for
        // it.
        let available = total.saturating_sub(other_rooms.sum()).max(total / (self.logs.len() + 1));
        let has_evicted = self.logs.get(room).is_some_and(|log| log.evicted != Timestamp::default());
        if has_evicted { available - 2 * (available / limits::EVICTION_DIVISOR) } else { available }
    }
}

impl Log {
    /// Returns the value of [`Remembered::evicted`] for a log of retained values.
    fn encode_evicted(&self) -> Vec<u8> {
        let mut evicted = Vec::new();
        for (author, share) in &self.authors {
            if share.evicted_until.bits() > 0
                && evicted.len() < EVICTED_RECORD_BYTES * limits::HISTORY_FORMER_AUTHORS
            {
                evicted.extend_from_slice(&author.to_be_bytes());
                evicted.extend_from_slice(&share.evicted_until.bits().to_be_bytes());
            }
        }
        evicted
    }
}

impl Remembered {
    /// Creates a selection that has a window but no entries yet. The exchange reads the entries later.
    pub fn with_window_only(window: Window, with_retained: bool) -> Self {
        Remembered { window, has_retained: with_retained, ..Remembered::default() }
    }

    /// Returns the sorted entries that both members compare, if the other one keeps messages since `time`.
    ///
    /// `with_retained`: both want retained values. Those are included whatever their age, since a member that
    /// returns after a month needs them.
    pub fn since(self, time: Timestamp, with_retained: bool) -> Vec<Entry> {
        let Remembered { mut messages, mut retained, .. } = self;
        messages.drain(..messages.partition_point(|entry| entry.time < time));
        retained.retain(|value| {
            with_retained && messages.binary_search_by_key(&value.sort_key(), Entry::sort_key).is_err()
        });
        if !retained.is_empty() {
            messages.append(&mut retained);
            Entry::sort(&mut messages);
        }
        messages
    }

    /// Returns the messages and the retained values. A value may occur twice.
    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.messages.iter().chain(&self.retained)
    }

    /// Returns the query for the envelopes that only the disk has, if there are any. A value that is among
    /// the messages is compared as one of those.
    pub fn query_for_shed(&self) -> Option<Query> {
        let is_only_retained =
            |value: &&Entry| self.messages.binary_search_by_key(&value.sort_key(), Entry::sort_key).is_err();
        Query::for_shed(&mut self.retained.iter().filter(is_only_retained), HISTORY_SYNC_BYTES)
    }

    /// Adds the envelopes from the answer to [`Self::query_for_shed`].
    pub fn add_envelopes(&mut self, loaded: &[Entry]) {
        for value in &mut self.retained {
            if let Some(whole) = value.with_envelope(loaded) {
                *value = whole;
            }
        }
    }

    /// Leaves out the retained values that the other side has evicted. `evicted` is the other side's
    /// [`Self::evicted`].
    pub(crate) fn leave_out_evicted(&mut self, evicted: &[u8]) {
        // The records sort by author and time. So if the first record at or after a value has the value's
        // author, the other side has evicted that author's values at least up to this one.
        let (records, _) = evicted.as_chunks::<EVICTED_RECORD_BYTES>();
        self.retained.retain(|entry| {
            let value_key = (u128::from(entry.author) << 64 | u128::from(entry.time.bits())).to_be_bytes();
            let next_record = records.get(records.partition_point(|record| *record < value_key));
            // The first 8 bytes are the author.
            let is_evicted = next_record.is_some_and(|record| record[..8] == value_key[..8]);
            !is_evicted
        });
    }

    /// Leaves out the retained values that the peer gets as numbered messages, in their order: the values
    /// that it has just been sent, and the numbered values that have arrived since the exchange `began`.
    pub(crate) fn leave_out_sent(&mut self, sent_ids: &[MessageId], began: Steady) {
        self.retained.retain(|entry| {
            let is_numbered = entry.place.run != 0;
            let is_new_numbered = is_numbered && entry.arrived >= began;
            !sent_ids.contains(&entry.id) && !is_new_numbered
        });
    }

    /// Leaves out the entries from `time` on, without shortening the window.
    pub fn leave_out_from(&mut self, time: Timestamp) {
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
