//! Decides which messages are meant for a follower of a room, given where the follower began. It does no I/O
//! and takes the time as an argument. `feed.rs` uses it.
//!
//! Within a run of which the reader has read something, message numbers decide. Any other message is meant
//! for the reader unless it was written before the reader began. The node at which the reader began knows
//! that without a wall clock. Any other node omits a message only if the author's clock and its own both date
//! it earlier.
//!
//! Two moments must not be confused. A reader's beginning is when it first followed this node, by the node's
//! steady clock. Its start is the wall-clock time from which it wants messages, which lies before the
//! beginning if the reader has asked for earlier messages.

use warren_history::MessageInfo;
use warren_model::{
    Timestamp,
    batch::Origin,
    cursor::{Beginning, Cursor, Mark, Position, Skipped},
    dating::{Dating, Steady},
    limits::{CLOCK_SET_BACK, CLOCKS_AGREE},
};

/// How far a cursor's start can seem to lie from the moment at which it was set. The start is the millisecond
/// before, and each of the two clocks is rounded to milliseconds.
const ROUNDING_MS: u64 = 3;

/// A follower's cursor and the state of the log at the moment when it began or resumed.
#[derive(Clone, Debug)]
pub struct StartPoint {
    pub cursor: Cursor,
    /// The first offset that the reader has not read.
    pub offset: u64,
    /// Whether the cursor comes from this node, so that the reader has missed nothing unless the history lacks
    /// some offsets.
    pub(crate) is_native: bool,
    /// Whether the reader continues from a cursor that its client has stored.
    pub is_resumed: bool,
    /// Whether the cursor comes from another log: that of another node, or of an earlier start without a disk.
    pub(crate) is_from_other_log: bool,
    /// Whether the reader wants no earlier messages.
    pub(crate) is_from_now: bool,
    /// The moment at which the reader first followed this node.
    beginning: Beginning,
    /// The first offset that was appended after a restart of the node since the reader began, or `u64::MAX`
    /// if there was no restart. The node was off for an unknown time, so the steady clock cannot tell whether
    /// messages from this offset on were written before the reader began. They count as new.
    restart_offset: u64,
    /// The end of the log and the clocks when this start point was created.
    present: Present,
}

/// The end of a room's log and the node's clocks, at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub struct Present {
    /// The point just after the latest message.
    pub mark: Mark,
    pub time: Timestamp,
    /// This node's steady clock.
    pub steady: Steady,
}

impl StartPoint {
    /// Creates the start point. `length_of` maps the ID of a start of this node to the length of the log, either
    /// now or when that start ended.
    pub fn new(start: Start, present: Present, length_of: &dyn Fn(u64) -> Option<u64>) -> Self {
        let wants_late = false;
        StartPoint::with_late_choice(start, wants_late, present, length_of)
    }

