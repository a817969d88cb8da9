//! Tracks how far one reader has read the messages of one room. It does no I/O and takes the time as an argument.
//!
//! The rooms service offers each [`Batch`] of the room's log to the feeds, which push events into the
//! readers' queues.
//!
//! A reader that keeps up receives each message when it is appended to the log. A reader whose queue is full
//! is **behind**: it receives nothing new, catches up from the history at its own pace, and loses only what
//! the history has dropped. A **follower** is a reader that has a cursor from the start, receives each
//! message with its position, and is notified of gaps.
//!
//! A reader's [`Cursor`] has a position for each run, and a mark in one node's log. A batch's `place` is the
//! run and number of its first message, and run 0 means that messages are unnumbered.
//!
//! For example, a follower has read the messages 0 to 3 of a run, so its position there is 4. Its queue is
//! full when message 4 is appended, so the feed records that offset as its `bookmark`. When the follower
//! catches up, the history has dropped the messages 4 to 6. The follower receives a gap of 3 messages, and
//! then message 7.
//!
//! A position whose `time` is the default was set without reading a message: see [`Feed::leave_out`].

mod ahead;
mod overtaken;
#[cfg(test)]
mod tests;

use std::{ops::Range, sync::Arc};

use libp2p::PeerId;
use warren_gossip::internal::spans::SequenceNumber;
use warren_history::{MessageInfo, Walk};
use warren_model::{
    Pattern, Room, Timestamp,
    batch::{Appended, Batch, Origin},
    cursor::{Author, Cursor, Mark, Position, SkippedRange, Step, author_of},
    dating::Steady,
    event::Event,
    features,
    limits::CLOCK_SET_BACK,
};

use crate::{
    delivery::{Delivery, MessageEvent},
    filter::{Coverage, Rejected, SubjectFilter},
    queue::Queue,
    start_point::StartPoint,
    superseded::Overtaking,
    unpacking::event_of,
};

/// The `count` of a gap whose size is unknown.
const UNKNOWN_COUNT: u32 = 0;

/// The state of one reader in one room. It exists while the reader is a follower or is behind.
pub struct Feed {
    pub room: Room,
    /// How far the reader has read.
    cursor: Cursor,
    follower: Option<Follower>,
    /// The offset at which the reader continues, if it is behind.
    pub bookmark: Option<u64>,
    /// Whether reading is paused until the room's history has been compared with a neighbour's.
    pub is_paused: bool,
    /// A gap that the reader receives before anything else.
    pub(crate) first_gap: Option<Box<Event>>,
    /// Whether the reader is waiting for a page of the history from the disk.
    pub(crate) is_waiting_for_page: bool,
    /// A bookmark and a length of the log. They record that a search for late messages, made at that bookmark
    /// and up to that length, has given the reader nothing, so that the search is not repeated. A message is
    /// late if it arrives after later messages of its author.
    pub(crate) fruitless_search: Option<(u64, u64)>,
    /// Whether the disk may have repaired messages that the reader has passed with a gap.
    pub(crate) seeks_repaired: bool,
    /// Whether the reader is sure to have no unread message before its bookmark, although the disk has repaired some.
    pub(crate) has_rewound: bool,
    /// Identifies this feed's page of the history. The page is dropped once the token is gone.
    pub(crate) page_token: Arc<()>,
    /// The offset at which the reader fell behind.
    behind_since_offset: u64,
    /// The number of messages since `behind_since_offset` that the reader has yet to receive. For a follower,
    /// this counts only unnumbered messages, since message numbers reveal the loss of the others.
    undelivered_count: u32,
}

/// The additional state of a feed whose reader is a follower.
struct Follower {
    start_point: StartPoint,
    /// The subjects that the follower wants. Without a filter, it gets all messages.
    filter: Option<SubjectFilter>,
    /// Number of offsets that the follower has just skipped, and that no gap has reported.
    skipped_offsets: u64,
    /// Whether the follower has reached the end of the history, and was offered each batch since.
    has_caught_up: bool,
    /// Number of skipped offsets that no gap has reported, and whose runs the node may have forgotten.
    unreported_offsets: u32,
    /// The follower's walk through the retained messages, if it wants them regardless of their age.
    walk: Option<Walk>,
    /// Whether another pass of `walk` may find retained messages for the follower.
    needs_retained_pass: bool,
    /// What the MQTT server has got of each author and subject.
    overtaking: Option<Box<Overtaking>>,
}

impl Delivery<'_> {
    /// Offers the batch to one reader. It goes through the reader's [`Feed`] if the reader has a cursor (as
    /// `warren sub` has) or is behind. If `is_ending`, the node is leaving, and readers with a cursor receive
    /// the batch when they resume.
    pub(crate) fn offer_to(&mut self, feeds: &mut Vec<Feed>, queue: &mut Queue, is_ending: bool) {
        let batch = self.batch();
        // A batch is earlier if it comes from a history, and was written before this node joined, or long
        // ago.
        if batch.is_earlier() {
            queue.on_earlier_message(self.room);
        }
        if let Some(feed) = feeds.iter_mut().find(|feed| feed.room == *self.room) {
            if !(is_ending && feed.is_follower()) {
                feed.offer(self, queue);
            }
        } else if let Some(offset) = self.appended.offset
            && queue.wants(batch)
            && !queue.has_space_for(batch)
        {
            let mut feed = Feed::new(self.room.clone(), offset);
            feed.offer(self, queue);
            feeds.push(feed);
        } else {
            self.push_without_cursor(queue);
        }
    }
}

