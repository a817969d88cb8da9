//! Publishing: what a user sends, and what the node itself publishes.

use std::time::Instant;

use async_channel::Sender;
use libp2p::identity::SigningError;

use super::{Context, Rooms};
use crate::{
    api::current::{Answer, Event, MessageId, Refusal},
    limits,
    mesh::{PublishError, RawMessage, message_id},
    model::{
        Content, Room, Timestamp,
        cursor::Place,
        post::{Origin, Post},
    },
    rooms::{
        envelope::{self, Body, Envelope},
        members::Members,
    },
};

/// A message that waits until a peer has taken earlier ones, or until the only peer is back.
pub(super) struct Outgoing {
    room: Room,
    body: Body,
    /// The client that sends it.
    client: u32,
    /// The same at each try.
    sealed: SealedMessage,
    answer: Sender<Result<Answer, Refusal>>,
    pub(super) give_up: Instant,
}

/// A message's data, and the time and the place that it names.
pub(super) struct SealedMessage {
    data: Vec<u8>,
    time: Timestamp,
    place: Place,
}

/// Why a message was not published.
#[derive(Debug, thiserror::Error)]
pub(super) enum SendError {
    #[error("no peer is in the room")]
    NoPeers,
    /// A member lost its connection a moment ago, and may be back soon.
    #[error("no peer is in the room at the moment")]
    Away,
    #[error("peers take no messages at the moment")]
    Busy,
    #[error("the same text was sent a moment ago, and plain rooms drop repeats")]
    Duplicate,
    #[error(transparent)]
    Signing(#[from] SigningError),
    /// It would not be private.
    #[error("{0}")]
    Private(String),
    #[error(
        "it has a part of an invitation to a private room, and this room is public; pass an invitation on in a direct message"
    )]
    Secret,
}

impl From<PublishError> for SendError {
    fn from(error: PublishError) -> Self {
        match error {
            PublishError::NoPeers => SendError::NoPeers,
            PublishError::Away => SendError::Away,
            PublishError::Busy => SendError::Busy,
            PublishError::Duplicate => SendError::Duplicate,
        }
    }
}

impl Rooms {
    /// Publishes what a user says, and answers when it is on its way, which may be later. `client` sends it.
    pub(crate) fn send_message(
        &mut self,
        room: Option<Room>,
        content: Content,
        (client, answer): (u32, Sender<Result<Answer, Refusal>>),
        cx: &mut Context<'_>,
    ) {
        let sealed = self.check(room, content).and_then(|(room, body)| {
            let sealed = self.seal(&room, &body).map_err(|e| Refusal::Publish(e.to_string()))?;
            let sealed = sealed.ok_or_else(|| self.why_closed(&room))?;
            Ok((room, body, sealed))
        });
        match sealed {
            Ok((room, body, sealed)) => {
                let give_up = self.now + limits::PUBLISH_PATIENCE;
                self.try_send(Outgoing { room, body, client, sealed, answer, give_up }, cx);
            }
            // Nothing may wait for the answer any more.
            Err(refusal) => drop(answer.try_send(Err(refusal))),
        }
    }

    /// Whether a message was sent a moment ago, and may still be on its way.
    pub fn has_just_sent(&self) -> bool {
        self.latest_sent.is_some_and(|sent| self.now < sent + limits::DELIVERY)
    }

    fn check(&mut self, room: Option<Room>, content: Content) -> Result<(Room, Body), Refusal> {
        let room = self.named(room)?;
        let size = content.size();
        if size == 0 {
            return Err(Refusal::EmptyText);
        }
        if size > limits::TEXT_BYTES {
            return Err(Refusal::TooLong(size));
        }
        if self.plain.is_some() && !matches!(content, Content::Text(_)) {
            return Err(Refusal::TextOnly);
        }
        let text = match content.data() {
            // A series that lacks a message would stall, and only a private room has one by default.
            Some(data) if data.series.is_empty() => std::str::from_utf8(&data.bytes).unwrap_or_default(),
            _ => content.text().0,
        };
        self.check_secret(&room, text).map_err(|e| Refusal::Publish(e.to_string()))?;
        Ok((room, Body::Said(content)))
    }

