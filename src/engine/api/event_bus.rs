//! Delivers the events of one node to many readers. A slow reader does not block the node.
//!
//! Each reader has its own queue, limited by count and by bytes. Messages of rooms that do not fit are read from the history
//! later: see [`Feed`]. Other events are dropped and counted, and the reader receives their number where they would have been.

use std::{
    collections::VecDeque,
    future::poll_fn,
    sync::Arc,
    task::{Poll, Waker},
};

use super::{
    Event, MailEvent,
    broker::{Hold, WholeEnvelope},
    feed::{Delivery, Feed, event_of},
};
use crate::base::{
    limits,
    model::{
        Room,
        cursor::{Cursor, Position},
        post::{Origin, Post},
    },
    mutex::Mutex,
    task::wake,
};

/// The node's side.
#[derive(Clone, Default)]
pub struct EventBus(Arc<Mutex<Readers>>);

#[derive(Default)]
struct Readers {
    queues: Vec<Arc<Mutex<Reader>>>,
    /// Events that were dropped for readers that are gone.
    missed: u64,
    /// The rooms of the node in their order, each with whether it is private. Events name a room without that.
    rooms: Vec<(Room, bool)>,
    /// What [`Queue::is_live`] is at first.
    is_live: bool,
    /// The node has ended.
    is_closed: bool,
}

/// A reader's side. Dropping it ends the subscription.
pub struct EventReader(pub(super) Arc<Mutex<Reader>>);

/// What a reader receives.
#[derive(Clone, Debug)]
pub(crate) enum Item {
    /// An event, shared by all readers.
    Event(Arc<Event>),
    /// The number of events that were dropped here, because the reader was too slow.
    Missed(usize),
}

pub(super) struct Reader {
    pub(super) queue: Queue,
    /// The rooms that it follows, or in which it is behind.
    feeds: Vec<Feed>,
    /// The node waits until it wants more of the history.
    node: Option<Waker>,
}

#[derive(Default)]
pub(crate) struct Queue {
    /// The reader's client.
    client: u32,
    /// The reader shows messages to its user.
    pub(super) is_listening: bool,
    /// Its client's own messages are for whoever comes later, if nobody is there.
    keeps: bool,
    /// It shows those of one room only.
    pub(super) room: Option<Room>,
    /// The reader receives the messages of its own client, too.
    pub(super) has_own: bool,
    /// The reader wants no messages from before.
    pub(super) is_live: bool,
    /// It wants each message from before, and not only the latest ones.
    has_all: bool,
    /// It unpacks batches itself. Other readers get an event for each line.
    pub(super) has_batches: bool,
    /// It has no use for data, except attachments.
    is_for_chat: bool,
    /// It belongs to the MQTT server.
    pub(super) is_broker: bool,
    pub(super) hold: Hold,
    /// A message from before has had its turn in `room`, since the reader last asked.
    pub(super) has_earlier: bool,
    /// It wants only these events, and no messages of rooms that it does not follow.
    filter: Option<fn(&Event) -> bool>,
    events: VecDeque<Arc<Event>>,
    /// Sum of [`size`] over `events`.
    bytes: usize,
    /// The limit of `bytes`.
    limit: usize,
    /// Events dropped since the last queued one, reported after it.
    missed: usize,
    /// Events dropped so far.
    missed_ever: u64,
    waker: Option<Waker>,
    /// The node has ended, and sends no more events.
    closed: bool,
}

impl EventBus {
    /// Sends an event to every reader.
    pub(crate) fn emit(&self, event: Event) {
        self.emit_except(None, event);
    }

    /// Sends an event to the readers of all clients but one, unless that one wants its own messages, too.
    pub(crate) fn emit_except(&self, client: Option<u32>, event: Event) {
        let event = Arc::new(event);
        let room = match &*event {
            Event::Gap { room, .. } => Some(room),
            Event::History(messages) => messages.first().map(|message| &message.room),
            _ => None,
        };
        self.each(&mut |Reader { queue, feeds, .. }| {
            let is_followed = feeds.iter().any(|feed| feed.is_follower() && Some(&feed.room) == room);
            // A reader can ask for these later, so they are no loss. They must not push out what it cannot.
            let is_spare = matches!(*event, Event::History(_))
                && (queue.is_live || queue.has_all || queue.bytes + size(&event) > queue.limit / 2);
            let is_meant = match *event {
                Event::History(_) => !is_followed && !queue.is_broker(),
                Event::Broker(..) => queue.is_broker(),
                _ => !is_followed,
            };
            if is_meant && !is_spare && (queue.has_own || Some(queue.client) != client) {
                queue.push(&event);
            }
        });
    }

