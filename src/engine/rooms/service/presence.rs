//! Presence: this node announces itself, and members come and go.

use std::time::{Duration, Instant};

use libp2p::{Multiaddr, PeerId};

use super::{Context, RoomEvent, Rooms};
use crate::{
    base::model::{Nick, Role, Room, cursor::Place},
    engine::{
        api::{Event, EventBus, RoomInfo},
        rooms::{
            envelope::{Body, Envelope, marks},
            members::{self, Announcer, MemberChange, Members, Sign},
        },
    },
    net::{
        connections::limits,
        gossip::{Router, TopicId},
    },
};

impl Rooms {
    /// Announces this node again in all rooms, as soon as the interval between announcements allows it.
    pub fn announce_soon(&mut self, now: Instant) {
        self.joined.announce_soon(now);
    }

    /// Whether this node announces itself at the next [`Self::poll`].
    pub fn is_announcement_due(&self, now: Instant) -> bool {
        !self.publisher.is_plain() && self.joined.values().any(|state| state.announcer.is_due(now))
    }

    /// Whether a connected peer is in a room of this node.
    pub fn is_neighbour(&self, peer: &PeerId) -> bool {
        self.joined.values().any(|state| state.members.is_neighbour(peer))
    }

    /// One of several connections to a peer is closed. Messages may be lost with it, in both directions: gossipsub sends each
    /// over one connection.
    pub fn on_connection_closed(&mut self, peer: PeerId, now: Instant) {
        for (room, state) in self.joined.iter().filter(|(_, state)| state.members.is_neighbour(&peer)) {
            match state.members.neighbours() > limits::ROOM_LINKS {
                true => self.memory.on_neighbour(room, &self.local, peer, true, now),
                false => self.memory.exchanges.request(room, peer, now),
            }
        }
    }

    /// The last connection to a peer is closed. In a room where it was the only neighbour no other peer could report
    /// that it left, so it counts as gone; but it sent no goodbye, and remains a candidate to dial.
    pub fn on_disconnected(&mut self, peer: &PeerId) {
        self.on_lost(peer, true);
    }

    /// The same for a peer that may have been in no mesh.
    pub(crate) fn on_lost(&mut self, peer: &PeerId, was_in_mesh: bool) {
        self.clock.on_disconnected(peer);
        self.privacy.keys.on_disconnected(peer);
        let mut left = Vec::new();
        for (room, state) in self.joined.iter_mut() {
            let had_neighbour = state.members.has_neighbour();
            if state.members.is_neighbour(peer) {
                state.members.disconnected(peer);
                state.members.on_lost(peer, was_in_mesh, self.now);
            }
            if had_neighbour && !state.members.has_neighbour() {
                self.memory.exchanges.on_alone(room);
                state.order.unsettle();
                self.privacy.keys.on_alone(room, self.now);
            }
            if !state.members.has_neighbour() && state.members.member(peer).is_some() {
                left.push(room.clone());
            }
        }
        for room in left {
            self.remove_member(room, *peer);
        }
    }

    pub fn infos(&self, mesh: &Router) -> Vec<RoomInfo> {
        let info = |room: &Room| {
            let members = self.members(room).into_iter().flat_map(Members::iter);
            let nick_of = |peer, nick: &Nick| self.name_in(room, peer, nick.clone());
            RoomInfo {
                room: room.clone(),
                is_private: self.is_private(room),
                members: members
                    .map(|(peer, member)| (*peer, member.nick.as_ref().map(|nick| nick_of(peer, nick))))
                    .collect(),
                mesh: self.subscription(room).map_or(0, |topic| mesh.mesh(topic).count()),
            }
        };
        self.order().iter().map(info).collect()
    }

    /// What this node is in each of its rooms that is private and open.
    pub(crate) fn roles(&self) -> Vec<Option<Role>> {
        let role = |room| {
            let access = self.privacy.keys.get(room)?;
            let role = if access.is_owner() { Role::Owner } else { Role::Member };
            Some(if access.is_keeper() { Role::Keeper } else { role })
        };
        self.order().iter().map(role).collect()
    }

    pub(super) fn announce(&mut self, addrs: &[Multiaddr], now: Instant, cx: &mut Context<'_>) {
        let due = self.joined.iter().filter(|(_, state)| state.announcer.is_due(now));
        let rooms: Vec<Room> = due.map(|(room, _)| room.clone()).collect();
        for room in rooms {
            let Some(state) = self.joined.get_mut(&room) else { continue };
            // The next newcomer makes it due again.
            if state.topic.is_none_or(|topic| cx.mesh.subscribers(topic).next().is_none()) {
                state.announcer.postpone(now);
                continue;
            }
            if let Some(until) = self.clock.wait_for_time(now) {
                state.announcer = Announcer::new(until);
                continue;
            }
            let published = self.publish(&room, &self.publisher.announcement(addrs), cx);
            let Some(state) = self.joined.get_mut(&room) else { continue };
            match published {
                Ok((_, id)) => {
                    state.announcer.done(now);
                    self.publisher.echoes.on_announced(&room, &id, now);
                }
                // All queues are full.
                Err(_) => state.announcer.postpone(now),
            }
            if published.is_ok() && state.members.take_cut_off() {
                self.publish_mark(&room, marks::MISSING, &[], cx);
            }
            self.publish_first(&room, cx);
        }
    }

