//! Cursors, which record how far a reader has read a room, so that it can resume without losses or repeats.
//!
//! A cursor records progress in two ways. Its [`Mark`]s count the messages that a node has delivered from its
//! log, which works for any number of authors. Its [`Position`]s name the latest message read of each author,
//! which also works at another member, and at a node that has restarted without a disk.
//!
//! The text form is a list of words. Each word after the start has four numbers. The lowest two bits of the
//! first number are a tag: 0 for a position or a floor, 1 for a mark, 2 for a beginning and 3 for a range:
//!
//! ```text
//! cursor    = start (position | floor | mark | sources | beginning | range)*   separated by white space; all numbers are hexadecimal
//! position  = author.time.run.next                     of two positions in one run the later one counts
//! floor     = author.0.run+2^63.next                   the reader has read at least this far in a run without a position
//! mark      = log+1.0.offset.0
//! sources   = 1.2^32*first+epoch.run.last              passed messages from across a leaf's link
//! beginning = log+2.start.steady.partial               1 if runs that were read may have no position, or else 0
//! range     = author+3.2*first+gap.run.end             skipped messages; a position ends the earlier ranges of its author
//! ```

mod floors;
pub mod saved;
mod skipped;
mod sources;

use std::{fmt, str::FromStr};

use libp2p::PeerId;
pub(crate) use warren_gossip::internal::spans::SequenceNumber;

use self::{floors::Floors, sources::PassedSources};
pub use self::{
    skipped::{Skipped, SkippedRange},
    sources::SourceRange,
};
use crate::{Timestamp, dating::Steady, features, limits, redaction::excerpt};

/// While a cursor has fewer positions than this in total, one author may have more than
/// [`limits::CURSOR_RUNS`] positions. The other three quarters of the cursor stay free for other authors.
const SPARE_POSITIONS: usize = limits::CURSOR_AUTHORS / 4;

/// The lowest two bits of a word's first number, which hold the word's tag.
const TAG_MASK: u64 = 0b11;

/// The tag of a position or a floor.
const POSITION_TAG: u64 = 0;

/// The tag of a mark.
const MARK_TAG: u64 = 1;

/// The tag of a beginning.
const BEGINNING_TAG: u64 = 2;

/// The tag of a range of skipped messages.
const RANGE_TAG: u64 = 3;

/// A short ID of an author: 62 bits of its peer ID, too many to find a second key that matches. The lowest
/// two bits are 0, so that the text form can use them to tag the kind of word.
pub type Author = u64;

/// The point just after a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    pub author: Author,
    /// The timestamp of the message's envelope.
    pub time: Timestamp,
    /// The sequence number of the author's next message.
    pub next: SequenceNumber,
    /// The same point in the log of the node that delivered the message.
    pub mark: Mark,
}

/// The cursor update that comes with an event. A client applies it to its own copy of the cursor.
#[derive(Clone, Debug, Default)]
pub struct Step {
    pub position: Position,
    /// All skipped ranges of the position's author, so that the last step of each author suffices to resume.
    pub skipped: Skipped,
    /// Whether the reader has already received a later message of the author, or a gap for this message.
    pub is_late: bool,
    /// Set if the message has crossed a leaf's link. The range ends with that message.
    pub source: Option<SourceRange>,
}

/// A point in a node's order of delivery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    /// Identifies a room's history during one start of one node. 0 means that there is no mark.
    pub log: u64,
    /// The place in the log, counted in messages from its start.
    pub offset: u64,
}

/// The moment at which a reader first followed a node.
#[derive(Clone, Copy, Debug)]
pub struct Beginning {
    /// The log of that node, as in `Mark::log`.
    pub log: u64,
    /// The cursor's `start` at that moment.
    pub start: Timestamp,
    /// The reading of that node's monotonic clock at that moment, in milliseconds.
    pub steady: Steady,
}

