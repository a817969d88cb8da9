//! The table of the rooms that a node is in, which `Membership` owns. The state of each room is divided among
//! three owners: [`Subscription`] has its gossip topics, [`Presence`] its online members, and [`OwnStatus`]
//! this node's status in a private room.

mod own_status;
mod presence;
mod subscription;

use std::time::{Duration, Instant};

use heapless::LinearMap;
use libp2p::PeerId;
use warren_gossip::internal::{Router, TopicId, spans::Span};
use warren_model::{OfflineAfter, Room, limits::ROOMS};
use warren_private::Source;

use self::{own_status::OwnStatus, subscription::Subscription};
pub(super) use self::{
    presence::{MissingMark, Neighbour, Presence},
    subscription::Codecs,
};
use crate::{limits, members::Members};

/// The joined rooms, by name and in order.
pub struct JoinedRooms {
    /// The states are boxed, so that the unused entries of the table take little memory.
    rooms: Box<LinearMap<Room, Box<JoinedRoom>, { ROOMS }>>,
    /// The names in the order of joining. A message that names no room goes to the first.
    join_order: Vec<Room>,
    /// When to look for members that have been silent for long.
    next_expiry_check: Instant,
    /// This node's `--offline-after`: the silence after which a member that sends heartbeats counts as
    /// offline.
    offline_after: Option<OfflineAfter>,
}

/// The state of one joined room.
pub(super) struct JoinedRoom {
    pub(super) subscription: Subscription,
    pub(super) presence: Presence,
    pub(super) own_status: OwnStatus,
}

impl JoinedRooms {
    pub(super) fn new(offline_after: Option<OfflineAfter>, now: Instant) -> Self {
        let next_expiry_check = now + limits::PRESENCE_REPEAT;
        JoinedRooms { rooms: Box::default(), join_order: Vec::new(), next_expiry_check, offline_after }
    }

    /// Returns this node's `--offline-after`.
    pub(super) fn offline_after(&self) -> Option<OfflineAfter> {
        self.offline_after
    }

    pub(super) fn names(&self) -> &[Room] {
        &self.join_order
    }

    pub(super) fn is_full(&self) -> bool {
        self.rooms.is_full()
    }

    pub(super) fn contains_key(&self, room: &Room) -> bool {
        self.rooms.contains_key(room)
    }

    pub(super) fn get(&self, room: &Room) -> Option<&JoinedRoom> {
        self.rooms.get(room).map(|state| &**state)
    }