impl Feed {
    /// Creates the feed of a reader that is behind from `behind_since_offset` on.
    pub fn new(room: Room, behind_since_offset: u64) -> Self {
        Feed {
            room,
            cursor: Cursor::default(),
            follower: None,
            bookmark: Some(behind_since_offset),
            is_paused: false,
            first_gap: None,
            is_waiting_for_page: false,
            fruitless_search: None,
            seeks_repaired: true,
            has_rewound: false,
            page_token: Arc::default(),
            behind_since_offset,
            undelivered_count: 0,
        }
    }

    /// Creates the feed of a follower. `next_offset` is the length of the log.
    pub fn follow(
        room: Room,
        start_point: StartPoint,
        filter: Option<SubjectFilter>,
        walk: Option<Walk>,
        next_offset: u64,
    ) -> Self {
        let starts_behind = !start_point.is_from_now || walk.is_some();
        let bookmark = starts_behind.then_some(start_point.offset);
        let cursor = start_point.cursor.clone();
        let follower = Some(Follower {
            has_caught_up: start_point.is_from_now,
            start_point,
            filter,
            skipped_offsets: 0,
            unreported_offsets: 0,
            walk,
            needs_retained_pass: false,
            overtaking: None,
        });
        Feed { cursor, follower, bookmark, ..Feed::new(room, next_offset) }
    }

    /// Resets the feed after the node has joined the room again, since the log's offsets may have restarted.
    pub(crate) fn rejoin(&mut self, start_point: StartPoint) {
        let next_offset = start_point.mark().offset;
        *self = match self.follower.take() {
            Some(Follower { filter, walk, .. }) => {
                Feed::follow(self.room.clone(), start_point, filter, walk, next_offset)
            }
            None => Feed {
                undelivered_count: self.undelivered_count,
                ..Feed::new(self.room.clone(), next_offset)
            },
        };
    }

    /// Returns the follower's walk through the retained messages, if a pass is under way or is due.
    pub fn walk(&mut self) -> Option<Walk> {
        let Follower { walk, needs_retained_pass, .. } = self.follower.as_mut()?;
        let walk = (*walk)?;
        if walk.bookmark.is_some() {
            return Some(walk);
        }
        let is_due = std::mem::take(needs_retained_pass);
        is_due.then_some(walk)
    }

    /// Stores the walk's progress, and queues [`Event::RetainedEnd`] when the first pass is complete.
    pub(crate) fn on_walked(&mut self, walk: Walk, queue: &mut Queue) {
        let previous_walk = self.follower.as_mut().and_then(|follower| follower.walk.replace(walk));
        // `from` is `None` until the first pass has ended.
        let was_in_first_pass = previous_walk.is_some_and(|previous| previous.from.is_none());
        if was_in_first_pass && walk.from.is_some() {
            queue.push_at(Arc::new(Event::RetainedEnd(self.room.clone())), None);
        }
    }

    /// Queues a retained message from the follower's walk, unless the follower receives it as a message of
    /// the log. `is_in_history` says whether the history also has it among its ordinary messages.
    pub(crate) fn queue_retained(
        &self,
        batch: &Batch,
        info: &MessageInfo,
        is_in_history: bool,
        queue: &mut Queue,
    ) {
        let Some(Follower { start_point, walk, .. }) = &self.follower else { return };
        let Some(message) = &batch.message else { return };
        let comes_from_log = is_in_history
            && info.offset.is_none_or(|(offset, _)| offset >= start_point.offset)
            && start_point.wants(info);
        let is_first_pass = walk.is_some_and(|walk| walk.from.is_none());
        let was_appended_as_new = info.offset.is_some_and(|(_, origin)| origin != Origin::Earlier);
        // After the first pass, the walk adds only the messages that were not appended to the log as new.
        let belongs_to_walk = is_first_pass || !was_appended_as_new;
        let is_due = batch.standing.is_winner_early || (!comes_from_log && belongs_to_walk);
        if is_due && !batch.is_outdated(0) {
            let event = event_of(message, Origin::Earlier);
            if self.filter().is_none_or(|filter| filter.accepts(&event)) {
                queue.push_at(Arc::new(event), None);
            }
        }
    }

    pub fn wants_retained(&self) -> bool {
        self.follower.as_ref().is_some_and(|follower| follower.walk.is_some())
    }

    pub fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    /// Returns where the follower began, or `None` if the reader is not a follower.
    pub(crate) fn start_point(&self) -> Option<&StartPoint> {
        self.follower.as_ref().map(|follower| &follower.start_point)
    }

