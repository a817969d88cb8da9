//! [`Subscription`], which yields the messages of a room in order and reports gaps, with [`Start`] and [`Cursor`].
//!
//! The engine sends a follower every message of the room as an `Event::At`, together with the update for its
//! cursor. This module filters the messages by subject, fetches large payloads, and advances the cursor.

use std::{
    fmt,
    pin::{Pin, pin},
    str::FromStr,
    task::{Context, Poll, ready},
    time::{SystemTime, UNIX_EPOCH},
};

use futures::StreamExt;
use smol::future::Boxed;
use warren_base::mutex::Mutex;
use warren_model::{
    self as model, Data, Pattern, Timestamp,
    cursor::{
        self,
        saved::{ReadValue, ReadValues, SavedCursor},
    },
    event::Event,
};
use warren_rooms::{EventReader, Item};

use super::{Error, Result, Warren, gap::Gap, large, message::Message};

/// The messages of a room, from [`Room::subscribe`](crate::Room::subscribe) or [`Room::chat`](crate::Room::chat). It is
/// also a [`futures::Stream`].
///
/// You receive each author's messages once and in order, including those of this node. The node fetches from other
/// members what the network has lost, and what was published while it was disconnected. A slow reader continues from the
/// [history](crate::Builder::history), and never slows the room. A message is lost only if no history has it any more,
/// and then you receive a [`Gap`] in its place. The subscription continues after a gap:
///
/// ```no_run
/// # async fn example(room: warren::Room) -> warren::Result<()> {
/// let mut temperatures = room.subscribe("+/temp").await?;
/// while let Some(next) = temperatures.next().await {
///     match next {
///         Ok(message) => println!("{}: {}", message.subject(), message.text()),
///         Err(gap) => eprintln!("{gap}"),
///     }
/// }
/// # Ok(()) }
/// ```
///
/// A payload of more than 16 KiB is delivered complete and in order, so the later messages of this subscription wait while
/// the node fetches it. Use a separate subscription for urgent subjects. A payload that cannot be fetched is a [`Gap`], too.
///
/// After a node has crashed without a [`history_dir`](crate::Builder::history_dir), it does not know how many messages it
/// had published. Then you get a gap of [unknown size](Gap::is_unknown).
///
/// A node that was removed from a private room gets no more messages, but its subscriptions do not end.
#[must_use = "dropping a subscription ends it"]
pub struct Subscription {
    node: Warren,
    events: EventReader,
    /// The subjects to deliver, or `None` for a subscription to chat.
    pattern: Option<Pattern>,
    saved: SavedCursor,
    fetch: Option<Fetch>,
}

/// The fetch of a large payload, whose message is the next to be returned.
struct Fetch {
    /// The lock is never taken. It only makes the subscription `Sync`, which a boxed future is not.
    future: Mutex<Boxed<Result<Message, Gap>>>,
    /// The update that advances the cursor when the message is returned.
    step: Option<cursor::Step>,
    value: Option<ReadValue>,
}

/// Where a subscription begins.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Start {
    /// Begins with the next message.
    Now,
    /// Begins with the [retained](crate::Room::publish_retained) message of each subject, however old, and continues with
    /// the next message. The subscription's [`Cursor`] lists the retained messages that it has read, so the others
    /// still come when it resumes. That takes 34 characters for each subject.
    Retained,
    /// Begins with the messages sent since this time, as far back as the members' histories reach.
    Since(SystemTime),
    /// Resumes where an earlier subscription to the same room ended.
    Cursor(Cursor),
    /// See [`Start::with_late`].
    WithLate(Box<Start>),
}

impl Start {
    /// Makes the subscription also receive the messages of a [`Gap`] if they arrive later. Each comes once, but after
    /// later messages of its author. The subscription's [`Cursor`] lists what is still missing, so resume it with
    /// `Start::Cursor(cursor).with_late()`.
    #[must_use]
    pub fn with_late(self) -> Self {
        Start::WithLate(Box::new(self))
    }

    /// Returns the engine's starting point, and the retained messages that were read if those come first.
    fn into_engine_start(self) -> (warren_rooms::Start, Option<ReadValues>) {
        match self {
            Start::Now => (warren_rooms::Start::Now, None),
            Start::Retained => (warren_rooms::Start::Now, Some(ReadValues::default())),
            Start::Since(time) => {
                let ms = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
                (warren_rooms::Start::Since(ms.try_into().unwrap_or(u64::MAX)), None)
            }
            Start::Cursor(Cursor(saved)) => (warren_rooms::Start::Cursor(saved.cursor), saved.retained),
            Start::WithLate(start) => {
                let (start, retained) = start.into_engine_start();
                (warren_rooms::Start::WithLate(Box::new(start)), retained)
            }
        }
    }
}

/// The position up to which a subscription has read, from [`Subscription::cursor`]. It stays valid after a restart, and at
/// any member of the room. Store it as text, with `to_string` and `parse`. It does not name its room or pattern, so keep
/// one cursor for each subscription.
#[derive(Clone)]
pub struct Cursor(Box<SavedCursor>);

