//! The methods of `Membership` that handle the comings and goings of members. Subscriptions, messages and
//! lost connections go to the room's [`Presence`], and the resulting changes are reported to the frontends,
//! the private rooms and the other parts.

use std::{
    net::IpAddr,
    time::{Duration, Instant},
};

use libp2p::PeerId;
use warren_base::logs;
use warren_gossip::internal::{Router, TopicId};
use warren_model::{
    Nick, Room,
    envelope::{
        Body, Envelope,
        marks::{MISSING, TYPING},
    },
    event::{Departure, Event},
    features,
    metrics::Validation,
    room_members::RoomEvent,
};

use super::{MemberEvent, Membership};
use crate::{
    answer::RoomInfo,
    error::RoomError,
    event_bus::EventBus,
    members::{Announcer, MemberChange, Members, Sign},
    service::{
        Context,
        clocks::Clocks,
        joined::{MissingMark, Neighbour, Presence},
    },
};

impl Membership {
    /// Whether this node will announce itself in some room at the next poll.
    pub fn is_announcement_due(&self, now: Instant) -> bool {
        !self.is_plain() && self.joined.values().any(|state| state.presence.announcer().is_due(now))
    }

    /// Returns the online members and the announcements of a joined room.
    pub(crate) fn presence_mut(&mut self, room: &Room) -> Option<&mut Presence> {
        self.joined.get_mut(room).map(|state| &mut state.presence)
    }

    /// Returns the schedule of this node's announcements in a room.
    pub(crate) fn announcer(&mut self, room: &Room) -> Option<&mut Announcer> {
        self.presence_mut(room).map(Presence::announcer_mut)
    }

    /// Describes each joined room and its online members, for frontends.
    pub fn infos(&self, mesh: &Router) -> Vec<RoomInfo> {
        let info = |room: &Room| {
            let members = self.members(room).into_iter().flat_map(Members::iter);
            let nick_of = |peer, nick: &Nick| self.names().name_in(room, peer, nick.clone());
            RoomInfo {
                room: room.clone(),
                is_private: self.is_private(room),
                members: members
                    .map(|(peer, member)| (*peer, member.nick.as_ref().map(|nick| nick_of(peer, nick))))
                    .collect(),
                mesh: self.topic_of(room).map_or(0, |topic| mesh.mesh(topic).count()),
            }
        };
        self.room_names().iter().map(info).collect()
    }

    /// Handles a connected peer's subscription to a topic. In a private room, an unknown peer becomes a
    /// neighbour only when it has proven that it is a member.
    pub fn on_subscribed(&mut self, peer: PeerId, topic: TopicId, clocks: &Clocks, cx: &mut Context<'_>) {
        let Some(room) = self.joined.room_of(topic) else { return };
        let is_known = self.members(&room).is_some_and(|members| members.member(&peer).is_some());
        if !self.privacy.is_confidential(&room) || is_known {
            self.on_neighbour(room, peer, clocks, cx);
        } else if let Some(announcer) = self.announcer(&room) {
            // Both peers have to prove that they are members, by an announcement or by comparing histories.
            announcer.answer(clocks.now(), Duration::ZERO);
            self.events.push_back(MemberEvent::Neighbour { room, peer, is_spare: false });
        }
    }

    /// Records a connected peer as a neighbour in a room, and notifies the other parts.
    pub(super) fn on_neighbour(&mut self, room: Room, peer: PeerId, clocks: &Clocks, cx: &mut Context<'_>) {
        if let Some(state) = self.joined.get_mut(&room) {
            let is_sender = state.topic().is_some_and(|topic| cx.mesh.is_sender(&peer, topic));
            let neighbour = state.presence.on_neighbour(peer, is_sender, clocks.now());
            if neighbour == Neighbour::New {
                let evicted = state.presence.take_evicted();
                self.outlet.event_bus().emit(Event::MemberJoined { room: room.clone(), peer, nick: None });
                on_evicted(self.outlet.event_bus(), &room, evicted);
            }
            let is_spare = neighbour == Neighbour::Spare;
            self.outlet.push(RoomEvent::Neighbour(room.clone(), peer));
            self.events.push_back(MemberEvent::Neighbour { room: room.clone(), peer, is_spare });
        }
        self.events.push_back(MemberEvent::MayPublish(room));
    }

