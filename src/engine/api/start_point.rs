//! Where a follower has begun, and so which lines are meant for it. Pure.
//!
//! Line numbers decide within a run of which the reader has read something. Any other line is meant for the reader unless
//! it was said before the reader began. The node at which the reader began knows that without a wall clock. Any other node
//! leaves a line out only if the author's clock and its own both say so.

use super::Start;
use crate::base::model::{
    Timestamp,
    cursor::{Author, Beginning, Cursor, Mark, Place, Position, Skipped, author_of},
    dating::{Dating, Steady},
    limits::{CLOCKS_AGREE, SET_BACK},
    post::{Origin, Post},
};

#[derive(Clone, Debug)]
pub(crate) struct StartPoint {
    pub(crate) cursor: Cursor,
    /// The first offset that the reader has not read.
    pub(crate) offset: u64,
    /// The cursor comes from this node, so the reader has missed nothing unless the history lacks some offsets.
    pub(crate) is_native: bool,
    /// The reader goes on from a cursor that its client has kept.
    pub(crate) is_resumed: bool,
    /// The reader's cursor comes from another log: that of another node, or of an earlier start without a disk.
    pub(crate) is_from_other_log: bool,
    /// The reader wants no earlier messages.
    pub(crate) is_from_now: bool,
    beginning: Beginning,
    /// Lines from this offset on were appended after the node was off, for an unknown time, since the reader began.
    restarted: u64,
    present: Present,
}

/// The end of a room's log and the node's clocks, at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Present {
    /// The point just after the latest line.
    pub(crate) mark: Mark,
    pub(crate) time: Timestamp,
    pub(crate) steady: Steady,
}

/// The facts about a line that decide whether it is meant for a reader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LineInfo {
    /// The position just after the line.
    pub(crate) end: Position,
    pub(crate) shown_ms: u64,
    pub(crate) said: Dating,
    pub(crate) offset: Option<(u64, Origin)>,
}

impl StartPoint {
    /// `length_of`: given the ID of a start of this node, the length of the log now or when that start ended.
    pub(crate) fn new(start: Start, present: Present, length_of: &dyn Fn(u64) -> Option<u64>) -> Self {
        StartPoint::with(start, false, present, length_of)
    }

    fn with(
        start: Start,
        wants_late: bool,
        present: Present,
        length_of: &dyn Fn(u64) -> Option<u64>,
    ) -> Self {
        let is_from_now = matches!(start, Start::Now);
        let is_resumed = matches!(start, Start::Cursor(_));
        let mut cursor = match start {
            Start::Now => Cursor::new(present.time.previous()),
            Start::Since(ms) => Cursor::new(Timestamp::from_ms(ms.min(Timestamp::END.ms())).previous()),
            Start::Cursor(cursor) => cursor,
            Start::WithLate(start) => return StartPoint::with(*start, true, present, length_of),
        };
        cursor.wants_late = wants_late;
        if !wants_late {
            cursor.skipped = Skipped::default();
        }
        let log = present.mark.log;
        let now = is_from_now.then_some(present.mark.offset);
        let read =
            cursor.marks.iter().filter_map(|mark| Some(length_of(mark.log)?.min(mark.offset))).max().or(now);
        let own = cursor.beginning.filter(|beginning| beginning.log >> 32 == log >> 32 && read.is_some());
        let beginning = own.unwrap_or(Beginning { log, start: cursor.start, steady: present.steady });
        let restarted = if beginning.log == log { u64::MAX } else { length_of(beginning.log).unwrap_or(0) };
        let offset = read.unwrap_or(0);
        cursor.is_partial |= is_resumed && cursor.beginning.is_none();
        cursor.has_forgotten = cursor.start > beginning.start;
        cursor.beginning = Some(beginning);
        cursor.marks = vec![Mark { log, offset }];
        StartPoint {
            cursor,
            offset,
            is_native: offset > 0,
            is_resumed,
            is_from_other_log: is_resumed && read.is_none(),
            is_from_now,
            beginning,
            restarted,
            present,
        }
    }

    /// The end of the log when this start point was made.
    pub(crate) fn mark(&self) -> Mark {
        self.present.mark
    }

    /// Whether the reader had begun when an unread offset was appended.
    pub(super) fn was_there(&self, offset: u64) -> bool {
        self.is_native || self.beginning.steady < self.present.steady || offset >= self.present.mark.offset
    }

    /// Whether the reader was already following when a line that it wants was said.
    pub(super) fn was_following(&self, said: Dating) -> bool {
        self.is_resumed || said.at >= self.beginning.steady
    }

    /// About when the reader has read last, or wants to begin, by this node's clock. `None`: one of the clocks is wrong.
    pub(crate) fn left(&self) -> Option<Steady> {
        let time = self.cursor.latest_time();
        let is_past = time <= self.present.time.ahead(CLOCKS_AGREE) && self.present.time.is_plausible();
        is_past.then(|| self.steady_at(time))
    }

    /// Whether a line was unread when the reader began.
    pub(crate) fn wants(&self, line: &LineInfo) -> bool {
        let is_below_floor = (1..=self.cursor.floor(line.end)).contains(&line.end.next.number);
        !is_below_floor && self.wants_above_floor(line)
    }

