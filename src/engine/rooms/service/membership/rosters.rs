//! The methods of `Membership` that read the roster of a private room. Commands show rosters, and the node
//! checks permissions against them. `roster_editor.rs` changes them.

use libp2p::PeerId;

use super::Membership;
use crate::{
    base::{
        features,
        model::{Role, Room, recovery_code::RecoveryCode},
    },
    engine::{
        api::{Refusal, roster::Roster},
        rooms::{private::Access, service::clocks::Clocks},
        settings::{
            Grantee,
            naming::{Naming, Validity},
        },
    },
};

impl Membership {
    /// Returns the roster of a private room. If the room has shut this node out, this is the last roster that
    /// the node could read.
    pub(crate) fn roster(&self, room: &Room, clocks: &Clocks) -> Result<Roster, Refusal> {
        let mut roster =
            self.privacy.private_rooms.roster(room).ok_or_else(|| self.privacy.why_no_roster(room))?;
        self.add_presence(&mut roster);
        roster.trouble = self
            .exclusion(room, clocks)
            .map(|why| why.why(room))
            .or(self.privacy.private_rooms.why_refused(room));
        Ok(roster)
    }

    /// Returns the rosters of the private rooms that this node is in and can read.
    pub(crate) fn rosters(&self, clocks: &Clocks) -> Vec<Roster> {
        let open = self
            .room_names()
            .iter()
            .filter(|room| features::PRIVATE.is_built && self.privacy.private_rooms.get(room).is_some());
        open.filter_map(|room| self.roster(room, clocks).ok()).collect()
    }

    /// Returns this node's role in a room, or `None` for a public room or one that this node has no access to.
    pub(crate) fn own_role(&self, room: &Room) -> Option<Role> {
        let access = self.privacy.private_rooms.get(room)?;
        let role = if access.is_owner() { Role::Owner } else { Role::Member };
        Some(if access.is_keeper() { Role::Keeper } else { role })
    }

    /// Whether a private room that this node is in lists a peer, or has it as an ephemeral member.
    pub(crate) fn lists(&self, peer: &PeerId) -> bool {
        self.privacy.lists(peer, self.room_names())
    }

    /// Whether a peer was removed from a joined private room, and is a member of no other.
    pub(crate) fn is_former_member(&self, peer: &PeerId) -> bool {
        self.open_private_rooms().any(|access| access.has_removed(peer)) && !self.lists(peer)
    }

    /// Whether a peer may be a member of this node's rooms, although it may be offline. A public room has no
    /// roster and admits anybody, so only a node whose rooms are all private can tell.
    pub(crate) fn may_have_member(&self, peer: &PeerId) -> bool {
        let is_public = |room| !self.is_private(room);
        let admits_anybody = !self.has_private() || self.room_names().iter().any(is_public);
        self.has_member(peer) || self.lists(peer) || (admits_anybody && !self.is_former_member(peer))
    }

    /// Returns the keys and the state of each private room that this node is in and has access to.
    pub(crate) fn open_private_rooms(&self) -> impl Iterator<Item = &Access> {
        self.room_names().iter().filter_map(|room| self.privacy.private_rooms.get(room))
    }

    /// Whether a permission that is given to `grantee`, which is one peer or all members of a room, applies
    /// to a peer.
    pub(crate) fn includes(&self, grantee: &Grantee, peer: &PeerId) -> bool {
        match grantee {
            Grantee::Peer(named) => named == peer,
            Grantee::Room(room) => {
                self.joined.contains_key(room)
                    && self.privacy.private_rooms.get(room).is_some_and(|access| access.grants(peer))
            }
        }
    }

    /// Returns the peers that have the permissions of a grantee. A room that this node has left has no such
    /// peers, since its roster may be outdated.
    pub(crate) fn peers_of(&self, grantee: &Grantee) -> Vec<PeerId> {
        match grantee {
            Grantee::Peer(peer) => vec![*peer],
            Grantee::Room(room) if !self.joined.contains_key(room) => Vec::new(),
            Grantee::Room(room) => {
                self.privacy.private_rooms.get(room).map(|access| access.grantees()).unwrap_or_default()
            }
        }
    }

    /// Returns the name that a device currently has in a room's roster.
    pub(crate) fn current_naming(&self, room: &Room, peer: PeerId) -> Option<Naming> {
        let access = self.privacy.private_rooms.get(room)?;
        Some(Naming { peer, room: *access.id(), name: access.name_of(&peer)?.clone() })
    }

    /// Checks whether a device still has the name in `naming`. Only joined rooms count, since other rosters
    /// may be outdated.
    pub(crate) fn validity(&self, naming: &Naming) -> Validity {
        self.open_private_rooms()
            .find(|access| *access.id() == naming.room)
            .map_or(Validity::Unknown, |access| access.validity(naming))
    }

    /// Whether a recovery code is bound to the first owners' key of its room. A code from warren 0.4 is not.
    pub(crate) fn is_code_bound(&self, room: &Room, code: &RecoveryCode) -> bool {
        self.privacy.private_rooms.is_code_bound(room, code)
    }

    /// Marks the devices of a roster that are online, and adds this node's nickname.
    pub(super) fn add_presence(&self, roster: &mut Roster) {
        let members = self.members(&roster.room);
        for device in &mut roster.devices {
            device.is_online |= members.is_some_and(|members| members.member(&device.peer).is_some());
            if device.is_local {
                device.nick = Some(self.nick().clone());
            }
        }
    }
}