    /// Like `new`. With `wants_late`, the reader also wants messages that arrive after it has passed their
    /// place.
    fn with_late_choice(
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
            Start::WithLate(start) => return StartPoint::with_late_choice(*start, true, present, length_of),
        };
        cursor.wants_late = wants_late;
        if !wants_late {
            cursor.skipped = Skipped::default();
        }
        let log = present.mark.log;
        let end_offset = is_from_now.then_some(present.mark.offset);
        // The furthest mark in a log that this node knows, or else the log's end for a reader from now on.
        let read_offset = cursor
            .marks
            .iter()
            .filter_map(|mark| Some(length_of(mark.log)?.min(mark.offset)))
            .max()
            .or(end_offset);
        // The upper half of a log's ID stays the same across restarts, so this keeps the cursor's beginning
        // only if it was recorded at this node.
        let is_of_this_node = |beginning: &Beginning| beginning.log >> 32 == log >> 32;
        let local_beginning =
            if read_offset.is_some() { cursor.beginning.filter(is_of_this_node) } else { None };
        let beginning =
            local_beginning.unwrap_or(Beginning { log, start: cursor.start, steady: present.steady });
        let restart_offset =
            if beginning.log == log { u64::MAX } else { length_of(beginning.log).unwrap_or(0) };
        let offset = read_offset.unwrap_or(0);
        cursor.is_partial |= is_resumed && cursor.beginning.is_none();
        // A cursor moves its `start` only when it evicts a position.
        cursor.has_forgotten = cursor.start > beginning.start;
        cursor.beginning = Some(beginning);
        cursor.marks = vec![Mark { log, offset }];
        StartPoint {
            cursor,
            offset,
            is_native: offset > 0,
            is_resumed,
            is_from_other_log: is_resumed && read_offset.is_none(),
            is_from_now,
            beginning,
            restart_offset,
            present,
        }
    }

    /// Returns the end of the log when this start point was created.
    pub fn mark(&self) -> Mark {
        self.present.mark
    }

    /// Whether the reader had begun when an unread offset was appended.
    pub(crate) fn had_begun_at(&self, offset: u64) -> bool {
        let began_earlier = self.is_native || self.beginning.steady < self.present.steady;
        let was_appended_since = offset >= self.present.mark.offset;
        began_earlier || was_appended_since
    }

    /// Whether the reader was already following when a message that it wants was written.
    pub(crate) fn was_following(&self, written: Dating) -> bool {
        written.at >= self.beginning.steady || (self.is_resumed && !self.first_began_from_now())
    }

    /// Whether the reader first followed this start of this node, and wanted no earlier messages then.
    fn first_began_from_now(&self) -> bool {
        let distance_ms = self.steady_at(self.beginning.start).abs_diff(self.beginning.steady);
        !self.is_from_other_log && self.beginning.log == self.present.mark.log && distance_ms <= ROUNDING_MS
    }

    /// Returns when the reader began, if it wants no earlier messages and the steady clock can tell which
    /// those are.
    pub(crate) fn beginning_from_now(&self) -> Option<Steady> {
        let is_from_now = self.is_from_now || (self.is_resumed && self.first_began_from_now());
        is_from_now.then_some(self.beginning.steady)
    }

    /// Estimates since when the messages that the reader lacks were written.
    pub(crate) fn lacks_since(&self) -> Steady {
        self.beginning_from_now().or_else(|| self.last_read_at()).unwrap_or(self.beginning.steady)
    }

    /// Estimates when the reader last read, or wants to begin, by this node's clock. Returns `None` if one of
    /// the clocks is wrong.
    pub(crate) fn last_read_at(&self) -> Option<Steady> {
        let time = self.cursor.latest_time();
        let is_past = time <= self.present.time.ahead(CLOCKS_AGREE) && self.present.time.is_plausible();
        is_past.then(|| self.steady_at(time))
    }

    /// Whether a message was unread when the reader began.
    pub(crate) fn wants(&self, message: &MessageInfo) -> bool {
        // The floor is the number of messages that the reader has at least read in a run whose position the
        // cursor has lost.
        let is_below_floor = (1..=self.cursor.floor(message.end)).contains(&message.end.next.number);
        !is_below_floor && self.wants_above_floor(message)
    }

    /// Whether a message was unread when the reader began, judged only by positions, marks and clocks.
    fn wants_above_floor(&self, message: &MessageInfo) -> bool {
        let MessageInfo { end, written, offset, .. } = *message;
        // `written.at` is the latest possible time, so it is proof only if it is exact.
        let is_dated_after_beginning = written.at >= self.beginning.steady;
        let follows_restart = offset.is_some_and(|(offset, _)| offset >= self.restart_offset);
        // A reader that has got a later message of the author has overtaken this one, unless the author's
        // clock has been set back since.
        let author_time = self.author_time(end.time, written).ahead(CLOCK_SET_BACK);
        let is_overtaken = || {
            self.cursor.of_author(end.author).any(|read| end.time < read.time && read.time <= author_time)
                && !self.is_since_start(message)
        };
        let may_be_new = is_dated_after_beginning || (follows_restart && !is_overtaken());
        // Whether the message has reached this node since this start point was created, and not as history.
        let has_arrived_live = offset
            .is_some_and(|(offset, origin)| origin != Origin::Earlier && offset >= self.present.mark.offset);
        let is_certainly_new = (written.is_exact && is_dated_after_beginning) || has_arrived_live;
        // Whether the message lies beyond what the reader has read of this node's log.
        let is_after_mark = self.is_native && offset.is_some_and(|(offset, _)| offset >= self.offset);
        let is_unread_by_log = is_certainly_new || (may_be_new && is_after_mark);
        let is_numbered = end.next.run != 0;
        // Timestamps decide only for an author that does not number its messages (run 0), and for runs that
        // the cursor may have forgotten. `horizon` is the author's earliest position, if the cursor may have
        // dropped earlier ones.
        let reference_position = match end.next.run {
            0 => self.cursor.latest(end.author),
            _ => self.cursor.horizon(end.author),
        };
        let precedes_message = |read: &Position| read.time > Timestamp::default() && end.time > read.time;
        match (self.cursor.position(end.author, end.next.run), reference_position) {
            // Numbers decide within a run, and within one envelope of unnumbered messages.
            (Some(read), _) if is_numbered || read.time == end.time => end.next.number > read.next.number,
            _ if is_unread_by_log && is_numbered => true,
            (_, Some(read)) if end.time > read.time => true,
            (_, Some(read)) => {
                // By its timestamp, the message precedes what the reader has read. It can be unread only if
                // the author's clock has been set back since.
                let is_set_back = author_time < read.time;
                let has_usable_age = written.is_exact || !written.is_shown_time_trusted;
                is_set_back && (may_be_new || (has_usable_age && self.is_since_start(message)))
            }
            (_, None) => {
                is_certainly_new
                    || may_be_new
                    || self.cursor.of_author(end.author).any(precedes_message)
                    || self.is_since_start(message)
            }
        }
    }

    /// Returns the reader's first unread number in a run, given the run's first message. Returns `None` if
    /// the reader has no position in the run, and is not owed all of it.
    pub(crate) fn first_unread(&self, first: &MessageInfo) -> Option<u32> {
        let read = self.cursor.position(first.end.author, first.end.next.run);
        // Even correct clocks differ a little, so a cursor from another node is also owed a run that seems to
        // have begun just before the cursor did.
        let began_near_start = Timestamp::from_ms(first.shown_ms).is_near(self.beginning.start, CLOCKS_AGREE);
        let is_from_other_node = self.is_resumed && !self.is_native;
        let is_unknown_author = self.cursor.latest(first.end.author).is_none();
        let is_owed_whole_run =
            self.wants_above_floor(first) || (is_from_other_node && is_unknown_author && began_near_start);
        match read {
            Some(read) => Some(read.next.number),
            None if is_owed_whole_run => Some(self.cursor.floor(first.end)),
            None => None,
        }
    }

    /// Whether a message was written since the reader began, judged by its age or by one of the clocks.
    pub(crate) fn is_since_beginning(&self, message: &MessageInfo) -> bool {
        message.written.at >= self.beginning.steady || self.is_since_start(message)
    }

    /// Whether the author's clock or this node's dates a message after the time from which the reader wants
    /// messages. This is never so for a reader that wants no earlier messages.
    pub(crate) fn is_since_start(&self, MessageInfo { shown_ms, written, .. }: &MessageInfo) -> bool {
        let start = self.beginning.start;
        let shown = Timestamp::from_ms(*shown_ms);
        // The message's age counts if it is exact. An inexact age counts only if the message's displayed time
        // is not trusted, and either the reader has resumed or that time is implausible.
        let may_use_inexact_age =
            !written.is_shown_time_trusted && (self.is_resumed || !shown.is_plausible());
        let has_usable_age = written.is_exact || may_use_inexact_age;
        // If the start is still in the future by the author's clock, that clock cannot show what preceded it.
        let is_author_clock_behind =
            self.is_resumed && start > self.author_time(shown, *written).ahead(CLOCKS_AGREE);
        // By this node's clock, the message has to be later than the start, and clearly later than it is
        // shown.
        let is_after_start_by_age =
            is_author_clock_behind || written.at > self.steady_at(start.max(shown.ahead(CLOCKS_AGREE)));
        if self.is_from_now {
            return false;
        }
        shown > start || (has_usable_age && is_after_start_by_age)
    }

    /// Returns what the author's clock showed when this start point was created, given a message's `time`.
    fn author_time(&self, time: Timestamp, written: Dating) -> Timestamp {
        time.ahead(written.age(self.present.steady))
    }

    /// Converts a time of this node's wall clock to its steady clock.
    fn steady_at(&self, time: Timestamp) -> Steady {
        self.present.steady - (self.present.time.ms().cast_signed() - time.ms().cast_signed())
    }
}
/// Where a reader begins to follow a room.
#[derive(Clone, Debug)]
pub enum Start {
    /// With the next message.
    Now,
    /// With the messages since a time, in milliseconds since 1970.
    Since(u64),
    /// Where an earlier reader stopped.
    Cursor(Cursor),
    /// Like the inner start, but the reader also receives late messages: those that arrive when it has
    /// already read past their place in the room's order.
    WithLate(Box<Start>),
}

impl Start {
    pub fn with_late_if(self, wants_late: bool) -> Self {
        if wants_late { Start::WithLate(Box::new(self)) } else { self }
    }

    pub(crate) fn is_now(&self) -> bool {
        match self {
            Start::WithLate(start) => start.is_now(),
            start => matches!(start, Start::Now),
        }
    }
}

#[cfg(test)]
mod tests;
