//! A summary of the runs that a history has forgotten. The room's ledger consults the summary so that the
//! messages of those runs are not delivered a second time.
//!
//! A message is below its author's floor if its run's ID is at most the greatest forgotten ID, and the
//! message was written no later than the last forgotten message. Neither test is enough alone: a clock that
//! is set back gives new runs lower IDs, and the steady time stands still while the node is off. A floor may
//! cover too much: it also covers older messages that never arrived.

use std::cmp::Ordering;

use super::runs::{Run, RunId};
use crate::base::model::{cursor::Author, dating::Steady};

/// Maximum number of authors in a room that have a floor of their own. Each commit writes the room's floors,
/// and so many take up to 2 KiB.
const MAX_AUTHOR_FLOORS: usize = 64;

/// The floors of one room. The caller chooses the clock of their times: steady time for runs, and the shown
/// time for messages without a number.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Floors {
    /// The floors of up to [`MAX_AUTHOR_FLOORS`] authors, the greatest run first.
    #[prost(message, repeated, tag = "1")]
    authors: Vec<Floor>,
    /// The shared floor of all other authors. It exists once `authors` has overflowed.
    #[prost(message, optional, tag = "2")]
    others: Option<Floor>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Floor {
    #[prost(fixed64, tag = "1")]
    author: Author,
    /// The greatest ID of a forgotten run.
    #[prost(fixed64, tag = "2")]
    run: u64,
    /// When the last forgotten message was written.
    #[prost(sint64, tag = "3")]
    written_at: Steady,
    /// The number after the last message that has arrived of the run `run`, if that is known.
    #[prost(uint32, optional, tag = "4")]
    end: Option<u32>,
}

impl Floors {
    /// Creates a single floor at the time `written_at` for the unnumbered messages of all authors. `None`
    /// creates no floor.
    pub(super) fn shared(written_at: Option<Steady>) -> Self {
        Floors {
            authors: Vec::new(),
            others: written_at.map(|written_at| Floor { written_at, ..Floor::default() }),
        }
    }

    /// Converts the floors to a steady clock that is `by` milliseconds ahead.
    pub(super) fn shift(&mut self, by: Steady) {
        for floor in self.authors.iter_mut().chain(&mut self.others) {
            floor.written_at = floor.written_at.saturating_add(by);
        }
    }

    /// Records a forgotten run, whose last message was written at the time `written_at`.
    pub(crate) fn raise(&mut self, (author, run): RunId, written_at: Steady) {
        self.insert(Floor { author, run, written_at, end: None });
    }

    /// Like [`Self::raise`], but the floor spares the messages with which the run continues.
    pub(crate) fn raise_to_run(&mut self, forgotten: &Run) {
        let (author, run) = forgotten.id();
        let end = forgotten
            .received_messages
            .iter()
            .map(|span| span.numbers().end)
            .fold(forgotten.next_number, u32::max);
        self.insert(Floor { author, run, written_at: forgotten.last_written_at, end: Some(end) });
    }

    fn insert(&mut self, floor: Floor) {
        let author = floor.author;
        let floor = floor.raised_to(self.floor_of(author));
        self.authors.retain(|other| other.author != author);
        self.authors.insert(self.authors.partition_point(|other| other.run > floor.run), floor);
        // The lowest floor becomes the shared one, so that a clock that is years ahead does not raise the
        // floor of all authors.
        if self.authors.len() > MAX_AUTHOR_FLOORS {
            self.others = self.authors.pop().map(|lowest| lowest.raised_to(self.others));
        }
    }

    /// Returns the time up to which the messages of a run are below the floor, or `None` if the floor does
    /// not cover the run.
    pub(crate) fn until(&self, (author, run): RunId) -> Option<Steady> {
        self.floor_of(author).filter(|floor| run <= floor.run).map(|floor| floor.written_at)
    }

    /// Like [`Self::until`], for the message of a run with this number.
    pub(crate) fn until_message(&self, id: RunId, number: u32) -> Option<Steady> {
        let is_continuation =
            |floor: Floor| (floor.author, floor.run) == id && floor.end.is_some_and(|end| number >= end);
        let (author, _) = id;
        if self.floor_of(author).is_some_and(is_continuation) { None } else { self.until(id) }
    }

    fn floor_of(&self, author: Author) -> Option<Floor> {
        self.authors.iter().find(|floor| floor.author == author).copied().or(self.others)
    }
}

impl Floor {
    /// Returns this floor, raised so that it also covers `other`.
    fn raised_to(self, other: Option<Floor>) -> Floor {
        let Some(other) = other else { return self };
        let end = match self.run.cmp(&other.run) {
            Ordering::Greater => self.end,
            _ if self.author != other.author => None,
            Ordering::Equal => self.end.zip(other.end).map(|(one, other)| one.max(other)),
            Ordering::Less => other.end,
        };
        Floor { run: self.run.max(other.run), written_at: self.written_at.max(other.written_at), end, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_floor_spares_the_messages_with_which_the_last_forgotten_run_continues() {
        let author = libp2p::PeerId::random();
        let [earlier, last] = [1, 2].map(|run| Run { next_number: 5, ..Run::new(author, run, 100) });
        let mut floors = Floors::default();
        floors.raise_to_run(&last);
        floors.raise_to_run(&earlier);
        assert_eq!([4, 5].map(|number| floors.until_message(last.id(), number)), [Some(100), None]);
        assert_eq!(floors.until_message(earlier.id(), 5), Some(100));
    }

    #[test]
    fn authors_share_a_floor_only_when_they_are_too_many_and_then_the_lowest() {
        let (mut floors, max_floors) = (Floors::default(), MAX_AUTHOR_FLOORS as u64);
        floors.raise((0, u64::MAX), 0);
        (1..max_floors).for_each(|author| floors.raise((author, author), 10 * author as Steady));
        assert_eq!([(2, 2), (2, 3), (999, 1)].map(|run| floors.until(run)), [Some(20), None, None]);
        floors.raise((max_floors, max_floors), 5);
        assert_eq!([(1, 1), (999, 1), (999, 2)].map(|run| floors.until(run)), [Some(10), Some(10), None]);
        assert_eq!(floors.authors.len(), MAX_AUTHOR_FLOORS);
    }
}