/// A reader's progress in one room.
#[derive(Clone, Debug, Default)]
pub struct Cursor {
    /// For authors without a position, all messages up to this time count as read.
    pub start: Timestamp,
    /// At most one position for each run, in the order in which they were reached.
    positions: Vec<Position>,
    /// Lower bounds of the progress in runs without an exact position. They are former positions, which the
    /// client may have passed without reporting it.
    floors: Floors,
    /// Runs in which the reader has read, or got a gap for, messages that its mark does not cover yet. Their
    /// positions must not be evicted, since nothing else prevents a repeat of those messages.
    pinned: Vec<(Author, u64)>,
    /// At most one mark for each log, the most recently added first.
    pub marks: Vec<Mark>,
    pub beginning: Option<Beginning>,
    /// Whether a position has been evicted because the cursor was full.
    pub has_forgotten: bool,
    /// Whether the client has kept only the last position of each author.
    pub is_partial: bool,
    /// Whether the reader gets messages that arrive after it has passed them. The client requests this each
    /// time that it follows.
    pub wants_late: bool,
    /// The messages that the reader has passed without reading them.
    pub skipped: Skipped,
    /// The messages from across a leaf's link that the reader has passed.
    pub sources: PassedSources,
}

/// The error for an invalid word in a cursor's text.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is no part of a cursor; give one as warren wrote it")]
pub struct CursorError(String);

/// Returns the short ID of a peer. It uses the last bytes, which are random in every kind of peer ID.
pub fn author_of(peer: &PeerId) -> Author {
    peer.as_ref().digest().last_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes) << 2)
}

impl Position {
    pub fn new(author: Author, time: Timestamp, next: SequenceNumber) -> Self {
        Position { author, time, next, ..Position::default() }
    }

    /// Returns the position that is this many `messages` earlier in the same envelope.
    pub fn before(self, messages: u32) -> Self {
        let mark = Mark { offset: self.mark.offset.saturating_sub(messages.into()), ..self.mark };
        Position { next: self.next.before(messages), mark, ..self }
    }
}

impl Cursor {
    /// Creates a cursor for a reader that wants the messages after `start`.
    pub fn new(start: Timestamp) -> Self {
        Cursor { start, ..Cursor::default() }
    }

    /// Parses a cursor's text, and calls `visit` for each word other than the start, the floors and the
    /// sources.
    fn read(text: &str, visit: &mut dyn FnMut(Position)) -> Result<Self, CursorError> {
        let mut words = text.split_whitespace();
        let start = words.next().unwrap_or_default();
        let start = hexadecimal(start).ok_or_else(|| CursorError::new(start))?;
        let mut cursor = Cursor::new(Timestamp::from_bits(start));
        let now = Timestamp::from_wall(std::time::SystemTime::now());
        for word in words {
            let position @ Position { author, time, next, .. } = word.parse()?;
            if let Some(floor) =
                floors::from_word(position).filter(|floor| floor.author & TAG_MASK == POSITION_TAG)
            {
                cursor.floors.insert(floor);
                continue;
            }
            if features::LEAVES.is_built && author == MARK_TAG {
                cursor.sources.insert(SourceRange::from_word(position));
                continue;
            }
            visit(position);
            // Every word is parsed as a `Position`. Its tag says what the four numbers really mean.
            let log = author & !TAG_MASK;
            match author & TAG_MASK {
                MARK_TAG => cursor.advance_mark(Mark { log, offset: next.run }),
                BEGINNING_TAG => {
                    cursor.beginning = Some(Beginning { log, start: time, steady: next.run.cast_signed() });
                    cursor.is_partial = next.number != 0;
                }
                RANGE_TAG => cursor.skipped.insert(SkippedRange::from_word(position)),
                _ => cursor.apply_step(&Step { position, ..Step::default() }, now),
            }
        }
        Ok(cursor)
    }

    /// Parses the cursor of a JSON client.
    ///
    /// Such a client may append only the last position of each author to the cursor that the node returned.
    /// If that position is in a new run, the client may have read the author's other runs further than the
    /// cursor says, so their positions become floors.
    pub fn of_client(text: &str) -> Result<Self, CursorError> {
        let mut words = Vec::new();
        let mut cursor = Self::read(text, &mut |word| words.push(word))?;
        // `appended` yields the positions that the client has copied from events. Only those are followed by
        // a mark.
        let is_mark = |word: &Position| word.author & TAG_MASK == MARK_TAG;
        let appended = || words.windows(2).filter(|pair| is_mark(&pair[1])).map(|pair| pair[0]);
        for candidate in cursor.positions.clone() {
            let is_only_appended = appended().filter(|word| word.author == candidate.author).eq([candidate]);
            // The author's words, the latest first. `nth(1)` skips `candidate`, and gives the word before it.
            let mut words_of_author = words.iter().rev().filter(|word| word.author == candidate.author);
            if is_only_appended
                && words_of_author.nth(1).is_none_or(|word| word.next.run < candidate.next.run)
            {
                let is_inexact = |read: &mut Position| read.author == candidate.author && *read != candidate;
                for position in cursor.positions.extract_if(.., is_inexact) {
                    cursor.floors.insert(position);
                }
                cursor.is_partial = true;
            }
        }
        Ok(cursor)
    }

