//! The part of `warren remove NAME` that removes a device from all rooms. `roster.rs` removes a member from one
//! room, and `fleet.rs` a leaf.

use libp2p::PeerId;

use super::RoomServices;
use crate::{
    base::{
        model::{PeerName, Role, Room},
        store::Written,
    },
    engine::{
        api::{
            Refusal,
            roster::{
                Device, LeafState, OtherRoom, Removal, RemoveOptions, Roster, RosterAnswer, RosterChange,
            },
        },
        directory::{Directory, leaves::FoundLeaf},
        node::{client::Origin, parts::Parts},
        settings::Grantee,
    },
};

impl RoomServices {
    /// Makes the checks that must pass before anything is changed, and returns the leaves among the peers.
    pub(crate) fn check_removal(
        &mut self,
        peers: &[PeerId],
        origin: Origin,
        node: &mut Parts<'_>,
    ) -> Result<Vec<FoundLeaf>, Refusal> {
        let states = [LeafState::Enrolled, LeafState::Waiting, LeafState::Removed];
        let mut leaves = Vec::new();
        for peer in peers {
            leaves.extend(self.directory().leaf(&PeerName::Id(*peer), None, &states)?);
        }
        if origin == Origin::Remote {
            let mut own_rooms = self.rooms_with(peers, node);
            own_rooms.retain(|other| self.may_remove_from(&other.room, origin));
            if let Some(owner) =
                own_rooms.iter().flat_map(|other| &other.devices).find(|one| one.role == Role::Owner)
            {
                return Err(Refusal::OwnerFromAfar(owner.peer));
            }
        }
        Ok(leaves)
    }

    /// Removes the peers and the `leaves` among them from as many rooms as possible. Returns the rooms from which
    /// they could not be removed.
    pub(crate) fn remove_from_all(
        &mut self,
        peers: &[PeerId],
        leaves: Vec<FoundLeaf>,
        options: RemoveOptions,
        origin: Origin,
        removal: &mut Removal,
        node: &mut Parts<'_>,
    ) -> Result<Vec<(Room, Refusal)>, Refusal> {
        if origin == Origin::Local {
            let directory = Directory::new(&self.rooms, &self.leaves, &mut self.seen);
            self.mail.with(|mail| {
                removal.direct_messages = mail.expire_messages_to(&|to| peers.contains(to), &directory);
            });
        }
        let mut refusals = Vec::new();
        for OtherRoom { room, devices, .. } in self.rooms_with(peers, node) {
            if !self.may_remove_from(&room, origin) {
                continue;
            }
            let members = Vec::from_iter(devices.iter().map(|device| device.peer));
            match self.remove_members(&room, &members, origin == Origin::Remote, node) {
                Ok(answer) => self.add_room(answer, removal, node),
                Err(refusal) => refusals.push((room, refusal)),
            }
        }
        for leaf in leaves {
            let answer = self.remove_found_leaf(leaf, options.keeps_invitation, node)?;
            self.add_room(answer, removal, node);
        }
        removal.other_rooms = self.rooms_with(peers, node);
        Ok(refusals)
    }

    /// Returns the writes of the files that a removal has changed.
    pub(crate) fn removal_writes(&mut self, removal: &Removal) -> Vec<Written> {
        let mut writes = Vec::from_iter(self.rooms.membership_mut().privacy_mut().keys_written());
        if removal.rooms.iter().any(|answer| matches!(answer.change, RosterChange::Leaves { .. })) {
            writes.extend(self.leaves.get_mut().map(|leaves| leaves.hub.save().written()));
        }
        writes
    }

    /// Describes each permission that the peers keep through a room, and that no command at this node can end.
    pub(crate) fn remaining_permissions(&self, peers: &[PeerId], removal: &Removal) -> Vec<String> {
        let joined = self.rooms.membership().room_names();
        let mut reasons = Vec::new();
        for OtherRoom { room, has_permissions, .. } in &removal.other_rooms {
            if *has_permissions && joined.contains(room) {
                reasons.push(format!(
                    "it has the permissions of 'room {room}' until an owner removes it from there"
                ));
            }
        }
        if let Some((hub, invitation)) = self.leaves.get().and_then(|leaves| leaves.leaf.hub())
            && peers.contains(hub)
            && joined.contains(&invitation.room)
        {
            reasons.push(format!("it is this node's hub until you run 'warren leave {}'", invitation.room));
        }
        reasons
    }

    /// Whether a peer was removed from a room.
    pub(crate) fn was_removed(&self, peer: &PeerId) -> bool {
        let is_removed = |device: &Device| device.peer == *peer && device.is_removed;
        let rosters = self.rooms.membership().private().all_rosters();
        rosters.iter().any(|roster| roster.devices.iter().any(is_removed))
    }

    /// Whether this node owns a room. For a remote client, the node must also be in that room at present.
    fn may_remove_from(&self, room: &Room, origin: Origin) -> bool {
        let membership = self.rooms.membership();
        membership.privacy().own_role(room) == Some(Role::Owner)
            && (origin == Origin::Local || membership.room_names().contains(room))
    }

    /// Lists the private rooms that have any of the peers as a member, in the order of the node's rooms. Rooms that
    /// the node has left come last.
    fn rooms_with(&self, peers: &[PeerId], node: &Parts<'_>) -> Vec<OtherRoom> {
        let membership = self.rooms.membership();
        let mut left = membership.private().all_rosters();
        left.retain(|roster| !membership.room_names().contains(&roster.room));
        let mut rooms = Vec::new();
        for Roster { room, mut devices, .. } in self.rooms.rosters().into_iter().chain(left) {
            devices.retain(|device| {
                peers.contains(&device.peer) && !device.is_removed && device.role != Role::Keeper
            });
            if !devices.is_empty() {
                let has_permissions = node.has_permissions(&Grantee::Room(room.clone()));
                rooms.push(OtherRoom { room, devices, has_permissions });
            }
        }
        rooms
    }

    /// Adds the removal from one room. The permissions that have ended move to `removal`. What the answer says of
    /// the remaining access is dropped, since the next room may change that.
    fn add_room(&mut self, mut answer: RosterAnswer, removal: &mut Removal, node: &mut Parts<'_>) {
        match &mut answer.change {
            RosterChange::Removed { effects, .. } => {
                let room = Grantee::Room(answer.roster.room.clone());
                let of_members = node.with_contacts(self, |contacts, cx| contacts.holder(room, cx));
                removal.add_ended_permissions(std::mem::take(&mut effects.ended_permissions));
                removal.add_ended_permissions([of_members.permissions, of_members.configured].concat());
                effects.holders.clear();
                effects.other_rooms.clear();
            }
            RosterChange::Leaves { access, .. } => {
                removal.add_ended_permissions(std::mem::take(&mut access.revoked));
                access.holders.clear();
                access.rooms.clear();
            }
            _ => {}
        }
        removal.rooms.push(answer);
    }
}
