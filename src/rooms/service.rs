//! The rooms of a node: joining, publishing, validating what gossipsub delivers, and the members.

mod confidential;
mod delivering;
mod joining;
mod lagging;
mod letters;
mod muting;
mod peers;
mod privacy;
mod publishing;
mod reading;
mod recovering;
mod remembering;
#[cfg(test)]
mod tests;
mod validation;
mod visits;

use std::{
    collections::VecDeque,
    io,
    net::IpAddr,
    time::{Duration, Instant, SystemTime},
};

use heapless::LinearMap;
use libp2p::{Multiaddr, PeerId, identity::Keypair};
use smol::future;

pub(crate) use self::privacy::Stored;
use self::{
    delivering::Backlog,
    lagging::{Confirmation, Lagging},
    publishing::Outgoing,
    remembering::Memory,
};
use super::{
    Settings,
    authors::Authors,
    clock::PersistentClock,
    envelope::Body,
    history::{disk::Saved, service::ExchangeResult},
    known_names::KnownNames,
    members::{self, Announcer, MemberChange, Members, Sign},
    muted::Muted,
    order::Order,
    plain::Signer,
    private::{Incoming, PrivateRooms},
    replay::{Replay, Seen},
};
use crate::{
    api::current::{Event, EventBus, RoomInfo, Stats},
    limits,
    mesh::{self, Router, TopicId},
    metrics::Metrics,
    model::{Collector, Nick, Room, Timestamp, cursor::Place},
    protocols::{StreamEvent, Streams},
};

/// All rooms that a node is in, and what it publishes there.
pub struct Rooms {
    key: Keypair,
    local: PeerId,
    nick: Nick,
    /// The encoded card of the mailbox, for announcements. Empty: there is none.
    card: Vec<u8>,
    /// For rooms of bare text, without envelopes.
    plain: Option<Signer>,
    /// In the order of joining. A message without a room goes to the first.
    order: Vec<Room>,
    /// Rooms that this node leaves when the last of these clients disconnects.
    visits: Vec<(Room, u32)>,
    /// Boxed, so that rooms that are not joined take little.
    joined: Box<LinearMap<Room, Box<JoinedRoom>, { limits::ROOMS }>>,
    /// The time of what is being handled: see [`Self::set_clocks`].
    now: Instant,
    clock: PersistentClock,
    /// How many messages have had their turns.
    turns: u32,
    confirmations: Vec<Confirmation>,
    replay: Replay,
    /// Messages of plain rooms that were shown.
    plain_seen: Seen,
    private: PrivateRooms,
    names: KnownNames,
    /// Warnings for the faces.
    problems: Vec<String>,
    /// No person reads the events, so warnings go to the log, too.
    logs_problems: bool,
    /// The room of the MQTT server, unless it may be public. No public room of that name is ever joined.
    never_public: Option<Room>,
    memory: Memory,
    authors: Authors,
    muted: Muted,
    /// A message that waits until a peer has taken earlier ones, or is back. While there is one, others wait, too: that is the
    /// publisher's back-pressure.
    outgoing: Option<Outgoing>,
    /// When a client of this node sent the latest message.
    latest_sent: Option<Instant>,
    /// Keeps invitations to private rooms out of public ones. All clients share it: a script may start one for each line.
    invitations: Collector,
    /// Texts for the first room, until a peer is there.
    publish: Vec<String>,
    /// When to look for members that have been silent for long.
    expire_due: Instant,
    event_bus: EventBus,
    events: VecDeque<RoomEvent>,
}

/// One room.
struct JoinedRoom {
    /// `None`: a private room that no peer has opened yet for this node.
    topic: Option<TopicId>,
    /// The topic of a private room before it got another key, and when to leave it.
    former: Option<(TopicId, Instant)>,
    /// What it was when this node joined.
    is_private: bool,
    members: Members,
    announcer: Announcer,
    joined: Instant,
    /// Messages from before it was joined are wanted. A visitor only says something, or listens.
    has_history: bool,
    /// When all neighbours were last asked for it, because there was something new.
    compared: Instant,
    /// Of this node's next line. It has no run before the first envelope.
    place: Place,
    order: Order,
    backlog: Backlog,
    /// Until when some followers wait for the first comparison with a neighbour.
    pause: Option<Instant>,
    lagging: Vec<Lagging>,
}

