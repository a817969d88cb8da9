//! Readers of the history: clients that follow a room, or that have fallen behind.

use std::time::Instant;

use super::{Context, Rooms, privacy::recall_post};
use crate::{
    base::model::{
        Content, Keep, Reach, Room, Timestamp,
        cursor::{Cursor, Position, author_of},
        post::{Origin, Post},
    },
    engine::{
        api::{
            Answer, Refusal, Start,
            feed::{Delivery, Feed},
            queue::Queue,
            walk::Walk,
        },
        limits::FEED_BYTES,
        rooms::{
            history::{Entry, limits::HISTORY_FIRST},
            limits,
        },
    },
};

impl Rooms {
    /// Bytes of memory that the history of all rooms takes.
    pub fn history_bytes(&self) -> usize {
        self.memory.history.bytes()
    }

    pub(crate) fn keep(&self) -> Keep {
        self.memory.history.keep()
    }

    pub(crate) fn reaches(&self) -> Vec<(Room, Reach)> {
        self.order().iter().map(|room| (room.clone(), self.memory.history.reach(room))).collect()
    }

    /// A client follows a room from now on.
    pub(crate) fn follow(
        &mut self,
        room: Option<Room>,
        start: Start,
        has_last: bool,
        client: u32,
    ) -> Result<Answer, Refusal> {
        let (room, now) = (self.joined.named(room)?, self.clock.time());
        let (is_behind, is_resumed) = (!matches!(start, Start::Now), matches!(start, Start::Cursor(_)));
        let was_visited = (is_behind || has_last) && self.want_history(&room);
        let state = self.joined.get_mut(&room).ok_or(Refusal::NoRoom)?;
        let cursor = match start {
            Start::Now => {
                let mut cursor = Cursor::new(now.previous());
                for head in state.order.heads() {
                    cursor.advance(
                        Position { author: author_of(&head.author), time: head.time, next: head.place },
                        now,
                    );
                }
                cursor
            }
            Start::Since(ms) => Cursor::new(Timestamp::from_ms(ms.min(Timestamp::END.ms())).previous()),
            Start::Cursor(cursor) => cursor,
        };
        if is_behind {
            state.order.on_resumed(cursor.clone());
        }
        // What has had its turn must not overtake what this node has yet to fetch: its own lines from before a restart, which
        // wait for nothing, or all from before a visit.
        let own = cursor.position(author_of(&self.local)).filter(|read| read.next.run != state.place.run);
        let is_overtaken = own.is_some() || was_visited && state.order.heads().next().is_some();
        let mut walk = has_last.then(Walk::default);
        if let Some(walk) = &mut walk {
            walk.begin(self.memory.history.serial);
        }
        let mut feed = Feed::follow(room.clone(), cursor.clone(), walk, is_behind, self.memory.turns());
        feed.is_resumed = is_resumed;
        if is_behind && is_overtaken && !state.order.is_settled() && self.memory.history.is_on() {
            feed.is_paused = true;
            state.pause.get_or_insert(self.now + HISTORY_FIRST);
        }
        self.outlet.faces().follow(client, feed);
        Ok(Answer::Following(room, cursor))
    }

    /// Gives the readers that are behind some more of the history.
    pub(super) fn poll_readers(&mut self, cx: &Context<'_>) {
        for (room, state) in self.joined.iter_mut() {
            let schedule = &self.memory.exchanges.schedule;
            let has_receiver = || state.topic.is_some_and(|topic| cx.mesh.receivers(topic).next().is_some());
            state.has_caught_up = state.has_caught_up
                || state.order.is_settled() && !schedule.has_work(room) && has_receiver()
                || self.now >= state.joined + limits::ORDER_PATIENCE_MOST && !schedule.is_fetching(room);
            let Some(until) = &mut state.pause else { continue };
            if schedule.is_fetching(room) {
                *until = self.now + limits::ORDER_SETTLE;
            }
            // The last lines of a killed run may have reached only one of the neighbours.
            if state.order.is_settled() && !schedule.has_work(room) || *until <= self.now {
                state.pause = None;
            }
        }
        self.outlet.faces().catch_up(&mut |feed, queue| self.read_on(feed, queue));
    }

    /// When [`Self::poll_readers`] has something to do, unless a reader wakes the node.
    pub(super) fn next_reading(&self) -> Option<Instant> {
        let behind = self.joined.values().filter(|state| !state.has_caught_up);
        let ends = behind
            .flat_map(|state| [HISTORY_FIRST, limits::ORDER_PATIENCE_MOST].map(|time| state.joined + time));
        self.joined.values().filter_map(|state| state.pause).chain(ends.filter(|end| *end > self.now)).min()
    }

