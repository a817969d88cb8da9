//! `Membership` knows the joined rooms, who is in them, and who may speak there. This file enters and leaves
//! rooms, and answers questions about them from the other parts of the room service, `Rooms`.
//!
//! The state is divided among these components, which get what else they need as arguments:
//!
//! - [`JoinedRooms`]: each room's gossip topics and online members.
//! - [`Visits`]: the rooms that this node is in only for a client.
//! - [`Privacy`]: which rooms are private, and their keys and rosters.
//! - [`Admissions`]: the invitations that must not expire by a wrong clock.
//! - [`Names`]: the names of this node and its contacts, and which names are imitations.
//! - [`Moderation`]: the muted and denied peers, and the authors' rate limits.
//! - [`Codecs`]: how connections shorten the messages of each topic.
//! - [`Outlet`]: the events for the frontends and the rest of the node.
//!
//! The methods of `Membership` pass each event to the components that it concerns, and report what has
//! changed. A caller that needs only one component borrows it, and asks it directly.

mod admissions;
mod exclusion;
mod names;
mod peers;
mod presence;
mod profiles;
pub(crate) mod roster_editor;
mod rosters;
mod topics;
mod visits;

use std::{collections::VecDeque, time::Instant};

use libp2p::{PeerId, identity::Keypair};
use warren_base::{logs, optional::Optional};
use warren_gossip::internal::TopicId;
use warren_model::{
    Nick, Pass, Room, event::Event, features, leaf::LeafRoom, room_members::RoomEvent, spelling,
};
use warren_net::internal::protocols::Streams;
use warren_private::{PrivateError, PrivateRooms};

pub(crate) use self::roster_editor::RosterEditor;
use self::{admissions::Admissions, names::Names, visits::Visits};
use super::{
    Context,
    clocks::Clocks,
    joined::{Codecs, JoinedRoom, JoinedRooms},
    moderation::Moderation,
    outlet::Outlet,
    privacy::{Privacy, entry::Intent},
};
use crate::{Settings, error::RoomError, event_bus::EventBus, members::Members};

/// The rooms that this node is in, their members, and the rules for who may speak there.
pub struct Membership {
    local: PeerId,
    joined: JoinedRooms,
    visits: Visits,
    privacy: Privacy,
    admissions: Admissions,
    names: Names,
    moderation: Moderation,
    profiles: Optional<profiles::Profiles, { features::EXEC.is_built as usize }>,
    codecs: Codecs,
    outlet: Outlet,
    /// Events for the other parts, which [`Rooms`](super::Rooms) passes on after each step.
    events: VecDeque<MemberEvent>,
    /// Whether rooms carry bare text instead of envelopes (`--plain`).
    is_plain: bool,
    /// Whether this node signals that its user is typing, and shows those signals of others.
    is_typing_enabled: bool,
    /// Whether this node has said goodbye, and so closes its connections itself.
    is_shutting_down: bool,
    /// The room whose MQTT broker this node is.
    mqtt_room: Option<Room>,
    /// The room in which this node is a leaf.
    leaf: Option<LeafRoom>,
}

/// A change in a room that concerns another part.
pub(super) enum MemberEvent {
    /// A peer is worth comparing histories with. `is_spare` is set if this node has enough other neighbours.
    Neighbour { room: Room, peer: PeerId, is_spare: bool },
    /// A message that has waited for a member, or for this node's admission, may now be sent.
    MayPublish(Room),
    /// The room has a new key, so a waiting envelope has to be signed and encrypted again.
    NewKey(Room),
    /// The owners' notice, which lists members and keys, may have changed and unlocked unreadable messages.
    NewNotice(Room),
    /// A member has announced that it is online.
    Announced { room: Room, peer: PeerId },
    /// A member has said goodbye.
    Goodbye { room: Room, peer: PeerId },
}

