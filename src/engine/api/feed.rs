//! A reader's place in the messages of one room. Pure.
//!
//! A reader that keeps up gets each message when it has its turn. One whose queue is full is **behind**: it gets nothing
//! new, reads on in the history at its own pace, and loses only what that has lost. A client that **follows** a room has a
//! cursor from the start, gets each line with its position, and is told the gaps between them.

use std::{sync::Arc, time::Duration};

use super::{
    Event, WholeEnvelope,
    queue::Queue,
    walk::{Bookmark, END, Walk},
};
use crate::base::model::{
    Message, Room, Timestamp,
    cursor::{Author, Cursor, Position, author_of},
    post::{Origin, Post, Turn},
};

pub(crate) struct Feed {
    pub(crate) room: Room,
    cursor: Cursor,
    follower: Option<Follower>,
    /// `Some`: it is behind.
    pub(crate) bookmark: Option<Bookmark>,
    /// It does not read on until the room has been compared with a neighbour.
    pub(crate) is_paused: bool,
    /// It goes on from a cursor that its client has kept.
    pub(crate) is_resumed: bool,
    /// The first turn that it has not got because it is behind.
    first_turn: u32,
    /// Lines since then that it has yet to get. A follower counts only those without numbers, which leave no gap.
    owed: u32,
}

struct Follower {
    /// Its cursor when it began. Of an author that has begun another run since, how far it came in the run before.
    start: Cursor,
    /// `Some`: it wants retained values, however old.
    walk: Option<Walk>,
    /// Another pass may have some for it.
    is_owed_last: bool,
    /// It wanted no earlier messages but those.
    is_from_now: bool,
}

/// A post, and what the readers share of it.
pub(crate) struct Delivery<'a> {
    pub(crate) room: &'a Room,
    pub(crate) turn: &'a Turn,
    /// Counts the turns of this node.
    pub(crate) number: u32,
    pub(crate) now: Timestamp,
    /// The same by the clock of the post's author.
    pub(crate) author_now: Timestamp,
    pub(crate) event: Option<Arc<Event>>,
}

impl Feed {
    /// For a reader that has fallen behind at a turn.
    pub(super) fn new(room: Room, first_turn: u32) -> Self {
        Feed {
            room,
            cursor: Cursor::default(),
            follower: None,
            bookmark: None,
            is_paused: false,
            is_resumed: false,
            first_turn,
            owed: 0,
        }
    }

    /// For a follower. `is_behind`: the history may have messages that it wants.
    pub(crate) fn follow(
        room: Room,
        cursor: Cursor,
        walk: Option<Walk>,
        is_behind: bool,
        next_turn: u32,
    ) -> Self {
        let follower =
            Some(Follower { start: cursor.clone(), walk, is_owed_last: false, is_from_now: !is_behind });
        let bookmark = is_behind.then(Bookmark::default).or(walk.map(|_| END));
        Feed { cursor, follower, bookmark, ..Feed::new(room, next_turn) }
    }

    /// Its walk, if a pass is under way or is to begin.
    pub(crate) fn walk(&mut self) -> Option<Walk> {
        let Follower { walk, is_owed_last, .. } = self.follower.as_mut()?;
        walk.filter(|walk| walk.bookmark.is_some() || std::mem::take(is_owed_last))
    }

    pub(crate) fn on_walked(&mut self, walk: Walk, queue: &mut Queue) {
        let before = self.follower.as_mut().and_then(|follower| follower.walk.replace(walk));
        if before.is_some_and(|before| before.from.is_none()) && walk.from.is_some() {
            queue.push_at(Event::RetainedEnd(self.room.clone()), None);
        }
    }

    /// Gives a follower a retained value of a pass, unless it gets that as a line. `turn`: how it has had its turn.
    /// `is_message`: the history has it among the messages, too.
    pub(crate) fn give_last(&self, post: &Post, turn: Option<Origin>, is_message: bool, queue: &mut Queue) {
        let (Some(follower), Some(message)) = (&self.follower, &post.message) else { return };
        let is_before = follower.start.has(&end_of(post, post.lines));
        let is_wanted = match follower.walk.and_then(|walk| walk.from) {
            None => is_before || !is_message || follower.is_from_now && turn.is_some(),
            Some(_) => is_before && turn.is_none_or(|origin| origin == Origin::Earlier),
        };
        if is_wanted && !post.is_outdated(0) {
            queue.push_at(event_of(message, Origin::Earlier), None);
        }
    }

    pub(crate) fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    pub(crate) fn is_follower(&self) -> bool {
        self.follower.is_some()
    }

    /// Whether the reader may not have got an entry of the history yet.
    pub(crate) fn wants(&self, author: Author, time: Timestamp, turn: Option<(u64, Origin)>) -> bool {
        let is_owed = turn.is_some_and(|(turn, _)| self.is_follower() || self.is_since(turn as u32));
        is_owed && !self.cursor.is_past(author, time)
    }