    /// Returns the pattern outside of which the reader needs only the positions of stored messages.
    pub(crate) fn needed_pattern(&self) -> Option<&Pattern> {
        self.filter_or_hint().map(SubjectFilter::pattern)
    }

    pub fn filter(&self) -> Option<&SubjectFilter> {
        self.filter_or_hint().filter(|filter| !filter.is_hint)
    }

    fn filter_or_hint(&self) -> Option<&SubjectFilter> {
        // Only the clients of the control socket are so many that the node has to filter for them.
        if features::CONTROL.is_built { self.follower.as_ref()?.filter.as_ref() } else { None }
    }

    pub(crate) fn is_follower(&self) -> bool {
        self.follower.is_some()
    }

    /// Whether the reader has yet to receive a message.
    pub(crate) fn wants(&self, info: &MessageInfo) -> bool {
        // The cursor has passed this message without reading it. The reader wants it if a gap has reported it
        // as lost, or if it does not precede the follower's beginning.
        if let Some(range) = self.cursor.skipped.find(info.end) {
            return range.is_gap
                || self.start_point().is_some_and(|start_point| start_point.is_since_beginning(info));
        }
        let Some(start_point) = self.start_point() else { return true };
        let is_unread = self.next_number_in(info.end).is_none_or(|next| next < info.end.next.number);
        // Once the reader has received a message of a run, it wants all later messages, whatever their times.
        is_unread && (self.has_begun_run(info.end) || start_point.wants(info))
    }

    /// Whether the reader has received a message of the run of `end`, or has to receive all further messages
    /// of that run for another reason.
    fn has_begun_run(&self, end: Position) -> bool {
        self.next_number_in_begun(end.author, end.next.run).is_some()
    }

    /// Moves the cursor past an unwanted message, so that nothing up to there counts as missed. The position
    /// gets no time, which records that the reader has read nothing of the run.
    pub fn leave_out(&mut self, end: Position, now: Timestamp) {
        self.advance_cursor(Position { time: Timestamp::default(), ..end }, now);
    }

    /// Prepares for the cursor's first position in a run. If the reader wants late messages, the messages
    /// before `first` are recorded as skipped, because they may still arrive.
    fn enter_run(&mut self, first: Position) {
        if self.cursor.wants_late && self.has_read_nothing_of(first) {
            let is_gap = false;
            self.record_skipped(first, first.next.number, is_gap);
        }
    }

    /// Whether the cursor has no position in the run of a message, and cannot have lost one. An author's
    /// `horizon` is set if the reader may have read earlier runs of that author which have no position.
    fn has_read_nothing_of(&self, end: Position) -> bool {
        self.next_number_in(end).is_none()
            && !self.cursor.has_forgotten
            && self.cursor.horizon(end.author).is_none()
    }

    /// Records the `messages` messages before a position as skipped, if the reader wants late messages.
    fn record_skipped(&mut self, Position { author, next, .. }: Position, messages: u32, is_gap: bool) {
        if self.cursor.wants_late && next.run != 0 {
            let numbers = next.before(messages).number..next.number;
            self.cursor.skipped.insert(SkippedRange { author, run: next.run, numbers, is_gap });
        }
    }

    /// Moves the cursor forwards in a run.
    fn advance_cursor(&mut self, end: Position, now: Timestamp) {
        if end.next.run != 0 && self.next_number_in(end).is_none_or(|next| next < end.next.number) {
            self.cursor.advance(end, now);
        }
    }

    /// Moves the bookmark to `end`, over offsets that the history lacks. Before the offset `forgotten_before`, the node
    /// may not even know to which runs the skipped messages belonged.
    pub(crate) fn skip_to(&mut self, end: u64, forgotten_before: u64) {
        let previous = self.bookmark.replace(end);
        if let Some(start) = previous
            && let Some(follower) = &mut self.follower
        {
            // `is_native` means that the cursor comes from this node, so its offsets refer to this log.
            let forgotten_offsets = if follower.start_point.is_native {
                end.min(forgotten_before).saturating_sub(start)
            } else {
                0
            };
            follower.unreported_offsets =
                follower.unreported_offsets.saturating_add(forgotten_offsets.try_into().unwrap_or(u32::MAX));
            follower.skipped_offsets = end - start;
        }
    }

    /// Whether a follower had begun by `offset`, and would want a message of the run of `head` that was
    /// written at the time `written_by`.
    pub(crate) fn was_present_for(&self, head: &Batch, offset: u64, written_by: Steady) -> bool {
        let info =
            MessageInfo { end: MessageInfo::of(head, None).end, ..first_message_at(head, Some(offset)) }
                .redated_to(written_by);
        self.start_point()
            .is_some_and(|start_point| start_point.had_begun_at(offset) && start_point.wants(&info))
    }

    /// Records that the follower was present for the run of `head` from message `number` on, so that missing
    /// messages from there on count as a loss.
    pub(crate) fn record_presence(&mut self, head: &Batch, number: u32, now: Timestamp) {
        let first = MessageInfo::first_of(head);
        if !self.has_begun_run(first.end)
            && !self.start_point().is_some_and(|start_point| start_point.wants(&first))
        {
            let number = number.max(self.cursor.floor(first.end));
            let start = Position { next: SequenceNumber { number, ..head.place }, ..first.end };
            self.enter_run(start);
            self.leave_out(start, now);
        }
    }