    pub fn position(&self, author: Author, run: u64) -> Option<&Position> {
        self.of_author(author).find(|read| read.next.run == run)
    }

    /// Returns how many messages the reader has at least read in the run of `in_run`, for the case that the
    /// cursor has lost its position in that run.
    pub fn floor(&self, in_run: Position) -> u32 {
        self.floors.in_run_of(in_run)
    }

    /// Records that the reader wants nothing of a run before `position`.
    pub fn set_floor(&mut self, position: Position) {
        self.floors.insert(position);
    }

    /// Returns the most recently reached position of an author.
    pub fn latest(&self, author: Author) -> Option<&Position> {
        self.of_author(author).next()
    }

    /// Returns the earliest position of an author, if the reader may have read earlier runs that have no
    /// position: because the client keeps only last positions, or because the author's may have been evicted.
    pub fn horizon(&self, author: Author) -> Option<&Position> {
        let earliest = self.of_author(author).filter(|read| read.time > Timestamp::default()).last();
        let may_lack_runs = self.is_partial || self.of_author(author).count() >= limits::CURSOR_RUNS;
        if may_lack_runs { earliest } else { None }
    }

    /// Returns how many positions an author can have before its earliest is evicted, assuming that other
    /// authors add `taken` more.
    pub fn capacity_for(&self, author: Author, taken: usize) -> usize {
        let spare = SPARE_POSITIONS.saturating_sub(self.positions.len() + taken);
        limits::CURSOR_RUNS.max(self.of_author(author).count() + spare)
    }

    /// Protects the position in a run, given as its author and ID, from eviction until [`Self::unpin`] is
    /// called.
    pub fn pin(&mut self, run: (Author, u64)) {
        if !self.pinned.contains(&run) {
            self.pinned.truncate(SPARE_POSITIONS - 1);
            self.pinned.insert(0, run);
        }
    }

    pub fn unpin(&mut self) {
        self.pinned.clear();
    }

    /// Returns the positions of an author, the latest first.
    pub fn of_author(&self, author: Author) -> impl Iterator<Item = &Position> {
        self.positions.iter().rev().filter(move |read| read.author == author)
    }

    /// Returns the time of the message that was read last, or the start if there is none.
    pub fn latest_time(&self) -> Timestamp {
        self.positions.last().map_or(self.start, |read| read.time)
    }

    /// Returns the update with which a client advances its copy of this cursor to `position`.
    pub fn step_to(&self, position: Position, is_late: bool) -> Step {
        Step { position, skipped: self.skipped.of_author(position.author), is_late, source: None }
    }

    /// Applies the update of an event that the client has handled.
    pub fn apply_step(&mut self, step: &Step, now: Timestamp) {
        self.advance(step.position, now);
        self.skipped.set(step.position.author, &step.skipped);
        if features::LEAVES.is_built
            && let Some(source) = step.source
        {
            self.sources.insert(source);
        }
    }

