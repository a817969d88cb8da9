//! Answers who is in this node's private rooms, under which name, and with which permissions. Only joined
//! rooms give permissions, since the roster of a room that this node has left may be outdated.

use libp2p::PeerId;
use warren_model::{
    Role, Room,
    grantee::Grantee,
    naming::{Naming, Validity},
    roster_name::RosterName,
};
use warren_private::Access;

use super::Privacy;

impl Privacy {
    /// Returns the keys and the state of each private room that this node is in and has access to.
    pub fn open_rooms(&self) -> impl Iterator<Item = &Access> {
        self.joined_as_private.iter().filter_map(|room| self.private_rooms.get(room))
    }

    /// Returns one of [`Self::open_rooms`].
    fn open_room(&self, room: &Room) -> Option<&Access> {
        if self.was_private(room) { self.private_rooms.get(room) } else { None }
    }

    /// Returns this node's role in a room, or `None` for a public room or one that this node has no access to.
    pub fn own_role(&self, room: &Room) -> Option<Role> {
        let access = self.private_rooms.get(room)?;
        let role = if access.is_owner() { Role::Owner } else { Role::Member };
        Some(if access.is_keeper() { Role::Keeper } else { role })
    }

    /// Whether a private room that this node is in lists a peer, or has it as an ephemeral member.
    pub fn lists(&self, peer: &PeerId) -> bool {
        self.open_rooms().any(|access| access.is_listed_or_ephemeral(peer))
    }

    /// Whether a peer was removed from a joined private room, and is a member of no other.
    pub fn is_former_member(&self, peer: &PeerId) -> bool {
        self.open_rooms().any(|access| access.has_removed(peer)) && !self.lists(peer)
    }

    /// Whether a permission that is given to `grantee`, which is one peer or all members of a room, applies
    /// to a peer.
    pub fn includes(&self, grantee: &Grantee, peer: &PeerId) -> bool {
        match grantee {
            Grantee::Peer(named) => named == peer,
            Grantee::Room(room) => self.open_room(room).is_some_and(|access| access.grants(peer)),
        }
    }

    /// Returns the peers that have the permissions of a grantee.
    pub fn peers_of(&self, grantee: &Grantee) -> Vec<PeerId> {
        match grantee {
            Grantee::Peer(peer) => vec![*peer],
            Grantee::Room(room) => self.open_room(room).map(Access::grantees).unwrap_or_default(),
        }
    }

    /// Returns the name that a room's roster gives a device.
    pub fn roster_name(&self, room: &Room, peer: &PeerId) -> Option<&RosterName> {
        self.private_rooms.get(room)?.name_of(peer)
    }

    /// Returns the name that a device currently has in a room's roster.
    pub fn current_naming(&self, room: &Room, peer: PeerId) -> Option<Naming> {
        let access = self.private_rooms.get(room)?;
        Some(Naming { peer, room: *access.id(), name: access.name_of(&peer)?.clone() })
    }

    /// Checks whether a device still has the name in `naming`.
    pub fn validity(&self, naming: &Naming) -> Validity {
        self.open_rooms()
            .find(|access| *access.id() == naming.room)
            .map_or(Validity::Unknown, |access| access.validity(naming))
    }
}