    /// Whether a follower may have missed an unknown number of messages at the start of a batch's run, which
    /// this node did not see.
    pub(crate) fn misses_start(&self, batch: &Batch, unseen_until: Steady) -> bool {
        let last_unseen = MessageInfo::of(batch, None).redated_to(unseen_until);
        let Some(start_point) = self.start_point() else { return false };
        let would_want_start =
            start_point.was_following(last_unseen.written) && start_point.wants(&last_unseen);
        // If the missing messages can be counted, an ordinary gap reports them.
        would_want_start
            && self.has_read_nothing_of(last_unseen.end)
            && self.missed_messages_before(batch) == 0
    }

    /// Reports a gap of unknown size before `first` to a follower, and moves the cursor there. `offset` is
    /// stored in the cursor's mark.
    pub(crate) fn report_unseen_start(
        &mut self,
        first: &Batch,
        offset: u64,
        now: Timestamp,
        queue: &mut Queue,
    ) {
        let Some(log) = self.start_point().map(|start_point| start_point.mark().log) else { return };
        let start =
            Position { mark: Mark { log, offset }, next: first.place, ..MessageInfo::first_of(first).end };
        self.enter_run(start);
        self.cursor.advance(start, now);
        // If a crash cut the run short, the gap for that crash follows, and covers these messages too. A
        // batch has no nickname if its author is muted, and then gets no gap either.
        if first.nick.is_some() && !first.is_cut {
            self.queue_gap(first, UNKNOWN_COUNT, start, queue);
        }
    }

    /// Queues a gap of `count` messages before a batch. `position` is where the cursor stands after the gap.
    fn queue_gap(&self, batch: &Batch, count: u32, position: Position, queue: &mut Queue) {
        let gap = Event::Gap {
            room: self.room.clone(),
            peer: Some(batch.author),
            nick: batch.nick.clone(),
            count,
            is_of_leaf: false,
        };
        let is_late = false;
        queue.push_at(Arc::new(gap), Some(self.cursor.step_to(position, is_late)));
    }

    /// Finishes a [`Self::skip_to`], after all runs with messages at the skipped offsets have been handled.
    pub(crate) fn end_skip(&mut self) {
        if let Some(follower) = &mut self.follower {
            follower.skipped_offsets = 0;
        }
    }

    /// Returns how many messages of its run the reader has missed before a batch of the history.
    pub(crate) fn missed_messages_before(&self, batch: &Batch) -> u32 {
        // Whether so many offsets were just skipped that all previous messages of the run fit into them.
        let may_have_skipped_start = self
            .follower
            .as_ref()
            .is_some_and(|follower| u64::from(batch.place.number) <= follower.skipped_offsets);
        let first = first_message_at(batch, if may_have_skipped_start { self.bookmark } else { None });
        // Without a position in the run, the start point decides where the reader begins. But a cursor that
        // has forgotten positions may have read the run, so then nothing is missing, unless it was skipped.
        let may_have_read_run = self.cursor.has_forgotten && !may_have_skipped_start;
        let mut next = self.next_number_in(first.end);
        if next.is_none()
            && !may_have_read_run
            && let Some(start_point) = self.start_point()
        {
            next = start_point.first_unread(&first);
        }
        next.map_or(0, |next| batch.place.number.saturating_sub(next))
    }

    /// Passes a newly appended batch to [`Self::queue_batch`] if the reader wants it. If the queue is full,
    /// the reader falls behind.
    pub fn offer(&mut self, delivery: &mut Delivery<'_>, queue: &mut Queue) {
        if self.pass_rejected(delivery, queue) {
            return;
        }
        let Appended { batch, gap, written_by, is_continued, unseen_until, offset, .. } = delivery.appended;
        let info = MessageInfo::of(batch, *offset);
        let is_wanted = self.wants(&info);
        let offset = match *offset {
            Some(offset) if is_wanted || batch.messages == 0 => offset,
            _ => return self.offer_unwanted(delivery, &info, queue),
        };
        let has_caught_up = self.follower.as_ref().is_none_or(|follower| follower.has_caught_up);
        let is_new_run = || {
            batch.place.run != 0
                && self.next_number_in(info.end).is_none()
                && self.cursor.skipped.find(info.end).is_none()
                && !unseen_until.is_some_and(|until| self.misses_start(batch, until))
        };
        let wants_batch_or_gap = if *gap > 0 {
            self.wants(&info.redated_to(*written_by))
        } else {
            is_wanted && batch.messages > 0
        };
        // Give the cursor a position in a run that is new to the reader, at the first message that it is due.
        // Messages that it then fails to receive count as missing, even if it falls behind now.
        if has_caught_up && wants_batch_or_gap && is_new_run() {
            let number = match self.start_point() {
                // The follower is due the messages of the gap before the batch, too.
                Some(_) if *is_continued || *gap > 0 => Some(batch.place.before(*gap).number),
                Some(start_point) => start_point.first_unread(&MessageInfo::first_of(batch)),
                None => None,
            };

            let first = Position::new(
                info.end.author,
                Timestamp::before_run(batch.place.run),
                SequenceNumber { number: number.unwrap_or(batch.place.number), ..batch.place },
            );
            self.enter_run(first);
            self.cursor.advance(first, delivery.now);
        } else if batch.messages == 0 && *gap == 0 && self.is_live_from_now() && is_new_run() {
            // The reader has been offered all that followed its beginning, whenever the run's end is dated.
            self.leave_out(info.end, delivery.now);
        }
        if self.bookmark.is_none()
            && queue.has_space_for(batch)
            && !(queue.is_broker() && self.needs_successor_search(info.end, delivery.may_precede))
        {
            return self.queue_batch(delivery, queue);
        }
        self.fall_behind(offset.saturating_sub(delivery.appended.lost_offsets().into()));
        self.undelivered_count = self.undelivered_count.saturating_add(self.countable_messages(batch, queue));
    }