    /// Whether a line was unread when the reader began, as far as positions, marks and clocks tell.
    fn wants_above_floor(&self, line: &LineInfo) -> bool {
        let LineInfo { end, said, offset, .. } = *line;
        let is_new =
            said.at >= self.beginning.steady || offset.is_some_and(|(offset, _)| offset >= self.restarted);
        let is_live = said.is_exact && said.at >= self.beginning.steady
            || offset.is_some_and(|(offset, origin)| {
                origin != Origin::Earlier && offset >= self.present.mark.offset
            });
        let is_after_mark =
            is_new && self.is_native && offset.is_some_and(|(offset, _)| offset >= self.offset);
        // Timestamps decide only for an author that does not count, and for runs that the cursor may have forgotten.
        let passed = match end.next.run {
            0 => self.cursor.latest(end.author),
            _ => self.cursor.horizon(end.author),
        };
        let is_later = |read: &Position| read.time > Timestamp::default() && end.time > read.time;
        match (self.cursor.position(end.author, end.next.run), passed) {
            (Some(read), _) if end.next.run != 0 => end.next.number > read.next.number,
            (Some(read), _) if read.time == end.time => end.next.number > read.next.number,
            _ if (is_live || is_after_mark) && end.next.run != 0 => true,
            (_, Some(read)) if end.time > read.time => true,
            (_, Some(read)) => {
                let is_set_back = self.author_time(end.time, said).ahead(SET_BACK) < read.time;
                is_set_back && (is_new || (said.is_exact || !said.is_dated) && self.is_since_start(line))
            }
            (_, None) => {
                is_live
                    || is_new
                    || self.cursor.of_author(end.author).any(is_later)
                    || self.is_since_start(line)
            }
        }
    }

    /// The reader's first unread number in a run, given the run's first line. `None`: the reader is not owed the whole run.
    pub(crate) fn first_unread(&self, first: &LineInfo) -> Option<u32> {
        let read = self.cursor.position(first.end.author, first.end.next.run);
        // Clocks that agree still differ a little, so a cursor from elsewhere is also owed a run that seems to have begun just
        // before the cursor did.
        let is_close = Timestamp::from_ms(first.shown_ms).is_near(self.beginning.start, CLOCKS_AGREE);
        let is_foreign = self.is_resumed && !self.is_native && self.cursor.latest(first.end.author).is_none();
        let is_owed = self.wants_above_floor(first) || is_foreign && is_close;
        read.map(|read| read.next.number).or(is_owed.then(|| self.cursor.floor(first.end)))
    }

    /// Whether a line was said since the reader began, by its age or by one of the clocks.
    pub(super) fn is_since_beginning(&self, line: &LineInfo) -> bool {
        line.said.at >= self.beginning.steady || self.is_since_start(line)
    }

    /// Whether one of the clocks dates a line after the start.
    pub(super) fn is_since_start(&self, LineInfo { shown_ms, said, .. }: &LineInfo) -> bool {
        let start = self.beginning.start;
        let shown = Timestamp::from_ms(*shown_ms);
        let has_age = said.is_exact || !said.is_dated && (self.is_resumed || !shown.is_plausible());
        // A clock on which the start has yet to come cannot tell what was before it.
        let is_young = self.is_resumed && start > self.author_time(shown, *said).ahead(CLOCKS_AGREE)
            || said.at > self.steady_at(start.max(shown.ahead(CLOCKS_AGREE)));
        !self.is_from_now && (shown > start || has_age && is_young)
    }

    /// What the clock that has dated a line showed when the reader began.
    fn author_time(&self, time: Timestamp, said: Dating) -> Timestamp {
        time.ahead(said.age(self.present.steady))
    }

    fn steady_at(&self, time: Timestamp) -> Steady {
        self.present.steady - (self.present.time.ms().cast_signed() - time.ms().cast_signed())
    }
}

impl LineInfo {
    /// Describes the last line of a post.
    pub(crate) fn of(post: &Post, offset: Option<u64>) -> Self {
        let end = Position::new(author_of(&post.author), post.time, post.place.after(post.lines));
        let offset = offset.map(|offset| (offset, post.origin));
        LineInfo { end, shown_ms: post.time.shown_ms(post.lead), said: post.said, offset }
    }

    /// The same line, if it was said as late as it can have been.
    pub(crate) fn said_by(self, at: Steady) -> Self {
        let shown_ms = self.shown_ms.saturating_add_signed(at - self.said.at);
        LineInfo { shown_ms, said: Dating { at, ..self.said }, ..self }
    }

    /// Describes the first line of a post's run.
    pub(crate) fn first_of(post: &Post) -> Self {
        let shown_ms = post.time.shown_ms(post.lead).saturating_sub(post.run_age.cast_unsigned());
        let said = Dating { at: post.began(), ..post.said };
        LineInfo { shown_ms, ..LineInfo::first(author_of(&post.author), post.place.run, said) }
    }

    /// Describes the first line of a run of which no post is at hand.
    pub(crate) fn first(author: Author, run: u64, said: Dating) -> Self {
        let time = Timestamp::from_bits(run);
        LineInfo {
            end: Position::new(author, time, Place { run, number: 1 }),
            shown_ms: time.ms(),
            said,
            offset: None,
        }
    }
}

#[cfg(test)]
mod tests;