    /// Makes a peer a neighbour if it subscribes to the room's topic. Call it when the peer has proven that
    /// it is a member of a private room, or is back from a silence. The latter applies only to a member with
    /// a pulse.
    pub(crate) fn promote_to_neighbour(
        &mut self,
        room: &Room,
        peer: PeerId,
        clocks: &Clocks,
        cx: &mut Context<'_>,
    ) {
        let Some(state) = self.joined.get(room) else { return };
        // In all other cases the subscription alone has made the peer a neighbour.
        let needs_promotion = self.privacy.is_confidential(room) || state.members().has_pulse(&peer);
        if !needs_promotion || state.members().is_neighbour(&peer) {
            return;
        }
        let is_subscribed =
            state.topic().is_some_and(|topic| cx.mesh.subscribers(topic).any(|other| *other == peer));
        if is_subscribed {
            self.on_neighbour(room.clone(), peer, clocks, cx);
        }
    }

    /// Records that this node is shutting down. Members whose connections close are then not reported as
    /// failed.
    pub(crate) fn on_shutdown(&mut self) {
        self.is_shutting_down = true;
    }

    /// Handles the loss of the last connection to a peer. Returns the rooms in which that peer was the last
    /// neighbour.
    pub fn on_lost(&mut self, peer: &PeerId, was_in_mesh: bool, clocks: &Clocks) -> Vec<Room> {
        self.privacy.private_rooms.on_disconnected(peer);
        let mut rooms_it_left = Vec::new();
        let mut rooms_without_neighbour = Vec::new();
        for (room, state) in self.joined.iter_mut() {
            if state.presence.on_disconnected(peer, was_in_mesh, clocks.now()) {
                rooms_without_neighbour.push(room.clone());
                self.privacy.private_rooms.on_alone(room, clocks.now());
            }
            // Without a neighbour, nobody can be asked whether the peer is still online, so it is removed
            // now.
            if !state.members().has_neighbour() && state.members().member(peer).is_some() {
                rooms_it_left.push(room.clone());
            }
        }
        for room in rooms_it_left {
            self.remove_member(room, *peer, Departure::Failure, clocks);
        }
        rooms_without_neighbour
    }

    /// Updates the presence of a new message's author. `from` is the address of the peer that delivered the
    /// message. Returns `false` if the message is of an unknown kind.
    pub fn on_envelope(
        &mut self,
        envelope: &Envelope,
        from: IpAddr,
        clocks: &Clocks,
        cx: &mut Context<'_>,
    ) -> bool {
        let Envelope { author, room, nick, header, body, .. } = envelope;
        match body {
            // A message does not bring back a member that has just failed, since the member may be unable to
            // receive.
            Body::Said(_)
                if self
                    .members(room)
                    .is_some_and(|members| members.has_just_failed(author, clocks.now())) => {}
            Body::Said(_) | Body::Here(..) => {
                self.on_member_message(room, *author, Sign { nick, is_chat: body.is_said(), from }, clocks);
                self.privacy.private_rooms.record_message(room, author, nick);
                if !body.is_said()
                    && let Some(presence) = self.presence_mut(room)
                {
                    presence.on_announcement(envelope, clocks.time());
                }
                self.promote_to_neighbour(room, *author, clocks, cx);
            }
            Body::Gone => {
                if let Some(state) = self.joined.get(room) {
                    self.events.push_back(MemberEvent::Goodbye { room: room.clone(), peer: *author });
                    if let Some(topic) = state.topic() {
                        cx.mesh.on_goodbye(author, topic);
                    }
                }
                self.on_left(room.clone(), *author, Departure::Goodbye, clocks);
            }
            Body::Unknown(_) | Body::Direct(_) => {
                cx.stats.unknown = cx.stats.unknown.wrapping_add(1);
                logs::debug!("{author} sent a message of an unknown kind");
                return false;
            }
        }
        if let Body::Here(addrs, card) = body {
            self.privacy.private_rooms.on_announced(room, author, header);
            self.events.push_back(MemberEvent::Announced { room: room.clone(), peer: *author });
            // The card names the author's mailbox. Only a build that addresses single peers has a use for it.
            if features::HAS_LEASES {
                self.outlet.push(RoomEvent::Card(*author, card.clone()));
            }
            if features::EXEC.is_built && self.is_private(room) {
                self.profiles.with(|profiles| {
                    profiles.on_announcement(*author, header.profile.as_deref(), clocks.now())
                });
                self.note_board(room, author, clocks.now());
            }
            self.outlet.push(RoomEvent::Addresses(room.clone(), *author, addrs.clone()));
            self.note_broker(envelope);
        }
        true
    }