    /// Whether the reader began without a past in this start of the node, and is not behind.
    fn is_live_from_now(&self) -> bool {
        self.bookmark.is_none() && self.start_point().and_then(StartPoint::beginning_from_now).is_some()
    }

    /// Moves the cursor past a batch that the filter rejects, if the batch directly continues what the reader
    /// has read. Returns whether it has done so.
    ///
    /// This is a shortcut for the commonest case among many readers. It has the same result as the rest of
    /// [`Self::offer`], in which no gap and no new run can occur for such a batch.
    fn pass_rejected(&mut self, delivery: &mut Delivery<'_>, queue: &mut Queue) -> bool {
        let Some((filter, start_point)) = self.filter().zip(self.start_point()) else { return false };
        let batch = delivery.batch();
        let is_ordinary = delivery.appended.offset.is_some() && batch.messages > 0 && !batch.is_cut;
        if !is_ordinary || self.bookmark.is_some() || queue.progress.is_full() {
            return false;
        }
        let end =
            Position { mark: Mark { log: start_point.mark().log, offset: delivery.mark }, ..delivery.end() };
        let continues_run = self.has_begun_run(end) && self.next_number_in(end) == Some(batch.place.number);
        if !continues_run
            || delivery.coverage_by(filter) != Coverage::NoMessages
            || self.cursor.skipped.find(end).is_some()
        {
            return false;
        }
        self.record_rejected(delivery, self.cursor.step_to(end, false), batch.messages, queue);
        self.cursor.advance(end, delivery.now);
        true
    }

    /// Moves the bookmark and the cursor past stored messages outside of [`Self::needed_pattern`], without their
    /// envelope. `end` is the position after them. Returns `false`, and changes nothing, unless they were read
    /// already or directly continue the author's latest run, since only then no gap or pause can precede them.
    pub(crate) fn pass_unread(
        &mut self,
        author: &PeerId,
        end: Position,
        offsets: Range<u64>,
        now: Timestamp,
        queue: &mut Queue,
    ) -> bool {
        let Some((filter, start_point)) = self.filter_or_hint().zip(self.start_point()) else { return false };
        if !self.has_begun_run(end) || self.cursor.skipped.find(end).is_some() {
            return false;
        }
        if self.next_number_in(end) < Some(end.next.number) {
            let messages = (offsets.end - offsets.start) as u32;
            if self.cursor.latest(end.author).is_none_or(|read| read.next != end.next.before(messages)) {
                return false;
            }
            let end = Position { mark: Mark { log: start_point.mark().log, offset: offsets.end }, ..end };
            if filter.is_resumable {
                let is_late = false;
                let step = self.cursor.step_to(end, is_late);
                queue.record_progress(Rejected { room: &self.room, author, step, messages, bytes: 0 }, now);
            }
            self.cursor.advance(end, now);
        }
        self.bookmark = Some(offsets.end);
        true
    }

    /// Records the position after messages that the filter has rejected, if the reader needs it to resume.
    fn record_rejected(&self, delivery: &Delivery<'_>, step: Step, messages: u32, queue: &mut Queue) {
        if self.filter().is_some_and(|filter| filter.is_resumable) {
            let batch = delivery.batch();
            let batch_bytes = batch.message.as_ref().map_or(0, |message| message.content.size());
            let bytes = batch_bytes / batch.messages.max(1) as usize * messages as usize;
            let rejected = Rejected { room: &self.room, author: &batch.author, step, messages, bytes };
            queue.record_progress(rejected, delivery.now);
        }
    }

