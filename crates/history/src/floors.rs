//! A summary of the runs that a history has forgotten. The room's ledger consults the summary so that the
//! messages of those runs are not delivered a second time.
//!
//! A message is below its author's floor if its run's ID is at most the greatest forgotten ID, and the
//! message was written no later than the last forgotten message. Neither test is enough alone: a clock that
//! is set back gives new runs lower IDs, and the steady time stands still while the node is off.
//!
//! A floor alone would also cover the runs that never arrived, such as an absent sensor's queue. So it applies only
//! to the runs whose fingerprints are listed, for as far back as that list reaches. Beyond the list, nothing shows
//! whether a message has arrived, so its refusal is reported as a gap.

use std::cmp::Ordering;

use warren_base::hash::sha256;
use warren_model::{cursor::Author, dating::Steady};

use crate::runs::{Run, RunId};

/// Maximum number of authors in a room that have a floor of their own. Each commit writes the room's floors,
/// and so many take up to 2 KiB.
const MAX_AUTHOR_FLOORS: usize = 64;

/// Maximum number of fingerprints of forgotten runs. Each commit writes them too, and so many take three pages. At the
/// limit, the older half is dropped.
const MAX_FINGERPRINTS: usize = 2048;

/// The floors of one room. The caller chooses the clock of their times: steady time for runs, and the shown
/// time for messages without a number.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Floors {
    /// The floors of up to [`MAX_AUTHOR_FLOORS`] authors, the greatest run first.
    #[prost(message, repeated, tag = "1")]
    authors: Vec<Floor>,
    /// The shared floor of all other authors. It exists once `authors` has overflowed.
    #[prost(message, optional, tag = "2")]
    others: Option<Floor>,
    /// The fingerprints of the forgotten runs, the latest last. Empty if the floors apply to all runs. The upper
    /// half of each number is the run's [`Floor::end`], or 0 if that is unknown.
    #[prost(uint64, repeated, tag = "6")]
    fingerprints: Vec<u64>,
    /// When the last message was written of any forgotten run that has no fingerprint.
    #[prost(sint64, optional, tag = "4")]
    unlisted_until: Option<Steady>,
    /// The value of `unlisted_until` once the older half of the fingerprints is dropped.
    #[prost(sint64, optional, tag = "5")]
    older_half_until: Option<Steady>,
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
    pub fn shared(written_at: Option<Steady>) -> Self {
        Floors {
            others: written_at.map(|written_at| Floor { written_at, ..Floor::default() }),
            ..Floors::default()
        }
    }

    /// Converts the floors to a steady clock that is `by` milliseconds ahead.
    pub(crate) fn shift(&mut self, by: Steady) {
        for floor in self.authors.iter_mut().chain(&mut self.others) {
            floor.written_at = floor.written_at.saturating_add(by);
        }
        for time in self.unlisted_until.iter_mut().chain(&mut self.older_half_until) {
            *time = time.saturating_add(by);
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
        // Run 0 stands for the messages without a number.
        if floor.run != 0 {
            self.list((author, floor.run), floor.end);
        }
        let floor = floor.raised_to(self.floor_of(author));
        self.authors.retain(|other| other.author != author);
        self.authors.insert(self.authors.partition_point(|other| other.run > floor.run), floor);
        // The lowest floor becomes the shared one, so that a clock that is years ahead does not raise the
        // floor of all authors.
        if self.authors.len() > MAX_AUTHOR_FLOORS {
            self.others = self.authors.pop().map(|lowest| lowest.raised_to(self.others));
        }
    }

    /// Adds the fingerprint of a run that is about to raise a floor.
    fn list(&mut self, id: RunId, end: Option<u32>) {
        let latest = self.authors.iter().chain(&self.others).map(|floor| floor.written_at).max();
        if self.fingerprints.is_empty() {
            self.unlisted_until = latest;
        } else if self.fingerprints.len() >= MAX_FINGERPRINTS {
            self.fingerprints.drain(..MAX_FINGERPRINTS / 2);
            self.unlisted_until = self.older_half_until;
        }
        if self.fingerprints.len() == MAX_FINGERPRINTS / 2 {
            self.older_half_until = latest;
        }
        self.fingerprints.push(u64::from(end.unwrap_or(0)) << 32 | u64::from(fingerprint(id)));
    }

    /// Returns the time up to which the messages of a run are below the floor, or `None` if the floor does
    /// not cover the run.
    pub fn until(&self, (author, run): RunId) -> Option<Steady> {
        let floor = self.floor_of(author).filter(|floor| run <= floor.run)?;
        if self.fingerprints.is_empty() || self.listed_end((author, run)).is_some() {
            return Some(floor.written_at);
        }
        Some(self.unlisted_until?.min(floor.written_at))
    }

    /// Like [`Self::until`], for the message of a run with this number.
    pub(crate) fn until_message(&self, id: RunId, number: u32) -> Option<Steady> {
        let until = self.until(id)?;
        self.end_of(id).is_none_or(|end| number < end).then_some(until)
    }

    /// Returns the number after the last message that has arrived of a forgotten run, if that is known.
    pub(crate) fn end_of(&self, id @ (author, _): RunId) -> Option<u32> {
        let floor = self.floor_of(author)?;
        let own_end = if (floor.author, floor.run) == id { floor.end } else { None };
        self.listed_end(id).filter(|end| *end > 0).max(own_end)
    }

    fn listed_end(&self, id: RunId) -> Option<u32> {
        let fingerprint = fingerprint(id);
        let listed = self.fingerprints.iter().filter(|listed| **listed as u32 == fingerprint);
        listed.map(|listed| (listed >> 32) as u32).max()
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

/// Hashes the ID of a run. A collision only lets a floor cover a run that never arrived.
fn fingerprint((author, run): RunId) -> u32 {
    let [a, b, c, d, ..] = sha256([author.to_be_bytes(), run.to_be_bytes()].as_flattened());
    u32::from_be_bytes([a, b, c, d])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The model is the plain list of how many messages of each run have arrived.
    #[test]
    fn a_message_that_never_arrived_is_accepted_or_in_doubt() {
        let authors = Vec::from_iter((0..3 * MAX_AUTHOR_FLOORS).map(|_| libp2p::PeerId::random()));
        for (seed, count) in (0..).zip([1, 33, 300, 2 * MAX_FINGERPRINTS]) {
            let mut rng = fastrand::Rng::with_seed(seed);
            let runs = Vec::from_iter((1..=count as u64).map(|run| Run {
                next_number: rng.u32(..4),
                ..Run::new(authors[rng.usize(..authors.len().min(count))], run, run.cast_signed())
            }));
            let mut floors = Floors::default();
            for run in runs.iter().filter(|run| run.next_number > 0) {
                floors.raise_to_run(run);
            }
            let mut doubts = 0;
            for run in runs.iter().step_by(count.div_ceil(300)) {
                let is_refused = |number| floors.until_message(run.id(), number) >= Some(run.last_written_at);
                assert!(run.next_number == 0 || is_refused(run.next_number - 1), "it would come twice");
                if is_refused(run.next_number) {
                    assert_eq!(floors.end_of(run.id()), None, "it is refused in silence");
                    doubts += 1;
                }
            }
            assert_eq!(doubts > 0, count > MAX_FINGERPRINTS);
        }
    }

    #[test]
    fn authors_share_a_floor_only_when_they_are_too_many_and_then_the_lowest() {
        let (mut floors, max_floors) = (Floors::default(), MAX_AUTHOR_FLOORS as u64);
        floors.raise((0, u64::MAX), 0);
        (1..max_floors).for_each(|author| floors.raise((author, author), 10 * author as Steady));
        assert_eq!([(2, 2), (2, 3), (999, 1)].map(|run| floors.until(run)), [Some(20), None, None]);
        floors.raise((max_floors, max_floors), 5);
        assert_eq!([(1, 1), (999, 1), (999, 2)].map(|run| floors.until(run)), [Some(10), None, None]);
        assert_eq!(floors.authors.len(), MAX_AUTHOR_FLOORS);
    }

    #[test]
    fn a_floor_covers_each_forgotten_run_and_no_other_as_far_back_as_the_fingerprints_reach() {
        for (seed, count) in (0..).zip([1, 33, 300, 3 * MAX_FINGERPRINTS + 7]) {
            let mut rng = fastrand::Rng::with_seed(seed);
            // An earlier release has left a floor without fingerprints.
            let mut floors = Floors::default();
            floors.authors.push(Floor { author: 0, run: 1, written_at: 1, end: None });
            let mut forgotten = vec![((0, 1), 1)];
            let mut never_had = Vec::new();
            for run in 2_u64..2 + 2 * count as u64 {
                let id = (rng.u64(..1 + 100 * seed), run);
                let written_at = run.cast_signed();
                if run % 2 == 0 {
                    never_had.push((id, written_at));
                } else {
                    floors.raise(id, written_at);
                    forgotten.push((id, written_at));
                }
            }
            assert!(floors.fingerprints.len() <= MAX_FINGERPRINTS);
            for (id, written_at) in forgotten {
                assert!(floors.until(id) >= Some(written_at), "{count}: {id:?} would come twice");
            }
            for (id, written_at) in never_had.into_iter().rev().take(MAX_FINGERPRINTS / 2) {
                assert!(floors.until(id) < Some(written_at), "{count}: {id:?} is refused");
            }
        }
    }
}
