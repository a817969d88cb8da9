//! What a member brings to an exchange with another one. Pure.

use super::{Entry, History, shares::Measure, size};
use crate::{
    limits,
    model::{Room, Timestamp},
    rooms::history::window::Window,
};

/// What a member compares with another one.
#[derive(Clone, Debug, Default)]
pub struct Remembered {
    /// Those of the window, the oldest first.
    messages: Vec<Entry>,
    /// Some of them, and others.
    retained: Vec<Entry>,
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
        self.window(room, Window { from: since, ..Window::decode(&[]) }, usize::MAX, has_last)
    }

    /// The messages of a window, which ends early if they are too many, or have more than `most` bytes.
    pub(crate) fn window(&self, room: &Room, mut window: Window, most: usize, has_last: bool) -> Remembered {
        let retained = if has_last { self.retained(room).cloned().collect() } else { Vec::new() };
        let (mut messages, mut cost, mut is_whole) = (Vec::<Entry>::new(), 0, true);
        window.bytes = 0;
        if let Some(log) = self.logs.get(room) {
            let cutoffs = match window.terms {
                None => log.cutoffs(Measure::Count, limits::HISTORY_ENTRIES),
                Some(terms) => log
                    .cutoffs(if terms.is_keeper { Measure::AllBytes } else { Measure::Bytes }, terms.budget),
            };
            for entry in self.entries(room, window.from) {
                let is_full = messages.len() >= limits::HISTORY_WINDOW || window.bytes + size(entry) > most;
                if entry.time >= window.until {
                    break;
                } else if entry.time <= cutoffs.of(entry.author).min(window.needed) {
                    is_whole = false;
                } else if is_full && window.terms.is_some() {
                    // Messages of one time stay together, unless they are all.
                    window.until = entry.time.max(Timestamp::from_bits(window.from.bits() + 1));
                    is_whole = false;
                    break;
                } else {
                    window.bytes += size(entry);
                    messages.push(entry.clone());
                }
            }
            cost = log.cost();
        }
        let mut remembered = Remembered { messages, retained, has_last, window, cost, is_whole };
        remembered.end_at(window.until);
        remembered
    }

    /// Bytes of a room's messages that this node would keep. A full room leaves out what it may drop in a moment.
    pub(crate) fn budget(&self, room: &Room) -> usize {
        let others = self.logs.iter().filter(|(other, _)| *other != room).map(|(_, log)| log.cost());
        let free = self.keep.bytes.saturating_sub(others.sum()).max(self.keep.bytes / (self.logs.len() + 1));
        let is_full = self.logs.get(room).is_some_and(|log| log.evicted != Timestamp::default());
        if is_full { free - 2 * (free / limits::HISTORY_EVICTED) } else { free }
    }
}

impl Remembered {
    /// What both members compare, if the other one remembers messages since `time`: as one that returns after a month needs the
    /// last values, age does not count for them, if both want them.
    pub fn since(self, time: Timestamp, has_last: bool) -> Vec<Entry> {
        let Remembered { mut messages, retained, .. } = self;
        messages.drain(..messages.partition_point(|entry| entry.time < time));
        for last in retained.into_iter().filter(|_| has_last) {
            match messages.binary_search_by_key(&last.place(), Entry::place) {
                // It may fit in only one of the two.
                Ok(at) => messages[at].data = messages[at].data.take().or(last.data),
                Err(at) => messages.insert(at, last),
            }
        }
        messages
    }

    /// The other side ends the window at this time.
    pub(crate) fn end_at(&mut self, until: Timestamp) {
        self.window.until = self.window.until.min(until);
        self.messages.truncate(self.messages.partition_point(|entry| entry.time < until));
    }
}