    /// Queues a batch from the history. Returns `false`, without queueing it, if a loss had to be reported
    /// first.
    pub(crate) fn catch_up(&mut self, delivery: &mut Delivery<'_>, queue: &mut Queue) -> bool {
        let batch = &delivery.appended.batch;
        let missing = self.missed_messages_before(batch);
        let lost = missing.min(self.undelivered_count);
        // A reader without a cursor gets no gap. It learns of the loss as a number of dropped events.
        if !self.is_follower() && lost > 0 && !batch.is_earlier() {
            self.undelivered_count -= lost;
            self.advance_cursor(MessageInfo::of(batch, None).end.before(batch.messages), delivery.now);
            queue.miss(lost as usize);
            return false;
        }
        if delivery.appended.offset >= Some(self.behind_since_offset) {
            self.undelivered_count =
                self.undelivered_count.saturating_sub(self.countable_messages(batch, queue));
        }
        if missing > 0 || delivery.appended.offset >= Some(delivery.mark) {
            // Keep the position in this run from being evicted until the reader has caught up.
            self.cursor.pin((author_of(&batch.author), batch.place.run));
        }
        self.queue_batch(delivery, queue);
        true
    }

    /// Queues `first_gap`, if it is still pending.
    pub(crate) fn queue_first_gap(&mut self, queue: &mut Queue) {
        if let Some(gap) = self.first_gap.take() {
            queue.push_at(gap.into(), None);
        }
    }

    /// Finishes catching up, and reports the messages that the reader did not receive as lost.
    pub(crate) fn finish_catching_up(&mut self, queue: &mut Queue) {
        let undelivered_count = std::mem::take(&mut self.undelivered_count);
        let bookmark = self.bookmark.take();
        let Some(follower) = &mut self.follower else { return queue.miss(undelivered_count as usize) };
        if follower.needs_retained_pass {
            self.bookmark = bookmark;
        }
        follower.has_caught_up = true;
        self.cursor.unpin();
        let count = undelivered_count.max(std::mem::take(&mut follower.unreported_offsets));
        if count > 0 {
            let gap =
                Event::Gap { room: self.room.clone(), peer: None, nick: None, count, is_of_leaf: false };
            queue.push_at(Arc::new(gap), None);
        }
        queue.report_progress();
    }

    /// Reports to a follower how many messages it has missed before a batch, and whether a crash has left the
    /// end of the batch's run unknown.
    ///
    /// `offset` is stored in the cursor's mark. If `was_listening`, the run may have continued until now, however
    /// long ago it began.
    pub fn report_gap(
        &mut self,
        batch: &Batch,
        was_listening: bool,
        offset: u64,
        now: Timestamp,
        queue: &mut Queue,
    ) {
        let count = self.missed_messages_before(batch);
        let first = first_message_at(batch, Some(offset));
        if count == 0 && !batch.is_cut {
            return;
        }
        let Some(Follower { start_point, unreported_offsets, skipped_offsets, .. }) = &mut self.follower
        else {
            return;
        };
        let author = first.end.author;
        let mark = Mark { log: start_point.mark().log, offset };
        let read_position = self.cursor.position(author, batch.place.run).copied();
        let run_start = Position::new(author, Timestamp::before_run(batch.place.run), batch.place);
        let mut position = Position { mark, ..read_position.unwrap_or(run_start) };
        position.next.number = position.next.number.max(batch.place.number);

        let has_read_in_run = read_position.is_some_and(|read| read.time > Timestamp::default());
        let cares_about_run = || {
            was_listening
                || has_read_in_run
                || start_point.wants(&first)
                || start_point.is_since_start(&first)
        };
        let must_report_crash = batch.is_cut
            && !was_crash_reported(&self.cursor, start_point, author, batch.place.run)
            && cares_about_run();

        *unreported_offsets = unreported_offsets.saturating_sub(count);
        // The report of a crash takes one offset of the log.
        *skipped_offsets = skipped_offsets.saturating_sub(u64::from(count) + u64::from(batch.is_cut));
        let is_gap = true;
        self.record_skipped(position, count, is_gap);
        if count > 0 {
            self.pass_gap(batch, count, position, now, queue);
        }
        if must_report_crash {
            let after_run = Position { next: just_after_run(batch.place.run), ..position };
            self.pass_gap(batch, UNKNOWN_COUNT, after_run, now, queue);
        }
    }

    /// Moves the cursor over a gap to `position`, and reports the gap unless the batch's author is muted.
    fn pass_gap(&mut self, batch: &Batch, count: u32, position: Position, now: Timestamp, queue: &mut Queue) {
        self.cursor.advance(position, now);
        // A batch has no nickname if its author is muted.
        if batch.nick.is_some() {
            self.queue_gap(batch, count, position, queue);
        }
    }

    /// Handles a batch that the cursor has already passed, or that is not in the log.
    fn offer_unwanted(&mut self, delivery: &mut Delivery<'_>, info: &MessageInfo, queue: &mut Queue) {
        let Appended { batch, is_late, offset, .. } = delivery.appended;
        let Some(follower) = &mut self.follower else { return delivery.push_without_cursor(queue) };
        let is_data = batch.message.as_ref().is_some_and(|message| message.content.data().is_some());
        follower.needs_retained_pass |= follower.walk.is_some() && is_data;
        let needs_retained_pass = follower.needs_retained_pass;
        if queue.is_broker() && *is_late && follower.start_point.wants(info) {
            delivery.push_envelope(None, Vec::new(), queue);
        }
        self.queue_overtaken_value(batch, queue);
        if self.bookmark.is_none() && offset.is_some() {
            self.leave_out(info.end, delivery.now);
        }
        if needs_retained_pass {
            self.fall_behind(delivery.mark);
        }
    }

