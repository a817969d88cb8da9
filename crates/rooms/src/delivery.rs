//! One entry of a room's log on its way to all readers of the event bus.
//!
//! The entry is a [`Batch`] of one or more messages. Whatever the readers need of the batch is computed once
//! and shared, so that a message costs little more for each further reader.

use std::{rc::Rc, sync::Arc, time::Duration};

use warren_history::MessageInfo;
use warren_model::{
    Message, Room, Timestamp,
    batch::{Appended, Batch, Crossing, Origin},
    cursor::{Author, Position, Step},
    event::{Audience, Event, WholeEnvelope},
    features,
};

use crate::{
    filter::{Coverage, SubjectFilter},
    queue::Queue,
    unpacking::event_of,
};

/// An appended batch, with the values that are computed once for all readers.
pub struct Delivery<'a> {
    pub room: &'a Room,
    pub(crate) appended: &'a Appended,
    /// A reader that has read this batch has read the log up to this offset.
    pub mark: u64,
    /// The present time.
    pub now: Timestamp,
    /// The time since the batch was sent.
    pub age: Duration,
    /// Whether an author may have begun one run before another. Returns `None` if the node has forgotten either.
    pub(crate) may_precede: &'a dyn Fn(Author, u64, u64) -> Option<bool>,
    pub cache: Cache<'a>,
}

/// The values that a [`Delivery`] computes when the first reader needs them.
#[derive(Default)]
pub struct Cache<'a> {
    /// The event for the whole batch.
    event: Option<Arc<Event>>,
    /// An event for each message.
    message_events: Option<Rc<Vec<MessageEvent>>>,
    /// The subjects of the messages, without immediate repetitions.
    subjects: Option<Vec<&'a str>>,
    /// The position after the last message.
    end: Option<Position>,
}

/// The event for one message of a batch.
pub(crate) struct MessageEvent {
    pub event: Arc<Event>,
    /// How many message numbers the event uses. It also uses those of the hidden repeats before it, and a batch
    /// that cannot be unpacked has only one event.
    pub messages: u32,
    /// How many messages of the batch follow.
    pub messages_after: u32,
    pub(crate) crossing: Option<Crossing>,
}

impl<'a> Delivery<'a> {
    pub fn batch(&self) -> &'a Batch {
        &self.appended.batch
    }

    fn message(&self) -> Option<&'a Message> {
        self.batch().message.as_deref()
    }

    /// Returns the position after the batch's last message, without a mark.
    pub fn end(&mut self) -> Position {
        let batch = self.batch();
        *self.cache.end.get_or_insert_with(|| MessageInfo::of(batch, None).end)
    }

    /// Returns the event for the whole batch, or `None` if the batch has no message to show.
    pub fn event(&mut self) -> Option<Arc<Event>> {
        let message = self.message()?;
        let origin = origin_of(self.batch(), 0);
        Some(self.cache.event.get_or_insert_with(|| Arc::new(event_of(message, origin))).clone())
    }

    /// Returns an event for each message of the batch.
    pub(crate) fn message_events(&mut self) -> Rc<Vec<MessageEvent>> {
        let events = self.cache.message_events.take().unwrap_or_else(|| Rc::new(self.unpack()));
        self.cache.message_events.insert(events).clone()
    }

    fn unpack(&mut self) -> Vec<MessageEvent> {
        let batch = self.batch();
        let mut events = Vec::new();
        if let Some(message) = self.message()
            && message.content.batch().is_some()
        {
            let mut messages_after = batch.messages;
            message.unpack(&mut |single| {
                let crossing = batch.crossing(events.len());
                // `unpack` passes on the batch itself if it has no valid payload.
                let messages = match crossing {
                    _ if single.content.batch().is_some() => batch.messages,
                    Some(crossing) => crossing.index + 1 - (batch.messages - messages_after),
                    None => 1,
                };
                messages_after -= messages;
                events.push(MessageEvent {
                    event: Arc::new(event_of(single, origin_of(batch, events.len()))),
                    messages,
                    messages_after,
                    crossing,
                });
            });
        } else if let Some(event) = self.event() {
            events.push(MessageEvent { event, messages: 1, messages_after: 0, crossing: batch.crossing(0) });
        }
        events
    }

    /// Returns how many of the batch's messages pass a filter.
    pub(crate) fn coverage_by(&mut self, filter: &SubjectFilter) -> Coverage {
        let Some(message) = self.message() else { return Coverage::NoMessages };
        // A report of lost messages from a leaf or its hub becomes a gap, which every reader gets.
        if features::LEAVES.is_built && message.lost_messages().is_some() {
            return Coverage::AllMessages;
        }
        filter.coverage(self.cache.subjects.get_or_insert_with(|| subjects_of(message)))
    }

    /// Whether the batch is a retained message that has already been replaced.
    pub fn is_outdated(&self) -> bool {
        self.batch().is_outdated(self.appended.offset.unwrap_or(self.mark))
    }

    /// Queues the batch's events for a reader that does not follow the room, if the reader wants the batch.
    pub(crate) fn push_without_cursor(&mut self, queue: &mut Queue) {
        if !queue.wants(self.batch()) {
            return;
        }
        if !queue.wants_batches || self.batch().crossings.iter().any(|crossing| crossing.is_overtaken) {
            for message in self.message_events().iter() {
                queue.push(&message.event);
            }
        } else if let Some(event) = self.event() {
            queue.push(&event);
        }
    }

    /// Queues the batch as one [`WholeEnvelope`], for the MQTT server.
    pub(crate) fn push_envelope(&self, position: Option<Step>, overtaken: Vec<usize>, queue: &mut Queue) {
        self.push_envelope_to(queue.lead.audience_of(self.batch()), position, overtaken, queue);
    }

    pub(crate) fn push_envelope_to(
        &self,
        audience: Audience,
        position: Option<Step>,
        overtaken: Vec<usize>,
        queue: &mut Queue,
    ) {
        let batch = self.batch();
        let Some(message) = self.message().cloned() else { return };
        let envelope = WholeEnvelope {
            message,
            rank: batch.standing.rank,
            winner_key: batch.winner_key(),
            position,
            offsets: self.appended.offset.map_or(0..0, |offset| offset..offset + u64::from(batch.messages)),
            age: self.age,
            // The clean sessions began before any batch that they get ahead of the log.
            is_earlier: batch.standing.is_winner_early
                || (batch.is_earlier()
                    && audience != Audience::Clean
                    && !queue.lead.was_waiting_for(self.appended, self.age)),
            is_outdated: self.is_outdated(),
            overtaken,
            audience,
        };
        queue.push(&Arc::new(Event::Envelope(Box::new(envelope))));
    }
}

/// Returns the origin under which readers get the message at `index` of a batch.
fn origin_of(batch: &Batch, index: usize) -> Origin {
    if batch.crossing(index).is_some_and(|crossing| crossing.is_overtaken) {
        Origin::Earlier
    } else {
        batch.origin
    }
}

/// Lists the subjects of a message's messages, without immediate repetitions. Chat has none.
fn subjects_of(message: &Message) -> Vec<&str> {
    let mut subjects = Vec::new();
    if let Some(data) = message.content.data()
        && !message.content.is_chat()
    {
        for value in data.values() {
            if subjects.last() != Some(&value.subject) {
                subjects.push(value.subject);
            }
        }
    }
    subjects
}
