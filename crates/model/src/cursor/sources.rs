//! Tracks the messages from across a leaf's link that a cursor has passed, by their run and number at the
//! original author.
//!
//! A restored hub signs a leaf's readings again, in a new epoch, and a position does not recognise those
//! copies. A node hides the second copy, but only if it still knows of the first. So the cursor takes along the
//! part of the node's record that the reader has passed.

use std::fmt;

use super::{MARK_TAG, Position, SequenceNumber};
use crate::{Timestamp, limits};

/// Maximum length of a range as text, including the leading space.
const RANGE_CHARS: usize = 45;

/// Maximum number of ranges, at 24 bytes each. No more fit into a cursor's text.
const MAX_RANGES: usize = limits::CURSOR_CHARS / RANGE_CHARS;

/// Consecutive messages of one run, which envelopes of one epoch have brought.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceRange {
    /// A hash of the original author, its run, and the node that has signed the envelopes.
    pub run: u64,
    pub epoch: u32,
    pub first: u32,
    pub last: u32,
}

/// The ranges that a reader has passed, in the order in which they last grew.
#[derive(Clone, Debug, Default)]
pub struct PassedSources(Vec<SourceRange>);

impl PassedSources {
    /// Whether the reader has passed another copy of the last message of a range. Within one epoch there is
    /// only one copy, which the reader may get late.
    pub fn has_copy_of(&self, message: SourceRange) -> bool {
        self.in_other_epochs(message).any(|range| (range.first..=range.last).contains(&message.last))
    }

    /// Whether another epoch has brought the reader a later message of the same run.
    pub fn has_overtaken(&self, message: SourceRange) -> bool {
        self.in_other_epochs(message).any(|range| range.last > message.last)
    }

    fn in_other_epochs(&self, message: SourceRange) -> impl Iterator<Item = &SourceRange> {
        self.0.iter().filter(move |range| range.run == message.run && range.epoch != message.epoch)
    }

    /// Adds a range, and joins it with those that it touches.
    pub fn insert(&mut self, mut new: SourceRange) {
        self.0.retain(|old| {
            let touches = (old.run, old.epoch) == (new.run, new.epoch)
                && old.first <= new.last.saturating_add(1)
                && new.first <= old.last.saturating_add(1);
            if touches {
                new.first = new.first.min(old.first);
                new.last = new.last.max(old.last);
            }
            !touches
        });
        if self.0.len() >= MAX_RANGES {
            self.0.remove(0);
        }
        self.0.push(new);
    }

    /// Returns the latest ranges whose text fits into the space of `words` positions.
    pub(super) fn latest(&self, words: usize) -> &[SourceRange] {
        &self.0[self.0.len().saturating_sub(words * limits::CURSOR_WORD_CHARS / RANGE_CHARS)..]
    }
}

impl SourceRange {
    /// Decodes a range from a cursor's text, where it has the form of a mark without a log. 0.7 ignores those.
    pub(super) fn from_word(Position { time, next, .. }: Position) -> Self {
        let bits = time.bits();
        SourceRange { run: next.run, epoch: bits as u32, first: (bits >> 32) as u32, last: next.number }
    }
}

/// Writes the range with a leading space.
impl fmt::Display for SourceRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = Timestamp::from_bits(u64::from(self.first) << 32 | u64::from(self.epoch));
        write!(f, " {}", Position::new(MARK_TAG, time, SequenceNumber { run: self.run, number: self.last }))
    }
}

#[cfg(all(feature = "history", feature = "pairing"))]
#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use warren_base::testing::effort;

    use super::{super::Cursor, *};

    #[test]
    fn the_text_of_a_cursor_recognises_exactly_the_messages_of_other_epochs() {
        for seed in 0..effort(6, 200) {
            let mut random = fastrand::Rng::with_seed(seed);
            let runs = [1, 33, 300][seed as usize % 3];
            let mut text = "0".to_owned();
            let mut model = BTreeSet::new();
            for _ in 0..runs * 4 {
                let first = random.u32(..8);
                let last = first + random.u32(..3);
                let range = SourceRange { run: random.u64(..runs), epoch: random.u32(1..3), first, last };
                model.extend((first..=last).map(|number| (range.run, range.epoch, number)));
                text += &range.to_string();
                if random.u8(..50) == 0 {
                    text = Cursor::of_client(&text).expect("valid").to_string();
                }
            }
            let cursor = Cursor::of_client(&text).expect("valid");
            for run in 0..runs {
                for number in 0..11 {
                    for (epoch, other) in [(1, 2), (2, 1)] {
                        let message = SourceRange { run, epoch, first: 0, last: number };
                        let expected = model.contains(&(run, other, number));
                        assert_eq!(cursor.sources.has_copy_of(message), expected, "seed {seed}");
                        let has_later = (number + 1..11).any(|later| model.contains(&(run, other, later)));
                        assert_eq!(cursor.sources.has_overtaken(message), has_later, "seed {seed}");
                    }
                }
            }
        }
    }

    #[test]
    fn a_full_cursor_keeps_the_latest_ranges_within_its_length() {
        let range = |run, epoch| SourceRange { run: u64::MAX - run, epoch, first: u32::MAX, last: u32::MAX };
        assert_eq!(range(0, u32::MAX).to_string().len(), RANGE_CHARS);
        for authors in [0, limits::CURSOR_AUTHORS as u64] {
            let mut cursor = Cursor::default();
            for author in 0..authors {
                let next = SequenceNumber { run: u64::MAX >> 1, number: u32::MAX };
                cursor.advance(Position::new(!author << 2, Timestamp::END, next), Timestamp::END);
            }
            for run in (0..2000).rev() {
                cursor.sources.insert(range(run, u32::MAX));
            }
            let text = cursor.to_string();
            assert!(text.len() <= limits::CURSOR_CHARS && cursor.sources.0.len() == MAX_RANGES);
            let parsed: Cursor = text.parse().expect("valid");
            assert!((0..600).all(|run| parsed.sources.has_copy_of(range(run, 1))));
        }
    }
}