    /// Records a member's message, and notifies the frontends if the member is new or has a new nickname.
    fn on_member_message(&mut self, room: &Room, peer: PeerId, sign: Sign<'_>, clocks: &Clocks) {
        let nick = sign.nick.clone();
        let Some(presence) = self.presence_mut(room) else { return };
        match presence.on_message(peer, sign, clocks.now()) {
            MemberChange::Joined => {
                let evicted = presence.take_evicted();
                let nick = self.names().shown_in(room, &peer, Some(nick));
                self.event_bus().emit(Event::MemberJoined { room: room.clone(), peer, nick });
                on_evicted(self.event_bus(), room, evicted);
            }
            MemberChange::Renamed => {
                if let Some(nick) = self.names().shown_in(room, &peer, Some(nick)) {
                    self.event_bus().emit(Event::MemberRenamed { room: room.clone(), peer, nick });
                }
            }
            MemberChange::None => {}
        }
    }

    /// Notifies the MQTT server whether the author of an announcement is a broker, too.
    fn note_broker(&mut self, envelope: &Envelope) {
        let Envelope { author, room, nick, header, .. } = envelope;
        if self.broker_room() != Some(room) {
            return;
        }
        // A broker is shown by its nickname, since one person may have several brokers.
        let name = (header.is_broker && !self.moderation.is_muted(author))
            .then(|| self.names().nick_in(room, author, nick.clone()));
        self.event_bus().emit(Event::Broker(*author, name));
    }

    /// Records that the user is typing. Returns whether a typing mark is due.
    pub(crate) fn on_typing(&mut self, room: &Room, now: Instant) -> Result<bool, RoomError> {
        let state = self.joined.get_mut(room).ok_or_else(|| RoomError::NotInRoom(room.clone()))?;
        Ok(self.is_typing_enabled && state.presence.on_own_typing(now))
    }

    /// Handles a mark. Its author reports that it is typing, or asks whether the `missing` members are still
    /// online. Fails if the mark exceeds a rate limit, and so must not be forwarded.
    pub(crate) fn on_mark(
        &mut self,
        mark: &Envelope,
        kind: u32,
        missing: &[PeerId],
        clocks: &Clocks,
    ) -> Result<(), Validation> {
        let Envelope { author, room, nick, time, header, .. } = mark;
        let now = clocks.now();
        let is_muted = self.moderation.is_muted(author) || self.is_shut_out(author);
        let Some(state) = self.joined.get_mut(room) else { return Ok(()) };
        // Typing marks have their own rate limit, and do not count against the member's messages.
        if features::MAIL.is_built
            && kind == TYPING
            && let Some(is_within_rate) = state.presence.on_typing_mark(author, now)
        {
            if is_within_rate && self.is_typing_enabled && !is_muted {
                let nick = self.names().shown_in(room, author, Some(nick.clone()));
                self.event_bus().emit(Event::RoomTyping { room: room.clone(), peer: *author, nick });
            }
            return if is_within_rate { Ok(()) } else { Err(Validation::Ignored) };
        }
        if !self.moderation.admit_within_rate(author, 1, now) {
            return Err(Validation::Ignored);
        }
        let mark = MissingMark { author, time: header.shown_time(*time), missing, is_muted };
        state.presence.on_missing_mark(&mark, &self.local, clocks.time(), now);
        // A mark that names nobody asks all members: its author was cut off.
        if kind == MISSING && missing.is_empty() {
            state.presence.answer_newcomer(now);
        }
        Ok(())
    }

