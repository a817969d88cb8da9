//! Connects the store of large payloads to the rooms and to the node's commands.
//!
//! A message with a large payload carries only a reference. Members fetch the payload separately, which
//! [`Blobs`] does. In a build without large payloads, the methods here do nothing or go straight to the
//! rooms.

use std::time::Instant;

use async_channel::Sender;
use warren_base::{memory::Usage, optional::Optional};
use warren_gossip::internal::{self as gossip, Router};
use warren_model::{Content, Room, features, large::PayloadId, room_members::RoomEvent};
use warren_net::internal::protocols::Streams;
use warren_rooms::{RoomError, Rooms};

use crate::{
    api::{Answer, PayloadCommand, Refusal, Storage, reply},
    blobs::{Blobs, Event, View},
    node::settings,
    settings::Config,
};

/// The store of the large payloads.
pub(super) struct LargePayloads {
    payloads: Optional<Blobs, { features::HAS_LARGE as usize }>,
}

/// A message that refers to a large payload, ready to be sent.
pub(super) struct Publication {
    pub(super) room: Room,
    pub(super) content: Content,
    /// Receives the result of sending, which is passed to the client once the large payload is stored.
    pub(super) answer: Sender<Result<Answer, Refusal>>,
}

impl LargePayloads {
    pub(super) fn new(config: &Config, rooms: &Rooms, streams: &Streams, now: Instant) -> Self {
        // With `--plain` the node sends only bare text, so it stores no large payloads.
        let budget = if config.plain { 0 } else { config.keep.bytes };
        let payloads = Optional::new(|| {
            let is_lazy = settings::disk(config).is_lazy;
            let mut payloads =
                Blobs::new(budget, config.history.as_deref(), is_lazy, streams, now, &config.faults);
            if rooms.log().missing_disk().is_none() {
                payloads.survey_at_start(now);
            }
            payloads
        });
        LargePayloads { payloads }
    }

    /// Returns the maximum size of a large payload, in bytes.
    pub(super) fn max_large_payload_bytes(&self) -> usize {
        self.payloads.get().map_or(0, Blobs::max_large_payload_bytes)
    }

    pub(super) fn has(&self, room: &Room, id: PayloadId) -> bool {
        self.payloads.get().is_some_and(|payloads| payloads.has(room, id))
    }

    /// Returns how durably a large payload is stored when the node acknowledges it.
    pub(super) fn storage(&self) -> Storage {
        self.payloads.get().map_or(Storage::Memory, Blobs::storage)
    }

    pub(super) fn on_memory(&mut self, usage: &Usage, now: Instant) {
        self.payloads.with(|payloads| payloads.on_memory(usage, now));
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.payloads.get()?.next_timeout()
    }

    pub(super) fn next(&mut self) -> impl Future<Output = Event> {
        self.payloads.next(Blobs::next)
    }

    pub(super) async fn end(&mut self) {
        self.payloads.run(Blobs::end).await;
    }

    /// Whether a confirmation waits for neighbours to fetch a large payload.
    pub(super) fn is_confirming(&self) -> bool {
        self.payloads.get().is_some_and(Blobs::is_confirming)
    }

    /// Carries out a command. Returns a message if the rooms have to send one.
    pub(super) fn on_command(
        &mut self,
        command: PayloadCommand,
        answer: Sender<Result<Answer, Refusal>>,
        rooms: &Rooms,
        mesh: &Router,
    ) -> Option<Publication> {
        let (payloads, view) = self.store_and_view(rooms, mesh)?;
        match command {
            PayloadCommand::Get(room, large, may_fetch) => {
                payloads.get(room, large.id(), may_fetch, answer, &view)
            }
            PayloadCommand::Hold(room, payload, subject) => {
                payloads.store_for_publishing(room, payload, subject, answer, view.now)
            }
            PayloadCommand::Store(room, payload) => reply(
                &payloads.defer_until_stored(room, payload.clone(), answer),
                Ok(Answer::LargePayload(payload)),
            ),
            PayloadCommand::Refused => payloads.on_refused(view.now),
            // Another client has made the room private since the large payload was prepared.
            PayloadCommand::Send(room, payload, _)
                if view.rooms.membership().is_private(&room) && !payload.is_encrypted() =>
            {
                reply(&answer, Err(Refusal::from(RoomError::NotInRoom(room))));
            }
            PayloadCommand::Send(room, payload, data) => {
                let answer = payloads.defer_until_stored(room.clone(), payload, answer);
                return Some(Publication { room, content: Content::Data(data), answer });
            }
        }
        None
    }

