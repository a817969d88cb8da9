//! Delivers the events of one node to many readers. A slow reader does not block the node.
//!
//! Each reader has its own queue, limited by count and by bytes. When it is full, new events are dropped and counted.
//! The reader receives their number at the position where they would have been.

use std::{
    collections::VecDeque,
    future::poll_fn,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Poll, Waker},
};

use super::current::{Event, MailEvent};
use crate::{limits, rooms::Room};

/// The node's side.
#[derive(Clone, Default)]
pub struct EventBus(Arc<Mutex<Readers>>);

#[derive(Default)]
struct Readers {
    queues: Vec<Arc<Mutex<ReaderQueue>>>,
    /// Events dropped so far, for all readers together.
    missed: u64,
    /// The rooms of the node in their order, each with whether it is private. Events name a room without that.
    rooms: Vec<(Room, bool)>,
    /// What [`ReaderQueue::is_live`] is at first.
    is_live: bool,
}

/// A reader's side. Dropping it ends the subscription.
pub struct EventReader(Arc<Mutex<ReaderQueue>>);

/// What a reader receives.
#[derive(Clone, Debug)]
pub(crate) enum Item {
    /// An event, shared by all readers.
    Event(Arc<Event>),
    /// The number of events that were dropped here, because the reader was too slow.
    Missed(usize),
}

#[derive(Default)]
struct ReaderQueue {
    /// The reader's client.
    client: u32,
    /// The reader shows messages to its user.
    is_listening: bool,
    /// It shows those of one room only.
    room: Option<Room>,
    /// The reader receives the messages of its own client, too.
    has_own: bool,
    /// The reader wants no messages from before.
    is_live: bool,
    events: VecDeque<Arc<Event>>,
    /// Sum of [`size`] over `events`.
    bytes: usize,
    /// The limit of `bytes`.
    limit: usize,
    /// Events dropped since the last queued one, reported after it.
    missed: usize,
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
        let mut readers = lock(&self.0);
        // A queue without another reference has lost its reader.
        readers.queues.retain(|queue| Arc::strong_count(queue) > 1);
        let event = Arc::new(event);
        let is_reader = |queue: &MutexGuard<'_, ReaderQueue>| queue.has_own || Some(queue.client) != client;
        let missed = readers.queues.iter().map(|queue| lock(queue)).filter(is_reader);
        let missed = missed.filter_map(|mut queue| (!queue.push(&event)).then_some(())).count();
        readers.missed += missed as u64;
    }

    /// The number of events that were dropped because of slow readers.
    pub fn missed(&self) -> u64 {
        lock(&self.0).missed
    }

    /// The node has joined, left or sorted rooms.
    pub(crate) fn set_rooms(&self, rooms: Vec<(Room, bool)>) {
        lock(&self.0).rooms = rooms;
    }

    /// A room, or the first one, with whether it is private. `None`: the node is not in it.
    pub(crate) fn room(&self, room: Option<&Room>) -> Option<(Room, bool)> {
        lock(&self.0).rooms.iter().find(|(other, _)| room.is_none_or(|room| room == other)).cloned()
    }

    /// Ends the stream of events of every reader.
    pub fn close(&self) {
        for queue in lock(&self.0).queues.drain(..) {
            let mut queue = lock(&queue);
            queue.closed = true;
            queue.wake();
        }
    }

    /// The readers of a client show messages to its user; `own`: also those that the client sends.
    pub fn listen(&self, client: u32, own: bool) {
        let readers = lock(&self.0);
        readers
            .queues
            .iter()
            .map(|queue| lock(queue))
            .filter(|queue| queue.client == client)
            .for_each(|mut queue| (queue.is_listening, queue.has_own) = (true, own));
    }

    /// Whether the readers of a client do without messages from before.
    pub(crate) fn set_live(&self, client: u32, is_live: bool) {
        for queue in &lock(&self.0).queues {
            let mut queue = lock(queue);
            if queue.client == client {
                queue.is_live = is_live;
            }
        }
    }

    /// The same for the readers that subscribe from now on.
    pub(super) fn set_live_default(&self, is_live: bool) {
        lock(&self.0).is_live = is_live;
    }

    /// A client is there for one room only.
    pub fn visit(&self, client: u32, room: &Room) {
        for queue in &lock(&self.0).queues {
            let mut queue = lock(queue);
            if queue.client == client {
                queue.room = Some(room.clone());
            }
        }
    }

    /// Whether a client other than this one shows the messages of a room to its user.
    /// `is_visited`: the node is there only for visitors, so its other clients have not asked for that room.
    pub fn has_other_listener(&self, client: u32, room: &Room, is_visited: bool) -> bool {
        let readers = lock(&self.0);
        let is_other = |queue: &Arc<Mutex<ReaderQueue>>| {
            let has_reader = Arc::strong_count(queue) > 1;
            let queue = lock(queue);
            let is_here = queue.room.as_ref().map_or(!is_visited, |visited| visited == room);
            has_reader && queue.is_listening && is_here && queue.client != client
        };
        readers.queues.iter().any(is_other)
    }

    /// Adds a reader that receives all events from the next one on. At most `limit` bytes wait for it.
    pub fn subscribe(&self, limit: usize, client: u32) -> EventReader {
        let mut readers = lock(&self.0);
        let queue = ReaderQueue { limit, client, is_live: readers.is_live, ..ReaderQueue::default() };
        let queue = Arc::new(Mutex::new(queue));
        readers.queues.push(queue.clone());
        EventReader(queue)
    }
}

