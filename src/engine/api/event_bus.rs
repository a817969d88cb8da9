//! Delivers the events of one node to many readers. A slow reader does not block the node.
//!
//! Each reader has its own queue, limited by count and by bytes. Messages of rooms that do not fit are read from the history
//! later: see [`Feed`]. Other events are dropped and counted, and the reader receives their number where they would have been.

use std::{
    future::poll_fn,
    sync::Arc,
    task::{Poll, Waker},
};

use super::{
    Event, Refusal,
    feed::Feed,
    queue::{Item, Queue, size},
};
use crate::{
    base::{
        model::{
            Nick, Room,
            leaf::{LeafRoom, LinkState},
        },
        mutex::Mutex,
    },
    engine::limits,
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
    /// Why a command that names no room cannot use the first one.
    no_default: Option<Refusal>,
    /// The nickname, and the name of the user in the rosters.
    own_names: [Option<Nick>; 2],
    leaf: Option<LeafRoom>,
    /// The states of all links, until the MQTT server has taken them.
    links: Option<Vec<LinkState>>,
    /// What [`Queue::is_live`] is at first.
    is_live: bool,
    /// The node has ended.
    is_closed: bool,
}

/// A reader's side. Dropping it ends the subscription.
pub struct EventReader(pub(super) Arc<Mutex<Reader>>);

pub(super) struct Reader {
    pub(super) queue: Queue,
    /// The rooms that it follows, or in which it is behind.
    feeds: Vec<Feed>,
    /// The node waits until it wants more of the history.
    node: Option<Waker>,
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
                Event::Withdrawn(_) => queue.is_for_chat || queue.filter.is_some(),
                _ => !is_followed,
            };
            if is_meant && !is_spare && (queue.has_own || Some(queue.client) != client) {
                queue.push(&event);
            }
        });
    }

    /// Visits the feeds and the queue of each reader.
    pub(crate) fn each_reader(&self, visit: &mut dyn FnMut(&mut Vec<Feed>, &mut Queue)) {
        self.each(&mut |Reader { queue, feeds, .. }| visit(feeds, queue));
    }

    /// The reader of a client follows a room.
    pub(crate) fn follow(&self, client: u32, feed: Feed) {
        let mut feed = Some(feed);
        self.each(&mut |Reader { queue, feeds, .. }| {
            if let Some(mut feed) = feed.take_if(|_| queue.client == client) {
                // It skips its own lines from before a restart, so nothing can overtake them.
                feed.is_paused &= !queue.is_broker();
                // Without a disk, the broker stores its cursor only when it stops, and has read everything then.
                if queue.is_broker() {
                    feed.first_gap = None;
                }
                feeds.retain(|other| other.room != feed.room);
                feeds.push(feed);
                queue.limit = queue.limit.max(limits::CONTROL_EVENT_BYTES);
            }
        });
    }

    /// Visits the feeds of a room.
    pub(crate) fn each_feed(&self, room: &Room, visit: &mut dyn FnMut(&mut Feed)) {
        self.each(&mut |Reader { feeds, .. }| {
            feeds.iter_mut().filter(|feed| feed.room == *room).for_each(&mut *visit)
        });
    }

    /// The readers that want each message from before read a room's history from an offset on.
    pub(crate) fn rewind(&self, room: &Room, offset: u64) {
        self.each(&mut |Reader { queue, feeds, .. }| {
            if queue.has_all && !queue.is_live && !feeds.iter().any(|feed| feed.room == *room) {
                feeds.push(Feed::new(room.clone(), offset));
            }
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

    /// Waits until [`Self::catch_up`] or [`Self::take_log_request`] has something to do.
    pub(crate) fn hungry(&self) -> impl Future<Output = ()> {
        poll_fn(|cx| {
            let mut result = Poll::Pending;
            self.each(&mut |reader| {
                let is_behind = reader
                    .feeds
                    .iter()
                    .any(|feed| feed.bookmark.is_some() && !feed.is_paused && !feed.is_waiting);
                reader.node = is_behind.then(|| cx.waker().clone());
                if is_behind && reader.queue.is_hungry() {
                    result = Poll::Ready(());
                }
                if reader.queue.is_broker() {
                    reader.queue.log_waker = Some(cx.waker().clone());
                    if reader.queue.log_request.is_some() {
                        result = Poll::Ready(());
                    }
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
            let is_read = Arc::strong_count(shared) > 1;
            let mut reader = shared.lock();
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
    pub(crate) fn set_rooms(&self, rooms: Vec<(Room, bool)>, no_default: Option<Refusal>) {
        let mut readers = self.0.lock();
        readers.rooms = rooms;
        readers.no_default = no_default;
    }

    pub(super) fn check_default(&self) -> Result<(), Refusal> {
        self.0.lock().no_default.clone().map_or(Ok(()), Err)
    }

    /// A room, or the first one, with whether it is private. `None`: the node is not in it.
    pub(crate) fn room(&self, room: Option<&Room>) -> Option<(Room, bool)> {
        self.0.lock().rooms.iter().find(|(other, _)| room.is_none_or(|room| room == other)).cloned()
    }

    pub(crate) fn set_leaf(&self, leaf: Option<LeafRoom>) {
        self.0.lock().leaf = leaf;
    }

    pub(super) fn leaf(&self) -> Option<LeafRoom> {
        self.0.lock().leaf.clone()
    }

    /// Leaves the states of all links for the MQTT server. Unlike an event, they also reach a server that starts later or is slow.
    pub(crate) fn set_links(&self, links: Vec<LinkState>) {
        self.0.lock().links = Some(links);
        self.each(&mut |reader| {
            if reader.queue.is_broker() {
                reader.queue.wake();
            }
        });
    }

    pub(super) fn take_links(&self) -> Option<Vec<LinkState>> {
        self.0.lock().links.take()
    }

    pub(crate) fn set_own_names(&self, names: [Option<Nick>; 2]) {
        self.0.lock().own_names = names;
    }

    pub(super) fn own_names(&self) -> [Option<Nick>; 2] {
        self.0.lock().own_names.clone()
    }

    /// Ends the stream of events of every reader.
    pub fn close(&self) {
        self.0.lock().is_closed = true;
        self.each(&mut |Reader { queue, feeds, .. }| {
            // A follower goes on from its cursor.
            for mut feed in feeds.drain(..).filter(|feed| !feed.is_follower()) {
                feed.on_end(queue);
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

    /// Whether a program other than this client listens to a room. Terminals and pages show the outbox instead.
    pub(crate) fn has_other_program(&self, client: u32, room: &Room) -> bool {
        let mut has_other = false;
        self.each(&mut |Reader { queue, .. }| {
            let is_here = queue.room.as_ref().is_none_or(|visited| visited == room);
            has_other |= queue.is_listening && queue.has_all && is_here && queue.client != client;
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

#[cfg(test)]
mod tests;
