//! Delivers the events of one node to many readers. A slow reader does not block the node.
//!
//! Each reader has its own queue, limited by count and by bytes. A room's messages that do not fit are read from
//! the history later: see [`Feed`]. Other events are dropped and counted, and the reader receives the count in
//! their place. The bus also holds a little of the node's state, such as its rooms, so that a client can read
//! that state without waiting for the node.

mod broker;
use std::{
    future::poll_fn,
    sync::Arc,
    task::{Poll, Waker},
};

use warren_base::mutex::Mutex;
use warren_model::{
    Nick, Room,
    event::Event,
    leaf::{LeafRoom, LinkState},
    space::BrokerStorage,
};

use crate::{
    error::RoomError,
    feed::Feed,
    filter::Progress,
    lead::Lead,
    limits,
    queue::{Item, Queue, size},
};

/// Maximum number of readers that get a page of the history in one turn of the node's loop. Each decodes up to
/// a few hundred messages, and hundreds of readers that resume together must not hold up the live ones.
const REFILLS_PER_TURN: usize = 16;

/// The sending side of the bus, and the list of its readers.
#[derive(Clone, Default)]
pub struct EventBus(Arc<Mutex<Readers>>);

#[derive(Default)]
struct Readers {
    subscribers: Vec<Arc<Mutex<Reader>>>,
    /// The indices of the subscribers that are behind. Each turn of the node's loop visits only these.
    demanding: Vec<usize>,
    /// The number of the current round of [`EventBus::catch_up`].
    refill_round: u64,
    /// The number of events that were dropped for readers that have since unsubscribed.
    missed: u64,
    /// The node's rooms in order, each with whether it is private, which events do not say.
    rooms: Vec<(Room, bool)>,
    /// Why a command that names no room cannot use the first one.
    default_room_refusal: Option<RoomError>,
    /// The user's nickname, and the user's name in the member list of a private room.
    own_names: [Option<Nick>; 2],
    /// The state of the history, for the MQTT server.
    broker_storage: Option<BrokerStorage>,
    /// This node's state as a leaf, if it is one.
    leaf: Option<LeafRoom>,
    /// The states of all links, until the MQTT server has taken them.
    links: Option<Vec<LinkState>>,
    /// The initial value of [`Queue::skips_earlier`] for new readers.
    skips_earlier: bool,
    /// How many texts of `--publish` the node has sent.
    configured_texts_sent: usize,
    /// Whether the node has stopped.
    is_closed: bool,
}

/// A subscription to the node's events. Dropping it unsubscribes.
pub struct EventReader(pub Arc<Mutex<Reader>>);

pub struct Reader {
    pub queue: Queue,
    /// One feed for each room that the reader follows, or in which it is behind.
    feeds: Vec<Feed>,
    /// Wakes the node when the reader is ready for more of the history.
    node_waker: Option<Waker>,
    /// The first round of [`EventBus::catch_up`] in which the reader may have another turn.
    next_refill_round: u64,
}

impl EventBus {
    /// Sends an event to every reader.
    pub fn emit(&self, event: Event) {
        self.emit_except(None, event);
    }

    /// Sends an event to all readers except those of `client`, unless they want their client's own messages.
    pub fn emit_except(&self, client: Option<u32>, event: Event) {
        let event = Arc::new(event);
        let room = match &*event {
            Event::Gap { room, .. } => Some(room),
            Event::History(messages) => messages.first().map(|message| &message.room),
            _ => None,
        };
        self.visit_readers(&mut |Reader { queue, feeds, .. }| {
            let is_followed = feeds.iter().any(|feed| feed.is_follower() && Some(&feed.room) == room);
            // Skipping history is not a loss, because the reader can request it later. It must not crowd out
            // events that cannot be requested.
            let is_skippable = matches!(*event, Event::History(_))
                && (queue.skips_earlier
                    || queue.wants_all_earlier
                    || queue.bytes + size(&event) > queue.max_bytes / 2);
            // A follower gets the gaps and the history of its room from its feed, together with the cursor.
            let is_for_reader = match *event {
                Event::History(_) => !is_followed && queue.wants_unfollowed_rooms(),
                Event::Broker(..) => queue.is_broker(),
                Event::Withdrawn(_) => queue.wants_only_chat || queue.filter.is_some(),
                _ => !is_followed,
            };
            let is_excluded = Some(queue.client) == client && !queue.wants_own_messages;
            if is_for_reader && !is_skippable && !is_excluded {
                queue.push(&event);
            }
        });
    }

