//! The border of the rooms: what the subsystems below them may know of who is a member of what.
//!
//! Connections, contacts, permissions, pairing, tunnels and the mainline DHT do not import the rooms. They ask
//! [`RoomMembers`], and the node passes them each [`RoomEvent`].

use libp2p::{Multiaddr, PeerId, StreamProtocol};

use crate::{
    Nick, Room,
    grantee::Grantee,
    naming::{Naming, Validity},
    relation::Relation,
};

/// The protocol by which neighbours compare their histories. A peer that offers it recovers the messages
/// that a closed connection has lost.
pub const HISTORY_PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/history/1.0.0");

/// Questions about the joined rooms. The default answers are those of a node without rooms.
pub trait RoomMembers {
    /// Returns the joined rooms, in the order of joining.
    fn joined(&self) -> &[Room] {
        &[]
    }

    /// Whether only invited peers read a room.
    fn is_private(&self, _: &Room) -> bool {
        false
    }

    /// Whether a peer is a member of a private room, and is not ephemeral.
    fn is_lasting_member(&self, _: &Room, _: &PeerId) -> bool {
        false
    }

    /// Lists the connected members of a room.
    fn neighbours(&self, _: &Room) -> Vec<PeerId> {
        Vec::new()
    }

    /// Returns the number of neighbours in a room that stay or read, as opposed to only sending.
    fn receiving_neighbours(&self, _: &Room) -> usize {
        0
    }

    /// Whether a peer is online in a room. `None` if the table of members is full, and may have forgotten it.
    fn is_online(&self, _: &Room, _: &PeerId) -> Option<bool> {
        Some(false)
    }

    /// Returns a peer's name in a roster, or else its nickname.
    fn name_of(&self, _: &PeerId) -> Option<Nick> {
        None
    }

    /// Whether a permission that is given to `grantee` applies to a peer.
    fn includes(&self, grantee: &Grantee, peer: &PeerId) -> bool {
        *grantee == Grantee::Peer(*peer)
    }

    /// Checks whether a device still has the name in a roster to which a permission was given.
    fn validity(&self, _: &Naming) -> Validity {
        Validity::Unknown
    }

    /// Returns the secrets under which the members of the private rooms meet in the mainline DHT, unless
    /// they are unchanged since the call that has set `stamp`.
    fn changed_relations(&self, _stamp: &mut u64) -> Option<Vec<(Room, Relation)>> {
        None
    }

    /// Whether this node waits to learn if the key of a private room is still current.
    fn has_keys_to_confirm(&self) -> bool {
        false
    }

    /// Lists the peers that could confirm such a key: the room's owners, and its members among `others`.
    fn peers_to_ask_for_keys(&self, _others: &[PeerId]) -> Vec<(&Room, PeerId)> {
        Vec::new()
    }
}

/// A change in a room that concerns other subsystems.
#[derive(Debug)]
pub enum RoomEvent {
    /// This node has joined a room.
    Joined(Room),
    /// This node has left a room.
    Left(Room),
    /// A connected peer subscribed to a room.
    Neighbour(Room, PeerId),
    /// A member announces its addresses.
    Addresses(Room, PeerId, Vec<Multiaddr>),
    /// A member announces the card of its mailbox. The card may be empty. Only occurs in a build that
    /// addresses single peers.
    Card(PeerId, Vec<u8>),
    /// A member left.
    Gone(Room, PeerId),
}
