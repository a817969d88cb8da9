//! The bounded queue of events for one reader of the event bus, and that reader's preferences.
//!
//! The node pushes events, and the reader pops them. Events that do not fit are dropped and counted.

use std::{collections::VecDeque, sync::Arc, task::Waker};

use warren_base::task::wake;
use warren_model::{
    Room, Timestamp,
    batch::{Batch, Origin},
    cursor::Step,
    event::{Event, MailEvent, WholeEnvelope},
    features,
};

use crate::{
    filter::{Progress, Rejected},
    lead::Lead,
    limits::{self, FEED_BYTES},
};

/// Capacity that an emptied queue keeps, so that ordinary traffic does not make it grow again.
const IDLE_CAPACITY: usize = 64;

/// A client with a smaller queue than this cannot afford a whole page of the history, nor the JSON for a whole
/// batch of short messages, which takes about 170 kB.
const SMALL_QUEUE_BYTES: usize = 256 * 1024;

/// Whether the node waits for a reader before it ends.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum ShutdownWait {
    #[default]
    None,
    /// The node will wait for the reader when it stops.
    Wanted,
    /// The node is stopping, and waits for the reader.
    Waiting,
}

impl Queue {
    /// Whether the reader is the MQTT server. The feature test lets builds without MQTT drop the code for it.
    pub fn is_broker(&self) -> bool {
        features::MQTT.is_built && self.is_broker
    }
}

/// An item that a reader receives.
#[derive(Clone, Debug)]
pub enum Item {
    /// An event, shared by all readers.
    Event(Arc<Event>),
    /// The number of events that were dropped here, because the reader was too slow.
    Missed(usize),
}

#[derive(Default)]
pub struct Queue {
    /// The number of the reader's client.
    pub client: u32,
    /// Whether the reader shows messages to a user.
    pub is_listening: bool,
    /// Whether the client counts as a receiver of its own messages, so that they are kept for later members.
    pub is_own_receiver: bool,
    /// The room to which the reader listens, if it listens to only one.
    pub room: Option<Room>,
    /// Whether the reader also receives the messages of its own client.
    pub wants_own_messages: bool,
    /// Whether the reader skips earlier messages.
    pub skips_earlier: bool,
    /// Whether the reader wants all earlier messages, and not only the latest.
    pub(crate) wants_all_earlier: bool,
    /// Whether the reader unpacks batches itself. Other readers receive one event for each message.
    pub(crate) wants_batches: bool,
    /// Whether the reader skips data other than attachments.
    pub(crate) wants_only_chat: bool,
    /// Whether the reader belongs to the MQTT server.
    pub is_broker: bool,
    /// Whether the node waits for this reader before it stops.
    pub(crate) shutdown_wait: ShutdownWait,
    /// Whether an earlier message has been appended in `room` since the reader last asked.
    pub has_new_earlier_message: bool,
    /// If set, the reader wants only the events that pass this filter, and messages only of rooms that it follows.
    pub filter: Option<fn(&Event) -> bool>,
    /// Whether the reader follows a room with a subject filter. It then gets no messages of other rooms.
    pub(crate) has_subject_filter: bool,
    /// Whether the reader has asked to get no messages of the rooms that it does not follow.
    pub(crate) mutes_unfollowed_rooms: bool,
    /// The positions of the messages that its subject filters have rejected.
    pub progress: Progress,
    /// The held messages that the reader has got without a cursor.
    pub lead: Lead,
    pub events: VecDeque<Arc<Event>>,
    /// Sum of [`size`] over `events`.
    pub bytes: usize,
    /// The limit of `bytes`.
    pub max_bytes: usize,
    /// Whether `max_bytes` stays as it is when the reader begins to follow a room.
    pub has_fixed_limit: bool,
    /// The number of events dropped since the last queued one. It is reported after that event.
    pub missed: usize,
    /// The total number of dropped events.
    pub(crate) missed_total: u64,
    /// Wakes the reader when there is an event.
    pub waker: Option<Waker>,
    /// Whether the stream is closed, so that no more events will be queued.
    pub is_closed: bool,
}