    /// Makes the reader continue from the history at `offset`, unless it is behind already.
    fn fall_behind(&mut self, offset: u64) {
        if self.bookmark.is_none() {
            self.bookmark = Some(offset);
            self.behind_since_offset = offset;
        }
    }

    /// Queues the events of a batch, and moves the cursor. For `warren sub`, the queue is read by `write` in
    /// `app/frontend/json_lines.rs`.
    fn queue_batch(&mut self, delivery: &mut Delivery<'_>, queue: &mut Queue) {
        let batch = &delivery.appended.batch;
        let now = delivery.now;
        let info = MessageInfo::of(batch, delivery.appended.offset);
        let Some(log) = self.start_point().map(|start_point| start_point.mark().log) else {
            delivery.push_without_cursor(queue);
            return self.advance_cursor(info.end, now);
        };
        let end = Position { mark: Mark { log, offset: delivery.mark }, ..info.end };
        if batch.messages > 0 && self.cursor.skipped.find(end).is_some() {
            return self.queue_late_messages(delivery, end, queue);
        }
        let is_late = self.is_late(end, delivery);
        let offset = end.before(batch.messages).mark.offset;
        if delivery.appended.unseen_until.is_some_and(|until| self.misses_start(batch, until)) {
            self.report_unseen_start(batch, offset, now, queue);
        }
        self.report_gap(batch, delivery.appended.was_listening, offset, now, queue);
        if batch.messages == 0 {
            return;
        }
        self.enter_run(end.before(batch.messages));
        if queue.is_broker() {
            let overtaken = self.find_overtaken(delivery, end, is_late);
            let step = self.cursor.step_to(end, is_late || !overtaken.is_empty());
            delivery.push_envelope(Some(step), overtaken, queue);
        } else if !self.is_withheld_as_outdated(delivery) {
            self.queue_unread_messages(delivery, &MessageInfo { end, ..info }, is_late, queue);
        }
        self.cursor.advance(end, now);
    }

    /// Queues the messages of a batch that the follower has not read, and that pass its filter. `last`
    /// describes the batch's last message.
    fn queue_unread_messages(
        &mut self,
        delivery: &mut Delivery<'_>,
        last: &MessageInfo,
        is_late: bool,
        queue: &mut Queue,
    ) {
        let batch = delivery.batch();
        let last_step = || self.cursor.step_to(last.end, is_late);
        let coverage = self.filter().map_or(Coverage::AllMessages, |filter| delivery.coverage_by(filter));
        // If the first message of a batch is unread, all its messages are, unless they have crossed a link.
        let stays_whole = queue.takes_whole_batches()
            && batch.crossing(0).is_none()
            && self.wants(&MessageInfo { end: last.end.before(batch.messages - 1), ..*last });
        match coverage {
            Coverage::NoMessages => self.record_rejected(delivery, last_step(), batch.messages, queue),
            Coverage::AllMessages if stays_whole => {
                if let Some(event) = delivery.event() {
                    queue.push_at(event, Some(last_step()));
                }
            }
            Coverage::AllMessages | Coverage::SomeMessages => {
                for message in delivery.message_events().iter() {
                    let end = last.end.before(message.messages_after);
                    if self.wants(&MessageInfo { end, ..*last }) {
                        let step = self.cursor.step_to(end, is_late);
                        self.queue_message(delivery, message, step, queue);
                    }
                }
            }
        }
    }

    /// Queues the event for one message of a batch, unless the filter rejects it or the reader has had it.
    fn queue_message(
        &mut self,
        delivery: &Delivery<'_>,
        message: &MessageEvent,
        mut step: Step,
        queue: &mut Queue,
    ) {
        let is_accepted = self.filter().is_none_or(|filter| filter.accepts(&message.event));
        let crossing = if features::LEAVES.is_built { message.crossing } else { None };
        let source = crossing.and_then(|crossing| crossing.source);
        let is_repeat = source.is_some_and(|source| self.cursor.sources.has_copy_of(source));
        if is_accepted && !is_repeat {
            if let Some(source) = source {
                step.is_late |= self.cursor.sources.has_overtaken(source);
                step.source = Some(source);
                self.cursor.sources.insert(source);
            }
            return queue.push_at(message.event.clone(), Some(step));
        }
        // A reader that resumes gets the retained messages again, and may have got an older one of the subject.
        if features::LEAVES.is_built
            && is_accepted
            && self.wants_retained()
            && delivery.batch().is_current_value()
            && let Some(value) = &delivery.batch().message
        {
            queue.push_at(Arc::new(event_of(value, Origin::Earlier)), None);
        }
        self.record_rejected(delivery, step, message.messages, queue);
    }