impl Membership {
    pub(super) fn new(
        settings: &Settings<'_>,
        key: &Keypair,
        nick: Nick,
        streams: &Streams,
        event_bus: EventBus,
        now: Instant,
    ) -> Self {
        let local = key.public().to_peer_id();
        Membership {
            local,
            joined: JoinedRooms::new(settings.offline_after, now),
            visits: Visits::default(),
            privacy: Privacy::new(settings, key, streams),
            admissions: Admissions::new(local),
            names: Names::new(local, nick),
            moderation: Moderation::new(settings),
            profiles: Optional::new(profiles::Profiles::default),
            codecs: Codecs::new(settings.plain),
            outlet: Outlet::new(event_bus, settings.logs_problems),
            events: VecDeque::new(),
            is_plain: settings.plain,
            is_typing_enabled: settings.has_typing,
            is_shutting_down: false,
            mqtt_room: settings.mqtt_room.cloned(),
            leaf: None,
        }
    }

    /// Joins a room if `intent` allows that, and subscribes to its topic. Without an intent, the room is only
    /// listed, as a closed one. Returns whether the room is private.
    pub(super) fn enter(
        &mut self,
        room: &Room,
        intent: Option<Intent>,
        clocks: &Clocks,
        cx: &mut Context<'_>,
    ) -> Result<bool, RoomError> {
        let is_closed = intent.is_none();
        let is_private = intent.map_or(Ok(true), |intent| self.privacy.check_entry(room, intent))?;
        let now = clocks.now();
        if self.joined.is_full() {
            return Err(RoomError::TooManyRooms);
        }
        let topic = match self.privacy.topic(room) {
            Some(topic) if !is_closed => {
                Some(cx.mesh.subscribe(topic.as_str(), now).ok_or(RoomError::TooManyRooms)?)
            }
            _ => None,
        };
        self.codecs.register(topic, self.privacy.private_rooms.get(room), cx.mesh);
        let mut state = JoinedRoom::new(topic, self.joined.offline_after(), now);
        let mut neighbours = Vec::<PeerId>::new();
        // In a private room a neighbour has to prove first that it is a member.
        if let Some(topic) = topic
            && !self.privacy.is_confidential(room)
        {
            for peer in cx.mesh.subscribers(topic) {
                state.presence.add_neighbour(*peer, cx.mesh.is_sender(peer, topic), now);
                neighbours.push(*peer);
            }
        }
        self.joined.insert(room.clone(), state);
        self.privacy.on_joined(room, is_private, now);
        self.report_room_list();
        cx.metrics.joined(room);
        self.outlet.push(RoomEvent::Joined(room.clone()));
        for peer in neighbours {
            self.events.push_back(MemberEvent::Neighbour { room: room.clone(), peer, is_spare: false });
            self.outlet.push(RoomEvent::Neighbour(room.clone(), peer));
            self.event_bus().emit(Event::MemberJoined { room: room.clone(), peer, nick: None });
        }
        if !is_closed {
            self.warn_if_unintended(room, is_private);
        }
        Ok(is_private)
    }

    /// Checks that this node is in a room, or may enter it.
    pub fn check_entry(&self, room: &Room, intent: Intent) -> Result<(), RoomError> {
        if self.joined.contains_key(room) && !self.privacy.is_withheld(room) {
            return Ok(());
        }
        self.privacy.check_entry(room, intent).map(drop)
    }

    /// Whether a name leads into a public room that the node does not enter unasked.
    pub fn is_new_public(&self, room: &Room) -> bool {
        self.check_entry(room, Intent::Chosen).is_ok() && self.check_entry(room, Intent::Implied).is_err()
    }

    /// Warns the user if a room that was just joined may not be the intended one.
    fn warn_if_unintended(&mut self, room: &Room, is_private: bool) {
        if self.privacy.is_keyless(room) {
            self.outlet.warn(self.privacy.why_closed(room).to_string());
        }
        if let Some(warning) = self.privacy.lookalike_warning(room, self.joined.names()) {
            self.outlet.warn_and_log(warning);
        }
        if !is_private && let Some(warning) = spelling::misspelling_warning("room", room.as_str()) {
            logs::warn!("{warning}");
        }
    }

