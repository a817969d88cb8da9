//! Where a room's log has something for a leaf, so that a hub need not read the readings of all leaves for each. Pure.

use std::{collections::BTreeMap, time::Duration};

use crate::{
    base::model::{
        dating::{Steady, millis},
        leaf,
    },
    engine::rooms::limits,
};

/// The shortest delay of a command that is noted. Shorter delays are ordinary, and hardly change whether it is stale.
const LEAST_DELAY: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Index {
    /// The ID of the ledger whose offsets these are.
    pub(super) log: u64,
    /// `commands` is complete from this offset on. Before it, the log has to be read entry by entry.
    from: u64,
    /// The number of lines of each envelope with commands, by scope and first offset.
    commands: BTreeMap<(u32, u64), u32>,
    /// The bytes of each retained value, by scope and subject. The history may have dropped some.
    values: BTreeMap<(u32, u64), u32>,
    /// The number of values after they were last pruned.
    pruned: usize,
    /// For recent commands that reached the hub late, by offset: their time of arrival, and their delay.
    delays: BTreeMap<u64, (Steady, Duration)>,
}

impl Index {
    pub(super) fn new(log: u64, from: u64) -> Self {
        Index { log, from, ..Index::default() }
    }

    pub(super) fn add_command(&mut self, scope: u32, offset: u64, lines: u32) {
        while self.commands.len() >= limits::INDEXED_COMMANDS && self.from < offset {
            self.from += (offset - self.from).div_ceil(2);
            self.commands.retain(|(_, first), lines| *first + u64::from(*lines) > self.from);
        }
        self.commands.insert((scope, offset), lines);
    }

    /// The first offset at or after `offset` that may have a command of a scope.
    pub(super) fn next_command(&self, scope: u32, offset: u64) -> Option<u64> {
        let before = self.commands.range((scope, 0)..=(scope, offset)).next_back();
        if offset < self.from || before.is_some_and(|((_, first), lines)| first + u64::from(*lines) > offset)
        {
            return Some(offset);
        }
        self.commands.range((scope, offset)..=(scope, u64::MAX)).next().map(|((_, first), _)| *first)
    }

    /// Notes that the command at an offset has arrived late. The note lasts until the command is stale anyway.
    pub(super) fn add_delay(&mut self, offset: u64, delay: Duration, now: Steady) {
        while let Some(oldest) = self.delays.first_entry()
            && now - oldest.get().0 >= millis(leaf::COMMAND_LIFETIME)
        {
            oldest.remove();
        }
        if delay >= LEAST_DELAY && self.delays.len() < limits::INDEXED_COMMANDS {
            self.delays.insert(offset, (now, delay));
        }
    }

    pub(super) fn delay_ms(&self, offset: u64) -> u64 {
        self.delays.get(&offset).map_or(0, |(_, delay)| delay.as_millis() as u64)
    }

    /// Notes a retained value. One without bytes is a deletion. `is_retained`: whether the history has a value of a subject.
    pub(super) fn add_value(
        &mut self,
        scope: u32,
        subject: u64,
        bytes: usize,
        is_retained: &dyn Fn(u64) -> bool,
    ) {
        if self.values.len() > 2 * self.pruned {
            self.values.retain(|(_, subject), _| is_retained(*subject));
            self.pruned = self.values.len();
        }
        self.values.insert((scope, subject), bytes as u32);
    }

    /// The subjects of a scope's retained values, with their bytes.
    pub(super) fn values(&self, scope: u32) -> impl Iterator<Item = (u64, usize)> {
        self.values
            .range((scope, 0)..=(scope, u64::MAX))
            .map(|((_, subject), bytes)| (*subject, *bytes as usize))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_is_remembered_until_its_command_is_stale() {
        let mut index = Index::new(0, 0);
        index.add_delay(1, Duration::from_secs(20), 0);
        index.add_delay(2, Duration::from_secs(3), millis(leaf::COMMAND_LIFETIME) - 1);
        assert_eq!([1, 2].map(|offset| index.delay_ms(offset)), [20_000, 3000]);
        index.add_delay(3, Duration::ZERO, millis(leaf::COMMAND_LIFETIME));
        assert_eq!([1, 2, 3].map(|offset| index.delay_ms(offset)), [0, 3000, 0]);
    }

    #[test]
    fn a_full_index_skips_no_command() {
        let mut index = Index::new(0, 5);
        index.add_command(1, 10, 3);
        assert_eq!(
            [4, 5, 12, 13].map(|offset| index.next_command(1, offset)),
            [Some(4), Some(10), Some(12), None]
        );
        (20..).take(limits::INDEXED_COMMANDS).for_each(|offset| index.add_command(2, offset, 1));
        assert!(index.commands.len() < limits::INDEXED_COMMANDS && index.next_command(1, 10) == Some(10));
    }
}