    /// Queues late messages that a follower's cursor lists as skipped. Each message shrinks a skipped range,
    /// and the author's position does not move.
    fn queue_late_messages(&mut self, delivery: &mut Delivery<'_>, end: Position, queue: &mut Queue) {
        let batch = delivery.batch();
        let latest = self.cursor.latest(end.author).copied().unwrap_or(end);
        // Removes messages from the skipped ranges, and returns the cursor's step if they were listed there.
        let mark_as_read = |cursor: &mut Cursor, end: Position, messages| {
            cursor.skipped.find(end)?;
            cursor.skipped.remove(end, messages);
            let is_late = true;
            Some(cursor.step_to(Position { mark: end.mark, ..latest }, is_late))
        };
        if queue.is_broker() {
            let is_late = true;
            let overtaken = self.find_overtaken(delivery, end, is_late);
            delivery.push_envelope(mark_as_read(&mut self.cursor, end, batch.messages), overtaken, queue);
        } else if !self.is_withheld_as_outdated(delivery) {
            for message in delivery.message_events().iter() {
                if let Some(step) =
                    mark_as_read(&mut self.cursor, end.before(message.messages_after), message.messages)
                {
                    self.queue_message(delivery, message, step, queue);
                }
            }
        }
        self.cursor.skipped.remove(end, batch.messages);
    }

    /// Whether to withhold a retained message that has been replaced. All followers of retained messages must
    /// get the same final value.
    fn is_withheld_as_outdated(&self, delivery: &Delivery<'_>) -> bool {
        // The follower may have got the replacement ahead of the log.
        let has_winner = || {
            let (author, winner) = delivery.batch().standing.winner;
            self.next_number_in_begun(author, winner.run) > Some(winner.number)
        };
        self.wants_retained()
            && (delivery.is_outdated() || has_winner() || delivery.batch().standing.is_winner_early)
    }

    /// Whether the reader has already read messages of a later run of the same author.
    fn is_late(&self, end: Position, Delivery { appended, may_precede, .. }: &Delivery<'_>) -> bool {
        // After a power cut with a wrong clock, timestamps can go back by hours. For a live message, the
        // node's own order is more reliable.
        let is_numbered = end.next.run != 0;
        let arrived_in_order = !appended.is_late && appended.batch.is_live();
        let trusts_arrival_order = (self.bookmark.is_none() || is_numbered) && arrived_in_order;
        let is_in_later_run = |read: &Position| {
            let is_dated_later = read.time > end.time && read.time < end.time.ahead(CLOCK_SET_BACK);
            // Timestamps decide only if the node has forgotten the order of the two runs.
            may_precede(end.author, end.next.run, read.next.run)
                .unwrap_or(is_dated_later && !trusts_arrival_order)
        };
        let was_read_in_other_run = |read: &&Position| {
            let has_read_messages = read.next.number > 0 && read.time > Timestamp::default();
            has_read_messages && !read.next.shares_run(end.next)
        };
        // The cursor may have lost its position in the later run.
        if appended.is_late && self.cursor.horizon(end.author).is_some() {
            return true;
        }
        self.cursor.of_author(end.author).filter(was_read_in_other_run).any(is_in_later_run)
    }

    /// Returns the number of the reader's next message in the run of `end`, if the cursor has a position
    /// there.
    fn next_number_in(&self, end: Position) -> Option<u32> {
        if end.next.run == 0 {
            return None;
        }
        self.cursor.position(end.author, end.next.run).map(|read| read.next.number)
    }

    /// Returns the number of messages that a batch adds to [`Self::undelivered_count`].
    fn countable_messages(&self, batch: &Batch, queue: &Queue) -> u32 {
        let is_counted = if self.is_follower() {
            batch.place.run == 0 && batch.message.is_some()
        } else {
            // Earlier messages are not a loss, because the reader can request them.
            !batch.is_earlier() && queue.wants(batch)
        };
        if is_counted { batch.messages } else { 0 }
    }
}

/// Returns the sequence number with which a cursor records that the crash of a run was reported to the
/// reader: message 0 of the run with the next ID.
fn just_after_run(run: u64) -> SequenceNumber {
    SequenceNumber { run: run.wrapping_add(1), number: 0 }
}

/// Whether a follower with this cursor has been notified that a crash has cut a run short.
fn was_crash_reported(cursor: &Cursor, start_point: &StartPoint, author: Author, run: u64) -> bool {
    let after_run = just_after_run(run);
    if cursor.of_author(author).any(|read| read.next == after_run) {
        return true;
    }
    if start_point.is_native {
        return false;
    }
    // A cursor from another node may have lost that position. A position in a later run then counts, too.
    let initial_cursor = &start_point.cursor;
    let may_have_evicted_run =
        cursor.position(author, run).is_none() && initial_cursor.horizon(author).is_some();
    let may_have_lost_position = initial_cursor.is_partial || may_have_evicted_run;
    may_have_lost_position && initial_cursor.latest(author).is_some_and(|read| read.next.run > after_run.run)
}

/// Describes the first message of a batch's run. `offset` is where in the log the node missed that message,
/// if it did.
fn first_message_at(batch: &Batch, offset: Option<u64>) -> MessageInfo {
    MessageInfo { offset: offset.map(|offset| (offset, Origin::Earlier)), ..MessageInfo::first_of(batch) }
}
