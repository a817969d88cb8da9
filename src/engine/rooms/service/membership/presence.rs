//! Tracks which members are online, from subscriptions, messages and lost connections, and schedules this node's own
//! announcements. `members/suspicion.rs` decides when a silent member is gone.

use std::{
    net::IpAddr,
    time::{Duration, Instant},
};

use libp2p::PeerId;

use super::{MemberEvent, Membership};
use crate::{
    base::{
        features, logs,
        metrics::Validation,
        model::{MessageId, Nick, OfflineAfter, Room, cursor::Place},
    },
    engine::{
        api::{Departure, Event, EventBus, Refusal, RoomInfo},
        rooms::{
            envelope::{
                Body, Envelope, Header,
                marks::{MISSING, TYPING},
            },
            limits,
            members::{self, Announcer, MemberChange, Members, Sign},
            replay::Echoes,
            service::{Context, RoomEvent, clocks::Clocks},
        },
    },
    net::{
        connections::limits::ROOM_LINKS,
        gossip::{Router, TopicId},
    },
};

impl Membership {
    /// Announces this node again in all rooms, as soon as the interval between announcements allows it.
    pub(crate) fn announce_soon(&mut self, now: Instant) {
        self.joined.announce_soon(now);
    }

    /// Whether this node announces itself at the next poll.
    pub(crate) fn is_announcement_due(&self, now: Instant) -> bool {
        !self.is_plain() && self.joined.values().any(|state| state.announcer.is_due(now))
    }

    pub(crate) fn announcer(&mut self, room: &Room) -> Option<&mut Announcer> {
        self.joined.get_mut(room).map(|state| &mut state.announcer)
    }

    pub(crate) fn echoes(&self) -> &Echoes {
        &self.echoes
    }

    pub(crate) fn echoes_mut(&mut self) -> &mut Echoes {
        &mut self.echoes
    }

    /// This node has announced itself. Returns whether it was cut off before, and so has to ask who is there.
    pub(crate) fn on_announced(&mut self, room: &Room, id: &MessageId, now: Instant) -> bool {
        let Some(state) = self.joined.get_mut(room) else { return false };
        state.announcer.done(now);
        self.echoes.on_announced(room, id, now);
        state.members.take_cut_off()
    }

    pub(crate) fn answer_newcomer(&mut self, room: &Room, now: Instant) {
        self.joined.answer_newcomer(room, now);
    }

    /// A message of an author was stale. The question is not hurried, since two members may each find the other stale for long.
    pub(crate) fn ask_for_echo(&mut self, room: &Room, author: &PeerId, now: Instant) {
        self.echoes.ask(room, author, now);
        if let Some(state) = self.joined.get_mut(room) {
            state.answer_by_chance(now);
        }
    }

    /// Whether a peer is in a room of this node.
    pub(crate) fn has_member(&self, peer: &PeerId) -> bool {
        self.joined.values().any(|state| state.members.member(peer).is_some())
    }

