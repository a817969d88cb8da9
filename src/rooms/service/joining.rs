//! Joining and leaving rooms.

use libp2p::PeerId;

use super::{Context, JoinedRoom, RoomEvent, Rooms, delivering::Backlog};
use crate::{
    api::current::{Event, Refusal},
    features,
    model::{Room, cursor::Place},
    rooms::{
        members::{Announcer, Members},
        order::Order,
    },
};

impl Rooms {
    pub(crate) fn join_room(&mut self, room: Room, cx: &mut Context<'_>) -> Result<(), Refusal> {
        self.visits.retain(|(visited, _)| *visited != room);
        if self.joined.contains_key(&room) {
            self.want_history(&room);
            return Ok(());
        }
        let is_private = self.is_private(&room);
        if features::MQTT.is_built && !is_private && self.never_public.as_ref() == Some(&room) {
            return Err(Refusal::NotPrivate(room));
        }
        if !is_private {
            self.check_public(&room)?;
        }
        self.enter(room.clone(), self.topic(&room), is_private, cx)?;
        if self.is_keyless(&room) {
            self.report(self.why_closed(&room).to_string());
        }
        self.warn_of_twins(&room);
        Ok(())
    }

    /// Adds a room that this node is not in. `topic`: its name on the wire, unless it is closed.
    pub(super) fn enter(
        &mut self,
        room: Room,
        topic: Option<Room>,
        is_private: bool,
        cx: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        if self.joined.is_full() {
            return Err(Refusal::TooManyRooms);
        }
        let now = self.now;
        let topic = match topic {
            Some(topic) => Some(cx.mesh.subscribe(topic.as_str(), now).ok_or(Refusal::TooManyRooms)?),
            None => None,
        };
        let mut members = Members::default();
        // In a private room a neighbour has to prove first that it is a member.
        let open = topic.filter(|_| !self.is_confidential(&room));
        let neighbours: Vec<PeerId> =
            open.into_iter().flat_map(|topic| cx.mesh.subscribers(topic).copied()).collect();
        for peer in &neighbours {
            members.subscribed(*peer, now);
        }
        let announcer = Announcer::new(now);
        let state = JoinedRoom {
            topic,
            former: None,
            is_private,
            members,
            announcer,
            joined: now,
            has_history: true,
            compared: now,
            place: Place::default(),
            order: Order::new(self.clock.time(), now),
            backlog: Backlog::default(),
            pause: None,
            lagging: Vec::new(),
        };
        // The table is not full, as was checked above.
        let _ = self.joined.insert(room.clone(), Box::new(state));
        self.order.push(room.clone());
        self.show_rooms();
        cx.metrics.joined(&room);
        self.private.on_joined(&room, now);
        self.events.push_back(RoomEvent::Joined(room.clone()));
        self.memory.on_joined(&room);
        for peer in neighbours {
            self.memory.on_neighbour(&room, &self.local, peer, now);
            self.events.push_back(RoomEvent::Neighbour(room.clone(), peer));
            self.event_bus.emit(Event::MemberJoined { room: room.clone(), peer, nick: None });
        }
        Ok(())
    }

    /// Joins a private room of which this node has just got a key or an invitation. `was_keyless`: it may be there already, with
    /// nothing that could open the room.
    pub(super) fn join_private(
        &mut self,
        room: &Room,
        was_keyless: bool,
        cx: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        self.names.note(room, true);
        let order = self.order.clone();
        if was_keyless {
            // It need not be there.
            let _ = self.part(room, cx);
        }
        self.join_room(room.clone(), cx)?;
        self.sort(&order);
        Ok(())
    }

    /// Leaves a room, but does not forget a private one.
    pub(crate) fn part(&mut self, room: &Room, cx: &mut Context<'_>) -> Result<(), Refusal> {
        if !self.joined.contains_key(room) {
            return Err(Refusal::NotInRoom(room.clone()));
        }
        self.visits.retain(|(visited, _)| visited != room);
        self.publish_gone(room, cx);
        self.end_order(room, cx);
        if let Some(left) = self.joined.remove(room) {
            for topic in left.topic.into_iter().chain(left.former.map(|(topic, _)| topic)) {
                cx.mesh.unsubscribe(topic, self.now);
            }
        }
        self.private.on_left(room);
        cx.metrics.left(room);
        self.memory.history.forget(room);
        self.memory.exchanges.on_left(room);
        self.order.retain(|other| other != room);
        self.show_rooms();
        self.events.push_back(RoomEvent::Left(room.clone()));
        Ok(())
    }
}