impl EventReader {
    /// This reader shows messages to its user.
    pub fn listen(&self) {
        lock(&self.0).is_listening = true;
    }

    /// This reader receives messages from before, whatever the default is.
    pub(crate) fn want_history(&self) {
        lock(&self.0).is_live = false;
    }

    /// Returns the next event; `None` when the node has ended and all events are read.
    pub(crate) async fn recv(&self) -> Option<Item> {
        poll_fn(|cx| {
            let mut queue = lock(&self.0);
            match queue.pop() {
                Some(item) => Poll::Ready(Some(item)),
                None if queue.closed => Poll::Ready(None),
                None => {
                    queue.waker = Some(cx.waker().clone());
                    Poll::Pending
                }
            }
        })
        .await
    }

    /// Returns the next event if there is one now.
    pub(crate) fn try_recv(&self) -> Option<Item> {
        lock(&self.0).pop()
    }
}

impl ReaderQueue {
    /// Returns `false` if the event was dropped.
    fn push(&mut self, event: &Arc<Event>) -> bool {
        let size = size(event);
        // A reader can ask for these later, so they are no loss. They must not push out what it cannot.
        if matches!(**event, Event::History(_)) && (self.is_live || self.bytes + size > self.limit / 2) {
            return true;
        }
        // After a dropped event all events are dropped until the queue is empty, so that there is only one gap.
        let full = self.events.len() >= limits::EVENTS || self.bytes + size > self.limit;
        if full || self.missed > 0 {
            self.missed += 1;
            return false;
        }
        self.bytes += size;
        self.events.push_back(event.clone());
        self.wake();
        true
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

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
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
        _ => 0,
    };
    size_of::<Event>() + text
}

