//! The lines that a cursor has passed without reading them. A reader that wants late lines still gets those. Pure.

use std::{fmt, ops::Range};

use super::{Author, Place, Position};
use crate::base::model::{Timestamp, limits};

/// In the order in which they were skipped. When it is full it forgets a range, so it errs towards losing a line of which the
/// reader was told, and never towards a repeat.
#[derive(Clone, Debug, Default)]
pub(crate) struct Skipped(Vec<SkippedRange>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SkippedRange {
    pub(crate) author: Author,
    pub(crate) run: u64,
    pub(crate) numbers: Range<u32>,
    /// The reader was told of a gap. Otherwise these are the lines before the first one that it saw of the run, and it wants
    /// only those that were said since it began.
    pub(crate) is_gap: bool,
}

impl Skipped {
    /// The range with the line before a position.
    pub(crate) fn find(&self, end: Position) -> Option<&SkippedRange> {
        self.0.iter().find(|range| range.has(end))
    }

    pub(crate) fn of_author(&self, author: Author) -> Skipped {
        Skipped(self.0.iter().filter(|range| range.author == author).cloned().collect())
    }

    pub(crate) fn bytes(&self) -> usize {
        size_of_val(&self.0[..])
    }

    pub(crate) fn insert(&mut self, new: SkippedRange) {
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
        self.bound(author);
    }

    /// So many lines before a position are read, or are not wanted.
    pub(crate) fn remove(&mut self, end: Position, lines: u32) {
        let Some(at) = self.0.iter().position(|range| range.has(end)) else { return };
        let later = SkippedRange { numbers: end.next.number..self.0[at].numbers.end, ..self.0[at].clone() };
        self.0[at].numbers.end = end.next.before(lines).number;
        self.0.insert(at + 1, later);
        self.0.retain(|range| !range.numbers.is_empty());
        self.bound(end.author);
    }

    /// Replaces the ranges of an author. Unchanged ranges keep their places, so that the broker's journal need not repeat them.
    pub(super) fn set(&mut self, author: Author, ranges: &Skipped) {
        if !self.0.iter().filter(|range| range.author == author).eq(&ranges.0) {
            self.0.retain(|range| range.author != author);
            ranges.0.iter().for_each(|range| self.insert(range.clone()));
        }
    }

    /// An author has one range more. If that is one too many, the oldest range goes, but no gap while there is another range.
    fn bound(&mut self, author: Author) {
        let has_many =
            self.0.iter().filter(|range| range.author == author).count() > limits::CURSOR_AUTHOR_RANGES;
        let candidates = (0..self.0.len()).filter(|at| !has_many || self.0[*at].author == author);
        if (has_many || self.0.len() > limits::CURSOR_RANGES)
            && let Some(oldest) = candidates.min_by_key(|at| self.0[*at].is_gap)
        {
            self.0.remove(oldest);
        }
    }
}

impl SkippedRange {
    /// In a cursor's text, a range has the form of a position.
    pub(super) fn from_word(Position { author, time, next, .. }: Position) -> Self {
        let numbers = (time.bits() >> 1) as u32..next.number;
        SkippedRange { author: author & !0b11, run: next.run, numbers, is_gap: time.bits() & 1 == 1 }
    }

    fn to_word(&self) -> Position {
        let first = Timestamp::from_bits(u64::from(self.numbers.start) << 1 | u64::from(self.is_gap));
        Position::new(self.author | 0b11, first, Place { run: self.run, number: self.numbers.end })
    }

    fn has(&self, end: Position) -> bool {
        (self.author, self.run) == (end.author, end.next.run)
            && self.numbers.contains(&end.next.number.wrapping_sub(1))
    }
}

/// With a space before each range.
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

    fn behind(author: Author, line: u32) -> Position {
        Position::new(author, Timestamp::default(), Place { run: 7, number: line + 1 })
    }

    #[test]
    fn late_lines_split_a_range_and_the_text_keeps_it_until_the_authors_next_position() {
        let mut cursor = Cursor::default();
        [gap(4, 2..5), gap(8, 0..1), gap(4, 5..9)].into_iter().for_each(|range| cursor.skipped.insert(range));
        cursor.skipped.remove(behind(4, 5), 2);
        let ranges = |text: String| text.parse::<Cursor>().expect("a cursor").skipped.0;
        assert_eq!(ranges(cursor.to_string()), [gap(4, 2..4), gap(4, 6..9), gap(8, 0..1)]);
        assert_eq!(ranges(format!("{cursor} {}", behind(4, 20))), [gap(8, 0..1)]);
    }

    #[test]
    fn an_author_with_many_gaps_loses_only_its_own_oldest_and_all_stay_within_the_bound() {
        let mut skipped = Skipped::default();
        skipped.insert(gap(8, 0..1));
        (0..=limits::CURSOR_AUTHOR_RANGES as u32).for_each(|n| skipped.insert(gap(4, 2 * n..2 * n + 1)));
        (3..2000).for_each(|n| skipped.insert(SkippedRange { is_gap: false, ..gap(4 * n, 0..1) }));
        let has = [behind(8, 0), behind(4, 0), behind(4, 2)].map(|end| skipped.find(end).is_some());
        assert_eq!((has, skipped.0.len()), ([true, false, true], limits::CURSOR_RANGES));
    }
}
