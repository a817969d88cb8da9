//! The rooms that a node is in, and what it knows of each.

use std::time::{Duration, Instant};

use heapless::LinearMap;
use libp2p::PeerId;

use crate::{
    base::model::{OfflineAfter, Room, limits::ROOMS, spans::Span},
    engine::rooms::{
        limits,
        members::{self, Announcer, Members},
        private::Source,
    },
    net::gossip::{Router, TopicId},
};

pub(super) struct JoinedRooms {
    /// Boxed, so that rooms that are not joined take little.
    rooms: Box<LinearMap<Room, Box<JoinedRoom>, { ROOMS }>>,
    /// In the order of joining. A message without a room goes to the first.
    order: Vec<Room>,
    /// Rooms that this node leaves when the last of these clients disconnects.
    visits: Vec<Visit>,
    /// When to look for members that have been silent for long.
    expire_due: Instant,
    /// This node's own option.
    pub(super) offline_after: Option<OfflineAfter>,
}

/// A client for whose sake this node is in a room.
#[derive(PartialEq, Eq)]
struct Visit {
    room: Room,
    client: u32,
    /// The client reads nothing there.
    sends_only: bool,
}

/// One room.
pub(super) struct JoinedRoom {
    /// `None`: a private room that no peer has opened yet for this node.
    pub(super) topic: Option<TopicId>,
    /// The topic of a private room before it got another key, and when to leave it.
    pub(super) former: Option<(TopicId, Instant)>,
    pub(super) members: Members,
    pub(super) announcer: Announcer,
    /// When this node last sent a typing mark.
    pub(super) typed: Option<Instant>,
    /// Since when this node holds the private room.
    pub(super) held: Option<Instant>,
    /// The number of the invitation by which this node has spoken in the private room so far.
    pub(super) own_invitation: Option<u32>,
    /// The neighbours that only send, and some that have left since the latest one came.
    pub(super) senders: Vec<PeerId>,
}

impl JoinedRooms {
    pub(super) fn new(offline_after: Option<OfflineAfter>, now: Instant) -> Self {
        let expire_due = now + limits::PRESENCE_REPEAT;
        JoinedRooms {
            rooms: Box::default(),
            order: Vec::new(),
            visits: Vec::new(),
            expire_due,
            offline_after,
        }
    }