/// No code under the lock can panic, so a poisoned one is still consistent.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trouble(text: &str) -> Event {
        Event::Problem(text.into())
    }

    fn text(item: Option<Item>) -> String {
        match item {
            Some(Item::Event(event)) => match &*event {
                Event::Problem(text) => text.clone(),
                other => panic!("unexpected {other:?}"),
            },
            other => panic!("unexpected {other:?}"),
        }
    }

    #[test]
    fn every_reader_gets_every_event_from_its_start_on() {
        let bus = EventBus::default();
        let early = bus.subscribe(limits::EVENT_BYTES, 0);
        bus.emit(trouble("one"));
        let late = bus.subscribe(limits::EVENT_BYTES, 0);
        bus.emit(trouble("two"));
        assert_eq!(text(early.try_recv()), "one");
        assert_eq!(text(early.try_recv()), "two");
        assert_eq!(text(late.try_recv()), "two");
        assert!(late.try_recv().is_none());
    }

    #[test]
    fn a_slow_reader_receives_the_number_of_dropped_events() {
        let bus = EventBus::default();
        let reader = bus.subscribe(limits::EVENT_BYTES, 0);
        for i in 0..limits::EVENTS + 3 {
            bus.emit(trouble(&i.to_string()));
        }
        for i in 0..limits::EVENTS {
            assert_eq!(text(reader.try_recv()), i.to_string());
        }
        assert!(matches!(reader.try_recv(), Some(Item::Missed(3))));
        assert_eq!(bus.missed(), 3);
        bus.emit(trouble("again"));
        assert_eq!(text(reader.try_recv()), "again");
    }

    #[test]
    fn the_queue_is_limited_by_bytes_too() {
        let bus = EventBus::default();
        let reader = bus.subscribe(limits::EVENT_BYTES, 0);
        let long = "x".repeat(limits::TEXT_BYTES);
        let fits = limits::EVENT_BYTES / (limits::TEXT_BYTES + size_of::<Event>());
        for _ in 0..fits + 5 {
            bus.emit(trouble(&long));
        }
        for _ in 0..fits {
            assert!(matches!(reader.try_recv(), Some(Item::Event(_))));
        }
        assert!(matches!(reader.try_recv(), Some(Item::Missed(5))));
    }

    #[test]
    fn a_client_receives_its_own_messages_only_if_it_wants_them() {
        let bus = EventBus::default();
        let (one, other) = (bus.subscribe(limits::EVENT_BYTES, 1), bus.subscribe(limits::EVENT_BYTES, 2));
        bus.emit_except(Some(1), trouble("first"));
        bus.listen(1, true);
        bus.emit_except(Some(1), trouble("second"));
        bus.emit_except(Some(2), trouble("third"));
        assert_eq!([text(one.try_recv()), text(one.try_recv())], ["second", "third"]);
        assert_eq!([text(other.try_recv()), text(other.try_recv())], ["first", "second"]);
        assert!(one.try_recv().is_none() && other.try_recv().is_none());
    }

    #[test]
    fn each_client_can_override_whether_it_receives_messages_from_before() {
        let bus = EventBus::default();
        let mut readers = vec![bus.subscribe(limits::EVENT_BYTES, 0), bus.subscribe(limits::EVENT_BYTES, 1)];
        bus.set_live_default(true);
        readers.extend([2, 3, 4].map(|client| bus.subscribe(limits::EVENT_BYTES, client)));
        bus.set_live(1, true);
        bus.set_live(3, false);
        readers[4].want_history();
        bus.emit(Event::History(Vec::new()));
        let received: Vec<bool> = readers.iter().map(|reader| reader.try_recv().is_some()).collect();
        assert_eq!((received, bus.missed()), (vec![true, false, false, true, true], 0));
    }

    #[test]
    fn a_closed_bus_ends_after_what_was_queued() {
        let bus = EventBus::default();
        let reader = bus.subscribe(limits::EVENT_BYTES, 0);
        bus.emit(trouble("last"));
        bus.close();
        smol::block_on(async {
            assert_eq!(text(reader.recv().await), "last");
            assert!(reader.recv().await.is_none());
        });
    }

    #[test]
    fn the_queue_of_a_dropped_reader_is_removed() {
        let bus = EventBus::default();
        drop(bus.subscribe(limits::EVENT_BYTES, 0));
        bus.emit(trouble("x"));
        assert!(lock(&bus.0).queues.is_empty());
    }
}
