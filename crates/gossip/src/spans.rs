//! Sets of an author's message numbers, stored as ranges.
//!
//! In warren, an author numbers its messages in a topic from 0. A run is one such numbering, and is
//! identified by the timestamp at which it began. The router uses these sets for the acknowledgements of
//! `router/senders.rs`, and warren's history records in them which messages have arrived. Field names call a
//! message a message. A hole is the missing messages between two ranges.

use std::ops::Range;

use crate::limits;

/// Maximum number of ranges while the messages between them are still awaited. A peer that compares histories
/// by time sends the messages of one millisecond in any order. It compares 5,000 messages, and if every
/// second one is missing for a moment, that makes 2,500 ranges.
const MAX_AWAITED_SPANS: usize = 2500 + limits::SPANS;

/// The position of a message among its author's messages in one topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SequenceNumber {
    /// The timestamp at which the author began to count, which it does anew when it joins and at its first
    /// message. 0 means that the author does not number its messages.
    pub run: u64,
    /// The message's number within the run, from 0.
    pub number: u32,
}

/// Consecutive messages of one run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The position of the first message.
    pub first: SequenceNumber,
    /// The number of messages.
    pub messages: u32,
}

/// A set of messages of one run.
#[derive(Clone, Debug, Default)]
pub struct Spans {
    run: u64,
    /// The ranges of numbers, in ascending order. They neither overlap nor touch.
    ranges: Vec<Range<u32>>,
    /// Below this number, the ranges may include messages that never arrived. See [`Self::close_holes`].
    exact_from: u32,
}

impl SequenceNumber {
    /// Returns the position that is `messages` messages later.
    pub fn after(self, messages: u32) -> SequenceNumber {
        SequenceNumber { number: self.number.saturating_add(messages), ..self }
    }

    /// Returns the position that is `messages` messages earlier.
    pub fn before(self, messages: u32) -> SequenceNumber {
        SequenceNumber { number: self.number.saturating_sub(messages), ..self }
    }

    /// Whether both positions belong to the same run, other than 0.
    pub fn shares_run(self, other: SequenceNumber) -> bool {
        self.run != 0 && self.run == other.run
    }

    /// Encodes the run in 8 bytes and the number in 4 bytes, both big-endian.
    pub fn encode(self) -> Vec<u8> {
        [&self.run.to_be_bytes()[..], &self.number.to_be_bytes()].concat()
    }

    /// Decodes a position. Returns the default, with run 0, if the length is not 12 bytes or the run is 0.
    pub fn decode(bytes: &[u8]) -> SequenceNumber {
        match bytes.split_first_chunk() {
            Some((run, &[a, b, c, d])) if *run != [0; 8] => {
                SequenceNumber { run: u64::from_be_bytes(*run), number: u32::from_be_bytes([a, b, c, d]) }
            }
            _ => SequenceNumber::default(),
        }
    }
}

impl Span {
    /// Encodes the first position, followed by the number of messages in 4 bytes, big-endian.
    pub(crate) fn encode(self) -> Vec<u8> {
        [&self.first.encode()[..], &self.messages.to_be_bytes()].concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Span> {
        let (first_bytes, messages) = bytes.split_last_chunk()?;
        let first = SequenceNumber::decode(first_bytes);
        if first.run == 0 {
            return None;
        }
        Some(Span { first, messages: u32::from_be_bytes(*messages) })
    }

    /// Returns the numbers of the span's messages.
    pub fn numbers(self) -> Range<u32> {
        self.first.number..self.first.after(self.messages).number
    }
}

impl Spans {
    /// Returns the run that the set refers to.
    pub fn run(&self) -> u64 {
        self.run
    }

    /// Makes the set refer to a run. If that is a different run, the set is emptied.
    pub fn set_run(&mut self, run: u64) {
        if self.run != run {
            self.run = run;
            self.ranges.clear();
            self.exact_from = 0;
        }
    }

    /// Adds a span, unless it belongs to another run. Beyond [`limits::SPANS`] ranges, the earliest range is
    /// forgotten.
    pub fn insert(&mut self, span: Span) {
        self.merge(span);
        if self.ranges.len() > limits::SPANS {
            self.ranges.remove(0);
        }
    }

    /// Adds a span like [`Self::insert`], but never forgets a message. To limit the number of ranges, it
    /// calls [`Self::close_holes`] with `awaited` instead.
    pub fn cover(&mut self, span: Span, awaited: u32) {
        self.merge(span);
        self.close_holes(awaited);
    }