    /// A post has its turn.
    pub(super) fn offer(&mut self, delivery: &mut Delivery<'_>, queue: &mut Queue) {
        let Turn { post, previous, is_late, .. } = delivery.turn;
        let end = end_of(post, post.lines);
        let read = self.cursor.position(end.author).copied();
        let is_new = match read {
            // An author's clock may be slow, or have been set back.
            None => !self.cursor.has(&end) || !post.is_earlier(),
            Some(read) => !self.cursor.has(&end) || previous.run != 0 && read.next == *previous && !is_late,
        };
        if post.lines > 0 && !is_new {
            return self.offer_again(delivery, read, queue);
        }
        if self.bookmark.is_none() && queue.has_room(post) {
            return self.give(delivery, true, queue);
        }
        if self.bookmark.is_none() {
            self.first_turn = delivery.number;
        }
        let before = (post.time.previous(), [u8::MAX; _]);
        self.bookmark = Some(self.bookmark.map_or(before, |bookmark| bookmark.min(before)));
        if post.lines > 0 && read.is_none() && (!self.is_follower() || self.cursor.has(&end)) {
            self.cursor.advance(Position { time: before.0, ..end_of(post, 0) }, delivery.now);
        }
        self.owed = self.owed.saturating_add(self.counted(post, queue));
    }

    /// Gives the reader a post of the history. Returns `false` if it has to read of a loss first.
    pub(crate) fn catch_up(&mut self, delivery: &mut Delivery<'_>, queue: &mut Queue) -> bool {
        let post = &delivery.turn.post;
        let end = end_of(post, post.lines);
        if self.cursor.has(&end) {
            return true;
        }
        let lost = self.cursor.missing(end.author, post.place).min(self.owed);
        if !self.is_follower() && lost > 0 && !post.is_earlier() {
            self.owed -= lost;
            self.cursor.advance(Position { time: post.time.previous(), ..end_of(post, 0) }, delivery.now);
            queue.miss(lost as usize);
            return false;
        }
        if self.is_since(delivery.number) {
            self.owed = self.owed.saturating_sub(self.counted(post, queue));
        }
        self.give(delivery, false, queue);
        true
    }

    /// The reader has read all of the history. `heads`: how far the authors have come.
    pub(crate) fn on_end(
        &mut self,
        heads: &mut dyn Iterator<Item = Post>,
        now: Timestamp,
        queue: &mut Queue,
    ) {
        self.bookmark = self.follower.as_ref().filter(|follower| follower.is_owed_last).map(|_| END);
        let count = std::mem::take(&mut self.owed);
        if !self.is_follower() {
            return queue.miss(count as usize);
        }
        heads.for_each(|head| self.give_gap(&head, now, queue));
        if count > 0 {
            let gap = Event::Gap { room: self.room.clone(), peer: None, nick: None, count };
            queue.push_at(gap, None);
        }
    }

    /// A post that the cursor has passed, although the reader may not have got it.
    fn offer_again(&mut self, delivery: &mut Delivery<'_>, read: Option<Position>, queue: &mut Queue) {
        let Turn { post, is_late, .. } = delivery.turn;
        if self.omits(delivery) {
            return;
        }
        let Some(follower) = &mut self.follower else { return queue.push_post(delivery) };
        let Some(message) = &post.message else { return };
        let was_told = read.is_some_and(|read| read.next.shares_run(post.place));
        if follower.walk.is_some() && message.content.data().is_some() {
            follower.is_owed_last = true;
            if self.bookmark.is_none() {
                (self.bookmark, self.first_turn) = (Some(END), delivery.number);
            }
        }
        let start = &follower.start;
        if queue.is_broker() {
            let end = end_of(post, post.lines);
            if *is_late && !(start.has(&end) && (post.is_earlier() || start.position(end.author).is_some())) {
                delivery.push_whole(None, queue);
            }
            return;
        }
        each_line(post, &mut |line, end| {
            let is_before = start.has(&end) && (post.is_earlier() || start.position(end.author).is_some());
            if !is_before && *is_late && !was_told {
                queue.push_at(event_of(line, post.origin), None);
            }
        });
    }