impl JoinedRoom {
    /// The time from which on messages are wanted. `time`: by this node's clock.
    fn since(&self, time: Timestamp, now: Instant) -> Timestamp {
        if self.has_history { Timestamp::default() } else { time.back(now - self.joined) }
    }
}

/// What rooms work with.
pub struct Context<'a> {
    pub mesh: &'a mut Router,
    pub metrics: &'a mut Metrics,
    pub stats: &'a mut Stats,
    /// The address at which a peer is connected.
    pub ip_of: &'a dyn Fn(&PeerId) -> IpAddr,
}

/// An event of the rooms' own protocols.
pub enum StreamResult {
    History(Box<StreamEvent<ExchangeResult>>),
    Private(Box<Incoming>),
    Saved(Saved),
    /// Does not occur: the store tells whoever waits for the list of muted peers.
    Muted(io::Result<()>),
}

/// What the connection manager and the DHT need to know of a room.
#[derive(Debug)]
pub enum RoomEvent {
    Joined(Room),
    Left(Room),
    /// A connected peer subscribed to a room.
    Neighbour(Room, PeerId),
    /// A member announces its addresses.
    Addresses(Room, PeerId, Vec<Multiaddr>),
    /// A member announces the card of its mailbox, or an empty one. Only in a build that addresses single peers.
    Card(PeerId, Vec<u8>),
    /// A member left.
    Gone(Room, PeerId),
}

impl Rooms {
    pub(crate) fn from_settings(
        settings: &Settings<'_>,
        key: &Keypair,
        nick: Nick,
        streams: &Streams,
        event_bus: EventBus,
        now: Instant,
    ) -> Self {
        let clock = PersistentClock::from_settings(settings);
        let private = PrivateRooms::from_settings(settings, key, streams);
        let mut names = KnownNames::open(settings.private_file, settings.owns_files);
        private.names().for_each(|name| names.note(name, true));
        let memory = Memory::new(settings, streams, &private, &names, (clock.time(), now));
        Rooms {
            key: key.clone(),
            local: key.public().to_peer_id(),
            nick,
            card: Vec::new(),
            plain: settings.plain.then(|| Signer::new(key)),
            order: Vec::new(),
            visits: Vec::new(),
            joined: Box::default(),
            now,
            clock,
            turns: 0,
            confirmations: Vec::new(),
            replay: Replay::default(),
            plain_seen: Seen::default(),
            private,
            names,
            problems: Vec::new(),
            logs_problems: settings.logs_problems,
            never_public: settings.never_public.cloned(),
            memory,
            authors: Authors::new(settings.deny, settings.author_rate),
            muted: Muted::open(settings.muted_file),
            outgoing: None,
            latest_sent: None,
            invitations: Collector::default(),
            publish: settings.publish.to_vec(),
            expire_due: now + limits::PRESENCE_REPEAT,
            event_bus,
            events: VecDeque::new(),
        }
    }

    /// To be called before each thing that the rooms handle: they read no clock themselves.
    pub(crate) fn set_clocks(&mut self, wall: SystemTime, now: Instant) {
        self.now = now;
        self.clock.set_clocks(wall, now);
    }

    /// To be called once, before a room is joined.
    pub fn begin(&mut self) {
        self.clock.begin();
    }

    /// The next event for the connection manager and the DHT.
    pub fn next_event(&mut self) -> Option<RoomEvent> {
        self.events.pop_front()
    }

    /// In the order of joining.
    pub fn order(&self) -> &[Room] {
        &self.order
    }

    pub fn nick(&self) -> &Nick {
        &self.nick
    }

    /// The members of a room that this node is in.
    pub fn members(&self, room: &Room) -> Option<&Members> {
        self.joined.get(room).map(|state| &state.members)
    }

    /// The members of all rooms.
    pub fn iter(&self) -> impl Iterator<Item = (&Room, &Members)> {
        self.joined.iter().map(|(room, state)| (room, &state.members))
    }

    /// Whether a message waits for a slow peer.
    pub fn is_blocked(&self) -> bool {
        self.outgoing.is_some()
    }

