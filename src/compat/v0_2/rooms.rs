//! The released methods of [`Rooms`] that its parts have now.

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
    /// Bytes of memory that the history of all rooms takes.
    pub fn history_bytes(&self) -> usize {
        self.log().history_bytes()
    }

    /// Whether only invited peers read a room.
    pub fn is_private(&self, room: &Room) -> bool {
        self.membership().is_private(room)
    }

    /// The name under which members of a room find each other in the DHT. It stays when the key changes.
    pub fn meeting_point(&self, room: &Room) -> Room {
        self.membership().meeting_point(room)
    }

    /// A name for a room that says nothing of it.
    pub fn kept_name(&self, room: &Room) -> Room {
        self.membership().kept_name(room)
    }

    /// A peer speaks the protocol of private rooms.
    pub fn on_private_peer(&mut self, peer: PeerId) {
        self.membership_mut().on_private_peer(peer);
    }

    /// The muted peers, with the nicknames of those that are members.
    pub fn muted_peers(&self) -> Vec<(PeerId, Option<Nick>)> {
        self.membership().muted_peers()
    }

    /// Whether a peer has the rights of a grantee.
    pub fn includes(&self, grantee: &Grantee, peer: &PeerId) -> bool {
        self.membership().includes(grantee, peer)
    }

    /// The peers that have the rights of a grantee. A room that this node has left has none: its list may be outdated.
    pub fn peers_of(&self, grantee: &Grantee) -> Vec<PeerId> {
        self.membership().peers_of(grantee)
    }

    /// The nickname that a peer uses in any room.
    pub fn nick_of(&self, peer: &PeerId) -> Option<Nick> {
        self.membership().nick_of(peer)
    }

    /// A timestamp that is later than all that this node has used.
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

    /// The person or else the nickname of a peer, marked if another member of any room used it first.
    pub fn marked(&self, peer: &PeerId, nick: Nick) -> Nick {
        self.membership().marked(peer, nick)
    }

    /// Announces this node again in all rooms, as soon as the interval between announcements allows it.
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

    pub fn infos(&self, mesh: &Router) -> Vec<RoomInfo> {
        self.membership().infos(mesh)
    }

    /// Sorts the rooms: those that are in `first` go first, in that order.
    pub fn sort(&mut self, first: &[Room]) {
        self.membership_mut().sort(first);
    }

    /// The next event for the connection manager and the DHT.
    pub fn next_event(&mut self) -> Option<RoomEvent> {
        self.membership_mut().next_event()
    }

    /// In the order of joining.
    pub fn order(&self) -> &[Room] {
        self.membership().order()
    }

    pub fn nick(&self) -> &Nick {
        self.membership().nick()
    }

    /// The members of a room that this node is in.
    pub fn members(&self, room: &Room) -> Option<&Members> {
        self.membership().members(room)
    }

    /// The members of all rooms.
    pub fn iter(&self) -> impl Iterator<Item = (&Room, &Members)> {
        self.membership().iter()
    }

    /// What this node has subscribed to for a room. `None`: it is not there, or the room is private and not open yet.
    pub fn subscription(&self, room: &Room) -> Option<TopicId> {
        self.membership().subscription(room)
    }
}