    pub(super) fn order(&self) -> &[Room] {
        &self.order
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
            self.order.push(room);
        }
    }

    pub(super) fn remove(&mut self, room: &Room) -> Option<Box<JoinedRoom>> {
        self.stay(room);
        self.order.retain(|other| other != room);
        self.rooms.remove(room)
    }

    /// Those that are in `first` go first, in that order.
    pub(super) fn sort(&mut self, first: &[Room]) {
        self.order.sort_by_key(|room| first.iter().position(|other| other == room).unwrap_or(first.len()));
    }

    pub(super) fn room_of(&self, topic: TopicId) -> Option<Room> {
        self.iter().find(|(_, state)| state.topic == Some(topic)).map(|(room, _)| room.clone())
    }

    /// The room of a topic, also of a former one.
    pub(super) fn source_of(&self, topic: TopicId) -> Option<(Room, Source)> {
        if let Some(room) = self.room_of(topic) {
            return Some((room, Source::Topic));
        }
        let is_former =
            |former: Option<(TopicId, Instant)>| former.is_some_and(|(former, _)| former == topic);
        let (room, _) = self.iter().find(|(_, state)| is_former(state.former))?;
        Some((room.clone(), Source::FormerTopic))
    }

    /// In a small room every member answers a newcomer, in a large one a few do. Members with a pulse have to know each other,
    /// so all of them answer, one after the other.
    pub(super) fn answer_newcomer(&mut self, room: &Room, now: Instant) {
        let has_pulse = self.offline_after.is_some();
        let Some(state) = self.get_mut(room) else { return };
        let count = state.members.len();
        if has_pulse && count <= limits::FEW_MEMBERS {
            // The newcomer has no watcher until it knows a member.
            state.announcer.hurry(now, state.members.answer_pause());
        } else if has_pulse && count <= limits::WATCHED_MEMBERS {
            state.announce_in_turn(now);
        } else {
            state.answer_by_chance(now);
        }
    }

    /// Whether this node is in a room only for as long as its clients are there.
    pub(super) fn is_visited(&self, room: &Room) -> bool {
        self.visits.iter().any(|visit| visit.room == *room)
    }

    /// Whether this node neither stays in a room, nor has a visitor that reads there.
    pub(super) fn sends_only(&self, room: &Room) -> bool {
        self.is_visited(room) && self.visits.iter().all(|visit| visit.room != *room || visit.sends_only)
    }

    pub(super) fn add_visit(&mut self, room: Room, client: u32, sends_only: bool) {
        let visit = Visit { room, client, sends_only };
        if !self.visits.contains(&visit) {
            self.visits.push(visit);
        }
    }

    /// Being in a room no longer depends on its visitors.
    pub(super) fn stay(&mut self, room: &Room) {
        self.visits.retain(|visit| visit.room != *room);
    }

    /// Ends one visit of a client, and returns its room.
    pub(super) fn end_visit(&mut self, client: u32) -> Option<Room> {
        let at = self.visits.iter().position(|visit| visit.client == client)?;
        Some(self.visits.remove(at).room)
    }

    /// Announces this node again in all rooms, as soon as the interval between announcements allows it.
    pub(super) fn announce_soon(&mut self, now: Instant) {
        self.values_mut().for_each(|state| state.announcer.answer(now, Duration::ZERO));
    }

    /// Removes the members that have been silent for long, if that is due. Returns whether it was.
    pub(super) fn expire(&mut self, now: Instant, on_left: &mut dyn FnMut(&Room, PeerId)) -> bool {
        if now < self.expire_due {
            return false;
        }
        self.expire_due = now + limits::PRESENCE_REPEAT / 5;
        for (room, state) in self.iter_mut() {
            for peer in state.members.expire(now) {
                on_left(room, peer);
            }
        }
        true
    }

    /// When members may expire, a doubt is due, or a former topic is to be left.
    pub(super) fn next_timeout(&self) -> Instant {
        let times = |state: &JoinedRoom| [state.former.map(|(_, until)| until), state.members.next_doubt()];
        self.values().flat_map(times).flatten().fold(self.expire_due, Instant::min)
    }
}

impl JoinedRoom {
    pub(super) fn new(topic: Option<TopicId>, now: Instant) -> Self {
        JoinedRoom {
            topic,
            former: None,
            members: Members::default(),
            announcer: Announcer::new(now),
            typed: None,
            held: None,
            own_invitation: None,
            senders: Vec::new(),
        }
    }

    /// Schedules an announcement, in a large room only at a few members.
    pub(super) fn answer_by_chance(&mut self, now: Instant) {
        if fastrand::f64() < members::answer_chance(self.members.len()) {
            self.announcer.answer(now, limits::PRESENCE_DELAY.mul_f64(fastrand::f64()));
        }
    }

    /// Schedules an announcement that all other members make, too. One that is due within that time already stays as it is: after many
    /// calls, the earliest of their random times would be the same for all.
    pub(super) fn announce_in_turn(&mut self, now: Instant) {
        let count = self.members.len() as u32 + 1;
        if self.announcer.due() > now + limits::LATER_ANSWERS * count {
            self.announcer.answer(now, limits::LATER_ANSWERS * fastrand::u32(..count));
        }
    }

    pub(super) fn receiving_neighbours(&self) -> usize {
        self.members.neighbours() - self.senders.iter().filter(|peer| self.members.is_neighbour(peer)).count()
    }

    /// Notes whether a neighbour only sends.
    pub(super) fn note_role(&mut self, peer: PeerId, mesh: &Router) {
        self.senders.retain(|other| *other != peer && self.members.is_neighbour(other));
        self.senders.extend(self.topic.is_some_and(|topic| mesh.is_sender(&peer, topic)).then_some(peer));
    }

    /// A receiver has these lines of this node.
    pub(super) fn note_received(&self, span: Span, mesh: &mut Router) {
        if let Some(spans) = self.topic.and_then(|topic| mesh.acknowledged(topic)) {
            spans.insert(span);
        }
    }
}