    /// Sorts the rooms: those that are in `first` go first, in that order.
    pub fn sort(&mut self, first: &[Room]) {
        crate::sort::by_key(&mut self.order, |room| {
            first.iter().position(|other| other == room).unwrap_or(first.len())
        });
        self.show_rooms();
    }

    pub fn set_nick(&mut self, nick: Nick) {
        self.nick = nick;
        self.announce_soon(self.now);
    }

    /// Announces this node again in all rooms, as soon as the interval between announcements allows it.
    pub fn announce_soon(&mut self, now: Instant) {
        for state in self.joined.values_mut() {
            state.announcer.answer(now, Duration::ZERO);
        }
    }

    /// Waits for the next event of the rooms' own protocols, which is for [`Self::on_stream`].
    pub async fn next(&mut self) -> StreamResult {
        let Self { memory, private, .. } = self;
        let private = async { StreamResult::Private(Box::new(private.next().await)) };
        future::or(memory.next(), private).await
    }

    pub fn on_stream(
        &mut self,
        result: StreamResult,
        is_connected: impl Fn(&PeerId) -> bool,
        cx: &mut Context<'_>,
    ) {
        match result {
            StreamResult::History(event) => self.on_exchange(*event, is_connected, cx),
            StreamResult::Private(event) => self.private.on_stream(*event, self.now),
            StreamResult::Saved(saved) => self.memory.on_saved(saved, self.now),
            StreamResult::Muted(_) => {}
        }
    }

    pub fn on_mesh(&mut self, event: mesh::Event, cx: &mut Context<'_>) {
        match event {
            mesh::Event::Received => self.validate_received(cx),
            mesh::Event::Subscribed { peer, topic } => {
                self.on_subscribed(peer, topic, cx);
                self.retry(cx);
            }
            mesh::Event::Unsubscribed { peer, topic } => {
                if let Some(room) = self.room_of(topic) {
                    self.on_left(room, peer);
                }
            }
            mesh::Event::Writable => self.retry(cx),
            mesh::Event::Stalled { peer, messages } => {
                cx.stats.dropped = cx.stats.dropped.wrapping_add(messages as u32);
                log::info!(
                    "{peer} accepts no data: {messages} messages were dropped, and are offered again later"
                );
                self.on_stalled(peer);
            }
        }
    }

    /// A message that waits may be published now.
    fn retry(&mut self, cx: &mut Context<'_>) {
        if let Some(outgoing) = self.outgoing.take() {
            self.try_send(outgoing, cx);
        }
    }

    /// Whether a connected peer is in a room of this node.
    pub fn is_neighbour(&self, peer: &PeerId) -> bool {
        self.joined.values().any(|state| state.members.is_neighbour(peer))
    }

    /// One of several connections to a peer is closed. Messages may be lost with it, in both directions: gossipsub sends each
    /// over one connection.
    pub fn on_connection_closed(&mut self, peer: PeerId, now: Instant) {
        for (room, _) in self.joined.iter().filter(|(_, state)| state.members.is_neighbour(&peer)) {
            self.memory.exchanges.request(room, peer, now);
        }
    }

    /// The last connection to a peer is closed. In a room where it was the only neighbour no other peer could report
    /// that it left, so it counts as gone; but it sent no goodbye, and remains a candidate to dial.
    pub fn on_disconnected(&mut self, peer: &PeerId) {
        self.clock.on_disconnected(peer);
        self.private.on_disconnected(peer);
        let mut left = Vec::new();
        for (room, state) in self.joined.iter_mut() {
            let had_neighbour = state.members.has_neighbour();
            state.members.disconnected(peer);
            if had_neighbour && !state.members.has_neighbour() {
                self.memory.exchanges.on_alone(room);
                state.order.unsettle();
                self.private.on_alone(room, self.now);
            }
            if !state.members.has_neighbour() && state.members.member(peer).is_some() {
                left.push(room.clone());
            }
        }
        for room in left {
            self.remove_member(room, *peer);
        }
    }

