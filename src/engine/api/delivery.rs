//! One entry of a room's log on its way to all readers of the event bus.
//!
//! The entry, a *post*, has one message or a *batch* of them (its *lines*). Whatever the readers need of the
//! post is computed once and shared, so that a message costs little more for each further reader.

use std::{rc::Rc, sync::Arc, time::Duration};

use super::{
    Event, WholeEnvelope,
    filter::{Coverage, SubjectFilter},
    queue::Queue,
    start_point::LineInfo,
    unpacking::event_of,
};
use crate::base::{
    features,
    model::{
        Message, Room, Timestamp,
        cursor::{Author, Position, Step},
        post::{Appended, Post},
    },
};

/// An appended post, with the values that are computed once for all readers.
pub(crate) struct Delivery<'a> {
    pub(crate) room: &'a Room,
    pub(crate) appended: &'a Appended,
    /// A reader that has read this post has read the log up to this offset.
    pub(crate) mark: u64,
    /// The present time.
    pub(crate) now: Timestamp,
    /// The time since the post was sent.
    pub(crate) age: Duration,
    /// Whether an author may have begun one run before another. Returns `None` if the node has forgotten either.
    pub(crate) may_precede: &'a dyn Fn(Author, u64, u64) -> Option<bool>,
    pub(crate) cache: Cache<'a>,
}

/// The values that a [`Delivery`] computes when the first reader needs them.
#[derive(Default)]
pub(crate) struct Cache<'a> {
    /// The event for the whole post.
    event: Option<Arc<Event>>,
    /// An event for each line.
    line_events: Option<Rc<Vec<LineEvent>>>,
    /// The subjects of the lines, without immediate repetitions.
    subjects: Option<Vec<&'a str>>,
    /// The position after the last line.
    end: Option<Position>,
}

/// The event for one line of a post.
pub(super) struct LineEvent {
    pub(super) event: Arc<Event>,
    /// How many line numbers the event uses. It is more than 1 only for a batch that cannot be unpacked.
    pub(super) lines: u32,
    /// How many lines of the post follow.
    pub(super) lines_after: u32,
}

impl<'a> Delivery<'a> {
    pub(super) fn post(&self) -> &'a Post {
        &self.appended.post
    }

    fn message(&self) -> Option<&'a Message> {
        self.post().message.as_deref()
    }

    /// Returns the position after the post's last line, without a mark.
    pub(super) fn end(&mut self) -> Position {
        let post = self.post();
        *self.cache.end.get_or_insert_with(|| LineInfo::of(post, None).end)
    }

    /// Returns the event for the whole post, or `None` if the post has no message to show.
    pub(super) fn event(&mut self) -> Option<Arc<Event>> {
        let message = self.message()?;
        let origin = self.post().origin;
        Some(self.cache.event.get_or_insert_with(|| Arc::new(event_of(message, origin))).clone())
    }

    /// Returns an event for each line of the post.
    pub(super) fn line_events(&mut self) -> Rc<Vec<LineEvent>> {
        let events = self.cache.line_events.take().unwrap_or_else(|| Rc::new(self.unpack()));
        self.cache.line_events.insert(events).clone()
    }

    fn unpack(&mut self) -> Vec<LineEvent> {
        let post = self.post();
        let mut events = Vec::new();
        if let Some(message) = self.message()
            && message.content.batch().is_some()
        {
            let mut lines_after = post.lines;
            message.unpack(&mut |line| {
                // `unpack` passes on the batch itself if it has no valid payload.
                let lines = if line.content.batch().is_some() { post.lines } else { 1 };
                lines_after -= lines;
                events.push(LineEvent { event: Arc::new(event_of(line, post.origin)), lines, lines_after });
            });
        } else if let Some(event) = self.event() {
            events.push(LineEvent { event, lines: 1, lines_after: 0 });
        }
        events
    }

    /// Returns how many of the post's lines pass a filter.
    pub(super) fn coverage_by(&mut self, filter: &SubjectFilter) -> Coverage {
        let Some(message) = self.message() else { return Coverage::NoLines };
        // A report of lost messages from a leaf or its hub becomes a gap, which every reader gets.
        if features::LEAVES.is_built && message.lost_lines().is_some() {
            return Coverage::AllLines;
        }
        filter.coverage(self.cache.subjects.get_or_insert_with(|| subjects_of(message)))
    }

    /// Whether the post is a retained message that has already been replaced.
    pub(super) fn is_outdated(&self) -> bool {
        self.post().is_outdated(self.appended.offset.unwrap_or_default())
    }

    /// Queues the post's events for a reader that does not follow the room, if the reader wants the post.
    pub(super) fn push_without_cursor(&mut self, queue: &mut Queue) {
        if !queue.wants(self.post()) {
            return;
        }
        if !queue.wants_batches {
            for line in self.line_events().iter() {
                queue.push(&line.event);
            }
        } else if let Some(event) = self.event() {
            queue.push(&event);
        }
    }

    /// Queues the post as one [`WholeEnvelope`], for the MQTT server.
    pub(super) fn push_envelope(&self, position: Option<Step>, queue: &mut Queue) {
        let post = self.post();
        let Some(message) = self.message().cloned() else { return };
        let envelope = WholeEnvelope {
            message,
            rank: post.standing.rank,
            position,
            offsets: self.appended.offset.map_or(0..0, |offset| offset..offset + u64::from(post.lines)),
            age: self.age,
            is_earlier: post.is_earlier(),
            is_outdated: self.is_outdated(),
        };
        queue.push(&Arc::new(Event::Envelope(Box::new(envelope))));
    }
}

/// Lists the subjects of a message's lines, without immediate repetitions. Chat has none.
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
