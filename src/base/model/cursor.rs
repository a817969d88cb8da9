//! How far a reader has read a room: for each author the position behind its latest line. Pure.
//!
//! Authors make the times and the numbers, so a cursor means the same at every member, and after a restart of the node.
//!
//! ```text
//! cursor   = start position*              separated by white space; of two positions of one author the later one counts
//! position = author.time.run.next         all numbers are hexadecimal
//! ```

use std::{fmt, str::FromStr};

use libp2p::PeerId;

use super::{Timestamp, limits};
use crate::base::flat::FlatMap;

/// 62 bits of a peer ID, too many to find a second key with them. The lowest two are 0, for users to tell classes apart.
pub(crate) type Author = u64;

/// Where a line stands in what its author has said in a room.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Place {
    /// The timestamp at which the author began to count, anew when it joins and at its first line. 0: the author does not count.
    pub(crate) run: u64,
    /// Of lines, from 0.
    pub(crate) number: u32,
}

/// The point behind a line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) author: Author,
    /// Of the line's envelope.
    pub(crate) time: Timestamp,
    /// The line that follows.
    pub(crate) next: Place,
}

/// What a reader has read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cursor {
    /// Of authors without a position, all up to this time counts as read.
    start: Timestamp,
    positions: FlatMap<Author, Position>,
}

/// A word that is no part of a cursor.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is no part of a cursor; give one as warren wrote it")]
pub(crate) struct CursorError(String);

/// The last bytes, which are random in each kind of peer ID.
pub(crate) fn author_of(peer: &PeerId) -> Author {
    peer.as_ref().digest().last_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes) << 2)
}

impl Place {
    /// A time just before the first line of its run.
    pub(crate) fn began(self) -> Timestamp {
        Timestamp::from_ms(self.run >> 16).previous()
    }

    /// The place so many lines later.
    pub(crate) fn after(self, lines: u32) -> Place {
        Place { number: self.number.saturating_add(lines), ..self }
    }

    /// The place so many lines earlier.
    pub(crate) fn before(self, lines: u32) -> Place {
        Place { number: self.number.saturating_sub(lines), ..self }
    }

    /// Whether both have numbers of one run.
    pub(crate) fn shares_run(self, other: Place) -> bool {
        self.run != 0 && self.run == other.run
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        [&self.run.to_be_bytes()[..], &self.number.to_be_bytes()].concat()
    }

    /// Any other length than 12 bytes stands for no place.
    pub(crate) fn decode(bytes: &[u8]) -> Place {
        match bytes.split_first_chunk() {
            Some((run, &[a, b, c, d])) if *run != [0; 8] => {
                Place { run: u64::from_be_bytes(*run), number: u32::from_be_bytes([a, b, c, d]) }
            }
            _ => Place::default(),
        }
    }
}

impl Cursor {
    /// A reader that wants what is later than `start`.
    pub(crate) fn new(start: Timestamp) -> Self {
        Cursor { start, positions: FlatMap::default() }
    }

    pub(crate) fn position(&self, author: Author) -> Option<&Position> {
        self.positions.get(&author)
    }

    /// Whether all lines of an envelope are read, as far as its time tells.
    pub(crate) fn is_past(&self, author: Author, time: Timestamp) -> bool {
        self.position(author).map_or(time <= self.start, |read| time < read.time)
    }

    /// Whether the line before a position is read.
    pub(crate) fn has(&self, line: &Position) -> bool {
        match self.position(line.author) {
            Some(read) if read.next.shares_run(line.next) => line.next.number <= read.next.number,
            Some(read) => (line.time, line.next.number) <= (read.time, read.next.number),
            None => line.time <= self.start,
        }
    }

    /// How many lines are missing between what is read of an author and a place. Of a run that began before the reader did,
    /// and of which it has read nothing, none are.
    pub(crate) fn missing(&self, author: Author, place: Place) -> u32 {
        match self.position(author) {
            Some(read) if read.next.shares_run(place) => place.number.saturating_sub(read.next.number),
            read if place.began() >= read.map_or(self.start, |read| read.next.began().max(self.start)) => {
                place.number
            }
            _ => 0,
        }
    }

    /// A line is read. With too many authors the one that was silent longest makes way, and the start moves up to its time.
    /// Those that are dated later than `now` go first, since they would move the start past what is yet to be said.
    pub(crate) fn advance(&mut self, position: Position, now: Timestamp) {
        self.positions.insert(position.author, position);
        if self.positions.len() > limits::CURSOR_AUTHORS {
            let rank = |read: &&Position| if read.time > now { Timestamp::default() } else { read.time };
            let others = self.positions.values().filter(|read| read.author != position.author);
            if let Some(gone) = others.min_by_key(rank) {
                self.start = self.start.max(rank(&gone));
                let author = gone.author;
                self.positions.remove(&author);
            }
        }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Position { author, time, next } = self;
        write!(f, "{author:x}.{:x}.{:x}.{:x}", time.bits(), next.run, u64::from(next.number))
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.start.bits())?;
        self.positions.values().try_for_each(|position| write!(f, " {position}"))
    }
}