    /// When [`Self::poll`] has something to do.
    pub fn next_timeout(&self, now: Instant) -> Option<Instant> {
        let announcements =
            self.joined.values().filter(|_| self.plain.is_none()).map(|state| state.announcer.due());
        let retry = self.outgoing.as_ref().map(|outgoing| outgoing.give_up);
        let memory = self.memory.next_timeout(now);
        let former = self.joined.values().filter_map(|state| Some(state.former?.1));
        let private = self.private.next_timeout(now).into_iter().chain(former);
        let others = [
            retry,
            memory,
            self.next_turn(),
            self.next_reading(),
            self.next_confirmation(),
            Some(self.expire_due),
        ];
        announcements.chain(private).chain(others.into_iter().flatten()).min()
    }

    /// Whether this node announces itself at the next [`Self::poll`].
    pub fn is_announcement_due(&self, now: Instant) -> bool {
        self.plain.is_none() && self.joined.values().any(|state| state.announcer.is_due(now))
    }

    /// Does what is due. `addrs`: where peers can dial this node, for announcements.
    pub fn poll(&mut self, addrs: &[Multiaddr], now: Instant, cx: &mut Context<'_>) {
        self.poll_privacy();
        self.poll_private(now, cx);
        self.poll_lagging(cx);
        self.remember(cx);
        self.poll_order(cx);
        self.poll_readers();
        if let Some(outgoing) = self.outgoing.take_if(|outgoing| outgoing.give_up <= now) {
            self.try_send(outgoing, cx);
        }
        if self.plain.is_none() {
            self.announce(addrs, now, cx);
        }
        if now >= self.expire_due {
            self.expire_due = now + limits::PRESENCE_REPEAT / 5;
            self.private.tidy(self.clock.time());
            for (room, state) in self.joined.iter_mut() {
                for peer in state.members.expire(now) {
                    self.event_bus.emit(Event::MemberLeft { room: room.clone(), peer, nick: None });
                }
            }
        }
    }

    pub fn infos(&self, mesh: &Router) -> Vec<RoomInfo> {
        let info = |room: &Room| {
            let members = self.members(room).into_iter().flat_map(Members::iter);
            let nick_of = |peer, nick: &Nick| self.mark_taken(room, peer, nick.clone());
            RoomInfo {
                room: room.clone(),
                is_private: self.is_private(room),
                members: members
                    .map(|(peer, member)| (*peer, member.nick.as_ref().map(|nick| nick_of(peer, nick))))
                    .collect(),
                mesh: self.subscription(room).map_or(0, |topic| mesh.mesh(topic).count()),
            }
        };
        self.order.iter().map(info).collect()
    }

    /// What this node has subscribed to for a room. `None`: it is not there, or the room is private and not open yet.
    pub fn subscription(&self, room: &Room) -> Option<TopicId> {
        self.joined.get(room)?.topic
    }

    /// Writes what is not written yet.
    pub async fn save(&mut self) {
        self.muted.file.flush().await;
        self.names.save();
        self.names.file.flush().await;
        self.memory.end().await;
        // What two owners changed at the same time may not be merged yet.
        self.private.tidy(self.clock.time());
        self.private.save().await;
    }

    /// Says goodbye in all rooms.
    pub fn end(&mut self, cx: &mut Context<'_>) {
        self.clock.end();
        for room in self.order.clone() {
            self.publish_gone(&room, cx);
            self.end_order(&room, cx);
        }
    }

