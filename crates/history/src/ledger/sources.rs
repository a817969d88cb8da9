//! Records which messages have reached a room's log across the link between a hub and a leaf, by their
//! [`Source`]s. A hub, its leaves and the members of its room all keep this record.
//!
//! A link's marks are offsets, which a restore rewinds. The restored hub then passes on messages that others
//! already have, and gets back envelopes that it has signed before. The record says which copy came first.

use warren_model::provenance::{Epoch, Source};

/// Number of ranges that stay whatever their age, so that a small fleet survives the restore of any backup.
/// At 24 bytes each, they fit into one page of a commit.
const AGELESS_RANGES: usize = 128;

/// Maximum number of ranges: two runs for each leaf of the largest fleet.
const MAX_RANGES: usize = 8192;

/// Hours for which this node has been running.
pub type Hour = u32;

#[derive(Clone, PartialEq, prost::Message)]
pub struct Sources {
    /// Sorted by run and number, without overlaps. A run has one range, unless it has a gap or has outlasted
    /// a restore.
    #[prost(message, repeated, tag = "1")]
    ranges: Vec<NumberRange>,
}

/// Consecutive numbers of one run.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct NumberRange {
    #[prost(fixed64, tag = "1")]
    run: u64,
    #[prost(uint32, tag = "2")]
    first: u32,
    #[prost(uint32, tag = "3")]
    last: u32,
    /// The epoch of the envelopes that have brought these messages first.
    #[prost(fixed32, tag = "4")]
    epoch: Epoch,
    /// When the range last grew.
    #[prost(uint32, tag = "5")]
    hour: Hour,
}

impl Sources {
    /// Returns the epoch of the envelope that has brought a message first, if the message has arrived.
    pub fn first_epoch(&self, source: Source) -> Option<Epoch> {
        let range = self.range_up_to(source)?;
        (source.number <= range.last).then_some(range.epoch)
    }

    /// Returns the lowest number from which on one epoch has brought all messages before this one first.
    pub fn first_number(&self, source: Source, epoch: Epoch) -> u32 {
        let own_first = source.number.saturating_sub(source.skipped);
        match self.range_up_to(source) {
            Some(range) if range.epoch == epoch && range.last.saturating_add(1) >= own_first => range.first,
            _ => own_first,
        }
    }

    /// Whether another epoch than that of a message has brought a later message of its run, or of its leaf's
    /// [last run](Source::last_run). The latter shows even if the record has forgotten the message's own run.
    pub fn has_overtaken(&self, source: Source, epoch: Epoch) -> bool {
        let has_other_epoch = |run, from: usize| {
            self.ranges[from..].iter().take_while(|range| range.run == run).any(|range| range.epoch != epoch)
        };
        let last_run_at = self.ranges.partition_point(|range| range.run < source.last_run);
        has_other_epoch(source.run, self.index_after(source))
            || (source.last_run != source.run && has_other_epoch(source.last_run, last_run_at))
    }

    /// Returns the greatest number below that of a new message that has arrived in the same run.
    pub fn number_before(&self, source: Source) -> Option<u32> {
        Some(self.range_up_to(source)?.last)
    }

    /// Records a message, unless it has arrived before. A run that is silent since before `expired` may be
    /// forgotten.
    pub fn insert(&mut self, source: Source, epoch: Epoch, now: Hour, expired: Hour) {
        if source.run == 0 || self.first_epoch(source).is_some() {
            return;
        }
        let first_free = self.number_before(source).map_or(0, |number| number + 1);
        let first = source.number.saturating_sub(source.skipped).max(first_free);
        let at = self.index_after(source);
        let count_before = self.ranges.len();
        self.ranges.insert(at, NumberRange { run: source.run, first, last: source.number, epoch, hour: now });
        self.join_with_previous(at + 1);
        self.join_with_previous(at);
        if self.ranges.len() > count_before {
            // Two for each new range, so that the record shrinks again after a burst.
            self.forget_oldest(expired);
            self.forget_oldest(expired);
        }
    }