    pub(super) fn get_mut(&mut self, room: &Room) -> Option<&mut JoinedRoom> {
        self.rooms.get_mut(room).map(|state| &mut **state)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Room, &JoinedRoom)> {
        self.rooms.iter().map(|(room, state)| (room, &**state))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&Room, &mut JoinedRoom)> {
        self.rooms.iter_mut().map(|(room, state)| (room, &mut **state))
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &JoinedRoom> {
        self.iter().map(|(_, state)| state)
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut JoinedRoom> {
        self.iter_mut().map(|(_, state)| state)
    }

    /// Adds a room as the last one, unless the table [is full](Self::is_full).
    pub(super) fn insert(&mut self, room: Room, state: JoinedRoom) {
        if self.rooms.insert(room.clone(), Box::new(state)).is_ok() {
            self.join_order.push(room);
        }
    }

    pub(super) fn remove(&mut self, room: &Room) -> Option<Box<JoinedRoom>> {
        self.join_order.retain(|other| other != room);
        self.rooms.remove(room)
    }

    /// Moves the rooms that are in `front_rooms` to the front, in that order.
    pub(super) fn move_to_front(&mut self, front_rooms: &[Room]) {
        self.join_order.sort_by_key(|room| {
            front_rooms.iter().position(|other| other == room).unwrap_or(front_rooms.len())
        });
    }

    /// Returns the room whose current topic is `topic`.
    pub(super) fn room_of(&self, topic: TopicId) -> Option<Room> {
        self.iter().find(|(_, state)| state.topic() == Some(topic)).map(|(room, _)| room.clone())
    }

    /// Returns the room of a topic, and whether that is its current or its former topic.
    pub(super) fn source_of(&self, topic: TopicId) -> Option<(Room, Source)> {
        if let Some(room) = self.room_of(topic) {
            return Some((room, Source::Topic));
        }
        let (room, _) = self.iter().find(|(_, state)| state.subscription.is_former(topic))?;
        Some((room.clone(), Source::FormerTopic))
    }

    /// Whether a peer is online in any joined room.
    pub fn has_member(&self, peer: &PeerId) -> bool {
        self.values().any(|state| state.members().member(peer).is_some())
    }

    /// Announces this node again in all rooms, as soon as the interval between announcements allows it.
    pub fn announce_soon(&mut self, now: Instant) {
        for state in self.values_mut() {
            state.presence.announcer_mut().answer(now, Duration::ZERO);
        }
    }

    /// Schedules an announcement in each room. See [`Presence::announce_in_turn`].
    pub fn announce_in_turn(&mut self, now: Instant) {
        for state in self.values_mut() {
            state.presence.announce_in_turn(now);
        }
    }

    /// Begins to doubt a peer in all rooms, because its heartbeat or its answer to a ping is overdue.
    pub fn on_silent(&mut self, peer: &PeerId, now: Instant) {
        for state in self.values_mut() {
            state.presence.on_silent(peer, now);
        }
    }

    /// Stops doubting a peer that has answered this node directly.
    pub fn on_alive(&mut self, peer: &PeerId) {
        for state in self.values_mut() {
            state.presence.on_alive(peer);
        }
    }

    /// Takes the counts of doubts that turned out to be needless, and returns the greatest count of any room.
    pub fn take_false_suspicions(&mut self) -> u8 {
        self.values_mut().map(|state| state.presence.take_false_suspicions()).max().unwrap_or(0)
    }

    /// Takes the neighbours that have to be pinged, of all rooms.
    pub fn take_doubted_neighbours(&mut self) -> Vec<PeerId> {
        let mut all = Vec::new();
        for state in self.values_mut() {
            all.append(&mut state.presence.take_doubted_neighbours());
        }
        all
    }

    /// Sets how long doubted members have to answer, in all rooms. See [`Presence::set_patience`].
    pub fn set_patience(&mut self, patience: OfflineAfter) {
        for state in self.values_mut() {
            state.presence.set_patience(patience);
        }
    }

    /// Removes the members that have been silent for long, and calls `on_left` for each. Returns `false` if
    /// that check is not due yet.
    pub(super) fn expire(&mut self, now: Instant, on_left: &mut dyn FnMut(&Room, PeerId)) -> bool {
        if now < self.next_expiry_check {
            return false;
        }
        self.next_expiry_check = now + limits::PRESENCE_REPEAT / 5;
        for (room, state) in self.iter_mut() {
            for peer in state.presence.expire(now) {
                on_left(room, peer);
            }
        }
        true
    }

    /// Returns when members may expire, a missing member needs attention, or a former topic has to be left.
    pub(super) fn next_timeout(&self) -> Instant {
        let times = |state: &JoinedRoom| {
            [state.subscription.next_timeout(), state.members().next_suspicion_timeout()]
        };
        self.values().flat_map(times).flatten().fold(self.next_expiry_check, Instant::min)
    }
}

impl JoinedRoom {
    pub(super) fn new(topic: Option<TopicId>, offline_after: Option<OfflineAfter>, now: Instant) -> Self {
        JoinedRoom {
            subscription: Subscription::new(topic),
            presence: Presence::new(offline_after, now),
            own_status: OwnStatus::default(),
        }
    }

    /// Returns the room's current gossip topic, or `None` if the room is private and this node cannot read
    /// it.
    pub(super) fn topic(&self) -> Option<TopicId> {
        self.subscription.topic()
    }

    pub(super) fn members(&self) -> &Members {
        self.presence.members()
    }

    /// Whether a neighbour is in the room only to send.
    pub(super) fn is_sender(&self, peer: &PeerId) -> bool {
        self.presence.senders().contains(peer)
    }

    /// Returns the number of neighbours that stay in the room or read it, as opposed to only sending.
    pub(super) fn receiving_neighbours(&self) -> usize {
        let members = self.members();
        members.neighbours()
            - self.presence.senders().iter().filter(|peer| members.is_neighbour(peer)).count()
    }

    /// Records that a member which stays or reads has the messages of this node whose numbers are in `span`.
    pub(super) fn record_acknowledged(&self, span: Span, mesh: &mut Router) {
        if let Some(spans) = self.topic().and_then(|topic| mesh.acknowledged(topic)) {
            spans.insert(span);
        }
    }
}