    /// Answers when the neighbours have this node's latest `messages`, and at least one of them has each
    /// large payload.
    pub(super) fn confirm(
        &mut self,
        room: Option<Room>,
        messages: u32,
        answer: Sender<Result<Answer, Refusal>>,
        rooms: &mut Rooms,
        mesh: &Router,
    ) {
        let Some((payloads, view)) = self.store_and_view(rooms, mesh) else {
            return rooms.confirm(room, messages, answer.into());
        };
        let room = match room {
            Some(room) => Ok(room),
            None => view.rooms.membership().resolve_room(None),
        };
        match room {
            Ok(room) => payloads.confirm(room, messages, Some(answer), &view),
            Err(error) => reply(&answer, Err(error.into())),
        }
    }

    /// Begins to wait until neighbours have all large payloads. See [`Self::is_confirming`].
    pub(super) fn confirm_all(&mut self, rooms: &Rooms, mesh: &Router) {
        if let Some((payloads, view)) = self.store_and_view(rooms, mesh) {
            for room in view.rooms.membership().room_names() {
                // `u32::MAX` covers all of this node's messages, and `None` means that no client awaits an
                // answer.
                payloads.confirm(room.clone(), u32::MAX, None, &view);
            }
        }
    }

    pub(super) fn on_event(&mut self, event: Event, rooms: &Rooms, mesh: &Router) {
        let Some((payloads, view)) = self.store_and_view(rooms, mesh) else { return };
        payloads.on_event(event, &view);
    }

    pub(super) fn on_mesh(&mut self, event: &gossip::Event, rooms: &Rooms, mesh: &Router) {
        if let gossip::Event::Subscribed { peer, topic } = event {
            let Some((payloads, view)) = self.store_and_view(rooms, mesh) else { return };
            payloads.on_subscribed(peer, *topic, &view);
        }
    }

    pub(super) fn on_room(&mut self, event: &RoomEvent, rooms: &mut Rooms, now: Instant) {
        let Some(payloads) = self.payloads.get_mut() else { return };
        match event {
            // Collect the references among the retained messages that were read from disk, so that their
            // large payloads are kept.
            RoomEvent::Joined(room) if payloads.has_disk() => rooms.note_retained(room),
            RoomEvent::Left(room) => payloads.on_left(room),
            _ => {}
        }
        for room in rooms.take_forgotten() {
            payloads.on_forgotten(&room, now);
        }
    }

    /// Passes new and replaced references to the store, and hands the confirmations that no longer wait for a
    /// large payload to the rooms.
    pub(super) fn poll(&mut self, rooms: &mut Rooms, mesh: &Router) {
        if !features::HAS_LARGE {
            return;
        }
        let changes = rooms.take_references();
        let forgotten = rooms.take_forgotten();
        let Some((payloads, view)) = self.store_and_view(rooms, mesh) else { return };
        for reference in changes.references {
            payloads.on_reference(reference, &view);
        }
        for (room, message) in &changes.replaced {
            payloads.on_replaced(room, *message, view.now);
        }
        for room in &forgotten {
            payloads.on_forgotten(room, view.now);
        }
        payloads.poll(&view);
        while let Some((payloads, view)) = self.store_and_view(rooms, mesh)
            && let Some((room, messages, answer)) = payloads.next_confirmed(&view)
        {
            rooms.confirm(Some(room), messages, answer.into());
        }
    }

    /// Returns the store, with the view of the node that its methods need.
    fn store_and_view<'a>(&mut self, rooms: &'a Rooms, mesh: &'a Router) -> Option<(&mut Blobs, View<'a>)> {
        let payloads = self.payloads.get_mut()?;
        let view = View { rooms, mesh, now: Instant::now() };
        Some((payloads, view))
    }
}