    /// Visits the feeds and the queue of each reader.
    pub(crate) fn each_reader(&self, visit: &mut dyn FnMut(&mut Vec<Feed>, &mut Queue)) {
        self.visit_readers(&mut |Reader { queue, feeds, .. }| visit(feeds, queue));
    }

    /// Makes a client's reader follow a room, and replaces any feed that the reader has for that room.
    pub fn follow(&self, client: u32, feed: Feed) {
        let mut feed = Some(feed);
        self.visit_readers(&mut |Reader { queue, feeds, .. }| {
            if queue.client == client
                && let Some(mut feed) = feed.take()
            {
                if queue.is_broker() {
                    // A new feed may be paused until the history has been compared with a neighbour's. The
                    // broker needs no such pause: it skips its own messages from before a restart, so nothing
                    // can overtake them.
                    feed.is_paused = false;
                    // The broker needs no initial report of lost messages either. Without a disk, it stores
                    // its cursor only when it stops, and has read everything then.
                    feed.first_gap = None;
                }
                feeds.retain(|other| other.room != feed.room);
                queue.progress.forget_room(&feed.room);
                feeds.push(feed);
                queue.has_subject_filter = feeds.iter().any(|feed| feed.filter().is_some());
                if !queue.has_fixed_limit {
                    queue.max_bytes = queue.max_bytes.max(limits::CONTROL_EVENT_BYTES);
                }
            }
        });
    }

    /// Takes back the events with a position in `room` that a client has yet to read, before it follows the room
    /// from a point of its own choice.
    pub(crate) fn withdraw_unread(&self, client: u32, room: &Room) {
        self.update_queues(client, &|queue| queue.withdraw_unread(room));
    }

    /// Visits the feeds of a room.
    pub(crate) fn each_feed(&self, room: &Room, visit: &mut dyn FnMut(&mut Feed)) {
        self.visit_readers(&mut |Reader { feeds, .. }| {
            for feed in feeds.iter_mut().filter(|feed| feed.room == *room) {
                visit(feed);
            }
        });
    }

    /// Makes the readers that want all earlier messages read a room's history from `offset` on.
    pub fn rewind(&self, room: &Room, offset: u64) {
        self.visit_readers(&mut |Reader { queue, feeds, .. }| {
            let wants_history = queue.wants_all_earlier && !queue.skips_earlier;
            if wants_history && !feeds.iter().any(|feed| feed.room == *room) {
                feeds.push(Feed::new(room.clone(), offset));
            }
        });
    }

    /// Calls `refill` to refill the queue of each reader that is behind and has nearly emptied its queue. A
    /// feed is behind if it has a `bookmark`, the offset in the history at which it continues.
    ///
    /// If more than [`REFILLS_PER_TURN`] readers are ready, they take turns in rounds.
    pub(crate) fn catch_up(&self, refill: &mut dyn FnMut(&mut Feed, &mut Queue)) {
        let round = self.0.lock().refill_round;
        let mut refills = 0;
        self.visit_demanding_readers(&mut |reader| {
            if !reader.queue.needs_refill() {
                return;
            }
            // A paused reader is never put off, since nothing would wake the node for it.
            if reader.can_catch_up() {
                if reader.next_refill_round > round || refills == REFILLS_PER_TURN {
                    return;
                }
                reader.next_refill_round = round + 1;
                refills += 1;
            }
            let Reader { queue, feeds, .. } = reader;
            for feed in feeds.iter_mut().filter(|feed| feed.bookmark.is_some()) {
                refill(feed, queue);
            }
            feeds.retain(|feed| feed.is_follower() || feed.bookmark.is_some());
            // Rotate the feeds, so that no room always comes first.
            if let Some(last) = feeds.pop() {
                feeds.insert(0, last);
            }
            if !reader.is_demanding() {
                reader.next_refill_round = 0;
            }
        });
        if refills < REFILLS_PER_TURN {
            self.0.lock().refill_round = round + 1;
        }
    }

