//! Tracks the messages that a cursor has passed without reading them, as ranges of sequence numbers. A reader
//! that wants late messages still receives them if they arrive.

use std::{fmt, ops::Range};

use super::{Author, Position, SequenceNumber};
use crate::{Timestamp, limits};

/// Maximum number of skipped ranges that a cursor lists for one author. It equals the number of missing
/// ranges of one run that a node requests from the members to which it is connected.
const CURSOR_AUTHOR_RANGES: usize = limits::SPANS;

/// The skipped ranges of a cursor, oldest first.
///
/// A full list forgets a range. This can lose a message that was already reported as missing, but never
/// causes a repeat.
#[derive(Clone, Debug, Default)]
pub struct Skipped(Vec<SkippedRange>);

/// Consecutive skipped messages in one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SkippedRange {
    pub author: Author,
    pub run: u64,
    pub numbers: Range<u32>,
    /// Whether the range was reported to the reader as a gap. Otherwise it precedes the first message that
    /// the reader saw of the run, and the reader wants only the messages written since it began to follow.
    pub is_gap: bool,
}

impl Skipped {
    /// Returns the range that contains the message just before `end`.
    pub fn find(&self, end: Position) -> Option<&SkippedRange> {
        self.0.iter().find(|range| range.contains_message_before(end))
    }

    /// Returns the ranges that were reported as gaps.
    pub fn gaps(&self) -> impl Iterator<Item = &SkippedRange> {
        self.0.iter().filter(|range| range.is_gap)
    }

    pub fn of_author(&self, author: Author) -> Skipped {
        Skipped(self.0.iter().filter(|range| range.author == author).cloned().collect())
    }

    /// Returns how many further ranges a cursor has space for.
    pub(super) fn free_count(&self) -> usize {
        limits::CURSOR_RANGES.saturating_sub(self.0.len())
    }

    /// Returns the memory that the ranges occupy.
    pub fn bytes(&self) -> usize {
        size_of_val(&self.0[..])
    }

    /// Adds a range, or extends an existing range that it continues.
    pub fn insert(&mut self, new: SkippedRange) {
        let author = new.author;
        let continues = |old: &&mut SkippedRange| {
            (old.author, old.run, old.is_gap, old.numbers.end)
                == (author, new.run, new.is_gap, new.numbers.start)
        };
        match self.0.iter_mut().find(continues) {
            _ if new.numbers.is_empty() => {}
            Some(old) => old.numbers.end = new.numbers.end,
            None => self.0.push(new),
        }
        self.evict_excess(author);
    }

    /// Removes this many `messages` before `end`, because they were read or are not wanted.
    pub fn remove(&mut self, end: Position, messages: u32) {
        let Some(at) = self.0.iter().position(|range| range.contains_message_before(end)) else { return };
        // Split the range into the parts before and after the messages. An empty part is dropped below.
        let later = SkippedRange { numbers: end.next.number..self.0[at].numbers.end, ..self.0[at].clone() };
        self.0[at].numbers.end = end.next.before(messages).number;
        self.0.insert(at + 1, later);
        self.0.retain(|range| !range.numbers.is_empty());
        self.evict_excess(end.author);
    }

    /// Replaces the ranges of an author. If they are unchanged, they keep their order, so that the MQTT
    /// broker's journal need not repeat them.
    pub(super) fn set(&mut self, author: Author, ranges: &Skipped) {
        if !self.0.iter().filter(|range| range.author == author).eq(&ranges.0) {
            self.0.retain(|range| range.author != author);
            for range in &ranges.0 {
                self.insert(range.clone());
            }
        }
    }

    /// Enforces the limits after `author` has gained a range. Evicts the oldest range, preferring those that
    /// are not gaps.
    fn evict_excess(&mut self, author: Author) {
        let is_author_over_limit =
            self.0.iter().filter(|range| range.author == author).count() > CURSOR_AUTHOR_RANGES;
        let candidates = (0..self.0.len()).filter(|at| !is_author_over_limit || self.0[*at].author == author);
        let must_evict = is_author_over_limit || self.0.len() > limits::CURSOR_RANGES;
        // `min_by_key` returns the first of equal entries, and `false` sorts before `true`.
        if must_evict && let Some(oldest) = candidates.min_by_key(|at| self.0[*at].is_gap) {
            self.0.remove(oldest);
        }
    }
}

impl SkippedRange {
    /// Decodes a range from a cursor's text, where it has the form of a position. The `time` field holds
    /// twice the first number, plus 1 for a gap.
    pub(super) fn from_word(Position { author, time, next, .. }: Position) -> Self {
        let numbers = (time.bits() >> 1) as u32..next.number;
        SkippedRange {
            author: author & !super::TAG_MASK,
            run: next.run,
            numbers,
            is_gap: time.bits() & 1 == 1,
        }
    }

    /// The inverse of `from_word`. The lowest two bits of the author are set to tag the word as a range.
    fn to_word(&self) -> Position {
        let first = Timestamp::from_bits(u64::from(self.numbers.start) << 1 | u64::from(self.is_gap));
        Position::new(
            self.author | super::RANGE_TAG,
            first,
            SequenceNumber { run: self.run, number: self.numbers.end },
        )
    }

    /// Whether the range contains the message just before `end`.
    fn contains_message_before(&self, end: Position) -> bool {
        (self.author, self.run) == (end.author, end.next.run)
            && self.numbers.contains(&end.next.number.wrapping_sub(1))
    }
}

/// Writes each range with a leading space.
impl fmt::Display for Skipped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|range| write!(f, " {}", range.to_word()))
    }
}

#[cfg(test)]
mod tests {
    use super::{super::Cursor, *};

    fn gap(author: Author, numbers: Range<u32>) -> SkippedRange {
        SkippedRange { author, run: 7, numbers, is_gap: true }
    }

    fn behind(author: Author, message: u32) -> Position {
        Position::new(author, Timestamp::default(), SequenceNumber { run: 7, number: message + 1 })
    }

    #[test]
    fn late_messages_split_a_range_and_the_text_keeps_it_until_the_authors_next_position() {
        let mut cursor = Cursor::default();
        for range in [gap(4, 2..5), gap(8, 0..1), gap(4, 5..9)] {
            cursor.skipped.insert(range);
        }
        cursor.skipped.remove(behind(4, 5), 2);
        let ranges = |text: String| text.parse::<Cursor>().expect("a cursor").skipped.0;
        assert_eq!(ranges(cursor.to_string()), [gap(4, 2..4), gap(4, 6..9), gap(8, 0..1)]);
        assert_eq!(ranges(format!("{cursor} {}", behind(4, 20))), [gap(8, 0..1)]);
    }

    #[test]
    fn an_author_with_many_gaps_loses_only_its_own_oldest_and_all_stay_within_the_bound() {
        let mut skipped = Skipped::default();
        skipped.insert(gap(8, 0..1));
        for n in 0..=CURSOR_AUTHOR_RANGES as u32 {
            skipped.insert(gap(4, 2 * n..2 * n + 1));
        }
        for n in 3..2000 {
            skipped.insert(SkippedRange { is_gap: false, ..gap(4 * n, 0..1) });
        }
        let has = [behind(8, 0), behind(4, 0), behind(4, 2)].map(|end| skipped.find(end).is_some());
        assert_eq!((has, skipped.0.len()), ([true, false, true], limits::CURSOR_RANGES));
    }
}