    pub(crate) fn infos(&self, mesh: &Router) -> Vec<RoomInfo> {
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

    pub(crate) fn on_subscribed(
        &mut self,
        peer: PeerId,
        topic: TopicId,
        clocks: &Clocks,
        cx: &mut Context<'_>,
    ) {
        let Some(room) = self.joined.room_of(topic) else { return };
        let is_known = self.members(&room).is_some_and(|members| members.member(&peer).is_some());
        if !self.privacy.is_confidential(&room) || is_known {
            self.on_neighbour(room, peer, clocks, cx);
        } else if let Some(state) = self.joined.get_mut(&room) {
            // Both peers have to prove that they are members, by an announcement or by an exchange.
            let now = clocks.now();
            state.announcer.answer(now, Duration::ZERO);
            self.events.push_back(MemberEvent::Neighbour { room, peer, is_spare: false });
        }
    }

    /// Records a connected peer as a neighbour in a room, and tells the other parts.
    pub(super) fn on_neighbour(&mut self, room: Room, peer: PeerId, clocks: &Clocks, cx: &mut Context<'_>) {
        let now = clocks.now();
        if let Some(state) = self.joined.get_mut(&room) {
            let is_full = state.members.is_full();
            let is_new = state.members.subscribed(peer, now) == MemberChange::Joined;
            state.note_role(peer, cx.mesh);
            if is_new {
                let evicted = state.members.take_evicted();
                self.outlet.faces().emit(Event::MemberJoined { room: room.clone(), peer, nick: None });
                on_evicted(self.outlet.faces(), &room, evicted);
            }
            // DHT lookups make many short-lived connections. Such a spare neighbour is worth no work unless it lasts.
            let is_spare = !is_new && state.members.neighbours() > ROOM_LINKS;
            // A new member gets an announcement at once, since no other peer may be there to send one. A known member probably
            // knows this node, and is answered only by chance. Answering each would take 38 announcements a second among 1,000
            // members (`warren-bench sim`).
            if is_new && !is_full
                || !is_spare && fastrand::f64() < members::answer_chance(state.members.len())
            {
                state.announcer.answer(now, Duration::ZERO);
            }
            self.outlet.push(RoomEvent::Neighbour(room.clone(), peer));
            self.events.push_back(MemberEvent::Neighbour { room: room.clone(), peer, is_spare });
        }
        self.events.push_back(MemberEvent::MayPublish(room));
    }

    /// A peer has proven that it is a member of a private room, or is back from a silence.
    /// If it subscribes to the topic, it is a neighbour from now on.
    pub(crate) fn meet(&mut self, room: &Room, peer: PeerId, clocks: &Clocks, cx: &mut Context<'_>) {
        let Some(state) = self
            .joined
            .get(room)
            .filter(|state| self.privacy.is_confidential(room) || state.members.has_pulse(&peer))
        else {
            return;
        };
        if !state.members.is_neighbour(&peer)
            && state.topic.is_some_and(|topic| cx.mesh.subscribers(topic).any(|other| *other == peer))
        {
            self.on_neighbour(room.clone(), peer, clocks, cx);
        }
    }

    pub(crate) fn on_ending(&mut self) {
        self.is_ending = true;
    }

    /// The last connection to a peer is closed. Returns the rooms in which this node is alone from now on.
    pub(crate) fn on_lost(&mut self, peer: &PeerId, was_in_mesh: bool, clocks: &Clocks) -> Vec<Room> {
        self.privacy.keys.on_disconnected(peer);
        let mut left = Vec::new();
        let mut alone = Vec::new();
        for (room, state) in self.joined.iter_mut() {
            let had_neighbour = state.members.has_neighbour();
            if state.members.is_neighbour(peer) {
                state.members.disconnected(peer);
                state.members.on_lost(peer, was_in_mesh, clocks.now());
            }
            if had_neighbour && !state.members.has_neighbour() {
                alone.push(room.clone());
                self.privacy.keys.on_alone(room, clocks.now());
            }
            if !state.members.has_neighbour() && state.members.member(peer).is_some() {
                left.push(room.clone());
            }
        }
        for room in left {
            self.remove_member(room, *peer, Departure::Failure, clocks);
        }
        alone
    }

    /// Updates the presence of a new message's author. Returns `false` if the message is of an unknown kind.
    pub(crate) fn on_envelope(
        &mut self,
        envelope: &Envelope,
        header: &Header,
        from: IpAddr,
        clocks: &Clocks,
        cx: &mut Context<'_>,
    ) -> bool {
        let Envelope { author, room, nick, body, .. } = envelope;
        match body {
            Body::Said(_)
                if self
                    .members(room)
                    .is_some_and(|members| members.has_just_failed(author, clocks.now())) => {}
            Body::Said(_) | Body::Here(..) => {
                self.on_member(room, *author, Sign { nick, is_chat: body.is_said(), from }, clocks);
                self.privacy.keys.on_heard(room, author, nick);
                self.note_version(envelope, header, clocks);
                self.meet(room, *author, clocks, cx);
            }
            Body::Gone => {
                if let Some(state) = self.joined.get(room) {
                    let was_reader = state.members.is_neighbour(author) && !state.members.has_spoken(author);
                    self.events.push_back(MemberEvent::Goodbye {
                        room: room.clone(),
                        peer: *author,
                        was_reader,
                    });
                    state.topic.into_iter().for_each(|topic| cx.mesh.on_goodbye(author, topic));
                }
                self.on_left(room.clone(), *author, Departure::Goodbye, clocks);
            }
            Body::Unknown(_) | Body::Letter(_) => {
                cx.stats.unknown = cx.stats.unknown.wrapping_add(1);
                logs::debug!("{author} sent a message of an unknown kind");
                return false;
            }
        }
        if let Body::Here(addrs, card) = body {
            self.privacy.keys.on_announced(room, author, header);
            if features::HAS_LEASES {
                self.outlet.push(RoomEvent::Card(*author, card.clone()));
            }
            self.outlet.push(RoomEvent::Addresses(room.clone(), *author, addrs.clone()));
        }
        self.note_broker(envelope, header.place, header.is_broker);
        true
    }

    /// A member sent a message.
    fn on_member(&mut self, room: &Room, peer: PeerId, sign: Sign<'_>, clocks: &Clocks) {
        let now = clocks.now();
        let nick = sign.nick.clone();
        let Some(state) = self.joined.get_mut(room) else { return };
        match state.members.heard(peer, sign, now) {
            MemberChange::Joined => {
                let evicted = state.members.take_evicted();
                self.joined.answer_newcomer(room, now);
                let nick = self.shown_name(room, &peer, Some(nick));
                self.faces().emit(Event::MemberJoined { room: room.clone(), peer, nick });
                on_evicted(self.faces(), room, evicted);
            }
            MemberChange::Renamed => {
                // This may be the first message of a neighbour, which has missed the earlier announcements.
                if self.joined.offline_after.is_some() {
                    self.joined.answer_newcomer(room, now);
                }
                if let Some(nick) = self.shown_name(room, &peer, Some(nick)) {
                    self.faces().emit(Event::MemberRenamed { room: room.clone(), peer, nick });
                }
            }
            MemberChange::None => {}
        }
    }

    /// Notes whether an author runs 0.1 or 0.2. Those releases number no lines, and do not answer a `MISSING` mark.
    fn note_version(
        &mut self,
        Envelope { author, room, time, body, .. }: &Envelope,
        header: &Header,
        clocks: &Clocks,
    ) {
        let pulse = self.joined.offline_after.zip(header.offline_after).map(|(own, other)| own.max(other));
        let Some(state) = self.joined.get_mut(room) else { return };
        state.members.set_older(author, header.place.run == 0);
        if matches!(body, Body::Here(..)) {
            state.members.compare_clock(author, header.shown(*time), clocks.time());
            let time = state.members.own_time(author, header.shown(*time));
            state.members.announced(author, (header.place.run != 0).then_some(time), pulse);
        }
    }

    /// Tells the MQTT server whether the author of a live envelope is a broker, too. A broker with 0.2, which numbers no lines,
    /// does not announce itself as one, and is recognised by sending a series.
    fn note_broker(&mut self, envelope: &Envelope, place: Place, is_announced: bool) {
        let Envelope { author, room, nick, body, .. } = envelope;
        let is_broker = match body {
            _ if !self.is_broker(room) => return,
            Body::Here(..) if place.run != 0 => is_announced,
            Body::Said(content) if place.run == 0 && content.is_of_series() => true,
            _ => return,
        };
        // A broker goes by its nickname, since one person may have several.
        let name = (is_broker && !self.moderation.is_muted(author))
            .then(|| self.nick_in(room, author, nick.clone()));
        self.faces().emit(Event::Broker(*author, name));
    }

    /// Notes that the user is typing. Returns whether a typing mark is due.
    pub(crate) fn on_typing(&mut self, room: &Room, now: Instant) -> Result<bool, Refusal> {
        let state = self.joined.get_mut(room).ok_or_else(|| Refusal::NotInRoom(room.clone()))?;
        let is_due = self.has_typing && state.typed.is_none_or(|last| now >= last + limits::ROOM_TYPING_SENT);
        if is_due {
            state.typed = Some(now);
        }
        Ok(is_due)
    }

    /// Handles a mark, which says that its author is typing, or asks whether the `missing` members are still there.
    pub(crate) fn on_mark(
        &mut self,
        mark: &Envelope,
        header: &Header,
        kind: u32,
        missing: &[PeerId],
        clocks: &Clocks,
    ) -> Result<(), Validation> {
        let (Envelope { author, room, nick, time, .. }, now) = (mark, clocks.now());
        let is_muted = self.moderation.is_muted(author);
        let Some(state) = self.joined.get_mut(room) else { return Ok(()) };
        // Typing marks have their own rate limit, and do not count against the member's lines.
        if features::MAIL.is_built
            && kind == TYPING
            && let Some(is_due) = state.members.on_typing(author, now)
        {
            if is_due && self.has_typing && !is_muted {
                let nick = self.shown_name(room, author, Some(nick.clone()));
                self.faces().emit(Event::RoomTyping { room: room.clone(), peer: *author, nick });
            }
            return if is_due { Ok(()) } else { Err(Validation::Ignored) };
        }
        if !self.moderation.take(author, 1, now) {
            return Err(Validation::Ignored);
        }
        let time = state.members.own_time(author, header.shown(*time));
        let is_believed = !is_muted && time.is_near(clocks.time(), limits::MISSING_AGE);
        for peer in missing {
            if *peer == self.local {
                state.announcer.hurry(now, state.members.answer_pause());
                state.members.on_missed_by(author);
            } else if is_believed {
                state.members.on_asked(peer, Some((*author, time)), now);
            }
        }
        // A mark that names nobody asks all members: its author was cut off.
        if kind == MISSING && missing.is_empty() {
            self.joined.answer_newcomer(room, now);
        }
        Ok(())
    }

    /// See [`Members::on_silent`].
    pub(crate) fn on_silent(&mut self, peer: &PeerId, now: Instant) {
        self.joined.values_mut().for_each(|state| state.members.on_silent(peer, now));
    }

    pub(crate) fn on_alive(&mut self, peer: &PeerId) {
        self.joined.values_mut().for_each(|state| state.members.on_alive(peer));
    }

    pub(crate) fn take_needless_doubts(&mut self) -> u8 {
        self.joined.values_mut().map(|state| state.members.take_needless_doubts()).max().unwrap_or(0)
    }

    pub(crate) fn take_doubted_neighbours(&mut self) -> Vec<PeerId> {
        let mut all = Vec::new();
        self.joined.values_mut().for_each(|state| all.append(&mut state.members.take_doubted_neighbours()));
        all
    }

    pub(crate) fn announce_in_turn(&mut self, now: Instant) {
        self.joined.values_mut().for_each(|state| state.announce_in_turn(now));
    }

    pub(crate) fn set_patience(&mut self, patience: OfflineAfter) {
        let times = patience.seconds() / self.joined.offline_after.unwrap_or(patience).seconds();
        for state in self.joined.values_mut() {
            state.members.set_patience(patience);
            state.announcer.slow_down(times.into());
        }
    }

    /// The members that seem to be gone, and for which this node has to ask the room. Returns `None` if no check is due.
    pub(crate) fn take_missing(&mut self, room: &Room, now: Instant) -> Option<Vec<PeerId>> {
        let members = &mut self.joined.get_mut(room)?.members;
        (members.next_doubt()? <= now).then(|| members.take_missing(now))
    }

    /// This node has asked a room for some members. Those that have not answered an earlier question are removed.
    pub(crate) fn on_asked(&mut self, room: &Room, peers: &[PeerId], clocks: &Clocks) {
        let now = clocks.now();
        let has_pulse = self.joined.offline_after.is_some();
        if let Some(state) = self.joined.get_mut(room) {
            peers.iter().for_each(|peer| state.members.on_asked(peer, None, now));
        }
        while let Some(peer) = self.joined.get_mut(room).and_then(|state| state.members.next_gone(now)) {
            self.remove_member(room.clone(), peer, Departure::Failure, clocks);
            // If all have failed, this node may be the one that receives nothing. An announcement would make it seem online
            // again, so the next one waits until a member is heard.
            if let Some(state) = self.joined.get_mut(room)
                && has_pulse
                && state.members.is_empty()
            {
                state.announcer.postpone(now);
            }
        }
    }

    /// Removes the members that have been silent for long, if that is due.
    pub(crate) fn expire(&mut self, now: Instant, clocks: &Clocks) {
        let faces = self.outlet.faces();
        let mut on_left = |room: &Room, peer| {
            faces.emit(Event::MemberLeft { room: room.clone(), peer, nick: None, reason: Departure::Failure })
        };
        if self.joined.expire(now, &mut on_left) {
            for (room, state) in self.joined.iter() {
                self.privacy.keys.release(room, &|peer| state.members.member(peer).is_some());
            }
            self.tidy_private(clocks);
        }
    }

    /// A member has unsubscribed or said goodbye, or is denied.
    pub(crate) fn on_left(&mut self, room: Room, peer: PeerId, reason: Departure, clocks: &Clocks) {
        if self.members(&room).is_some_and(|members| members.member(&peer).is_some()) {
            self.outlet.push(RoomEvent::Gone(room.clone(), peer));
            self.remove_member(room, peer, reason, clocks);
        }
    }

    pub(super) fn remove_member(&mut self, room: Room, peer: PeerId, reason: Departure, clocks: &Clocks) {
        let Some(state) = self.joined.get_mut(&room) else { return };
        let nick = state.members.member(&peer).and_then(|member| member.nick.clone());
        let had_neighbour = state.members.has_neighbour();
        // A quiet member was online until now.
        nick.iter().for_each(|nick| self.privacy.keys.on_heard(&room, &peer, nick));
        // The name is looked up before the removal, while the member still owns it.
        let nick = self.shown_name(&room, &peer, nick);
        let Some(state) = self.joined.get_mut(&room) else { return };
        if state.members.left(&peer) {
            if had_neighbour && !state.members.has_neighbour() {
                self.privacy.keys.on_alone(&room, clocks.now());
            }
            self.privacy.keys.release(&room, &|other| *other != peer);
            if !(self.is_ending && matches!(reason, Departure::Failure)) {
                self.faces().emit(Event::MemberLeft { room, peer, nick, reason });
            }
        }
    }
}

/// Tells the frontends that a member has left, if the full list has dropped one for a newcomer.
fn on_evicted(event_bus: &EventBus, room: &Room, evicted: Option<(PeerId, Option<Nick>)>) {
    if let Some((peer, nick)) = evicted {
        event_bus.emit(Event::MemberLeft { room: room.clone(), peer, nick, reason: Departure::Displaced });
    }
}