    /// A post of a room has its turn. `is_ending`: the node is leaving, and followers get the post when they resume.
    pub(crate) fn deliver(&self, delivery: &mut Delivery<'_>, is_ending: bool) {
        self.each(&mut |Reader { queue, feeds, .. }| {
            let post = &delivery.turn.post;
            if queue.is_broker() && post.is_earlier() && queue.room.as_ref() == Some(delivery.room) {
                queue.has_earlier = true;
                queue.wake();
            }
            if let Some(feed) = feeds.iter_mut().find(|feed| feed.room == *delivery.room) {
                if !(is_ending && feed.is_follower()) {
                    feed.offer(delivery, queue);
                }
            } else if queue.has_room(post) || !queue.wants(post) {
                queue.push_post(delivery);
            } else {
                let mut feed = Feed::new(delivery.room.clone(), delivery.number);
                feed.offer(delivery, queue);
                feeds.push(feed);
            }
        });
    }

    /// The reader of a client follows a room.
    pub(crate) fn follow(&self, client: u32, feed: Feed) {
        let mut feed = Some(feed);
        self.each(&mut |Reader { queue, feeds, .. }| {
            if let Some(mut feed) = feed.take_if(|_| queue.client == client) {
                // It skips its own lines from before a restart, so nothing can overtake them.
                feed.is_paused &= !queue.is_broker();
                feeds.retain(|other| other.room != feed.room);
                feeds.push(feed);
                queue.limit = queue.limit.max(limits::CONTROL_EVENT_BYTES);
            }
        });
    }

    /// Visits the cursors of a room's followers.
    pub(crate) fn each_cursor(&self, room: &Room, visit: &mut dyn FnMut(&Cursor)) {
        self.each(&mut |Reader { feeds, .. }| {
            feeds
                .iter()
                .filter(|feed| feed.is_follower() && feed.room == *room)
                .for_each(|feed| visit(feed.cursor()));
        });
    }

    /// Has `read_on` fill the queues of readers that are behind, and have read most of theirs.
    pub(crate) fn catch_up(&self, read_on: &mut dyn FnMut(&mut Feed, &mut Queue)) {
        self.each(&mut |Reader { queue, feeds, .. }| {
            if queue.is_hungry() {
                feeds.iter_mut().filter(|feed| feed.bookmark.is_some()).for_each(|feed| read_on(feed, queue));
                feeds.retain(|feed| feed.is_follower() || feed.bookmark.is_some());
                // No room comes first each time.
                if let Some(last) = feeds.pop() {
                    feeds.insert(0, last);
                }
            }
        });
    }

    /// Waits until [`Self::catch_up`] has something to do.
    pub(crate) fn hungry(&self) -> impl Future<Output = ()> {
        poll_fn(|cx| {
            let mut result = Poll::Pending;
            self.each(&mut |reader| {
                let is_behind = reader.feeds.iter().any(|feed| feed.bookmark.is_some() && !feed.is_paused);
                reader.node = is_behind.then(|| cx.waker().clone());
                if is_behind && reader.queue.is_hungry() {
                    result = Poll::Ready(());
                }
            });
            result
        })
    }

    /// The number of events that were dropped because of slow readers.
    pub fn missed(&self) -> u64 {
        let mut missed = 0;
        self.each(&mut |reader| missed += reader.queue.missed_ever);
        missed + self.0.lock().missed
    }

    pub(super) fn each(&self, visit: &mut dyn FnMut(&mut Reader)) {
        let Readers { queues, missed, .. } = &mut *self.0.lock();
        queues.retain(|shared| {
            // Without another reference it has lost its reader.
            let (is_read, mut reader) = (Arc::strong_count(shared) > 1, shared.lock());
            match is_read {
                true => visit(&mut reader),
                false => *missed += reader.queue.missed_ever,
            }
            is_read
        });
    }

    /// Changes the queues of a client.
    fn change(&self, client: u32, change: &dyn Fn(&mut Queue)) {
        self.each(&mut |reader| {
            if reader.queue.client == client {
                change(&mut reader.queue);
            }
        });
    }

    /// The node has joined, left or sorted rooms.
    pub(crate) fn set_rooms(&self, rooms: Vec<(Room, bool)>) {
        self.0.lock().rooms = rooms;
    }

    /// A room, or the first one, with whether it is private. `None`: the node is not in it.
    pub(crate) fn room(&self, room: Option<&Room>) -> Option<(Room, bool)> {
        self.0.lock().rooms.iter().find(|(other, _)| room.is_none_or(|room| room == other)).cloned()
    }