    /// Whether a cursor has to wait before a post. A node that was stopped while it caught up has stored what came behind the
    /// hole, and that may have had its turn before the reader was back.
    fn awaits_earlier(&self, feed: &Feed, post: &Post) -> bool {
        let Some(state) = self.joined.get(&feed.room).filter(|state| !state.has_caught_up) else {
            return false;
        };
        if !feed.is_resumed || !post.is_earlier() || post.author == self.local {
            return false;
        }
        let (author, schedule) = (author_of(&post.author), &self.memory.exchanges.schedule);
        // No number tells whether the end of a run is missing, so a node without neighbours does not wait long for that.
        let leaves_run = feed.cursor().position(author).is_some_and(|read| read.next.run != post.place.run);
        let is_asking = self.now < state.joined + HISTORY_FIRST && !state.order.is_settled()
            || schedule.is_running(&feed.room)
            || schedule.is_fetching(&feed.room);
        feed.cursor().missing(author, post.place) > 0 || leaves_run && is_asking
    }

    fn read_on(&self, feed: &mut Feed, queue: &mut Queue) {
        let (room, now) = (&feed.room.clone(), self.clock.time());
        let state = self.joined.get(room);
        feed.is_paused &= state.is_some_and(|state| state.pause.is_some());
        feed.is_paused |= feed.is_follower() && state.is_some_and(|state| state.is_ending);
        if let Some(before) = feed.walk() {
            let history = &self.memory.history;
            let walk = self.walk(room, before, &mut |post, entry| {
                let data = post.message.as_ref().and_then(|message| message.content.data());
                // A deletion is for those that may have got a value.
                if data.is_some_and(|data| !data.bytes.is_empty())
                    || before.had(entry.first_serial, history.serial)
                {
                    let is_message = history.is_message(room, entry.time, &entry.id);
                    feed.give_last(&post, entry.turn.map(|(_, origin)| origin), is_message, queue);
                }
                !queue.is_fed()
            });
            feed.on_walked(walk, queue);
            if walk.bookmark.is_some() {
                return;
            }
        }
        let Some(bookmark) = feed.bookmark.filter(|_| !feed.is_paused) else { return };
        let mut work = 0;
        for entry in self.memory.history.behind(room, &bookmark) {
            work += 1;
            if work > limits::FEED_PASSED || queue.is_fed() {
                return;
            }
            if feed.wants(entry.author(), entry.time, entry.turn)
                && let Some((number, origin)) = entry.turn
                && let Some(mut post) = recall_post(&self.privacy.keys, room, entry, origin)
            {
                if self.awaits_earlier(feed, &post) {
                    feed.is_paused = true;
                    return;
                }
                work += limits::FEED_DECODED;
                self.present(room, &mut post);
                let (author_now, turn) = (self.author_time(room, &post), &post.into());
                if !feed.catch_up(
                    &mut Delivery { room, turn, number: number as u32, now, author_now, event: None },
                    queue,
                ) {
                    return;
                }
            }
            feed.bookmark = Some((entry.time, entry.id));
        }
        let mut heads = state.into_iter().flat_map(|state| state.order.heads()).map(|mut head| {
            self.present(room, &mut head);
            head
        });
        feed.on_end(&mut heads, now, queue);
    }

    /// Hands `take` some more retained values and deletions, while it returns `true`. Returns how far the walk has come.
    fn walk(&self, room: &Room, mut walk: Walk, take: &mut dyn FnMut(Post, &Entry) -> bool) -> Walk {
        let (history, mut work) = (&self.memory.history, 0);
        for entry in history.retained_behind(room, &walk.begin(history.serial)) {
            (walk.bookmark, work) = (Some((entry.time, entry.id)), work + 1);
            if walk.has(entry.serial, history.serial)
                && let Some(mut post) = recall_post(&self.privacy.keys, room, entry, Origin::Earlier)
            {
                self.present(room, &mut post);
                if let Some(Content::Data(data)) = post.message.as_mut().map(|message| &mut message.content) {
                    data.is_retained = true;
                    work += limits::FEED_DECODED + data.bytes.len() / (FEED_BYTES / limits::FEED_PASSED);
                }
                if !take(post, entry) {
                    return walk;
                }
            }
            if work > limits::FEED_PASSED {
                return walk;
            }
        }
        Walk { bookmark: None, from: Some(walk.until), ..walk }
    }

    /// The next retained values and deletions of a walk, or without one the subjects of all.
    pub(crate) fn list_retained(&mut self, room: Room, walk: Option<Walk>) -> Result<Answer, Refusal> {
        let (room, mut messages) = (self.joined.named(Some(room))?, Vec::new());
        let Some(walk) = walk else { return Ok(Answer::Subjects(self.memory.history.subjects(&room))) };
        self.want_history(&room);
        let walk = self.walk(&room, walk, &mut |post, _| {
            messages.extend(post.message.map(|message| (*message, post.standing.rank)));
            true
        });
        Ok(Answer::Retained(messages, Box::new(walk)))
    }
}