    /// Unsubscribes from a room, and forgets its members and visits.
    pub(super) fn leave(&mut self, room: &Room, clocks: &Clocks, cx: &mut Context<'_>) {
        if let Some(state) = self.joined.get_mut(room) {
            state.subscription.leave(&self.codecs, cx.mesh, clocks.now());
        }
        self.visits.clear(room);
        self.joined.remove(room);
        self.privacy.on_left(room);
        cx.metrics.left(room);
        self.report_room_list();
        self.outlet.push(RoomEvent::Left(room.clone()));
    }

    /// Moves the rooms that are in `front_rooms` to the front, in that order.
    pub fn move_to_front(&mut self, front_rooms: &[Room]) {
        self.joined.move_to_front(front_rooms);
        self.report_room_list();
    }

    /// Records whether the lobby was chosen explicitly by an option or a `join`.
    pub fn set_lobby_named(&mut self, is_named: bool) {
        self.privacy.set_lobby_named(is_named);
        self.report_room_list();
    }

    /// Sends a warning to the frontends. It is also logged if no person reads a frontend.
    pub fn report(&mut self, problem: String) {
        self.outlet.warn_and_log(problem);
    }

    /// Reports to the user why a room of the configuration cannot be joined.
    pub(super) fn report_refusal(&mut self, why: RoomError) {
        match why {
            // The fault of the closed room puts these into the log.
            RoomError::Private(PrivateError::NotAdmitted(_)) | RoomError::Withheld { .. } => {
                self.outlet.warn(why.to_string())
            }
            why => self.outlet.warn_and_log(why.to_string()),
        }
    }

    /// Gives the frontends the list of joined rooms, and which of them are private.
    pub(super) fn report_room_list(&self) {
        let mut rooms = Vec::new();
        for room in self.joined.names() {
            rooms.push((room.clone(), self.is_private(room)));
        }
        self.event_bus().set_rooms(rooms, self.privacy.check_default(self.room_names()).err());
        self.show_own_names();
    }

    /// Begins to store the names of rooms if they have changed, and sends the frontends the queued warnings.
    pub(super) fn flush(&mut self) {
        self.privacy.save_names();
        self.outlet.poll();
    }

    /// Takes the next event for the other parts of the rooms.
    pub(super) fn next_member_event(&mut self) -> Option<MemberEvent> {
        self.events.pop_front()
    }

    /// Takes the next event for the connection manager and the DHT.
    pub fn next_event(&mut self) -> Option<RoomEvent> {
        self.outlet.next_event()
    }

    /// Returns when an announcement or another timer of a room is due.
    pub(super) fn next_timeout(&self, now: Instant) -> Option<Instant> {
        let announcement = if self.is_plain {
            None
        } else {
            self.joined.values().map(|state| state.presence.announcer().due()).min()
        };
        [announcement, self.privacy.private_rooms.next_timeout(now), Some(self.joined.next_timeout())]
            .into_iter()
            .flatten()
            .min()
    }

    /// Returns the peer ID of this node.
    pub fn local(&self) -> PeerId {
        self.local
    }

    /// Returns the joined rooms, in the order of joining. The first is the default room.
    pub fn room_names(&self) -> &[Room] {
        self.joined.names()
    }

    /// Resolves the room of a command: the joined room that the command names, or else the default room.
    pub fn resolve_room(&self, room: Option<Room>) -> Result<Room, RoomError> {
        match room {
            Some(room) if self.joined.contains_key(&room) => Ok(room),
            Some(room) => Err(RoomError::NotInRoom(room)),
            None => {
                self.privacy.check_default(self.room_names())?;
                self.room_names().first().cloned().ok_or(RoomError::NoRoom)
            }
        }
    }

    /// Returns the online members of a joined room.
    pub fn members(&self, room: &Room) -> Option<&Members> {
        self.joined.get(room).map(JoinedRoom::members)
    }

    /// Iterates over the joined rooms and their online members.
    pub fn iter(&self) -> impl Iterator<Item = (&Room, &Members)> {
        self.joined.iter().map(|(room, state)| (room, state.members()))
    }

    /// Returns the gossip topic of a room, or `None` if the room is not joined or is closed.
    pub fn topic_of(&self, room: &Room) -> Option<TopicId> {
        self.joined.get(room)?.topic()
    }

