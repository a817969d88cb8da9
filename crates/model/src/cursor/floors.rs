//! A cursor's floors: lower bounds of how far a reader has read, for runs in which its exact position is
//! unknown.
//!
//! A node can lose messages in a crash after a reader has got them, and fetch them again much later. They
//! then lie beyond the cursor's mark, and so look new. Only their sequence numbers show that the reader has
//! them.

use super::{Position, SequenceNumber};
use crate::{Timestamp, limits};

/// The bit that is set in the run ID of a floor in a cursor's text, and in that of no real run.
const FLOOR_BIT: u64 = 1 << 63;

/// Positions that a reader has reached, and may have passed. The oldest comes first.
#[derive(Clone, Debug, Default)]
pub(super) struct Floors(Vec<Position>);

impl Floors {
    /// Records that the reader has read a run at least up to `position`.
    pub(super) fn insert(&mut self, position: Position) {
        let Position { author, next, .. } = position;
        // A run of 0 means unnumbered messages, which can have no floor.
        if next.run == 0 || next.number <= self.in_run_of(position) {
            return;
        }
        self.0.retain(|floor| floor.author != author || floor.next.run != next.run);
        if self.0.iter().filter(|floor| floor.author == author).count() >= limits::CURSOR_RUNS
            && let Some(oldest) = self.0.iter().position(|floor| floor.author == author)
        {
            self.0.remove(oldest);
        }
        if self.0.len() >= limits::CURSOR_AUTHORS {
            self.0.remove(0);
        }
        self.0.push(Position::new(author, Timestamp::default(), next));
    }

    /// Returns how many messages the reader has certainly read in the run of a position.
    pub(super) fn in_run_of(&self, Position { author, next, .. }: Position) -> u32 {
        let floor = self.0.iter().find(|floor| floor.author == author && floor.next.shares_run(next));
        floor.map_or(0, |floor| floor.next.number)
    }

    /// Returns the latest `count` floors as words of a cursor.
    pub(super) fn words(&self, count: usize) -> impl Iterator<Item = Position> {
        let latest = &self.0[self.0.len().saturating_sub(count)..];
        latest.iter().map(|floor| with_run(*floor, floor.next.run | FLOOR_BIT))
    }
}

/// Returns the floor that a word of a cursor stands for, or `None` if the word is an exact position.
pub(super) fn from_word(word: Position) -> Option<Position> {
    let is_floor = word.time == Timestamp::default() && word.next.run & FLOOR_BIT != 0;
    is_floor.then(|| with_run(word, word.next.run & !FLOOR_BIT))
}

fn with_run(position: Position, run: u64) -> Position {
    Position { next: SequenceNumber { run, ..position.next }, ..position }
}