    /// Refuses a text for a public room that has an invitation to a private one, or a line of it.
    fn check_secret(&mut self, room: &Room, text: &str) -> Result<(), SendError> {
        let is_secret = !self.is_private(room) && self.invitations.feed(text, false, self.now).is_some();
        if is_secret { Err(SendError::Secret) } else { Ok(()) }
    }

    /// Lets the faces know which rooms this node is in, and which of them are private.
    pub(super) fn show_rooms(&self) {
        let mut rooms = Vec::new();
        for room in &self.order {
            rooms.push((room.clone(), self.is_private(room)));
        }
        self.event_bus.set_rooms(rooms);
    }

    /// Publishes a message, or keeps it for later if a peer has to take earlier ones first or is to come back.
    pub(super) fn try_send(&mut self, outgoing: Outgoing, cx: &mut Context<'_>) {
        let result = match self.hand_over(&outgoing.room, &outgoing.sealed, &outgoing.body, cx) {
            Ok(id) => Ok(id),
            // A series goes on while no peer takes messages: they get it from the history, and put it in order.
            Err(error) if self.is_for_later(&outgoing, &error, cx) => {
                self.compare_room(&outgoing.room, self.now + limits::HISTORY_PACE);
                Ok(message_id(&outgoing.sealed.data))
            }
            Err(SendError::Busy | SendError::Away) if self.now < outgoing.give_up => {
                self.outgoing = Some(outgoing);
                return;
            }
            // Members that come later get it, too.
            Err(SendError::NoPeers | SendError::Away) if self.is_wanted_here(&outgoing) => {
                Ok(message_id(&outgoing.sealed.data))
            }
            Err(SendError::NoPeers | SendError::Away) => Err(Refusal::NoPeers(outgoing.room.clone())),
            Err(e) => Err(Refusal::Publish(e.to_string())),
        };
        let Outgoing { room, body, client, answer, sealed, .. } = outgoing;
        let answered = result.map(|id| {
            self.latest_sent = Some(self.now);
            self.on_sent(&room, body, &sealed, (id, Origin::Client(client)), cx);
            Answer::Sent { room, id }
        });
        // Nothing may wait for the answer any more.
        let _ = answer.try_send(answered);
    }

    /// Whether a message needs no peer: another client of this node reads it, or the node stays and retains it.
    fn is_wanted_here(&self, Outgoing { client, room, body, .. }: &Outgoing) -> bool {
        let is_visited = self.is_visited(room);
        self.event_bus.has_other_listener(*client, room, is_visited) || body.retained() != 0 && !is_visited
    }

    /// Whether a message that was not published is only remembered.
    fn is_for_later(&self, outgoing: &Outgoing, error: &SendError, cx: &Context<'_>) -> bool {
        matches!(&outgoing.body, Body::Said(content) if content.is_of_series())
            && self.subscription(&outgoing.room).is_some_and(|topic| match error {
                SendError::Busy => cx.mesh.is_stalled(topic),
                error => matches!(error, SendError::NoPeers | SendError::Away),
            })
    }

    /// A message of this node is accepted: it takes its numbers, is remembered, and is shown to the other clients.
    fn on_sent(
        &mut self,
        room: &Room,
        body: Body,
        sealed: &SealedMessage,
        (id, origin): (MessageId, Origin),
        cx: &mut Context<'_>,
    ) {
        cx.stats.sent = cx.stats.sent.wrapping_add(1);
        if let (Some(_), Body::Said(content)) = (&self.plain, &body) {
            return self.deliver_plain(room, self.local, content.text().0.to_owned(), (id, origin), cx);
        }
        let envelope = Envelope {
            author: self.local,
            room: room.clone(),
            nick: self.nick.clone(),
            time: sealed.time,
            body,
        };
        self.store(room, envelope.key(id), &sealed.data);
        let post = Post::new(envelope, sealed.place, id, origin);
        if let Some(state) = self.joined.get_mut(room) {
            state.place = sealed.place.after(post.lines);
        }
        self.post(room, post, true, cx);
    }