    /// Waits until [`Self::catch_up`] has something to do.
    pub fn wait_for_demand(&self) -> impl Future<Output = ()> {
        poll_fn(|cx| {
            let mut result = Poll::Pending;
            self.visit_demanding_readers(&mut |reader| {
                let can_catch_up = reader.can_catch_up();
                reader.node_waker = can_catch_up.then(|| cx.waker().clone());
                if can_catch_up && reader.queue.needs_refill() {
                    result = Poll::Ready(());
                }
            });
            result
        })
    }

    /// The number of events that were dropped because of slow readers.
    pub fn missed(&self) -> u64 {
        let mut missed = 0;
        self.visit_readers(&mut |reader| missed += reader.queue.missed_total);
        missed + self.0.lock().missed
    }

    /// Visits each reader, and removes the readers that have unsubscribed.
    pub fn visit_readers(&self, visit: &mut dyn FnMut(&mut Reader)) {
        let Readers { subscribers, demanding, missed, .. } = &mut *self.0.lock();
        demanding.clear();
        let mut index = 0;
        subscribers.retain(|shared| {
            // If the bus holds the only reference, the `EventReader` was dropped.
            let is_subscribed = Arc::strong_count(shared) > 1;
            let mut reader = shared.lock();
            if is_subscribed {
                visit(&mut reader);
                if reader.is_demanding() {
                    demanding.push(index);
                }
                index += 1;
            } else {
                *missed += reader.queue.missed_total;
            }
            is_subscribed
        });
    }

    /// Visits the readers that are behind.
    fn visit_demanding_readers(&self, visit: &mut dyn FnMut(&mut Reader)) {
        let Readers { subscribers, demanding, .. } = &mut *self.0.lock();
        demanding.retain(|index| {
            let Some(shared) = subscribers.get(*index).filter(|shared| Arc::strong_count(shared) > 1) else {
                return false;
            };
            let mut reader = shared.lock();
            visit(&mut reader);
            reader.is_demanding()
        });
    }

    /// Frees the queues of the readers that have unsubscribed, and notes which of the others are demanding.
    pub fn review_readers(&self) {
        self.visit_readers(&mut |_| {});
    }

    /// Changes the queues of a client.
    fn update_queues(&self, client: u32, change: &dyn Fn(&mut Queue)) {
        self.visit_readers(&mut |reader| {
            if reader.queue.client == client {
                change(&mut reader.queue);
            }
        });
    }

    /// Records the node's rooms, after it has joined, left or reordered some.
    pub fn set_rooms(&self, rooms: Vec<(Room, bool)>, default_room_refusal: Option<RoomError>) {
        let mut readers = self.0.lock();
        readers.rooms = rooms;
        readers.default_room_refusal = default_room_refusal;
    }

    pub fn check_default(&self) -> Result<(), RoomError> {
        self.0.lock().default_room_refusal.clone().map_or(Ok(()), Err)
    }

    /// Returns a joined room (by default the first), and whether it is private.
    pub fn room(&self, room: Option<&Room>) -> Option<(Room, bool)> {
        self.0.lock().rooms.iter().find(|(other, _)| room.is_none_or(|room| room == other)).cloned()
    }

    pub(crate) fn on_configured_text_sent(&self) {
        self.0.lock().configured_texts_sent += 1;
    }

    pub fn configured_texts_sent(&self) -> usize {
        self.0.lock().configured_texts_sent
    }

    pub(crate) fn set_broker_storage(&self, storage: BrokerStorage) {
        self.0.lock().broker_storage = Some(storage);
    }

    pub fn broker_storage(&self) -> Option<BrokerStorage> {
        self.0.lock().broker_storage
    }

    pub fn set_leaf(&self, leaf: Option<LeafRoom>) {
        self.0.lock().leaf = leaf;
    }

    pub fn leaf(&self) -> Option<LeafRoom> {
        self.0.lock().leaf.clone()
    }