impl Queue {
    /// Whether the reader wants a batch of a room that it does not follow.
    pub(crate) fn wants(&self, batch: &Batch) -> bool {
        if !self.wants_if_live(batch) {
            return false;
        }
        match batch.origin {
            Origin::Gossip | Origin::Recovered => true,
            Origin::Earlier => self.wants_all_earlier && !self.skips_earlier,
            Origin::Client(client) => self.wants_own_messages || client != self.client,
            Origin::Configuration => false,
        }
    }

    /// Whether the reader leaves out an earlier batch only because it wants nothing but live messages.
    pub(crate) fn skips_as_earlier(&self, batch: &Batch) -> bool {
        self.skips_earlier && self.wants_if_live(batch)
    }

    fn wants_if_live(&self, batch: &Batch) -> bool {
        let Some(message) = &batch.message else { return false };
        if self.wants_only_chat && !message.content.is_conversation() {
            return false;
        }
        self.filter.is_none() && self.wants_unfollowed_rooms() && !self.lead.has_passed(batch)
    }

    /// Whether the reader accepts messages of the rooms that it does not follow.
    pub(crate) fn wants_unfollowed_rooms(&self) -> bool {
        !self.has_subject_filter && !self.mutes_unfollowed_rooms && !self.is_broker()
    }

    /// Whether the reader is one of many clients that share little memory.
    fn is_small(&self) -> bool {
        self.has_fixed_limit && self.max_bytes < SMALL_QUEUE_BYTES
    }

    /// Whether a follower gets a batch as one event. Its client then holds the JSON for all the messages at
    /// once.
    pub(crate) fn takes_whole_batches(&self) -> bool {
        self.wants_batches && !self.is_small()
    }

    /// Returns how many bytes of the history may be kept for the reader while its queue is filled.
    pub(crate) fn max_read_ahead_bytes(&self) -> usize {
        if self.is_small() { self.max_bytes - self.refill_target() } else { usize::MAX }
    }

    /// Whether a batch fits into 7/8 of the queue. The rest is reserved for events that cannot be recovered
    /// from the history. An empty queue takes any batch, and a queue with unreported drops takes none.
    pub fn has_space_for(&self, batch: &Batch) -> bool {
        if self.missed > 0 {
            return false;
        }
        let content_bytes = batch.message.as_ref().map_or(0, |message| message.content.size());
        // A filter may split a batch, and a batch may be preceded by the unreported positions.
        let stays_whole = self.takes_whole_batches() && !self.has_subject_filter;
        let new_events = self.progress.len() + if stays_whole { 1 } else { batch.messages as usize };
        let fits_count = self.events.len() + new_events <= limits::EVENTS / 8 * 7;
        // Each event counts twice, because a follower's event is wrapped in an `Event::At`.
        let fits_bytes =
            || self.bytes + content_bytes + new_events * 2 * size_of::<Event>() <= self.max_bytes / 8 * 7;
        (fits_count && fits_bytes()) || self.events.is_empty()
    }

    /// Whether the node should stop filling the queue from the history for now.
    pub(crate) fn is_filled(&self) -> bool {
        self.missed > 0 || self.bytes >= self.refill_target()
    }

    /// Returns the size in bytes up to which the node fills the queue from the history.
    fn refill_target(&self) -> usize {
        FEED_BYTES.min(self.max_bytes / 2)
    }

    /// Whether the queue has drained enough for the node to fill it from the history again.
    pub(crate) fn needs_refill(&self) -> bool {
        self.missed == 0 && self.bytes < self.refill_target() / 2
    }

    /// Queues an event for a reader that follows a room, with the update of the reader's cursor.
    ///
    /// The event is never dropped, since the cursor moves past it. Callers check for space beforehand, with
    /// [`Self::has_space_for`] or [`Self::is_filled`], so the queue exceeds its limit by one batch at most.
    pub(crate) fn push_at(&mut self, event: Arc<Event>, position: Option<Step>) {
        if position.is_some() {
            self.report_progress_before(position.as_ref());
        }
        self.append_followed(Event::At(event, position));
    }

