//! What a member brings to an exchange with another one. Pure.

use super::{Entry, History, Log, shares::Measure, size};
use crate::{
    base::model::{MessageId, Room, Timestamp, dating::Steady},
    engine::rooms::history::{limits, query::Found, window::Window},
};

/// What a member compares with another one.
#[derive(Clone, Debug, Default)]
pub struct Remembered {
    /// Those of the window, the oldest first.
    messages: Vec<Entry>,
    /// The last values of the window: some of them, and others.
    retained: Vec<Entry>,
    /// Authors of which this node has dropped last values, in ascending order, each with the time of the latest one: 8 bytes for
    /// each, big-endian.
    pub(crate) evicted: Vec<u8>,
    /// The last values of subjects are wanted.
    pub has_last: bool,
    pub(crate) window: Window,
    /// What the whole room takes: a peer with a smaller budget would not compare the same messages.
    pub(crate) cost: usize,
    /// 0.2 would compare the same messages.
    pub(crate) is_whole: bool,
}

impl History {
    /// What to compare with a member of 0.2.
    pub fn remembered(&self, room: &Room, since: Timestamp, has_last: bool) -> Remembered {
        self.window(room, Window { from: since, ..Window::decode(&[], since) }, usize::MAX, has_last)
    }

    /// The messages of a window, which ends early if they are too many, or have more than `most` bytes.
    pub(crate) fn window(&self, room: &Room, window: Window, most: usize, has_last: bool) -> Remembered {
        self.window_of(room, self.logs.get(room).unwrap_or(&Log::default()), (window, most), has_last)
    }

    /// The same for the messages that a query has found.
    pub(crate) fn window_with(
        &self,
        room: &Room,
        found: Found,
        mut window: Window,
        most: usize,
        has_last: bool,
    ) -> Remembered {
        if let Some(next) = found.next.filter(|_| window.terms.is_some()) {
            window.until =
                window.until.min(next.max(Timestamp::from_bits(window.from.bits().saturating_add(1))));
        }
        // Without shares, nothing is left out again.
        let log = Log { entries: found.entries.into(), ..Log::default() };
        let remembered = self.window_of(room, &log, (window, most), has_last);
        Remembered {
            is_whole: remembered.is_whole && found.next.is_none() && !found.is_thinned,
            ..remembered
        }
    }

    fn window_of(
        &self,
        room: &Room,
        log: &Log,
        (mut window, most): (Window, usize),
        has_last: bool,
    ) -> Remembered {
        let empty = Log::default();
        let last = self.retained.get(room).filter(|_| has_last).unwrap_or(&empty);
        let (cutoffs, most_last, last_from, since) = match window.terms {
            None => {
                let cutoffs = log.cutoffs(Measure::Count, limits::HISTORY_ENTRIES);
                (cutoffs, limits::RETAINED_SUBJECTS, Timestamp::default(), window.from)
            }
            Some(terms) => {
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
        loop {
            let [message, value] = [&of_log, &of_last].map(|rest| rest.clone().next().map(Entry::place));
            let is_last = message.is_none() || value.is_some() && value < message;
            let next = if is_last { of_last.next() } else { of_log.next() };
            let Some(entry) = next.filter(|entry| entry.time < window.until) else { break };
            let cutoff = match is_last {
                true => last_cutoffs.of(entry.author),
                false => cutoffs.of(entry.author).min(window.needed),
            };
            if entry.time <= cutoff {
                is_whole = false;
                continue;
            }
            if messages.last().is_none_or(|message| message.id != entry.id) {
                let is_full = count >= limits::HISTORY_WINDOW || window.bytes + size(entry) > most;
                if is_full && window.terms.is_some() {
                    // Messages of one time stay together, unless they are all.
                    window.until = entry.time.max(Timestamp::from_bits(window.from.bits() + 1));
                    is_whole = false;
                    break;
                }
                count = count + 1;
                window.bytes = window.bytes + size(entry);
            }
            if is_last { &mut retained } else { &mut messages }.push(entry.clone());
        }
        let mut evicted = Vec::new();
        for (author, share) in last.authors.iter().filter(|(_, share)| share.removed.bits() > 0) {
            if evicted.len() < 16 * limits::HISTORY_FORMER_AUTHORS {
                evicted
                    .extend_from_slice([*author, share.removed.bits()].map(u64::to_be_bytes).as_flattened());
            }
        }
        let mut remembered =
            Remembered { messages, retained, evicted, has_last, window, cost: log.cost(), is_whole };
        remembered.end_at(window.until);
        remembered
    }

    /// Bytes of a room's messages that this node would keep. A full room leaves out what it may drop in a moment.
    pub(crate) fn budget(&self, room: &Room) -> usize {
        let others = self.logs.iter().filter(|(other, _)| *other != room).map(|(_, log)| log.cost());
        let all = self.message_bytes();
        let free = all.saturating_sub(others.sum()).max(all / (self.logs.len() + 1));
        let is_full = self.logs.get(room).is_some_and(|log| log.evicted != Timestamp::default());
        if is_full { free - 2 * (free / limits::HISTORY_EVICTED) } else { free }
    }
}

impl Remembered {
    /// Without the entries of its window.
    pub(crate) fn naming(window: Window, has_last: bool) -> Self {
        Remembered { window, has_last, ..Remembered::default() }
    }

    /// What both members compare, if the other one remembers messages since `time`: as one that returns after a month needs the
    /// last values, age does not count for them, if both want them.
    pub fn since(self, time: Timestamp, has_last: bool) -> Vec<Entry> {
        let Remembered { mut messages, mut retained, .. } = self;
        messages.drain(..messages.partition_point(|entry| entry.time < time));
        retained
            .retain(|last| has_last && messages.binary_search_by_key(&last.place(), Entry::place).is_err());
        if !retained.is_empty() {
            messages.append(&mut retained);
            Entry::sort(&mut messages);
        }
        messages
    }

    /// Leaves out the last values that the other side has dropped: `evicted` is its [`Self::evicted`].
    pub(crate) fn leave_out(&mut self, evicted: &[u8]) {
        let (evicted, _) = evicted.as_chunks::<16>();
        self.retained.retain(|entry| {
            let own = (u128::from(entry.author) << 64 | u128::from(entry.time.bits())).to_be_bytes();
            evicted
                .get(evicted.partition_point(|other| *other < own))
                .is_none_or(|next| next[..8] != own[..8])
        });
    }

    /// Leaves out the last values that the peer gets in the order of their numbers: those that it has just been sent, and those that
    /// have arrived since the exchange `began`.
    pub(crate) fn leave_out_sent(&mut self, sent: &[MessageId], began: Steady) {
        self.retained
            .retain(|entry| !sent.contains(&entry.id) && (entry.arrived < began || entry.place.run == 0));
    }

    /// Leaves out what is later than a time.
    pub(crate) fn leave_out_after(&mut self, time: Timestamp) {
        let until = self.window.until;
        self.end_at(time);
        self.window.until = until;
    }

    /// The other side ends the window at this time.
    pub(crate) fn end_at(&mut self, until: Timestamp) {
        self.window.until = self.window.until.min(until);
        for entries in [&mut self.messages, &mut self.retained] {
            entries.truncate(entries.partition_point(|entry| entry.time < until));
        }
    }
}