impl Subscription {
    /// Waits for the next message or gap. Returns `None` once the node has left the room, or has stopped.
    ///
    /// Dropping the future loses nothing, so you can use it in a `select!`.
    pub async fn next(&mut self) -> Option<Result<Message, Gap>> {
        StreamExt::next(self).await
    }

    /// Returns the position after the last message or gap that [`next`](Self::next) has returned, for [`Start::Cursor`].
    pub fn cursor(&self) -> Cursor {
        Cursor(Box::new(self.saved.clone()))
    }

    pub(super) async fn new(
        node: Warren,
        room: model::Room,
        pattern: Option<Pattern>,
        start: Start,
    ) -> Result<Self> {
        let (start, retained) = start.into_engine_start();
        let retained = if pattern.is_some() { retained } else { None };
        let (client, events) = node.handle().subscribe_to(|event| matches!(event, Event::At(..)));
        let cursor = client.follow(room, start, retained.is_some(), pattern.clone()).await?;
        Ok(Subscription { node, fetch: None, events, pattern, saved: SavedCursor { cursor, retained } })
    }

    fn advance(&mut self, step: Option<cursor::Step>, value: Option<ReadValue>) {
        if let Some(step) = step {
            self.saved.cursor.apply_step(&step, Timestamp::from_wall(SystemTime::now()));
        }
        if let Some((read_values, value)) = self.saved.retained.as_mut().zip(value) {
            read_values.insert(value);
        }
    }

    fn has_read(&self, value: Option<ReadValue>) -> bool {
        self.saved
            .retained
            .as_ref()
            .zip(value)
            .is_some_and(|(read_values, value)| read_values.contains(value))
    }

    /// Returns the message or gap that an event means for this subscription, if any.
    fn select(&self, event: &Event) -> Option<Result<Message, Gap>> {
        match event {
            // Chat from a peer, chat from a client of this node, and data.
            Event::Message(message) | Event::Said(message) | Event::Data(message) => {
                self.filter_message(message).map(Ok)
            }
            // A follower receives earlier messages one per event.
            Event::History(messages) => self.filter_message(messages.first()?).map(Ok),
            Event::Gap { room, peer, count, .. } => {
                Some(Err(Gap { room: room.clone(), author: *peer, count: *count, detail: None }))
            }
            _ => None,
        }
    }

    /// Returns the message if it is signed, and is of the kind and subject that this subscription wants.
    fn filter_message(&self, message: &model::Message) -> Option<Message> {
        let is_wanted = match (&self.pattern, message.content.data()) {
            (Some(pattern), Some(data)) => pattern.matches(data.subject.as_str()),
            (None, None) => true,
            _ => false,
        };
        if is_wanted { Message::new(message.clone()) } else { None }
    }
}

impl futures::Stream for Subscription {
    type Item = Result<Message, Gap>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(Fetch { future, step, value }) = &mut self.fetch {
                let next = ready!(future.get_mut().as_mut().poll(cx));
                let step = step.take();
                let value = *value;
                self.fetch = None;
                self.advance(step, value);
                return Poll::Ready(Some(next));
            }
            let Some(item) = ready!(pin!(self.events.recv()).poll(cx)) else { return Poll::Ready(None) };
            // `Item::Missed` says that this reader has missed events. It can be ignored, because the node
            // reports a follower's losses as gaps.
            let Item::Event(event) = item else { continue };
            let Event::At(event, step) = &*event else { continue };
            let next = self.select(event);
            let step = step.clone();
            let value = next.as_ref().and_then(|next| read_value(&next.as_ref().ok()?.inner));
            match next {
                // When a cursor is resumed, the node sends all retained messages again, without steps.
                Some(_) if step.is_none() && self.has_read(value) => {}
                Some(Ok(message)) if message.inner.content.data().is_some_and(Data::is_large) => {
                    let future = Mutex::new(large::fetch_payload(self.node.handle(), message));
                    self.fetch = Some(Fetch { future, step, value });
                }
                Some(next) => {
                    self.advance(step, value);
                    return Poll::Ready(Some(next));
                }
                None => self.advance(step, None),
            }
        }
    }
}

/// Identifies a message for the cursor, if the message is retained.
fn read_value(message: &model::Message) -> Option<ReadValue> {
    let data = message.content.data().filter(|data| data.is_retained)?;
    let id = u64::from_be_bytes(*message.id.first_chunk()?);
    let is_deletion = data.bytes.is_empty() && !data.is_large();
    Some(ReadValue { subject: data.subject.hash(), id: (!is_deletion).then_some(id) })
}

impl fmt::Debug for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pattern = self.pattern.as_ref().map(Pattern::as_str);
        f.debug_struct("Subscription").field("pattern", &pattern).finish_non_exhaustive()
    }
}

impl FromStr for Cursor {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        text.parse().map(|saved| Cursor(Box::new(saved))).map_err(Error::invalid)
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Cursor({self})")
    }
}