    fn announce(&mut self, addrs: &[Multiaddr], now: Instant, cx: &mut Context<'_>) {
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
            let published = self.publish(&room, &Body::Here(addrs.to_vec(), self.card.clone()), cx);
            let Some(state) = self.joined.get_mut(&room) else { continue };
            match published {
                Ok(_) => state.announcer.done(now),
                // All queues are full.
                Err(_) => state.announcer.postpone(now),
            }
            self.publish_first(&room, cx);
        }
    }

    fn publish_gone(&mut self, room: &Room, cx: &mut Context<'_>) {
        // While its clock is unsure, this node has not said that it is there.
        if self.plain.is_none() && !self.clock.is_unsure() {
            // Without peers there is none to miss it.
            let _ = self.publish(room, &Body::Gone, cx);
        }
    }

    fn on_subscribed(&mut self, peer: PeerId, topic: TopicId, cx: &mut Context<'_>) {
        let Some(room) = self.room_of(topic) else { return };
        let is_known = self.members(&room).is_some_and(|members| members.member(&peer).is_some());
        if !self.is_confidential(&room) || is_known {
            self.on_neighbour(room, peer, cx);
        } else if let Some(state) = self.joined.get_mut(&room) {
            // Both have to prove that they are members: an announcement does, and so does an exchange.
            let now = self.now;
            state.announcer.answer(now, Duration::ZERO);
            self.memory.on_neighbour(&room, &self.local, peer, now);
        }
    }

    /// A connected peer is in a room.
    fn on_neighbour(&mut self, room: Room, peer: PeerId, cx: &mut Context<'_>) {
        let now = self.now;
        if let Some(state) = self.joined.get_mut(&room) {
            let is_full = state.members.is_full();
            let is_new = state.members.subscribed(peer, now) == MemberChange::Joined;
            if is_new {
                let evicted = state.members.take_evicted();
                self.event_bus.emit(Event::MemberJoined { room: room.clone(), peer, nick: None });
                on_evicted(&self.event_bus, &room, evicted);
            }
            // A new neighbour gets an announcement at once: no other peer may be there to send one. One that was a
            // member before is likely to know this node; should it have restarted, other members of a large room answer
            // it, too. An answer to each would be 38 announcements a second among 1,000 (`warren-bench sim`).
            if is_new && !is_full || fastrand::f64() < members::answer_chance(state.members.len()) {
                state.announcer.answer(now, Duration::ZERO);
            }
            self.events.push_back(RoomEvent::Neighbour(room.clone(), peer));
            self.memory.on_neighbour(&room, &self.local, peer, now);
        }
        self.publish_first(&room, cx);
    }

    /// A member sent a message.
    fn on_member(&mut self, room: &Room, peer: PeerId, sign: Sign<'_>) {
        let (now, nick) = (self.now, sign.nick.clone());
        let Some(state) = self.joined.get_mut(room) else { return };
        match state.members.heard(peer, sign, now) {
            MemberChange::Joined => {
                let evicted = state.members.take_evicted();
                self.answer_newcomer(room, now);
                let nick = self.shown_name(room, &peer, Some(nick));
                self.event_bus.emit(Event::MemberJoined { room: room.clone(), peer, nick });
                on_evicted(&self.event_bus, room, evicted);
            }
            MemberChange::Renamed => {
                if let Some(nick) = self.shown_name(room, &peer, Some(nick)) {
                    self.event_bus.emit(Event::MemberRenamed { room: room.clone(), peer, nick });
                }
            }
            MemberChange::None => {}
        }
    }

    /// A member unsubscribed or said goodbye.
    fn on_left(&mut self, room: Room, peer: PeerId) {
        if self.members(&room).is_some_and(|members| members.member(&peer).is_some()) {
            self.events.push_back(RoomEvent::Gone(room.clone(), peer));
            self.remove_member(room, peer);
        }
    }

    fn remove_member(&mut self, room: Room, peer: PeerId) {
        let Some(state) = self.joined.get_mut(&room) else { return };
        let nick = state.members.member(&peer).and_then(|member| member.nick.clone());
        let had_neighbour = state.members.has_neighbour();
        // While it still has the name.
        let nick = self.shown_name(&room, &peer, nick);
        let Some(state) = self.joined.get_mut(&room) else { return };
        if state.members.left(&peer) {
            if had_neighbour && !state.members.has_neighbour() {
                self.private.on_alone(&room, self.now);
            }
            self.event_bus.emit(Event::MemberLeft { room, peer, nick });
        }
    }

    /// In a small room every member answers a newcomer, in a large one a few do.
    fn answer_newcomer(&mut self, room: &Room, now: Instant) {
        if let Some(state) = self.joined.get_mut(room)
            && fastrand::f64() < members::answer_chance(state.members.len())
        {
            state.announcer.answer(now, limits::PRESENCE_DELAY.mul_f64(fastrand::f64()));
        }
    }

    fn room_of(&self, topic: TopicId) -> Option<Room> {
        self.joined.iter().find(|(_, state)| state.topic == Some(topic)).map(|(room, _)| room.clone())
    }
}

/// A member had to make room for another one. Faces show both.
fn on_evicted(event_bus: &EventBus, room: &Room, evicted: Option<(PeerId, Option<Nick>)>) {
    if let Some((peer, nick)) = evicted {
        event_bus.emit(Event::MemberLeft { room: room.clone(), peer, nick });
    }
}
