//! Released methods of [`Rooms`] that the engine itself no longer calls.
//!
//! `Rooms` consists of parts such as its membership, its log and its clocks, which the engine uses directly. Each method
//! here delegates to one of those parts.

use std::time::Instant;

use libp2p::PeerId;

use crate::{
    base::model::{Nick, Room, Timestamp},
    engine::{
        api::RoomInfo,
        rooms::{RoomEvent, Rooms, members::Members},
        settings::Grantee,
    },
    net::gossip::{Router, TopicId},
};

impl Rooms {
    /// Returns the bytes of memory that the history of all rooms uses.
    pub fn history_bytes(&self) -> usize {
        self.log().history_bytes()
    }

    /// Whether a room is private, so that only invited peers can read it.
    pub fn is_private(&self, room: &Room) -> bool {
        self.membership().is_private(room)
    }

    /// Returns the name under which members of a room find each other in the DHT. A change of the key does not affect it.
    pub fn meeting_point(&self, room: &Room) -> Room {
        self.membership().meeting_point(room)
    }

    /// Returns the name under which a keeper, a node that stores a private room's messages without being able
    /// to read them, lists a room. It does not reveal what the members call the room.
    pub fn kept_name(&self, room: &Room) -> Room {
        self.membership().name_at_keeper(room)
    }

    /// Records that a peer supports the protocol of private rooms.
    pub fn on_private_peer(&mut self, peer: PeerId) {
        self.membership_mut().on_private_peer(peer);
    }

    /// Returns the muted peers, with the nicknames of those that are members.
    pub fn muted_peers(&self) -> Vec<(PeerId, Option<Nick>)> {
        self.membership().muted_peers()
    }

    /// Whether a permission that was granted to `grantee`, such as a peer or a room, applies to `peer`.
    pub fn includes(&self, grantee: &Grantee, peer: &PeerId) -> bool {
        self.membership().includes(grantee, peer)
    }

    /// Returns the peers that have the permissions of `grantee`. A room that this node has left yields no peers, because
    /// its member list may be outdated.
    pub fn peers_of(&self, grantee: &Grantee) -> Vec<PeerId> {
        self.membership().peers_of(grantee)
    }

    /// Returns the nickname that a peer uses in any room.
    pub fn nick_of(&self, peer: &PeerId) -> Option<Nick> {
        self.membership().nick_of(peer)
    }

    /// Returns a timestamp that is later than all that this node has used.
    pub fn tick(&mut self) -> Timestamp {
        self.clocks_mut().tick()
    }

    /// Whether a peer is in a room of this node.
    pub fn has_member(&self, peer: &PeerId) -> bool {
        self.membership().has_member(peer)
    }

    /// Whether a peer is muted or denied.
    pub fn is_silenced(&self, peer: &PeerId) -> bool {
        self.membership().is_silenced(peer)
    }

    /// Returns the name that a private room's owner has given to a peer's user, or else the peer's nickname.
    /// The nickname is flagged as taken if it belongs to another member of any room.
    pub fn marked(&self, peer: &PeerId, nick: Nick) -> Nick {
        self.membership().shown_name_in_any_room(peer, nick)
    }

    /// Announces again in all rooms that this node is online, as soon as the interval between announcements
    /// allows it.
    pub fn announce_soon(&mut self, now: Instant) {
        self.membership_mut().announce_soon(now);
    }

    /// Whether this node announces itself at the next [`Self::poll`].
    pub fn is_announcement_due(&self, now: Instant) -> bool {
        self.membership().is_announcement_due(now)
    }

    /// Whether a connected peer is in a room of this node.
    pub fn is_neighbour(&self, peer: &PeerId) -> bool {
        self.iter().any(|(_, members)| members.is_neighbour(peer))
    }

    /// Describes each joined room and its online members, for frontends.
    pub fn infos(&self, mesh: &Router) -> Vec<RoomInfo> {
        self.membership().infos(mesh)
    }

    /// Sorts the rooms: those that are in `first` go first, in that order.
    pub fn sort(&mut self, first: &[Room]) {
        self.membership_mut().move_to_front(first);
    }

    /// Returns the next event for the connection manager and the DHT.
    pub fn next_event(&mut self) -> Option<RoomEvent> {
        self.membership_mut().next_event()
    }

    /// Returns the rooms in the order in which they were joined.
    pub fn order(&self) -> &[Room] {
        self.membership().room_names()
    }

    pub fn nick(&self) -> &Nick {
        self.membership().nick()
    }

    /// Returns the members of a room that this node is in.
    pub fn members(&self, room: &Room) -> Option<&Members> {
        self.membership().members(room)
    }

    /// Iterates over all rooms and their members.
    pub fn iter(&self) -> impl Iterator<Item = (&Room, &Members)> {
        self.membership().iter()
    }

    /// Returns the gossip topic of a room, or `None` if the node is not in the room, or the room is private
    /// and cannot be read yet.
    pub fn subscription(&self, room: &Room) -> Option<TopicId> {
        self.membership().topic_of(room)
    }
}