    /// Ends the stream of events of every reader.
    pub fn close(&self) {
        self.0.lock().is_closed = true;
        self.each(&mut |Reader { queue, feeds, .. }| {
            // A follower goes on from its cursor.
            for mut feed in feeds.drain(..).filter(|feed| !feed.is_follower()) {
                feed.on_end(&mut std::iter::empty(), Default::default(), queue);
            }
            queue.closed = true;
            queue.wake();
        });
        self.0.lock().queues.clear();
    }

    /// Ends the events of the readers that have a filter and follow a room.
    pub(super) fn end_followers(&self, room: &Room) {
        self.each(&mut |Reader { queue, feeds, .. }| {
            if queue.filter.is_some() && feeds.iter().any(|feed| feed.room == *room) {
                feeds.clear();
                queue.closed = true;
                queue.wake();
            }
        });
    }

    /// The readers of a client show messages to its user; `own`: also those that the client sends.
    pub fn listen(&self, client: u32, own: bool) {
        self.change(client, &|queue| (queue.is_listening, queue.has_own) = (true, own));
    }

    /// Whether a client counts as a receiver of its own messages.
    pub(crate) fn set_keeps(&self, client: u32, keeps: bool) {
        self.change(client, &|queue| queue.keeps = keeps);
    }

    /// Whether the readers of a client do without messages from before.
    pub(crate) fn set_live(&self, client: u32, is_live: bool) {
        self.change(client, &|queue| queue.is_live = is_live);
    }

    /// The same for the readers that subscribe from now on.
    pub(super) fn set_live_default(&self, is_live: bool) {
        self.0.lock().is_live = is_live;
    }

    /// A client is there for one room only.
    pub fn visit(&self, client: u32, room: &Room) {
        self.change(client, &|queue| queue.room = Some(room.clone()));
    }

    /// Whether a client other than this one shows the messages of a room to its user.
    /// `is_visited`: the node is there only for visitors, so its other clients have not asked for that room.
    pub fn has_other_listener(&self, client: u32, room: &Room, is_visited: bool) -> bool {
        let mut has_other = false;
        self.each(&mut |Reader { queue, .. }| {
            let is_here = queue.room.as_ref().map_or(!is_visited, |visited| visited == room);
            has_other |= queue.is_listening && is_here && (queue.client != client || queue.keeps);
        });
        has_other
    }

    /// Adds a reader that receives all events from the next one on. At most `limit` bytes wait for it.
    pub fn subscribe(&self, limit: usize, client: u32) -> EventReader {
        self.subscribe_to(limit, client, None)
    }

    pub(super) fn subscribe_to(
        &self,
        limit: usize,
        client: u32,
        filter: Option<fn(&Event) -> bool>,
    ) -> EventReader {
        let mut readers = self.0.lock();
        let queue = Queue {
            limit,
            client,
            filter,
            closed: readers.is_closed,
            is_live: readers.is_live,
            ..Queue::default()
        };
        let queue = Arc::new(Mutex::new(Reader { queue, feeds: Vec::new(), node: None }));
        readers.queues.push(queue.clone());
        EventReader(queue)
    }
}

impl EventReader {
    /// This reader shows messages to its user.
    pub fn listen(&self) {
        self.0.lock().queue.is_listening = true;
    }

    /// This reader receives messages from before, whatever the default is.
    pub(crate) fn want_history(&self) {
        self.0.lock().queue.is_live = false;
    }

    /// If this reader receives messages from before, then all of them.
    pub(crate) fn want_all_history(&self) {
        self.0.lock().queue.has_all = true;
    }

    /// This reader receives lines that share an envelope as one event, and [unpacks](crate::base::model::Message::unpack) it.
    pub(crate) fn want_batches(&self) {
        self.0.lock().queue.has_batches = true;
    }

    /// This reader receives no data but attachments.
    pub(crate) fn want_chat(&self) {
        self.0.lock().queue.is_for_chat = true;
    }

    /// Returns the next event; `None` when the node has ended and all events are read.
    pub(crate) async fn recv(&self) -> Option<Item> {
        poll_fn(|cx| {
            let mut reader = self.0.lock();
            match reader.pop() {
                Some(item) => Poll::Ready(Some(item)),
                None if reader.queue.closed => Poll::Ready(None),
                None => {
                    reader.queue.waker = Some(cx.waker().clone());
                    Poll::Pending
                }
            }
        })
        .await
    }

