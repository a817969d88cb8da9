//! Gives a follower held messages [ahead of the log](crate::overtaking). Its position in their
//! run then lies beyond the log, and its mark does not move. So it skips those messages when the log appends
//! them, also after it has resumed.

use std::sync::Arc;

use warren_history::MessageInfo;
use warren_model::{
    Room, Timestamp,
    batch::{Batch, Origin},
    cursor::{Author, Position, author_of},
};

use super::Feed;
use crate::{
    delivery::Delivery,
    overtaking::{HeldMessages, Readable, Standpoint},
    queue::Queue,
    unpacking::event_of,
};

impl Queue {
    /// Makes a reader of a room's retained messages look for new ones that the log lacks. `end` is the log's length.
    pub(crate) fn on_early_value(&mut self, feeds: &mut [Feed], room: &Room, end: u64) {
        self.on_earlier_message(room);
        if let Some(feed) = feeds.iter_mut().find(|feed| feed.room == *room && feed.wants_retained())
            && let Some(follower) = &mut feed.follower
        {
            follower.needs_retained_pass = true;
            feed.fall_behind(end);
        }
    }

    /// Makes the MQTT server of a room read the retained messages again.
    pub(super) fn on_earlier_message(&mut self, room: &Room) {
        if self.is_broker() && self.room.as_ref() == Some(room) {
            self.has_new_earlier_message = true;
            self.wake();
        }
    }
}

impl Feed {
    /// Begins the follower's first pass through the retained messages anew, unless it has got any. Returns whether
    /// it does. `serial` is the history's next unused serial.
    pub(crate) fn restart_first_pass(&mut self, serial: u32) -> bool {
        let walk = self.follower.as_mut().and_then(|follower| follower.walk.as_mut());
        let Some(walk) = walk.filter(|walk| walk.from.is_none() && walk.bookmark == Some(Default::default()))
        else {
            return false;
        };
        walk.until = serial;
        true
    }

    /// Returns the held messages that the follower may get.
    pub fn readable<'a>(&self, held: &HeldMessages<'a>) -> Readable<'a> {
        let Some(start_point) = self.start_point() else { return Readable::default() };
        held.readable_by(&Standpoint {
            next_number_in: &|author, run| self.next_number_in_begun(author, run),
            wants: &|batch| self.wants(&MessageInfo::of(batch, None)),
            beginning: start_point.beginning_from_now(),
            lacks_since: start_point.lacks_since(),
        })
    }

    /// Returns the number of the reader's next message in a run, if it has begun to read that run.
    pub(super) fn next_number_in_begun(&self, author: Author, run: u64) -> Option<u32> {
        let read = self.cursor.position(author, run)?;
        (run != 0 && read.time > Timestamp::default()).then_some(read.next.number)
    }

    /// Makes a follower that wants no past begin the run of `position` where the log stood when it followed, so
    /// that it gets all later messages, whatever their dates.
    pub(crate) fn begin_at_floor(&mut self, mut position: Position, now: Timestamp) {
        let floor = self.cursor.floor(position);
        let is_from_now =
            self.start_point().is_some_and(|start_point| start_point.beginning_from_now().is_some());
        let is_past_floor =
            |read: &Position| read.next.run >= position.next.run && read.time > Timestamp::default();
        if floor > 0 && is_from_now && !self.cursor.of_author(position.author).any(is_past_floor) {
            position.next.number = floor.max(self.next_number_in(position).unwrap_or(0));
            self.cursor.advance(position, now);
        }
    }

    /// Queues a batch that [`Self::readable`] has returned.
    pub(crate) fn push_ahead(&mut self, delivery: &mut Delivery<'_>, queue: &mut Queue) {
        let first = delivery.end().before(delivery.batch().messages);
        if !self.has_begun_run(first) {
            self.enter_run(first);
            self.leave_out(first, delivery.now);
        }
        self.cursor.pin((first.author, first.next.run));
        self.queue_batch(delivery, queue);
    }

    /// Keeps the runs of the past from evicting the positions that lie beyond the log.
    pub(crate) fn pin_positions_ahead(&mut self, held: &HeldMessages<'_>) {
        let author = author_of(&held.author);
        for stretch in &held.stretches {
            if self.next_number_in_begun(author, stretch.first.run) > Some(stretch.appended_number) {
                self.cursor.pin((author, stretch.first.run));
            }
        }
    }

    /// Queues a current retained message that the follower has overtaken, if it wants retained messages. Its
    /// walk leaves out a message that was appended as new.
    pub(super) fn queue_overtaken_value(&self, batch: &Batch, queue: &mut Queue) {
        let Some(follower) = self.follower.as_ref().filter(|follower| follower.walk.is_some()) else {
            return;
        };
        let is_overtaken = follower.start_point.beginning_from_now() > Some(batch.written.at);
        if is_overtaken
            && batch.origin == Origin::Recovered
            && batch.is_current_value()
            && !batch.standing.is_winner_early
            && let Some(message) = &batch.message
        {
            let event = event_of(message, Origin::Earlier);
            if self.filter().is_none_or(|filter| filter.accepts(&event)) {
                queue.push_at(Arc::new(event), None);
            }
        }
    }
}
