//! Publishing: what a user sends, and what the node itself publishes.

use async_channel::Sender;

use super::{
    Context, Rooms,
    publisher::{Outgoing, Publisher, SealedMessage, SendError, Target},
};
use crate::{
    api::current::{Answer, Event, MessageId, Refusal},
    limits,
    mesh::message_id,
    model::{
        Content, Room,
        post::{Origin, Post},
    },
    rooms::{
        envelope::{Body, Envelope},
        members::Members,
    },
};

impl Rooms {
    /// Publishes what a user says, and answers when it is on its way, which may be later. `client` sends it.
    pub(crate) fn send_message(
        &mut self,
        room: Option<Room>,
        content: Content,
        (client, answer): (u32, Sender<Result<Answer, Refusal>>),
        cx: &mut Context<'_>,
    ) {
        let sealed = self.joined.named(room).and_then(|room| {
            let (publisher, mut target) = self.target(&room).ok_or(Refusal::NoRoom)?;
            let body = publisher.check(&target, content)?;
            let sealed = publisher.seal(&mut target, &body).map_err(|e| Refusal::Publish(e.to_string()))?;
            let sealed = sealed.ok_or_else(|| self.privacy.why_closed(&room))?;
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
        self.publisher.has_just_sent(self.now)
    }

    /// A message that waits may be published now.
    pub(super) fn retry(&mut self, cx: &mut Context<'_>) {
        if let Some(outgoing) = self.publisher.take_outgoing() {
            self.try_send(outgoing, cx);
        }
    }

    /// Publishes a message, or keeps it for later if a peer has to take earlier ones first or is to come back.
    fn try_send(&mut self, outgoing: Outgoing, cx: &mut Context<'_>) {
        let handed = match self.target(&outgoing.room) {
            Some((publisher, target)) => publisher.hand_over(&target, &outgoing.sealed, &outgoing.body, cx),
            None => Err(SendError::NoPeers),
        };
        let result = match handed {
            Ok(id) => Ok(id),
            // A series goes on while no peer takes messages: they get it from the history, and put it in order.
            Err(error) if self.is_for_later(&outgoing, &error, cx) => {
                self.compare_room(&outgoing.room, self.now + limits::HISTORY_PACE);
                Ok(message_id(&outgoing.sealed.data))
            }
            Err(SendError::Busy | SendError::Away) if self.now < outgoing.give_up => {
                return self.publisher.keep(outgoing);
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
            self.publisher.on_sent(self.now);
            self.on_sent(&room, body, &sealed, (id, Origin::Client(client)), cx);
            Answer::Sent { room, id }
        });
        // Nothing may wait for the answer any more.
        let _ = answer.try_send(answered);
    }

    /// Whether a message needs no peer: another client of this node reads it, or the node stays and retains it.
    fn is_wanted_here(&self, Outgoing { client, room, body, .. }: &Outgoing) -> bool {
        let is_visited = self.joined.is_visited(room);
        self.outlet.faces().has_other_listener(*client, room, is_visited)
            || body.retained() != 0 && !is_visited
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
        if self.publisher.is_plain()
            && let Body::Said(content) = &body
        {
            return self.deliver_plain(room, self.local, content.text().0.to_owned(), (id, origin), cx);
        }
        let envelope = Envelope {
            author: self.local,
            room: room.clone(),
            nick: self.nick().clone(),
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

    /// Publishes what the operator wants said in the first room, when a member is there.
    pub(super) fn publish_first(&mut self, room: &Room, cx: &mut Context<'_>) {
        let has_neighbour = self.members(room).is_some_and(Members::has_neighbour);
        // The first announcement ends the wait for the time.
        let is_ready = has_neighbour && self.privacy.keys.is_confirmed(room) && !self.clock.is_unsure();
        if self.order().first() == Some(room) && is_ready {
            for text in self.publisher.take_first_texts() {
                let checked = self
                    .target(room)
                    .map_or(Ok(()), |(publisher, target)| publisher.check_secret(&target, &text));
                let body = Body::text(text);
                match checked.and_then(|()| self.publish(room, &body, cx)) {
                    Ok((sealed, id)) => {
                        self.on_sent(room, body, &sealed, (id, Origin::Configuration), cx);
                        self.reseal(room);
                    }
                    Err(e) => {
                        let trouble = format!("--publish failed in '{room}': {e}");
                        self.outlet.faces().emit(Event::Problem(trouble));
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
        let (publisher, mut target) = self.target(room).ok_or(SendError::NoPeers)?;
        let sealed = publisher.seal(&mut target, body)?.ok_or(SendError::NoPeers)?;
        publisher.hand_over(&target, &sealed, body, cx).map(|id| (sealed, id))
    }

    /// A room has another key, or another message has taken the number: what waits is sealed again.
    pub(super) fn reseal(&mut self, room: &Room) {
        if let Some((publisher, mut target)) = self.target(room) {
            publisher.reseal(&mut target);
        }
    }

    /// The publisher, and what it needs for a room that this node is in.
    fn target<'a>(&'a mut self, room: &'a Room) -> Option<(&'a mut Publisher, Target<'a>)> {
        let Rooms { publisher, joined, privacy, clock, now, .. } = self;
        Some((publisher, Target { room, state: joined.get_mut(room)?, privacy, clock, now: *now }))
    }
}