    /// Limits the number of ranges by merging the earliest ones, so that the messages between them count as
    /// present.
    ///
    /// The caller has given up on the holes below the number `awaited`: of the ranges that start at or before
    /// it, at most [`limits::SPANS`] remain. Later holes may still be filled, so they stay open, up to
    /// `MAX_AWAITED_SPANS` ranges.
    ///
    /// For example, closing two holes of `0..2, 4..5, 7..9, 12..13` leaves `0..9, 12..13`. The set is then
    /// exact only from 7 on.
    pub fn close_holes(&mut self, awaited: u32) {
        let given_up_ranges = self.ranges.partition_point(|range| range.start <= awaited);
        let surplus_ranges = self.ranges.len().saturating_sub(MAX_AWAITED_SPANS);
        let holes_to_close = given_up_ranges.saturating_sub(limits::SPANS).max(surplus_ranges);
        if holes_to_close > 0 {
            self.mark_inexact_below(self.ranges[holes_to_close].start);
            self.ranges[0].end = self.ranges[holes_to_close].end;
            self.ranges.drain(1..=holes_to_close);
        }
        if self.ranges.len() <= limits::SPANS {
            self.ranges.shrink_to(2 * limits::SPANS);
        }
    }

    /// Returns the number from which on the set contains only messages that have really arrived.
    pub fn exact_from(&self) -> u32 {
        self.exact_from
    }

    /// Records that holes may have been closed below `number`.
    pub fn mark_inexact_below(&mut self, number: u32) {
        self.exact_from = self.exact_from.max(number);
    }

    /// Estimates [`Self::exact_from`] for ranges that came without it: if the set is full, with `SPANS`
    /// ranges or more, its first range may include closed holes.
    pub fn mark_inexact_if_full(&mut self) {
        if self.ranges.len() >= limits::SPANS {
            self.mark_inexact_below(self.ranges[0].end);
        }
    }

    /// Removes the numbers below [`Self::exact_from`], which leaves only messages that have certainly
    /// arrived.
    pub fn remove_inexact(&mut self) {
        self.ranges.retain_mut(|range| {
            range.start = range.start.max(self.exact_from);
            range.start < range.end
        });
    }

    /// Adds a span of this run, and merges it with the ranges that it overlaps or touches.
    fn merge(&mut self, span: Span) {
        if span.first.run != self.run || span.messages == 0 {
            return;
        }
        let mut new = span.numbers();
        self.ranges.retain(|old| {
            let is_apart = old.end < new.start || new.end < old.start;
            if !is_apart {
                new = new.start.min(old.start)..new.end.max(old.end);
            }
            is_apart
        });
        self.ranges.insert(self.ranges.partition_point(|old| old.start < new.start), new);
    }

    /// Returns how many messages of a span are not in the set.
    pub fn missing(&self, span: Span) -> u32 {
        if span.first.run != self.run {
            return span.messages;
        }
        let wanted = span.numbers();
        let overlap =
            |range: &Range<u32>| range.end.min(wanted.end).saturating_sub(range.start.max(wanted.start));
        span.messages - self.ranges.iter().map(overlap).sum::<u32>()
    }

    /// Returns the ranges of the set in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = Span> {
        self.ranges.iter().map(|range| Span {
            first: SequenceNumber { run: self.run, number: range.start },
            messages: range.end - range.start,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(run: u64, number: u32, messages: u32) -> Span {
        Span { first: SequenceNumber { run, number }, messages }
    }

    #[test]
    fn lines_in_any_order_join_and_those_of_another_run_do_not_count() {
        let mut spans = Spans::default();
        spans.set_run(7);
        [span(7, 6, 4), span(7, 0, 2), span(8, 2, 4), span(7, 7, 1)]
            .into_iter()
            .for_each(|one| spans.insert(one));
        assert_eq!([span(7, 0, 10), span(7, 7, 3), span(8, 0, 2)].map(|one| spans.missing(one)), [4, 0, 2]);
        spans.insert(span(7, 2, 4));
        assert!(spans.iter().eq([span(7, 0, 10)]));
    }

    #[test]
    fn holes_stay_open_while_their_lines_are_awaited() {
        let mut spans = Spans::default();
        spans.set_run(7);
        (0..100).for_each(|number| spans.cover(span(7, 2 * number, 1), 1));
        assert_eq!(spans.missing(span(7, 0, 200)), 100);
        spans.close_holes(101);
        assert_eq!([span(7, 0, 101), span(7, 101, 99)].map(|one| spans.missing(one)), [15, 50]);
        (100..3000).for_each(|number| spans.cover(span(7, 2 * number, 1), 101));
        assert_eq!(spans.iter().count(), MAX_AWAITED_SPANS);
        spans.close_holes(u32::MAX);
        assert_eq!(spans.iter().count(), limits::SPANS);
        assert!((0..3000).all(|number| spans.missing(span(7, 2 * number, 1)) == 0));
    }

    #[test]
    fn any_numbers_leave_the_set_bounded() {
        let mut spans = Spans::default();
        spans.set_run(7);
        (0..1000).for_each(|number| spans.insert(span(7, 2 * number, 1)));
        let last = span(7, u32::MAX - 1, u32::MAX);
        spans.insert(last);
        assert_eq!(spans.iter().count(), limits::SPANS);
        assert_eq!((Span::decode(&last.encode()), Span::decode(&[1; 15])), (Some(last), None));
    }
}