    /// Whether this node is in a room only for as long as its clients are there.
    fn is_visited(&self, room: &Room) -> bool {
        self.visits.iter().any(|(visited, _)| visited == room)
    }

    /// Publishes what the operator wants said in the first room, when a member is there.
    pub(super) fn publish_first(&mut self, room: &Room, cx: &mut Context<'_>) {
        let has_neighbour = self.members(room).is_some_and(Members::has_neighbour);
        // The first announcement ends the wait for the time.
        let is_ready = has_neighbour && self.private.is_confirmed(room) && !self.clock.is_unsure();
        if self.order.first() == Some(room) && is_ready {
            for text in std::mem::take(&mut self.publish) {
                let checked = self.check_secret(room, &text);
                let body = Body::text(text);
                match checked.and_then(|()| self.publish(room, &body, cx)) {
                    Ok((sealed, id)) => {
                        self.on_sent(room, body, &sealed, (id, Origin::Configuration), cx);
                        self.reseal(room);
                    }
                    Err(e) => {
                        let trouble = format!("--publish failed in '{room}': {e}");
                        self.event_bus.emit(Event::Problem(trouble));
                    }
                }
            }
        }
    }

    /// Signs and publishes.
    pub(super) fn publish(
        &mut self,
        room: &Room,
        body: &Body,
        cx: &mut Context<'_>,
    ) -> Result<(SealedMessage, MessageId), SendError> {
        let sealed = self.seal(room, body)?.ok_or(SendError::NoPeers)?;
        self.hand_over(room, &sealed, body, cx).map(|id| (sealed, id))
    }

    /// The data that gossipsub carries. `None`: the room is closed.
    fn seal(&mut self, room: &Room, body: &Body) -> Result<Option<SealedMessage>, SendError> {
        let (Some(topic), Some(state)) = (self.topic(room), self.joined.get_mut(room)) else {
            return Ok(None);
        };
        let time = self.clock.tick();
        // The first line begins a run of its own, so that a reader which began before it knows that it should have all.
        let is_first = state.place.run == 0 || state.place.number == 0 && body.is_said();
        // No envelope has as many lines as bytes.
        if is_first || state.place.after(limits::TEXT_BYTES as u32).number == u32::MAX {
            state.place = Place { run: time.bits(), number: 0 };
        }
        let place = state.place;
        let data = match body {
            Body::Said(Content::Text(text)) if self.plain.is_some() => text.as_bytes().to_vec(),
            _ => envelope::seal_at(&self.key, &topic, &self.nick, (time, place), body)?,
        };
        Ok(Some(SealedMessage { data: self.encrypt(room, body, time, data)?, time, place }))
    }

    /// A room has another key, or another message has taken the number: what waits is sealed again.
    pub(super) fn reseal(&mut self, room: &Room) {
        let Some(mut outgoing) = self.outgoing.take_if(|outgoing| outgoing.room == *room) else { return };
        if let Ok(Some(sealed)) = self.seal(room, &outgoing.body) {
            outgoing.sealed = sealed;
        }
        self.outgoing = Some(outgoing);
    }

    fn hand_over(
        &mut self,
        room: &Room,
        sealed: &SealedMessage,
        body: &Body,
        cx: &mut Context<'_>,
    ) -> Result<MessageId, SendError> {
        let (topic, name) = self.may_publish(room, body, cx.mesh)?;
        let (data, now) = (&sealed.data, self.now);
        // `warren-bench private` looks for the topic.
        log::trace!("publishes to {name}");
        let id = match &mut self.plain {
            None => {
                let raw = RawMessage { data, topic: name.as_str().as_bytes(), ..RawMessage::default() };
                cx.mesh.publish(topic, &raw, now).map_err(|error| self.publish_error(room, error))?
            }
            Some(signer) => {
                let clock_ms = self.clock.now().ms();
                let publish = |raw: &RawMessage<'_>| cx.mesh.publish(topic, raw, now);
                signer.sign(data, room.as_str(), clock_ms, publish)??
            }
        };
        cx.metrics.published(room, data.len());
        Ok(id)
    }
}
