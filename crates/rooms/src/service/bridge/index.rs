//! Indexes where a room's log has messages for each leaf, so that a hub need not read the messages of all
//! leaves for each leaf. `Outbound` keeps one index for each room. It does no I/O.
//!
//! A command's *scope* tells for which leaves it is: it is the hash of the subject's beginning, such as `all`
//! or `to/NAME`.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Duration,
};

use warren_base::flat::FlatMap;
use warren_model::{
    dating::{Steady, millis},
    leaf,
    provenance::Voucher,
};

/// Maximum number of commands whose offsets a hub keeps in memory, at about 30 bytes each. For a leaf that
/// has missed older commands, the hub searches the log.
const INDEXED_COMMANDS: usize = 32 * 1024;

/// The shortest delay of a command that is recorded. Shorter delays are ordinary, and hardly change whether a
/// command is stale: too old to be sent to a leaf (see `leaf::COMMAND_LIFETIME`).
const MIN_RECORDED_DELAY: Duration = Duration::from_secs(1);

/// The hash of a subject's beginning, which selects the leaves that get the message.
type Scope = u32;

/// A position in the room's log.
type Offset = u64;

type SubjectHash = u64;

/// The commands and the retained values of one room's log, by scope.
#[derive(Default)]
pub(super) struct Index {
    /// The ID of the log to which all offsets here refer.
    pub(super) log_id: u64,
    /// The offset from which on `commands` is complete. Before this offset, the log has to be read entry by
    /// entry.
    complete_from: u64,
    /// The number of messages of each envelope with commands, by scope and first offset.
    commands: BTreeMap<(Scope, Offset), u32>,
    /// The size in bytes of each retained value, by scope and hash of the subject. The history may have
    /// dropped some of these values.
    value_sizes: BTreeMap<(Scope, SubjectHash), u32>,
    /// The scope, offset and subject of each retained value that is in the log. A later value may have
    /// replaced it.
    outgoing: BTreeSet<(Scope, Offset, SubjectHash)>,
    /// At a leaf: the voucher of each setting, whose envelope may be only on the disk.
    pub(super) vouchers: FlatMap<SubjectHash, Voucher>,
    /// The retained values that have yet to be indexed, because they were shed when the index was built.
    pub(super) unindexed: Vec<SubjectHash>,
    /// The number of entries in `value_sizes` and `outgoing` after they were last pruned.
    size_after_pruning: usize,
    /// The recent commands that took long to reach the hub.
    delays: BTreeMap<Offset, Delayed>,
}

/// A command that took long to reach the hub.
struct Delayed {
    arrived_at: Steady,
    delay: Duration,
}

impl Index {
    pub(super) fn new(log_id: u64, complete_from: u64) -> Self {
        Index { log_id, complete_from, ..Index::default() }
    }

    /// Adds an envelope with commands. A full index forgets the older half of the offsets that it covers.
    pub(super) fn add_command(&mut self, scope: u32, offset: u64, count: u32) {
        while self.commands.len() >= INDEXED_COMMANDS && self.complete_from < offset {
            self.complete_from += (offset - self.complete_from).div_ceil(2);
            self.commands.retain(|(_, first), count| *first + u64::from(*count) > self.complete_from);
        }
        self.commands.insert((scope, offset), count);
    }

    /// Returns the first offset at or after `offset` that may have a command of a scope.
    pub(super) fn next_command(&self, scope: u32, offset: u64) -> Option<u64> {
        // The index knows nothing of earlier offsets, so each of them may have a command.
        if offset < self.complete_from {
            return Some(offset);
        }
        // An envelope that begins at or before `offset` may reach beyond it.
        let previous = self.commands.range((scope, 0)..=(scope, offset)).next_back();
        if previous.is_some_and(|((_, first), messages)| first + u64::from(*messages) > offset) {
            return Some(offset);
        }
        self.commands.range((scope, offset)..=(scope, u64::MAX)).next().map(|((_, first), _)| *first)
    }

    /// Records that the command at an offset has arrived late. The record lasts until the command is stale
    /// anyway.
    pub(super) fn add_delay(&mut self, offset: u64, delay: Duration, now: Steady) {
        while let Some(oldest) = self.delays.first_entry()
            && now - oldest.get().arrived_at >= millis(leaf::COMMAND_LIFETIME)
        {
            oldest.remove();
        }
        if delay >= MIN_RECORDED_DELAY && self.delays.len() < INDEXED_COMMANDS {
            self.delays.insert(offset, Delayed { arrived_at: now, delay });
        }
    }

    /// Returns how late the command at an offset has reached the hub, or 0 if no delay is recorded.
    pub(super) fn delay_ms(&self, offset: u64) -> u64 {
        self.delays.get(&offset).map_or(0, |delayed| delayed.delay.as_millis() as u64)
    }

    /// Forgets the values that the history has dropped or replaced, whenever their number has doubled.
    ///
    /// `offset_of` returns `None` for a subject without a retained value, and otherwise that value's offset
    /// if it has one.
    pub(super) fn prune(&mut self, offset_of: &dyn Fn(u64) -> Option<Option<u64>>) {
        if self.value_sizes.len() + self.outgoing.len() > 2 * self.size_after_pruning {
            self.value_sizes.retain(|(_, subject), _| offset_of(*subject).is_some());
            self.outgoing.retain(|(_, offset, subject)| offset_of(*subject).flatten() == Some(*offset));
            self.vouchers.retain(|subject, _| offset_of(*subject).is_some());
            self.size_after_pruning = self.value_sizes.len() + self.outgoing.len();
        }
    }

    /// Records a retained value. A value without bytes is a deletion.
    pub(super) fn add_value(&mut self, scope: u32, subject: u64, bytes: usize) {
        self.value_sizes.insert((scope, subject), bytes as u32);
    }

    /// Records the offset of a retained value, which a far end with its scope may need.
    pub(super) fn add_outgoing_value(&mut self, scope: u32, offset: u64, subject: u64) {
        self.outgoing.insert((scope, offset, subject));
    }

    /// Returns the offsets and subjects of a scope's outgoing values at some offsets, in the order of the
    /// log.
    pub(super) fn outgoing_values(
        &self,
        scope: u32,
        offsets: Range<u64>,
    ) -> impl Iterator<Item = (Offset, SubjectHash)> {
        let values =
            self.outgoing.range((scope, offsets.start, 0)..(scope, offsets.end.max(offsets.start), 0));
        values.map(|(_, offset, subject)| (*offset, *subject))
    }

    /// Returns the subjects of a scope's retained values, each with its size in bytes.
    pub(super) fn values(&self, scope: u32) -> impl Iterator<Item = (u64, usize)> {
        self.value_sizes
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
        (20..).take(INDEXED_COMMANDS).for_each(|offset| index.add_command(2, offset, 1));
        assert!(index.commands.len() < INDEXED_COMMANDS && index.next_command(1, 10) == Some(10));
    }
}