    /// Records that a message was read.
    ///
    /// If the cursor is full, the earliest position is evicted, and `start` moves up to its time. Positions
    /// dated after `now` are evicted first and leave `start` alone, since `start` would otherwise pass
    /// messages that are yet to be written.
    pub fn advance(&mut self, position: Position, now: Timestamp) {
        self.advance_mark(position.mark);
        let author = position.author;
        let positions = &self.positions;
        let same_run_index =
            positions.iter().rposition(|read| read.author == author && read.next.run == position.next.run);
        let is_pinned = |read: &Position| self.pinned.contains(&(read.author, read.next.run));
        // The new position replaces that of the same run. If there is none, and the author has no space left,
        // it replaces the author's earliest position that is not pinned.
        let replaced_index = same_run_index.or_else(|| {
            let is_author_full = self.of_author(author).count() >= self.capacity_for(author, 0);
            if !is_author_full {
                return None;
            }
            positions.iter().position(|read| read.author == author && !is_pinned(read))
        });
        let positions = &mut self.positions;
        let is_cursor_full = positions.len() >= limits::CURSOR_AUTHORS;
        let evicts_other_run = same_run_index.is_none() && (replaced_index.is_some() || is_cursor_full);
        self.has_forgotten |= evicts_other_run;
        if let Some(index) = replaced_index {
            positions.remove(index);
        } else if is_cursor_full {
            let eviction_time =
                |read: &Position| if read.time > now { Timestamp::default() } else { read.time };
            let unpinned = (0..positions.len()).filter(|index| !is_pinned(&positions[*index]));
            let earliest = unpinned.min_by_key(|index| eviction_time(&positions[*index])).unwrap_or(0);
            let evicted = positions.remove(earliest);
            self.start = self.start.max(eviction_time(&evicted));
        }
        positions.push(Position::new(author, position.time, position.next));
    }

    /// Advances the mark of a log, or adds a mark for a new log.
    fn advance_mark(&mut self, mark: Mark) {
        if let Some(known) = self.marks.iter_mut().find(|known| known.log == mark.log) {
            known.offset = known.offset.max(mark.offset);
        } else if mark.log != 0 {
            self.marks.truncate(limits::CURSOR_MARKS - 1);
            self.marks.insert(0, mark);
        }
    }
}

/// Writes the mark with a leading space, or nothing if there is no mark.
impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.log == 0 { Ok(()) } else { write!(f, " {:x}.0.{:x}.0", self.log | MARK_TAG, self.offset) }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Position { author, time, next, mark, .. } = self;
        write!(f, "{author:x}.{:x}.{:x}.{:x}{mark}", time.bits(), next.run, u64::from(next.number))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.position.fmt(f)?;
        if features::LEAVES.is_built
            && let Some(source) = self.source
        {
            source.fmt(f)?;
        }
        self.skipped.fmt(f)
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.start.bits())?;
        if let Some(Beginning { log, start, steady }) = self.beginning {
            let next = SequenceNumber { run: steady.cast_unsigned(), number: self.is_partial.into() };
            write!(f, " {}", Position::new(log | BEGINNING_TAG, start, next))?;
        }
        self.marks.iter().rev().try_for_each(|mark| mark.fmt(f))?;
        // Floors and sources get only the space that is left, so that the text stays within `CURSOR_CHARS`.
        let mut free_words = limits::CURSOR_AUTHORS.saturating_sub(self.positions.len());
        for floor in self.floors.words(free_words) {
            write!(f, " {floor}")?;
            free_words -= 1;
        }
        if features::LEAVES.is_built {
            for source in self.sources.latest(free_words + self.skipped.free_count()) {
                source.fmt(f)?;
            }
        }
        self.positions.iter().try_for_each(|position| write!(f, " {position}"))?;
        self.skipped.fmt(f)
    }
}

impl FromStr for Position {
    type Err = CursorError;

    fn from_str(word: &str) -> Result<Self, CursorError> {
        let mut parts = word.split('.');
        let mut next = || hexadecimal(parts.next().unwrap_or_default());
        match (next(), next(), next(), next().and_then(|number| u32::try_from(number).ok()), parts.next()) {
            (Some(author), Some(time), Some(run), Some(number), None) => {
                Ok(Position::new(author, Timestamp::from_bits(time), SequenceNumber { run, number }))
            }
            _ => Err(CursorError::new(word)),
        }
    }
}

impl FromStr for Cursor {
    type Err = CursorError;

    fn from_str(text: &str) -> Result<Self, CursorError> {
        Self::read(text, &mut drop)
    }
}

impl CursorError {
    /// Truncates the word, since a file that is not a cursor may consist of one long word.
    fn new(word: &str) -> Self {
        CursorError(excerpt(word, limits::CURSOR_WORD_CHARS).escape_debug().to_string())
    }
}