    /// Records that this node has asked a room for some members, and removes the members that have not
    /// answered an earlier question.
    pub fn on_asked(&mut self, room: &Room, peers: &[PeerId], clocks: &Clocks) {
        let now = clocks.now();
        if let Some(presence) = self.presence_mut(room) {
            presence.on_asked(peers, now);
        }
        while let Some(peer) = self.presence_mut(room).and_then(|presence| presence.next_failed(now)) {
            self.remove_member(room.clone(), peer, Departure::Failure, clocks);
            if let Some(presence) = self.presence_mut(room) {
                presence.on_failed_removed(now);
            }
        }
    }

    /// Removes the members that have been silent for long, if that is due.
    pub(crate) fn expire(&mut self, now: Instant, clocks: &Clocks) {
        let event_bus = self.outlet.event_bus();
        let mut on_left = |room: &Room, peer| {
            event_bus.emit(Event::MemberLeft {
                room: room.clone(),
                peer,
                nick: None,
                reason: Departure::Failure,
            })
        };
        if self.joined.expire(now, &mut on_left) {
            // Forget the members of private rooms that have only an ephemeral invitation, unless they are
            // online.
            for (room, state) in self.joined.iter() {
                self.privacy
                    .private_rooms
                    .forget_offline_ephemerals(room, &|peer| state.members().member(peer).is_some());
            }
            self.privacy.tidy(clocks);
        }
    }

    /// Removes a member that has unsubscribed, has said goodbye, or is denied, and notifies the connection
    /// manager.
    pub fn on_left(&mut self, room: Room, peer: PeerId, reason: Departure, clocks: &Clocks) {
        if self.members(&room).is_some_and(|members| members.member(&peer).is_some()) {
            self.outlet.push(RoomEvent::Gone(room.clone(), peer));
            self.remove_member(room, peer, reason, clocks);
        }
    }

    /// Removes a member from a room, and notifies the private room and the frontends.
    pub(super) fn remove_member(&mut self, room: Room, peer: PeerId, reason: Departure, clocks: &Clocks) {
        let Some(members) = self.members(&room) else { return };
        let nick = members.member(&peer).and_then(|member| member.nick.clone());
        let had_neighbour = members.has_neighbour();
        // Update the roster's "last seen", since even a quiet member was online until now.
        if let Some(nick) = &nick {
            self.privacy.private_rooms.record_message(&room, &peer, nick);
        }
        // The name is looked up before the removal, while the member still owns it.
        let nick = self.names().shown_in(&room, &peer, nick);
        let Some(presence) = self.presence_mut(&room) else { return };
        if presence.remove(&peer) {
            if had_neighbour && !presence.members().has_neighbour() {
                self.privacy.private_rooms.on_alone(&room, clocks.now());
            }
            // Forget the peer if it had only an ephemeral invitation.
            self.privacy.private_rooms.forget_offline_ephemerals(&room, &|other| *other != peer);
            let is_caused_by_own_shutdown = self.is_shutting_down && matches!(reason, Departure::Failure);
            if !is_caused_by_own_shutdown {
                self.event_bus().emit(Event::MemberLeft { room, peer, nick, reason });
            }
        }
    }
}

/// Notifies the frontends that a member has left, if the full table has dropped a member for a newcomer.
fn on_evicted(event_bus: &EventBus, room: &Room, evicted: Option<(PeerId, Option<Nick>)>) {
    if let Some((peer, nick)) = evicted {
        event_bus.emit(Event::MemberLeft { room: room.clone(), peer, nick, reason: Departure::Displaced });
    }
}