    /// Stores the states of all links to leaves or to the hub for the MQTT server. Unlike an event, they also
    /// reach a server that starts later or is slow.
    pub fn set_links(&self, links: Vec<LinkState>) {
        self.0.lock().links = Some(links);
        self.visit_readers(&mut |reader| {
            if reader.queue.is_broker() {
                reader.queue.wake();
            }
        });
    }

    pub fn take_links(&self) -> Option<Vec<LinkState>> {
        self.0.lock().links.take()
    }

    pub(crate) fn set_own_names(&self, names: [Option<Nick>; 2]) {
        self.0.lock().own_names = names;
    }

    pub fn own_names(&self) -> [Option<Nick>; 2] {
        self.0.lock().own_names.clone()
    }

    /// Sends [`Event::Stopped`] as the last event, and closes the event streams.
    pub fn stop(&self) {
        self.visit_readers(&mut |reader| reader.queue.report_progress());
        self.emit(Event::Stopped);
        self.close();
    }

    /// Closes the event stream of every reader.
    pub fn close(&self) {
        self.0.lock().is_closed = true;
        self.visit_readers(&mut |Reader { queue, feeds, .. }| {
            // A follower can resume from its cursor, so only other readers are notified of unread messages.
            for mut feed in feeds.drain(..).filter(|feed| !feed.is_follower()) {
                feed.finish_catching_up(queue);
            }
            queue.is_closed = true;
            queue.wake();
        });
        self.0.lock().subscribers.clear();
    }

    /// Closes the event streams of the readers that have a filter and follow `room`.
    pub fn end_followers(&self, room: &Room) {
        self.visit_readers(&mut |Reader { queue, feeds, .. }| {
            if queue.filter.is_some() && feeds.iter().any(|feed| feed.room == *room) {
                feeds.clear();
                queue.is_closed = true;
                queue.wake();
            }
        });
    }

    /// Marks a client's readers as showing messages to a user. With `own`, they also receive the messages that
    /// the client sends.
    pub fn listen(&self, client: u32, own: bool) {
        self.update_queues(client, &|queue| {
            queue.is_listening = true;
            queue.wants_own_messages = own;
        });
    }

    /// Sets whether a client counts as a receiver of its own messages.
    pub fn set_own_receiver(&self, client: u32, is_own_receiver: bool) {
        self.update_queues(client, &|queue| queue.is_own_receiver = is_own_receiver);
    }

    /// Sets whether a client's readers skip earlier messages.
    pub fn set_live(&self, client: u32, is_live: bool) {
        self.update_queues(client, &|queue| queue.skips_earlier = is_live);
    }

    /// Sets whether readers that subscribe from now on skip earlier messages.
    pub fn set_live_default(&self, is_live: bool) {
        self.0.lock().skips_earlier = is_live;
    }

    /// Records that a client listens to `room` only.
    pub fn visit(&self, client: u32, room: &Room) {
        self.update_queues(client, &|queue| queue.room = Some(room.clone()));
    }

    /// Stops sending a client the messages of the rooms that it does not follow.
    pub fn mute_unfollowed_rooms(&self, client: u32) {
        self.update_queues(client, &|queue| queue.mutes_unfollowed_rooms = true);
    }

    /// Whether a client other than `client` shows the messages of a room to its user.
    ///
    /// If `is_visited`, the node is in the room only for visiting clients, so its other clients do not count.
    pub(crate) fn has_other_listener(&self, client: u32, room: &Room, is_visited: bool) -> bool {
        let mut has_other = false;
        self.visit_readers(&mut |Reader { queue, .. }| {
            let is_in_room = match &queue.room {
                Some(visited) => visited == room,
                None => !is_visited,
            };
            let counts_as_other = queue.client != client || queue.is_own_receiver;
            has_other |= queue.is_listening && is_in_room && counts_as_other;
        });
        has_other
    }

    /// Whether a program other than `client` listens to a room. Terminals and web pages do not count, because
    /// they show the outbox instead.
    pub(crate) fn has_other_program(&self, client: u32, room: &Room) -> bool {
        let mut has_other = false;
        self.visit_readers(&mut |Reader { queue, .. }| {
            let is_in_room = queue.room.as_ref().is_none_or(|visited| visited == room);
            // Only programs ask for all earlier messages.
            let is_listening_program = queue.is_listening && queue.wants_all_earlier;
            has_other |= is_listening_program && is_in_room && queue.client != client;
        });
        has_other
    }

