//! Finds out which late messages are *overtaken*: the MQTT server has already got a later message with the same author
//! and subject. MQTT cannot mark a message as late, so a client would take such a one for the latest.

use std::hash::{DefaultHasher, Hash, Hasher};

use crate::base::{
    flat::FlatMap,
    model::{
        Timestamp,
        cursor::{Author, Cursor, Position, SequenceNumber, SourceRange},
    },
};

/// Maximum number of pairs of author and subject, at 40 bytes each. Several large Zigbee networks have fewer. Beyond
/// that, the record begins anew.
const MAX_PAIRS: usize = 8192;

/// Tells whether an author may have begun one run before another, or `None` if either is forgotten.
type MayPrecede<'a> = &'a dyn Fn(Author, u64, u64) -> Option<bool>;

/// The latest message that a reader has got of each author and subject.
pub(super) struct Overtaking {
    /// What the reader had got when this record began. Each of those messages may have had any subject.
    unrecorded: Cursor,
    /// By the hash of author and subject.
    latest: FlatMap<u64, Latest>,
}

struct Latest {
    end: SequenceNumber,
    /// For a leaf's reading, its run and number at the leaf. A restored hub signs earlier readings under later numbers.
    source: SequenceNumber,
}

impl Overtaking {
    pub(super) fn new(cursor: &Cursor) -> Self {
        Overtaking { unrecorded: cursor.clone(), latest: FlatMap::default() }
    }

    /// Records the messages of an envelope that ends at `end`, and returns the indices of those that may be overtaken.
    pub(super) fn record<'a>(
        &mut self,
        messages: impl Iterator<Item = (&'a str, Option<SourceRange>)>,
        end: Position,
        is_late: bool,
        may_precede: MayPrecede<'_>,
    ) -> Vec<usize> {
        let has_unrecorded_successor = is_late && self.has_unrecorded_successor(end, may_precede);
        let mut overtaken = Vec::new();
        for (index, (subject, source)) in messages.enumerate() {
            let mut hasher = DefaultHasher::new();
            (end.author, subject).hash(&mut hasher);
            let source = source
                .map(|source| SequenceNumber { run: source.run, number: source.last })
                .unwrap_or_default();
            let latest = self.latest.get_or_insert(hasher.finish(), Latest { end: end.next, source });
            let is_earlier_at_leaf = latest.source.run == source.run && latest.source.number > source.number;
            if has_unrecorded_successor
                || is_earlier_at_leaf
                || (is_late && is_after(latest.end, end, may_precede))
            {
                overtaken.push(index);
            } else {
                *latest = Latest { end: end.next, source };
            }
        }
        overtaken
    }

    /// Whether the reader had got a message after `end` before this record began.
    fn has_unrecorded_successor(&self, mut end: Position, may_precede: MayPrecede<'_>) -> bool {
        // The reader has not got the rest of a range that it has skipped.
        if let Some(range) = self.unrecorded.skipped.find(end) {
            end.next.number = range.numbers.end;
        }
        let has_messages = |read: &&Position| read.next.number > 0 && read.time > Timestamp::default();
        let mut positions = self.unrecorded.of_author(end.author).filter(has_messages);
        let may_lack_author = self.unrecorded.has_forgotten && self.unrecorded.latest(end.author).is_none();
        may_lack_author || positions.any(|read| is_after(read.next, end, may_precede))
    }

    pub(super) fn is_full(&self) -> bool {
        self.latest.len() >= MAX_PAIRS
    }
}

/// Whether the author of the message before `end` may have written the message before `other` later.
fn is_after(other: SequenceNumber, end: Position, may_precede: MayPrecede<'_>) -> bool {
    let run = end.next.run;
    if other.run == run {
        return other.number > end.next.number;
    }
    // The node forgets the earliest runs first, so a forgotten run is earlier than a known one unless its ID disagrees.
    let is_known = may_precede(end.author, run, run).is_some();
    may_precede(end.author, run, other.run).unwrap_or(!is_known || other.run > run)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The IDs of the runs fall, as if the authors' clocks were set back at each start.
    fn place(index: u32) -> SequenceNumber {
        SequenceNumber { run: (100 - index / 10).into(), number: index % 10 + 1 }
    }

    #[test]
    fn a_message_is_overtaken_if_a_later_one_of_its_author_and_subject_has_come() {
        let may_precede: MayPrecede<'_> = &|_, run, other| Some(run > other);
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut messages = Vec::new();
            for index in 0..40 {
                for author in [4, 8] {
                    messages.push((author, index, ["a", "b", "c", "d", "e"][random.usize(..5)]));
                }
            }
            random.shuffle(&mut messages);
            // With an odd seed, the record begins anew on the way, and may then withhold more.
            let restart = if seed % 2 == 0 { 0 } else { random.usize(..messages.len()) };
            let mut cursor = Cursor::default();
            let mut overtaking = Overtaking::new(&cursor);
            for (at, &(author, index, subject)) in messages.iter().enumerate() {
                if at == restart {
                    overtaking = Overtaking::new(&cursor);
                }
                let is_later = |other: &&(u64, u32, &str)| other.0 == author && other.1 > index;
                let is_late = messages[..at].iter().any(|other| is_later(&other));
                let expected = messages[..at].iter().filter(is_later).any(|other| other.2 == subject)
                    || messages[..at.min(restart)].iter().any(|other| is_later(&other)) && at >= restart;
                let end = Position::new(author, Timestamp::from_ms(1), place(index));
                let overtaken = overtaking.record([(subject, None)].into_iter(), end, is_late, may_precede);
                assert_eq!(overtaken == [0], expected, "seed {seed}, message {at}");
                if cursor.position(author, end.next.run).is_none_or(|read| read.next.number < end.next.number)
                {
                    cursor.advance(end, Timestamp::END);
                }
            }
        }
    }
}