    /// Removes the events that move the reader's cursor in `room`.
    pub(crate) fn withdraw_unread(&mut self, room: &Room) {
        let moves_cursor = |event: &Event| {
            let Event::At(event, Some(_)) = event else { return false };
            match &**event {
                Event::Message(message) | Event::Said(message) | Event::Data(message) => {
                    message.room == *room
                }
                Event::Gap { room: other, .. } | Event::Passed { room: other, .. } => other == room,
                _ => false,
            }
        };
        self.events.retain(|event| !moves_cursor(event));
        self.bytes = self.events.iter().map(|event| size(event)).sum();
    }

    fn append_followed(&mut self, event: Event) {
        if self.filter.is_none_or(|wants| wants(&event)) {
            let size = size(&event);
            self.append(Arc::new(event), size);
        }
    }

    /// Records the position after messages that the reader's filter has rejected.
    pub(crate) fn record_progress(&mut self, rejected: Rejected<'_>, now: Timestamp) {
        if self.progress.is_full() {
            self.report_progress();
        }
        let is_report_due = self.progress.record(rejected, now);
        // Reports must not pile up for a reader that has stalled.
        if is_report_due && self.events.is_empty() {
            self.report_progress();
        }
    }

    /// Queues the positions that [`Self::record_progress`] has recorded.
    pub fn report_progress(&mut self) {
        self.report_progress_before(None);
    }

    /// Like [`Self::report_progress`], for the case that an event with the step `next` will follow.
    fn report_progress_before(&mut self, next: Option<&Step>) {
        if features::CONTROL.is_built && self.progress.len() > 0 {
            let mut progress = std::mem::take(&mut self.progress);
            progress.report(next, |event| self.append_followed(event));
            self.progress = progress;
        }
    }

    /// Counts `count` events as dropped.
    pub(crate) fn miss(&mut self, count: usize) {
        self.missed += count;
        self.missed_total += count as u64;
        self.wake();
    }

    pub fn push(&mut self, event: &Arc<Event>) {
        if self.filter.is_some_and(|wants| !wants(event)) {
            return;
        }
        let size = size(event);
        let is_full = self.events.len() >= limits::EVENTS || self.bytes + size > self.max_bytes;
        // After a dropped event all events are dropped until the queue is empty, to leave only one gap.
        if is_full || self.missed > 0 {
            return self.miss(1);
        }
        self.append(event.clone(), size);
    }

    fn append(&mut self, event: Arc<Event>, size: usize) {
        self.bytes += size;
        self.events.push_back(event);
        self.wake();
    }

    pub fn pop(&mut self) -> Option<Item> {
        if let Some(event) = self.events.pop_front() {
            self.bytes -= size(&event);
            return Some(Item::Event(event));
        }
        // Releases the memory that a burst needed.
        self.events.shrink_to(IDLE_CAPACITY);
        (self.missed > 0).then(|| Item::Missed(std::mem::take(&mut self.missed)))
    }

    pub fn wake(&mut self) {
        wake(&mut self.waker);
    }
}

/// Returns the approximate size of an event in bytes.
pub(crate) fn size(event: &Event) -> usize {
    let heap_bytes = match event {
        Event::Message(message) | Event::Said(message) | Event::Data(message) => message.content.size(),
        Event::History(messages) => {
            messages.iter().map(|message| size_of_val(message) + message.content.size()).sum()
        }
        Event::Mail(event) => match &**event {
            MailEvent::Direct(message) => size_of_val(message) + message.text.len(),
            other => size_of_val(other),
        },
        Event::Transfer { transfer, pace, .. } => {
            let text_bytes = transfer.name.len() + transfer.path.len() + transfer.cause.len();
            size_of_val(&**transfer) + size_of_val(&**pace) + text_bytes
        }
        Event::Problem(text) | Event::Withdrawn(text) => text.len(),
        Event::Outbox(unsent) => size_of_val(&**unsent) + unsent.content.size(),
        Event::Pairing(outcome) => size_of_val(&**outcome) + outcome.message.len(),
        Event::At(event, step) => size(event) + step.as_ref().map_or(0, |step| step.skipped.bytes()),
        Event::Envelope(envelope) => size_of::<WholeEnvelope>() + envelope.message.content.size(),
        _ => 0,
    };
    size_of::<Event>() + heap_bytes
}