    /// Returns the name of a room on the wire, or `None` if this node is not in the room or has no key for
    /// it.
    pub fn wire_name(&self, room: &Room) -> Option<Room> {
        self.topic_of(room).and_then(|_| self.privacy.topic(room))
    }

    /// Whether this node is in a room only for as long as some clients are connected.
    pub fn is_visited(&self, room: &Room) -> bool {
        self.visits.is_visited(room)
    }

    /// Whether this node fetches a room's large payloads even if no client asks for them.
    pub fn keeps_payloads(&self, room: &Room) -> bool {
        self.joined.contains_key(room) && !self.is_visited(room)
    }

    /// Returns the number of neighbours in a room that stay or read, as opposed to only sending.
    pub fn receiving_neighbours(&self, room: &Room) -> usize {
        self.joined.get(room).map_or(0, JoinedRoom::receiving_neighbours)
    }

    /// Whether a room is private, so that only invited peers read it.
    pub fn is_private(&self, room: &Room) -> bool {
        self.privacy.is_private(room)
    }

    /// Whether this node already knows a private room of this name.
    pub fn knows_private_room(&self, room: &Room) -> bool {
        self.privacy.private_rooms.has(room)
    }

    /// Whether a peer is a member of a private room, and is not ephemeral.
    pub fn is_lasting_member(&self, room: &Room, peer: &PeerId) -> bool {
        self.privacy.private_rooms.get(room).is_some_and(|access| access.is_lasting_member(peer))
    }

    /// Whether this node is a member of a room that has a keeper.
    pub fn has_keeper(&self, room: &Room) -> bool {
        self.privacy.private_rooms.get(room).is_some_and(|access| access.has_keeper())
    }

    /// Returns this node's proof to `peer` that this node may exchange a room's messages, together with the
    /// means to check the peer's proof.
    pub fn pass(&self, room: &Room, peer: &PeerId) -> Pass {
        self.privacy
            .private_rooms
            .get(room)
            .map_or_else(Pass::default, |access| access.pass_for_content(&self.local, peer))
    }

    /// Returns this node's state as a leaf, if it is a leaf in `room`.
    #[inline]
    pub fn leaf(&self, room: &Room) -> Option<&LeafRoom> {
        self.leaf.as_ref().filter(|leaf| features::LEAVES.is_built && leaf.room == *room)
    }

    /// Sets this node's state as a leaf, and passes a change on to the frontends.
    pub fn set_leaf(&mut self, leaf: Option<LeafRoom>) {
        if self.leaf != leaf {
            self.event_bus().set_leaf(leaf.clone());
            self.leaf = leaf;
        }
    }

    /// Returns the keys and rosters of the private rooms.
    pub fn private(&self) -> &PrivateRooms {
        &self.privacy.private_rooms
    }

    pub fn private_mut(&mut self) -> &mut PrivateRooms {
        &mut self.privacy.private_rooms
    }

    /// Whether rooms carry bare text instead of envelopes.
    pub(super) fn is_plain(&self) -> bool {
        self.is_plain
    }

    /// Returns the room of this node's MQTT server, if it has one.
    pub fn broker_room(&self) -> Option<&Room> {
        if features::MQTT.is_built { self.mqtt_room.as_ref() } else { None }
    }

    /// Returns the bus on which the frontends get their events.
    pub(super) fn event_bus(&self) -> &EventBus {
        self.outlet.event_bus()
    }

    pub fn joined(&self) -> &JoinedRooms {
        &self.joined
    }

    pub fn joined_mut(&mut self) -> &mut JoinedRooms {
        &mut self.joined
    }

    pub(super) fn visits(&self) -> &Visits {
        &self.visits
    }

    pub(super) fn visits_mut(&mut self) -> &mut Visits {
        &mut self.visits
    }

    pub fn admissions_mut(&mut self) -> &mut Admissions {
        &mut self.admissions
    }

    pub fn privacy(&self) -> &Privacy {
        &self.privacy
    }

    pub fn privacy_mut(&mut self) -> &mut Privacy {
        &mut self.privacy
    }

    pub fn moderation(&self) -> &Moderation {
        &self.moderation
    }

    pub fn moderation_mut(&mut self) -> &mut Moderation {
        &mut self.moderation
    }
}