    /// `is_new`: none of its lines is read, whatever their time is.
    fn give(&mut self, delivery: &mut Delivery<'_>, is_new: bool, queue: &mut Queue) {
        let (post, now) = (&delivery.turn.post, delivery.now);
        if queue.is_broker() {
            self.give_gap(post, now, queue);
            delivery.push_whole(Some(end_of(post, post.lines)), queue);
        } else if self.omits(delivery) {
            self.give_gap(post, now, queue);
        } else if self.is_follower() {
            self.give_gap(post, now, queue);
            let first = end_of(post, 1);
            let is_partly_read =
                self.cursor.position(first.author).is_some_and(|read| read.time == post.time);
            let is_unread = |end: &Position| is_new && !is_partly_read || !self.cursor.has(end);
            if let Some(message) = post.message.as_ref().filter(|_| queue.has_batches && is_unread(&first)) {
                queue.push_at(event_of(message, post.origin), Some(end_of(post, post.lines)));
            } else {
                each_line(post, &mut |line, end| {
                    if is_unread(&end) {
                        queue.push_at(event_of(line, post.origin), Some(end));
                    }
                });
            }
        } else {
            queue.push_post(delivery);
        }
        if post.lines > 0 {
            self.cursor.advance(end_of(post, post.lines), now);
        }
    }

    /// A follower of the retained values has to end on those that have won.
    fn omits(&self, delivery: &Delivery<'_>) -> bool {
        self.follower.as_ref().is_some_and(|follower| follower.walk.is_some())
            && delivery.turn.post.is_outdated(delivery.number.into())
    }

    /// Moves a follower up to the place of a post, and tells it what it has skipped.
    fn give_gap(&mut self, post: &Post, now: Timestamp, queue: &mut Queue) {
        let (author, place) = (author_of(&post.author), post.place);
        let read = self.cursor.position(author).filter(|read| read.next.shares_run(place));
        let position = Position { author, time: read.map_or(place.began(), |read| read.time), next: place };
        if place.run == 0 || self.cursor.position(author).is_some() && self.cursor.has(&position) {
            return;
        }
        if let (None, Some(former), Some(follower)) = (read, self.cursor.position(author), &mut self.follower)
        {
            follower.start.advance(*former, now);
        }
        let count = self.cursor.missing(author, place);
        self.cursor.advance(position, now);
        // A post without a nickname is that of a muted peer.
        if count > 0 && post.nick.is_some() {
            let gap = Event::Gap {
                room: self.room.clone(),
                peer: Some(post.author),
                nick: post.nick.clone(),
                count,
            };
            queue.push_at(gap, Some(position));
        }
    }

    /// What a post adds to [`Self::owed`].
    fn counted(&self, post: &Post, queue: &Queue) -> u32 {
        let is_counted = match self.is_follower() {
            true => post.place.run == 0 && post.message.is_some(),
            // It can ask for messages from before, so they are no loss.
            false => !post.is_earlier() && queue.wants(post),
        };
        if is_counted { post.lines } else { 0 }
    }

    fn is_since(&self, turn: u32) -> bool {
        turn.wrapping_sub(self.first_turn).cast_signed() >= 0
    }
}

impl Delivery<'_> {
    fn push_whole(&self, position: Option<Position>, queue: &mut Queue) {
        let post = &self.turn.post;
        let Some(message) = post.message.as_deref().cloned() else { return };
        let age = Duration::from_millis(self.author_now.ms().saturating_sub(post.time.ms()));
        let envelope =
            WholeEnvelope { message, rank: post.standing.rank, position, age, is_earlier: post.is_earlier() };
        queue.push(&Arc::new(Event::Envelope(Box::new(envelope))));
    }
}

/// The event that shows a message.
pub(super) fn event_of(message: &Message, origin: Origin) -> Event {
    let message = message.clone();
    match origin {
        Origin::Earlier => Event::History(vec![message]),
        _ if !message.content.is_chat() => Event::Data(message),
        Origin::Client(_) | Origin::Configuration => Event::Said(message),
        Origin::Gossip | Origin::Recovered => Event::Message(message),
    }
}

/// The position behind so many lines of a post.
fn end_of(post: &Post, lines: u32) -> Position {
    Position { author: author_of(&post.author), time: post.time, next: post.place.after(lines) }
}

/// Visits the lines of a post as frontends show them, each with the position behind it.
fn each_line(post: &Post, visit: &mut dyn FnMut(&Message, Position)) {
    let Some(message) = &post.message else { return };
    let mut count = 0;
    message.unpack(&mut |line| {
        count += 1;
        // A batch without a valid value is shown whole.
        visit(line, end_of(post, if line.content.batch().is_some() { post.lines } else { count }));
    });
}

impl Queue {
    pub(super) fn push_post(&mut self, delivery: &mut Delivery<'_>) {
        let post = &delivery.turn.post;
        let Some(message) = post.message.as_ref().filter(|_| self.wants(post)) else { return };
        if !self.has_batches && message.content.batch().is_some() {
            return message.unpack(&mut |line| self.push(&Arc::new(event_of(line, post.origin))));
        }
        self.push(delivery.event.get_or_insert_with(|| Arc::new(event_of(message, post.origin))));
    }
}