    pub(super) fn publish_gone(&mut self, room: &Room, cx: &mut Context<'_>) {
        // While its clock is unsure, this node has not said that it is there.
        if !self.publisher.is_plain() && !self.clock.is_unsure() {
            // Without peers there is none to miss it.
            let _ = self.publish(room, &Body::Gone, cx);
        }
    }

    pub(super) fn on_subscribed(&mut self, peer: PeerId, topic: TopicId, cx: &mut Context<'_>) {
        let Some(room) = self.joined.room_of(topic) else { return };
        let is_known = self.members(&room).is_some_and(|members| members.member(&peer).is_some());
        if !self.privacy.is_confidential(&room) || is_known {
            self.on_neighbour(room, peer, cx);
        } else if let Some(state) = self.joined.get_mut(&room) {
            // Both have to prove that they are members: an announcement does, and so does an exchange.
            let now = self.now;
            state.announcer.answer(now, Duration::ZERO);
            self.memory.on_neighbour(&room, &self.local, peer, false, now);
        }
    }

    /// A connected peer is in a room.
    pub(super) fn on_neighbour(&mut self, room: Room, peer: PeerId, cx: &mut Context<'_>) {
        let now = self.now;
        if let Some(state) = self.joined.get_mut(&room) {
            let is_full = state.members.is_full();
            let is_new = state.members.subscribed(peer, now) == MemberChange::Joined;
            state.note_role(peer, cx.mesh);
            if is_new {
                let evicted = state.members.take_evicted();
                self.outlet.faces().emit(Event::MemberJoined { room: room.clone(), peer, nick: None });
                on_evicted(self.outlet.faces(), &room, evicted);
            }
            // Lookups in the DHT make many connections that are pruned as soon as they may be. They are worth nothing until then.
            let is_spare = !is_new && state.members.neighbours() > limits::ROOM_LINKS;
            // A new neighbour gets an announcement at once: no other peer may be there to send one. One that was a
            // member before is likely to know this node; should it have restarted, other members of a large room answer
            // it, too. An answer to each would be 38 announcements a second among 1,000 (`warren-bench sim`).
            if is_new && !is_full
                || !is_spare && fastrand::f64() < members::answer_chance(state.members.len())
            {
                state.announcer.answer(now, Duration::ZERO);
            }
            self.outlet.push(RoomEvent::Neighbour(room.clone(), peer));
            self.memory.on_neighbour(&room, &self.local, peer, is_spare, now);
        }
        self.publish_first(&room, cx);
    }

    /// A member sent a message.
    pub(super) fn on_member(&mut self, room: &Room, peer: PeerId, sign: Sign<'_>) {
        let (now, nick) = (self.now, sign.nick.clone());
        let Some(state) = self.joined.get_mut(room) else { return };
        match state.members.heard(peer, sign, now) {
            MemberChange::Joined => {
                let evicted = state.members.take_evicted();
                self.joined.answer_newcomer(room, now);
                let nick = self.shown_name(room, &peer, Some(nick));
                self.outlet.faces().emit(Event::MemberJoined { room: room.clone(), peer, nick });
                on_evicted(self.outlet.faces(), room, evicted);
            }
            MemberChange::Renamed => {
                if let Some(nick) = self.shown_name(room, &peer, Some(nick)) {
                    self.outlet.faces().emit(Event::MemberRenamed { room: room.clone(), peer, nick });
                }
            }
            MemberChange::None => {}
        }
    }

    /// Tells the MQTT server what a live envelope shows: whether its author is a broker, too. One of 0.2, which numbers no lines,
    /// does not announce that, and is known by its series.
    pub(super) fn note_broker(&mut self, envelope: &Envelope, place: Place, is_announced: bool) {
        let Envelope { author, room, nick, body, .. } = envelope;
        let is_broker = match body {
            _ if !self.publisher.is_broker(room) => return,
            Body::Here(..) if place.run != 0 => is_announced,
            Body::Said(content) if place.run == 0 && content.is_of_series() => true,
            _ => return,
        };
        // A broker goes by its nickname, since one person may have several.
        let name = (is_broker && !self.moderation.is_muted(author))
            .then(|| self.moderation.mark_taken(self.members(room), author, nick.clone()));
        self.outlet.faces().emit(Event::Broker(*author, name));
    }

    /// A member unsubscribed or said goodbye.
    pub(super) fn on_left(&mut self, room: Room, peer: PeerId) {
        if self.members(&room).is_some_and(|members| members.member(&peer).is_some()) {
            self.outlet.push(RoomEvent::Gone(room.clone(), peer));
            self.remove_member(room, peer);
        }
    }

    pub(super) fn remove_member(&mut self, room: Room, peer: PeerId) {
        let Some(state) = self.joined.get_mut(&room) else { return };
        let nick = state.members.member(&peer).and_then(|member| member.nick.clone());
        let had_neighbour = state.members.has_neighbour();
        // While it still has the name.
        let nick = self.shown_name(&room, &peer, nick);
        let Some(state) = self.joined.get_mut(&room) else { return };
        if state.members.left(&peer) {
            if had_neighbour && !state.members.has_neighbour() {
                self.privacy.keys.on_alone(&room, self.now);
            }
            self.outlet.faces().emit(Event::MemberLeft { room, peer, nick });
        }
    }
}

/// A member had to make room for another one. Frontends show both.
fn on_evicted(event_bus: &EventBus, room: &Room, evicted: Option<(PeerId, Option<Nick>)>) {
    if let Some((peer, nick)) = evicted {
        event_bus.emit(Event::MemberLeft { room: room.clone(), peer, nick });
    }
}