    /// Adds the record that the node has kept while its disk was away.
    pub(super) fn append(&mut self, later: &Sources) {
        for range in &later.ranges {
            let skipped = range.last - range.first;
            let source = Source { run: range.run, number: range.last, skipped, last_run: 0 };
            self.insert(source, range.epoch, range.hour, 0);
        }
    }

    /// Returns the last range of a message's run that does not begin after the message.
    fn range_up_to(&self, source: Source) -> Option<&NumberRange> {
        self.ranges[..self.index_after(source)].last().filter(|range| range.run == source.run)
    }

    fn index_after(&self, source: Source) -> usize {
        self.ranges.partition_point(|range| (range.run, range.first) <= (source.run, source.number))
    }

    fn join_with_previous(&mut self, at: usize) {
        if let Some(previous_at) = at.checked_sub(1)
            && let Some([previous, range]) = self.ranges.get_mut(previous_at..=at)
            && (previous.run, previous.epoch) == (range.run, range.epoch)
            && previous.last.checked_add(1) == Some(range.first)
        {
            previous.last = range.last;
            previous.hour = previous.hour.max(range.hour);
            self.ranges.remove(at);
        }
    }

    fn forget_oldest(&mut self, expired: Hour) {
        let count = self.ranges.len();
        if count > AGELESS_RANGES
            && let Some(oldest) = (0..count).min_by_key(|at| self.ranges[*at].hour)
            && (self.ranges[oldest].hour < expired || count > MAX_RANGES)
        {
            self.ranges.remove(oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use warren_base::testing::effort;

    use super::*;

    /// The messages of each run have the numbers 0, 3, 6 and so on.
    fn source(run: u64, index: u32) -> Source {
        Source { run, number: 3 * index, skipped: 2, last_run: 0 }
    }

    #[test]
    fn the_first_copy_of_each_message_is_known_in_any_order_of_arrival() {
        for seed in 0..effort(6, 200) {
            let mut random = fastrand::Rng::with_seed(seed);
            let runs = [1, 33, 300][seed as usize % 3];
            let mut sources = Sources::default();
            let mut model = BTreeMap::new();
            for _ in 0..runs * 10 {
                let run = random.u64(1..=runs);
                let index = random.u32(..8);
                let epoch = random.u32(1..4);
                sources.insert(source(run, index), epoch, 0, 0);
                model.entry((run, index)).or_insert(epoch);
            }
            for (run, index) in (1..=runs).flat_map(|run| (0..9).map(move |index| (run, index))) {
                let expected = model.get(&(run, index)).copied();
                assert_eq!(sources.first_epoch(source(run, index)), expected, "seed {seed}");
            }
        }
    }

    #[test]
    fn a_run_takes_one_range_once_its_holes_are_filled() {
        let mut sources = Sources::default();
        for index in [0, 1, 4, 5, 3, 2] {
            sources.insert(source(7, index), 1, 0, 0);
        }
        assert_eq!(sources.ranges.len(), 1);
    }

    #[test]
    fn a_copy_from_a_forgotten_run_is_overtaken_by_the_last_run_of_its_leaf() {
        let mut sources = Sources::default();
        let last_run = MAX_RANGES as u64 + 1;
        for run in 1..=last_run {
            sources.insert(source(run, 0), 1, 0, 0);
        }
        assert_eq!(sources.first_epoch(source(1, 0)), None);
        let is_overtaken =
            |run, index, epoch| sources.has_overtaken(Source { last_run, ..source(run, index) }, epoch);
        assert!(is_overtaken(1, 0, 2) && !is_overtaken(1, 0, 1) && !is_overtaken(last_run, 1, 2));
    }

    #[test]
    fn silent_runs_expire_and_a_run_that_goes_on_stays() {
        let mut sources = Sources::default();
        for hour in 0..1000 {
            let expired = Hour::saturating_sub(hour, 200);
            sources.insert(source(1, hour), 1, hour, expired);
            sources.insert(source(2 + u64::from(hour), 0), 1, hour, expired);
        }
        assert_eq!(sources.ranges.len(), 202);
        let is_known = |run| sources.first_epoch(source(run, 0)).is_some();
        assert_eq!([1, 2 + 798, 2 + 799].map(is_known), [true, false, true]);
    }
}