fn hexadecimal(word: &str) -> Option<u64> {
    u64::from_str_radix(word, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_ms(9000);

    /// Behind the message with a number, in a run that began at `run_ms`.
    fn behind(author: Author, time_ms: u64, run_ms: u64, number: u32) -> Position {
        let next = SequenceNumber { run: run_ms << 16, number: number + 1 };
        Position::new(author, Timestamp::from_ms(time_ms), next)
    }

    #[test]
    fn its_text_gives_the_same_cursor_and_a_later_position_replaces_an_earlier_one() {
        let mut cursor = Cursor::new(Timestamp::from_ms(500));
        cursor.advance(behind(4, 700, 100, 7), NOW);
        cursor.beginning = Some(Beginning { log: 8, start: NOW, steady: 77 });
        let later = Position { mark: Mark { log: 12, offset: 9 }, ..behind(4, 800, 100, 8) };
        let parsed: Cursor = format!("{cursor}\n{later}\r\n").parse().expect("valid");
        cursor.advance(later, NOW);
        assert_eq!(parsed.to_string(), cursor.to_string());
        for (text, word) in [("", ""), ("hello", "hello"), ("1 1.2.3", "1.2.3"), ("1 1.2.3.4.5", "1.2.3.4.5")]
        {
            assert_eq!(text.parse::<Cursor>().expect_err("invalid"), CursorError(word.into()));
        }
    }

    #[test]
    fn a_position_that_a_client_may_have_passed_stays_as_a_floor_through_later_answers() {
        let mut answer = Cursor::default();
        answer.advance(behind(4, 700, 100, 7), NOW);
        let next_run = Position { mark: Mark { log: 12, offset: 9 }, ..behind(4, 800, 800, 0) };
        let resumed = Cursor::of_client(&format!("{answer} {next_run}")).expect("valid");
        for cursor in [resumed.clone(), Cursor::of_client(&resumed.to_string()).expect("valid")] {
            assert_eq!(cursor.of_author(4).count(), 1);
            assert_eq!(cursor.floor(behind(4, 700, 100, 0)), 8);
            assert_eq!(cursor.floor(behind(4, 900, 900, 0)), 0);
            assert_eq!(cursor.floor(behind(8, 700, 100, 0)), 0);
        }
    }

    #[test]
    fn floors_do_not_make_a_cursor_longer_than_its_limit() {
        let mut cursor = Cursor::default();
        for author in (1..600).map(|index| index << 2) {
            cursor.floors.insert(behind(author, 1, 1, 7));
            cursor.advance(behind(author, 2, 2, 0), NOW);
            assert!(cursor.to_string().split(' ').count() <= limits::CURSOR_AUTHORS + 1);
        }
    }

    #[test]
    fn a_pinned_position_outlasts_any_number_of_runs_and_authors() {
        let (mut cursor, first) = (Cursor::default(), behind(4, 1, 1, 7));
        cursor.advance(first, NOW);
        cursor.pin((4, first.next.run));
        (2..300).for_each(|run| cursor.advance(behind(4, run, run, 0), NOW));
        (300..2000).for_each(|author| cursor.advance(behind(author, author, 1, 0), NOW));
        assert_eq!(cursor.latest(4), Some(&first));
        cursor.unpin();
        cursor.advance(behind(2000, 2000, 1, 0), NOW);
        assert_eq!((cursor.latest(4), cursor.positions.len()), (None, limits::CURSOR_AUTHORS));
    }

    #[test]
    fn authors_from_the_future_do_not_move_the_start() {
        let mut cursor = Cursor::new(Timestamp::from_ms(500));
        cursor.advance(behind(0, 600, 0, 0), NOW);
        (1..2000).for_each(|author| cursor.advance(behind(author, 99_000, 0, 0), NOW));
        assert!(cursor.latest(0).is_some() && cursor.start == Timestamp::from_ms(500));
        (2000..4000).for_each(|author| cursor.advance(behind(author, author, 0, 0), NOW));
        assert!((2000..4000).all(|author| cursor.latest(author).is_some() || author <= cursor.start.ms()));
        assert_eq!(cursor.positions.len(), limits::CURSOR_AUTHORS);
    }
}
