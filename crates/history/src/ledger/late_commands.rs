//! The ranges of a hub's log that contain *late* commands: messages for leaves that arrived after later
//! messages of their authors, or that precede the hub's restore and arrived after a command from behind it. A leaf
//! cannot tell a late command from a new one, so the hub must not pass it on. The ledger stores the ranges.

use std::ops::Range;

/// Maximum number of ranges, at about 10 bytes each. One restore or one split of the network adds a few.
/// Beyond this number ranges are merged, so that no late command is ever passed on.
const MAX_SPANS: usize = 256;

#[derive(Clone, PartialEq, prost::Message)]
pub struct LateCommands {
    /// The ranges, in the order of the log.
    #[prost(message, repeated, tag = "1")]
    spans: Vec<Span>,
    /// Whether the last range may still grow, because no timely command has come since.
    #[prost(bool, tag = "2")]
    is_open: bool,
}

/// A range of offsets in which all commands are late, except those with the retain flag.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Span {
    #[prost(uint64, tag = "1")]
    start: u64,
    #[prost(uint64, tag = "2")]
    end: u64,
    /// Whether a merge has also put timely commands into the range, for which a leaf needs a gap.
    #[prost(bool, tag = "3")]
    has_timely: bool,
}

impl LateCommands {
    /// Records the offsets of an envelope with late commands. `has_command` tells whether a leaf may lack a
    /// command at some earlier offsets.
    pub fn on_late(&mut self, start: u64, end: u64, has_command: &dyn Fn(Range<u64>) -> bool) {
        match self.spans.last_mut() {
            Some(last) if self.is_open => last.end = end,
            _ => self.spans.push(Span { start, end, has_timely: false }),
        }
        self.is_open = true;
        if self.spans.len() > MAX_SPANS {
            self.merge_closest(has_command);
        }
    }

    /// Records a timely command, which closes the last range.
    pub fn on_timely(&mut self) {
        self.is_open = false;
    }

    /// Returns the end of the range that contains `offset`, or `None` if the commands there are not late.
    pub fn end_of_span(&self, offset: u64) -> Option<u64> {
        let span = self.spans.iter().find(|span| (span.start..span.end).contains(&offset))?;
        Some(span.end)
    }

    /// Whether a command at `offset` may be timely, although it is in a range.
    pub fn may_be_timely(&self, offset: u64) -> bool {
        self.spans.iter().any(|span| span.has_timely && (span.start..span.end).contains(&offset))
    }

    /// Merges the closest two ranges, if possible of those that have no waiting command between them.
    fn merge_closest(&mut self, has_command: &dyn Fn(Range<u64>) -> bool) {
        let cost = |at: usize| {
            let between = self.spans[at - 1].end..self.spans[at].start;
            let distance = between.end.saturating_sub(between.start);
            (has_command(between), distance, at)
        };
        let Some((has_timely, _, at)) = (1..self.spans.len()).map(cost).min() else { return };
        let second = self.spans.remove(at);
        let first = &mut self.spans[at - 1];
        first.start = first.start.min(second.start);
        first.end = first.end.max(second.end);
        first.has_timely |= second.has_timely || has_timely;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COUNT: u64 = 2 * MAX_SPANS as u64;

    /// Records late commands at the even offsets, and timely ones at the odd offsets.
    fn alternating(has_command: &dyn Fn(Range<u64>) -> bool) -> LateCommands {
        let mut late = LateCommands::default();
        for number in 0..COUNT {
            late.on_late(2 * number, 2 * number + 1, has_command);
            late.on_timely();
        }
        assert_eq!(late.spans.len(), MAX_SPANS);
        assert!((0..COUNT).all(|number| late.end_of_span(2 * number).is_some()));
        late
    }

    #[test]
    fn no_late_command_is_forgotten_and_those_that_wait_for_a_leaf_stay_timely() {
        let waiting = [1, 3, 501];
        let late = alternating(&|offsets| waiting.iter().any(|offset| offsets.contains(offset)));
        assert_eq!(waiting.map(|offset| late.end_of_span(offset)), [None; 3]);
    }

    #[test]
    fn a_waiting_command_that_a_merge_has_to_cover_is_marked_for_a_gap() {
        let late = alternating(&|_| true);
        for offset in (0..COUNT).map(|number| 2 * number + 1) {
            assert_eq!(late.end_of_span(offset).is_some(), late.may_be_timely(offset), "{offset}");
        }
    }
}
