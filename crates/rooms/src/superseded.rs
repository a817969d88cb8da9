//! Finds out which late messages are *overtaken*: the MQTT server has already got a later message with the same author
//! and subject. MQTT cannot mark a message as late, so a client would take such a one for the latest.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    ops::Range,
};

use warren_base::flat::FlatMap;
use warren_gossip::internal::spans::SequenceNumber;
use warren_model::{
    Timestamp,
    cursor::{Author, Cursor, Position, SourceRange},
};

/// Maximum number of pairs of author and subject, at 40 bytes each. Several large Zigbee networks have fewer. Beyond
/// that, the record begins anew.
const MAX_PAIRS: usize = 8192;

/// Tells whether an author may have begun one run before another, or `None` if either is forgotten.
pub(crate) type MayPrecede<'a> = &'a dyn Fn(Author, u64, u64) -> Option<bool>;

/// The latest message that a reader has got of each author and subject.
pub(crate) struct Overtaking {
    /// The reader's cursor when this record began.
    beginning: Cursor,
    /// For the authors of late messages: the part of that which may have had any subject, since the history has not
    /// shown it yet.
    unrecorded: FlatMap<Author, Vec<Unrecorded>>,
    /// By the hash of author and subject.
    latest: FlatMap<u64, Latest>,
}

/// Consecutive messages of one run.
struct Unrecorded {
    run: u64,
    numbers: Range<u32>,
    is_searched: bool,
}

#[derive(Clone, Copy)]
struct Latest {
    end: SequenceNumber,
    /// For a leaf's reading, its run and number at the leaf. A restored hub signs earlier readings under later numbers.
    source: SequenceNumber,
}

impl Overtaking {
    pub(crate) fn new(cursor: &Cursor) -> Self {
        Overtaking { beginning: cursor.clone(), unrecorded: FlatMap::default(), latest: FlatMap::default() }
    }

    /// Records the messages of an envelope that ends at `end`, and returns the indices of those that may be overtaken.
    pub(crate) fn record<'a>(
        &mut self,
        messages: impl Iterator<Item = (&'a str, Option<SourceRange>)>,
        end: Position,
        is_late: bool,
        may_precede: MayPrecede<'_>,
    ) -> Vec<usize> {
        let has_unrecorded_successor = is_late && self.has_unrecorded_successor(end, may_precede);
        let mut overtaken = Vec::new();
        for (index, (subject, source)) in messages.enumerate() {
            let (latest, new) = self.latest_of(end, subject, source);
            let is_earlier_at_leaf =
                latest.source.run == new.source.run && latest.source.number > new.source.number;
            if has_unrecorded_successor
                || is_earlier_at_leaf
                || (is_late && is_after(latest.end, end, may_precede))
            {
                overtaken.push(index);
            } else {
                *latest = new;
            }
        }
        overtaken
    }

    /// Whether [`Self::begin_search`] would return any messages.
    pub(crate) fn needs_search(&mut self, end: Position, may_precede: MayPrecede<'_>) -> bool {
        self.unrecorded_of(end.author).iter().any(|stretch| stretch.needs_search(end, may_precede))
    }

    /// Returns the messages after `end` whose subjects are unknown, and that the history has not been searched for.
    /// They count as searched for from now on.
    pub(crate) fn begin_search(
        &mut self,
        end: Position,
        may_precede: MayPrecede<'_>,
    ) -> Vec<(u64, Range<u32>)> {
        let mut successors = Vec::new();
        for stretch in self.unrecorded_of(end.author) {
            if stretch.needs_search(end, may_precede) {
                stretch.is_searched = true;
                successors.push((stretch.run, stretch.numbers.clone()));
            }
        }
        successors
    }

    /// Records an envelope that such a search has found. `has_more` is whether the search was cut short.
    pub(crate) fn record_found<'a>(
        &mut self,
        messages: impl Iterator<Item = (&'a str, Option<SourceRange>)>,
        end: Position,
        (first_number, has_more): (u32, bool),
        may_precede: MayPrecede<'_>,
    ) {
        let stretches = self.unrecorded_of(end.author);
        let is_continued = |stretch: &&mut Unrecorded| {
            stretch.run == end.next.run && (first_number..end.next.number).contains(&stretch.numbers.start)
        };
        let Some(stretch) = stretches.iter_mut().find(is_continued) else { return };
        stretch.numbers.start = end.next.number;
        for stretch in stretches {
            stretch.is_searched &= !has_more;
        }
        for (subject, source) in messages {
            let (latest, found) = self.latest_of(end, subject, source);
            if !is_after(latest.end, end, may_precede) {
                *latest = found;
            }
        }
    }

    /// Returns the entry for the author and subject of a message, and what it is if that message is the latest.
    fn latest_of(
        &mut self,
        end: Position,
        subject: &str,
        source: Option<SourceRange>,
    ) -> (&mut Latest, Latest) {
        let mut hasher = DefaultHasher::new();
        (end.author, subject).hash(&mut hasher);
        let source = source.map(|source| SequenceNumber { run: source.run, number: source.last });
        let new = Latest { end: end.next, source: source.unwrap_or_default() };
        (self.latest.get_or_insert(hasher.finish(), new), new)
    }

    /// Whether the reader had got a message after `end` whose subject is unknown.
    fn has_unrecorded_successor(&mut self, end: Position, may_precede: MayPrecede<'_>) -> bool {
        let may_lack_author = self.beginning.has_forgotten && self.beginning.latest(end.author).is_none();
        may_lack_author
            || self.unrecorded_of(end.author).iter().any(|stretch| stretch.follows(end, may_precede))
    }

    fn unrecorded_of(&mut self, author: Author) -> &mut Vec<Unrecorded> {
        if !self.unrecorded.contains_key(&author) {
            self.unrecorded.insert(author, Unrecorded::all_of(&self.beginning, author));
        }
        self.unrecorded.get_or_insert(author, Vec::new())
    }

    pub(crate) fn is_full(&self) -> bool {
        self.latest.len() + self.unrecorded.len() >= MAX_PAIRS
    }
}

impl Unrecorded {
    /// Returns the messages of an author that a cursor has read.
    fn all_of(cursor: &Cursor, author: Author) -> Vec<Self> {
        let mut stretches = Vec::new();
        let has_messages = |read: &&Position| read.time > Timestamp::default();
        for read in cursor.of_author(author).filter(has_messages) {
            let SequenceNumber { run, number: mut end } = read.next;
            // The reader has not got what it has skipped.
            while end > 0 {
                let gaps = cursor.skipped.gaps().filter(|gap| (gap.author, gap.run) == (author, run));
                let earlier = gaps.map(|gap| &gap.numbers).filter(|gap| gap.start < end);
                let gap = earlier.max_by_key(|gap| gap.start).map_or(0..0, Range::clone);
                stretches.push(Unrecorded { run, numbers: gap.end..end, is_searched: false });
                end = gap.start;
            }
        }
        stretches
    }

    fn needs_search(&self, end: Position, may_precede: MayPrecede<'_>) -> bool {
        !self.is_searched && self.follows(end, may_precede)
    }

    /// Whether one of the messages may have been written after the message before `end`.
    fn follows(&self, end: Position, may_precede: MayPrecede<'_>) -> bool {
        let own_end = SequenceNumber { run: self.run, number: self.numbers.end };
        !self.numbers.is_empty() && is_after(own_end, end, may_precede)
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
