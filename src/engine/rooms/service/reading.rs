//! Readers of the history: clients that follow a room, or that have fallen behind.

use std::time::Instant;

use super::{Context, Rooms, privacy::recall_post};
use crate::{
    base::model::{
        Content, Keep, Reach, Room,
        cursor::{Mark, Place, Position, author_of},
        dating::{Dating, LONGEST, millis},
        post::{Origin, Post},
    },
    engine::{
        api::{
            Answer, Refusal, Start,
            feed::Feed,
            outset::{Outset, Present},
            queue::Queue,
            walk::Walk,
        },
        limits::FEED_BYTES,
        rooms::{
            history::{Entry, limits::HISTORY_FIRST, runs::End},
            limits,
            order::Order,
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
        self.order().iter().map(|room| (room.clone(), self.reach(room))).collect()
    }

    pub(super) fn reach(&self, room: &Room) -> Reach {
        let stored = self
            .memory
            .store()
            .and_then(|store| store.archive.reaches.iter().find(|(other, _)| other == room));
        let queued = self.joined.get(room).map_or(0, |state| state.order.ledger.queued);
        Reach {
            queued,
            is_on_disk: self.memory.store().is_some(),
            ..stored.map_or_else(|| self.memory.history.reach(room), |(_, reach)| *reach)
        }
    }

    /// A client follows a room from now on.
    pub(crate) fn follow(
        &mut self,
        room: Option<Room>,
        start: Start,
        has_last: bool,
        client: u32,
    ) -> Result<Answer, Refusal> {
        let (room, is_behind) = (self.named(room)?, !start.is_now());
        let was_visited = (is_behind || has_last) && self.want_history(&room);
        let outset = self.outset(&room, start).ok_or(Refusal::NoRoom)?;
        let (state, cursor) = (self.joined.get_mut(&room).ok_or(Refusal::NoRoom)?, outset.cursor.clone());
        // What has had its turn must not overtake what this node has yet to fetch: its own lines from before a restart, which
        // wait for nothing, or all from before a visit.
        let own = cursor
            .latest(author_of(&self.local))
            .filter(|read| read.next.run != state.place.run && !outset.is_native);
        let is_overtaken = own.is_some() || was_visited && state.order.ledger.len() > 0;
        let mut walk = has_last.then(Walk::default);
        if let Some(walk) = &mut walk {
            walk.begin(self.memory.history.serial);
        }
        let mut feed = Feed::follow(room.clone(), outset, walk, state.order.ledger.counts.turns);
        if is_behind && is_overtaken && !state.order.is_settled() && self.memory.history.is_on() {
            feed.is_paused = true;
            state.pause.get_or_insert(self.now + HISTORY_FIRST);
        }
        self.outlet.faces().follow(client, feed);
        Ok(Answer::Following(room, cursor))
    }

    /// Clients may have followed a room since before this node left it.
    pub(super) fn rejoin_readers(&mut self, room: &Room) {
        self.outlet.faces().clone().each_feed(room, &mut |feed| {
            let start = if feed.is_follower() { Start::Cursor(feed.cursor().clone()) } else { Start::Now };
            if let Some(outset) = self.outset(room, start.with_late_if(feed.cursor().wants_late)) {
                feed.rejoin(outset);
            }
        });
    }

    /// Where a reader begins. From now on the room waits for what that reader would miss.
    fn outset(&mut self, room: &Room, start: Start) -> Option<Outset> {
        let (time, steady, age) = (self.clock.time(), self.steady(), millis(self.keep().age));
        let Order { ledger, listening, .. } = &mut self.joined.get_mut(room)?.order;
        let present = Present { mark: Mark { log: ledger.id, turn: ledger.counts.turns }, time, steady };
        let mut outset = Outset::new(start, present, &|id| Some(ledger.counts_of(id)?.turns));
        if outset.is_from_now {
            for run in ledger
                .runs()
                .filter(|run| run.end == End::Open && run.next > 0 && run.said >= listening.start)
            {
                outset.cursor.advance(Position::new(run.id().0, run.time, run.place()), time);
            }
            return Some(outset);
        }
        listening.add_reader(outset.clone());
        // A cursor from before this node began gets what others have kept for it, however old.
        let left = outset.left().unwrap_or(-LONGEST);
        if outset.is_resumed && !outset.is_native && left < listening.horizon - age / 2 {
            listening.horizon = left;
            self.compare_anew(room);
        }
        Some(outset)
    }

    /// Gives the readers that are behind some more of the history.
    pub(super) fn poll_readers(&mut self, cx: &mut Context<'_>) {
        let mut caught_up = Vec::new();
        for (room, state) in self.joined.iter_mut() {
            let schedule = &self.memory.exchanges.schedule;
            let has_receiver = || state.topic.is_some_and(|topic| cx.mesh.receivers(topic).next().is_some());
            let had_caught_up = state.has_caught_up;
            state.has_caught_up = had_caught_up
                || state.order.is_settled() && !schedule.has_work(room) && has_receiver()
                || self.now >= state.joined + limits::ORDER_PATIENCE_MOST && !schedule.is_fetching(room);
            if state.has_caught_up && !had_caught_up {
                state.order.listening.on_caught_up(self.now);
                caught_up.push(room.clone());
            }
            let Some(until) = &mut state.pause else { continue };
            if schedule.is_fetching(room) {
                *until = self.now + limits::ORDER_SETTLE;
            }
            // The last lines of a killed run may have reached only one of the neighbours.
            if state.order.is_settled() && !schedule.has_work(room) || *until <= self.now {
                state.pause = None;
            }
        }
        for room in caught_up {
            // The readers here learn of this node's own lines that no member has.
            let (time, said) = (
                self.clock.time(),
                Dating { at: self.steady(), is_exact: true, is_dated: self.clock.is_confirmed() },
            );
            let own = Post {
                said,
                ..Post::head(
                    self.local,
                    Some(self.nick().clone()),
                    time,
                    Place { run: time.bits(), number: 0 },
                )
            };
            self.post_endings(&room, &own, &self.endings.encode(&room, said.at), cx);
        }
        self.feed_readers();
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
    pub(super) fn awaits_earlier(&self, feed: &Feed, post: &Post) -> bool {
        let Some(state) = self.joined.get(&feed.room).filter(|state| !state.has_caught_up) else {
            return false;
        };
        if !feed.outset().is_some_and(|outset| outset.is_resumed)
            || !post.is_earlier()
            || post.author == self.local
        {
            return false;
        }
        let (author, schedule) = (author_of(&post.author), &self.memory.exchanges.schedule);
        // No number tells whether the end of a run is missing, so a node without neighbours does not wait long for that.
        let leaves_run = feed.cursor().latest(author).is_some_and(|read| {
            read.next.run != post.place.run
                && state.order.ledger.get((author, read.next.run)).is_none_or(|run| run.end == End::Open)
        });
        let is_asking = self.now < state.joined + HISTORY_FIRST && !state.order.is_settled()
            || schedule.is_running(&feed.room)
            || schedule.is_fetching(&feed.room);
        feed.missing(post) > 0 || leaves_run && is_asking
    }

    /// Gives a reader some retained values, if it wants any. Returns whether it has all.
    pub(super) fn give_retained(&self, feed: &mut Feed, queue: &mut Queue) -> bool {
        let room = &feed.room.clone();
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
                    let is_stored = self.memory.store().is_some()
                        && !self.is_expired(room, entry)
                        && state.is_some_and(|state| state.order.ledger.has(entry.author(), entry.place));
                    feed.give_last(
                        &post,
                        &entry.sighting(),
                        is_stored || history.is_message(room, entry.time, &entry.id),
                        queue,
                    );
                }
                !queue.is_fed()
            });
            feed.on_walked(walk, queue);
            return walk.bookmark.is_none();
        }
        true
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
        let (room, mut messages) = (self.named(Some(room))?, Vec::new());
        let Some(walk) = walk else { return Ok(Answer::Subjects(self.memory.history.subjects(&room))) };
        self.want_history(&room);
        let walk = self.walk(&room, walk, &mut |post, _| {
            let age = self.age_of(&room, &post);
            messages.extend(post.message.map(|message| (*message, post.standing.rank, age)));
            true
        });
        Ok(Answer::Retained(messages, Box::new(walk)))
    }
}