    /// Adds a reader that receives all events from now on. Its queue holds at most `limit` bytes.
    pub fn subscribe(&self, limit: usize, client: u32) -> EventReader {
        self.subscribe_to(limit, client, None)
    }

    pub fn subscribe_to(&self, limit: usize, client: u32, filter: Option<fn(&Event) -> bool>) -> EventReader {
        // Otherwise the readers of short connections would pile up while the node has no events.
        self.review_readers();
        let mut readers = self.0.lock();
        let queue = Queue {
            max_bytes: limit,
            client,
            filter,
            progress: Progress::of_client(client),
            lead: Lead::beginning_now(),
            is_closed: readers.is_closed,
            skips_earlier: readers.skips_earlier,
            ..Queue::default()
        };
        let reader =
            Arc::new(Mutex::new(Reader { queue, feeds: Vec::new(), node_waker: None, next_refill_round: 0 }));
        readers.subscribers.push(reader.clone());
        EventReader(reader)
    }
}

impl EventReader {
    /// Marks this reader as showing messages to a user.
    pub fn listen(&self) {
        self.0.lock().queue.is_listening = true;
    }

    /// Requests earlier messages, whatever the default is.
    pub fn want_history(&self) {
        self.0.lock().queue.skips_earlier = false;
    }

    /// Requests all earlier messages instead of only the latest, if this reader receives earlier messages at all.
    pub fn want_all_history(&self) {
        self.0.lock().queue.wants_all_earlier = true;
    }

    /// Requests messages that share an envelope as one event, which the caller must
    /// [unpack](warren_model::Message::unpack).
    pub fn want_batches(&self) {
        self.0.lock().queue.wants_batches = true;
    }

    /// Restricts this reader to chat and attachments, without other data.
    pub fn want_chat(&self) {
        self.0.lock().queue.wants_only_chat = true;
    }

    /// Returns the next event; `None` when the node has ended and all events are read.
    pub async fn recv(&self) -> Option<Item> {
        self.recv_unless(&|_| false).await
    }

    /// Like [`Self::recv`], but waits while the next event `is_held`. The caller polls again when that changes.
    pub async fn recv_unless(&self, is_held: &(dyn Fn(&Event) -> bool + Sync)) -> Option<Item> {
        poll_fn(|cx| {
            let mut reader = self.0.lock();
            if reader.queue.events.front().is_some_and(|event| is_held(event)) {
                return Poll::Pending;
            }
            match reader.pop() {
                Some(item) => Poll::Ready(Some(item)),
                None if reader.queue.is_closed => Poll::Ready(None),
                None => {
                    reader.queue.waker = Some(cx.waker().clone());
                    Poll::Pending
                }
            }
        })
        .await
    }

    /// Returns the next event if there is one now.
    pub fn try_recv(&self) -> Option<Item> {
        self.try_recv_unless(&|_| false)
    }

    /// Returns the next event if there is one now, and leaves it queued if it `is_held`.
    pub fn try_recv_unless(&self, is_held: &dyn Fn(&Event) -> bool) -> Option<Item> {
        let mut reader = self.0.lock();
        if reader.queue.events.front().is_some_and(|event| is_held(event)) { None } else { reader.pop() }
    }
}

impl Reader {
    /// Whether the reader may want messages from the history. That changes only while the bus visits the
    /// reader.
    fn is_demanding(&self) -> bool {
        self.feeds.iter().any(|feed| feed.bookmark.is_some())
    }

    /// Whether the reader is behind in a room, and neither is paused nor waits for the disk there.
    fn can_catch_up(&self) -> bool {
        self.feeds.iter().any(|feed| feed.bookmark.is_some() && !feed.is_paused && !feed.is_waiting_for_page)
    }

    fn pop(&mut self) -> Option<Item> {
        let item = self.queue.pop();
        if self.queue.needs_refill()
            && let Some(node_waker) = self.node_waker.take()
        {
            node_waker.wake();
        }
        item
    }
}

#[cfg(test)]
mod tests;