    /// Returns the next event if there is one now.
    pub(crate) fn try_recv(&self) -> Option<Item> {
        self.0.lock().pop()
    }
}

impl Reader {
    fn pop(&mut self) -> Option<Item> {
        let item = self.queue.pop();
        if let Some(node) = self.node.take_if(|_| self.queue.is_hungry()) {
            node.wake();
        }
        item
    }
}

impl Queue {
    /// Whether it gets a post, unless it follows the room.
    pub(super) fn wants(&self, post: &Post) -> bool {
        post.message.as_ref().is_some_and(|message| !self.is_for_chat || message.content.is_conversation())
            && self.filter.is_none()
            && !self.is_broker()
            && match post.origin {
                Origin::Gossip | Origin::Recovered => true,
                Origin::Earlier => self.has_all && !self.is_live,
                Origin::Client(client) => self.has_own || client != self.client,
                Origin::Configuration => false,
            }
    }

    /// Whether a post fits, and leaves room for events that the history does not have.
    pub(super) fn has_room(&self, post: &Post) -> bool {
        let size = post.message.as_ref().map_or(0, |message| message.content.size());
        let events = if self.has_batches { 1 } else { post.lines as usize };
        let (count, bytes) = (self.events.len() + events, self.bytes + size);
        self.missed == 0
            && count <= limits::EVENTS / 8 * 7
            && bytes + events * 2 * size_of::<Event>() <= self.limit / 8 * 7
            || self.missed == 0 && self.events.is_empty()
    }

    /// Whether it has enough of the history for now.
    pub(crate) fn is_fed(&self) -> bool {
        self.missed > 0 || self.bytes >= limits::FEED_BYTES.min(self.limit / 2)
    }

    fn is_hungry(&self) -> bool {
        self.missed == 0 && self.bytes < limits::FEED_BYTES.min(self.limit / 2) / 2
    }

    pub(super) fn push_post(&mut self, delivery: &mut Delivery<'_>) {
        let post = &delivery.turn.post;
        let Some(message) = post.message.as_ref().filter(|_| self.wants(post)) else { return };
        if !self.has_batches && message.content.batch().is_some() {
            return message.unpack(&mut |line| self.push(&Arc::new(event_of(line, post.origin))));
        }
        self.push(delivery.event.get_or_insert_with(|| Arc::new(event_of(message, post.origin))));
    }

    pub(super) fn push_at(&mut self, event: Event, position: Option<Position>) {
        self.push(&Arc::new(Event::At(Box::new(event), position)));
    }

    /// So many events are lost.
    pub(super) fn miss(&mut self, count: usize) {
        self.missed += count;
        self.missed_ever += count as u64;
        self.wake();
    }

    pub(super) fn push(&mut self, event: &Arc<Event>) {
        if self.filter.is_some_and(|wants| !wants(event)) {
            return;
        }
        let size = size(event);
        // After a dropped event all events are dropped until the queue is empty, so that there is only one gap.
        if self.events.len() >= limits::EVENTS || self.bytes + size > self.limit || self.missed > 0 {
            return self.miss(1);
        }
        self.bytes += size;
        self.events.push_back(event.clone());
        self.wake();
    }

    fn pop(&mut self) -> Option<Item> {
        if let Some(event) = self.events.pop_front() {
            self.bytes -= size(&event);
            return Some(Item::Event(event));
        }
        // Releases the memory that a burst needed.
        self.events.shrink_to(64);
        (self.missed > 0).then(|| Item::Missed(std::mem::take(&mut self.missed)))
    }

    pub(super) fn wake(&mut self) {
        wake(&mut self.waker);
    }
}

/// The approximate size of an event in bytes.
fn size(event: &Event) -> usize {
    let text = match event {
        Event::Message(message) | Event::Said(message) | Event::Data(message) => message.content.size(),
        Event::History(messages) => {
            messages.iter().map(|message| size_of_val(message) + message.content.size()).sum()
        }
        Event::Mail(event) => match &**event {
            MailEvent::Direct(message) => size_of_val(message) + message.text.len(),
            other => size_of_val(other),
        },
        Event::Transfer { transfer, .. } => {
            size_of_val(&**transfer) + transfer.name.len() + transfer.path.len() + transfer.cause.len()
        }
        Event::Problem(text) => text.len(),
        Event::Pairing(outcome) => size_of_val(&**outcome) + outcome.message.len(),
        Event::At(event, _) => size(event),
        Event::Envelope(envelope) => size_of::<WholeEnvelope>() + envelope.message.content.size(),
        _ => 0,
    };
    size_of::<Event>() + text
}

#[cfg(test)]
mod tests;