impl FromStr for Position {
    type Err = CursorError;

    fn from_str(word: &str) -> Result<Self, CursorError> {
        let mut parts = word.split('.');
        let mut next = || hexadecimal(parts.next().unwrap_or_default());
        match (next(), next(), next(), next().and_then(|number| u32::try_from(number).ok()), parts.next()) {
            (Some(author), Some(time), Some(run), Some(number), None) => {
                Ok(Position { author, time: Timestamp::from_bits(time), next: Place { run, number } })
            }
            _ => Err(CursorError::new(word)),
        }
    }
}

impl FromStr for Cursor {
    type Err = CursorError;

    fn from_str(text: &str) -> Result<Self, CursorError> {
        let mut words = text.split_whitespace();
        let start = words.next().unwrap_or_default();
        let start = hexadecimal(start).ok_or_else(|| CursorError::new(start))?;
        let mut cursor = Cursor::new(Timestamp::from_bits(start));
        let now = Timestamp::from_wall(std::time::SystemTime::now());
        for word in words {
            cursor.advance(word.parse()?, now);
        }
        Ok(cursor)
    }
}

impl CursorError {
    /// A file that is no cursor may have one long word.
    fn new(word: &str) -> Self {
        CursorError(word.escape_debug().take(limits::CURSOR_WORD_CHARS).collect())
    }
}

fn hexadecimal(word: &str) -> Option<u64> {
    u64::from_str_radix(word, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_ms(9000);

    /// Behind the line with a number, in a run that began at `run_ms`.
    fn behind(author: Author, time_ms: u64, run_ms: u64, number: u32) -> Position {
        let next = Place { run: run_ms << 16, number: number + 1 };
        Position { author, time: Timestamp::from_ms(time_ms), next }
    }

    #[test]
    fn lines_that_share_an_envelope_are_read_one_by_one() {
        for run_ms in [0, 100] {
            let mut cursor = Cursor::new(Timestamp::from_ms(50));
            cursor.advance(behind(4, 200, run_ms, 1), NOW);
            assert!(cursor.has(&behind(4, 200, run_ms, 1)) && !cursor.has(&behind(4, 200, run_ms, 2)));
            assert!(!cursor.is_past(4, Timestamp::from_ms(200)));
        }
    }

    #[test]
    fn what_was_said_before_the_start_is_not_missing() {
        let mut cursor = Cursor::new(Timestamp::from_ms(500));
        let place = |run_ms: u64, number| Place { run: run_ms << 16, number };
        assert_eq!((cursor.missing(4, place(100, 7)), cursor.missing(4, place(600, 7))), (0, 7));
        cursor.advance(behind(4, 700, 100, 7), NOW);
        assert_eq!((cursor.missing(4, place(100, 11)), cursor.missing(4, place(800, 2))), (3, 2));
    }

    #[test]
    fn its_text_gives_the_same_cursor_and_a_later_position_replaces_an_earlier_one() {
        let mut cursor = Cursor::new(Timestamp::from_ms(500));
        cursor.advance(behind(4, 700, 100, 7), NOW);
        let later = behind(4, 800, 100, 8);
        let parsed: Cursor = format!("{cursor}\n{later}\r\n").parse().expect("valid");
        cursor.advance(later, NOW);
        assert_eq!(parsed.to_string(), cursor.to_string());
        for (text, word) in [("", ""), ("hello", "hello"), ("1 1.2.3", "1.2.3"), ("1 1.2.3.4.5", "1.2.3.4.5")]
        {
            assert_eq!(text.parse::<Cursor>().expect_err("invalid"), CursorError(word.into()));
        }
    }

    #[test]
    fn authors_from_the_future_do_not_move_the_start() {
        let mut cursor = Cursor::new(Timestamp::from_ms(500));
        cursor.advance(behind(0, 600, 0, 0), NOW);
        (1..2000).for_each(|author| cursor.advance(behind(author, 99_000, 0, 0), NOW));
        assert!(cursor.position(0).is_some() && !cursor.has(&behind(5000, 501, 0, 0)));
        (2000..4000).for_each(|author| cursor.advance(behind(author, author, 0, 0), NOW));
        assert!((2000..4000).all(|author| cursor.has(&behind(author, author, 0, 0))));
        assert_eq!(cursor.positions.len(), limits::CURSOR_AUTHORS);
    }
}
