//! The part of `warren remove NAME` that removes a device from all rooms. `roster.rs` removes a member from one
//! room, and `fleet.rs` a leaf. This module also says who can remove a device from a room of other owners.

use libp2p::PeerId;
use warren_base::{
    faults::{Kind, faults},
    store::Written,
};
use warren_model::{PeerName, Role, Room, features, grantee::Grantee};
use warren_private::{Device, PrivateError, Roster};
use warren_rooms::RoomError;

use super::RoomServices;
use crate::{
    api::{
        Origin, Refusal,
        roster::{LeafState, OtherRoom, Removal, RemoveOptions, RosterAnswer, RosterChange},
    },
    directory::{Directory, leaves::FoundLeaf},
    node::parts::Parts,
};

/// Maximum number of memberships of removed devices that the fault names, so that it stays readable.
const NAMED_MEMBERSHIPS: usize = 4;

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
        if origin != Origin::Remote {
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
        if !removal.shut_out.is_empty() {
            for OtherRoom { room, .. } in removal.other_rooms.clone() {
                self.add_room_permissions(room, removal, node);
            }
        }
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

    /// Describes each joined room that the peers can still read, and how to end that. `refusals` has the rooms
    /// from which this node has failed to remove them.
    ///
    /// The roster of a room that this node has left is never updated, so such a room counts only with a refusal.
    pub(crate) fn remaining_access(
        &self,
        peers: &[PeerId],
        refusals: &[(Room, Refusal)],
        removal: &mut Removal,
    ) -> Vec<String> {
        let mut reasons = Vec::from_iter(
            refusals.iter().map(|(room, refusal)| format!("it is still in '{room}': {refusal}")),
        );
        for roster in self.rooms.rosters() {
            let readers = self.describe_readers(&roster, peers);
            if readers.is_empty() {
                continue;
            }
            removal.read_rooms.push((roster.room.clone(), self.other_owners(&roster, peers)));
            if refusals.iter().all(|(room, _)| *room != roster.room) {
                reasons.extend(readers);
            }
        }
        if let Some((hub, invitation)) = self.leaves.get().and_then(|leaves| leaves.leaf.hub())
            && peers.contains(hub)
            && self.rooms.membership().room_names().contains(&invitation.room)
        {
            reasons.push(format!(
                "it is this node's hub, for which messages are queued until you run 'warren leave {}'",
                invitation.room
            ));
        }
        reasons
    }

    /// Returns the refusal for a remote client whose command has found no room to remove the peers from.
    pub(crate) fn why_nothing_removed(&self, peers: &[PeerId], first: PeerId) -> Refusal {
        let mut rosters = self.rooms.rosters();
        rosters.retain(|roster| readers(roster, peers).next().is_some());
        if rosters.is_empty() {
            Refusal::from(RoomError::NotAMember(first))
        } else {
            self.not_owner(&rosters, peers)
        }
    }

    /// Returns the refusal for a command that would only remove peers from rooms of other owners.
    pub(super) fn not_owner(&self, rosters: &[Roster], peers: &[PeerId]) -> Refusal {
        let mut parts = vec!["only an owner can remove a member, so nothing was changed".to_owned()];
        for roster in rosters {
            parts.append(&mut self.describe_readers(roster, peers));
        }
        let local = self.rooms.membership().local();
        if peers.iter().any(|peer| *peer != local && !self.rooms.membership().is_shut_out(peer)) {
            parts.push(
                "on this node's machine, 'warren remove' without --room shuts it out of this node".into(),
            );
        }
        Refusal::from(PrivateError::NotOwner(parts.join("; ")))
    }

    /// Lets in the removed devices that have used a new invitation of this node's user, and keeps a fault active
    /// while any other is a member of a joined room.
    pub(crate) fn review_removed(&mut self, node: &mut Parts<'_>) {
        if !features::PRIVATE.is_built {
            return;
        }
        let removed = node.contacts.removed();
        let mut invited = Vec::new();
        let mut members = Vec::new();
        if !removed.is_empty() {
            for access in self.rooms.membership().privacy().open_rooms() {
                // In another room, the owners decide what the roster says of a member's invitation.
                if access.is_owner() {
                    invited.append(&mut access.admitted_by(removed.invitations()));
                }
                members.extend(access.grantees().into_iter().filter(|peer| removed.has(peer)));
            }
        }
        members.retain(|peer| !invited.contains(peer));
        for peer in invited {
            node.with_contacts(self, |contacts, cx| contacts.let_in(peer, cx));
        }
        let mut parts = Vec::new();
        if !members.is_empty() {
            for roster in self.rooms.rosters() {
                parts.append(&mut self.describe_readers(&roster, &members));
            }
        }
        parts.truncate(NAMED_MEMBERSHIPS);
        let message = (!parts.is_empty()).then(|| {
            format!(
                "a removal is incomplete: {}; or let it in here again with 'warren allow'",
                parts.join("; ")
            )
        });
        faults!(node.api.faults, Kind::Configuration).set(&"remove", message);
    }

    /// Returns a sentence for each of the peers that can read a room, with the command that ends that.
    fn describe_readers(&self, roster: &Roster, peers: &[PeerId]) -> Vec<String> {
        let room = &roster.room;
        let owners = self.other_owners(roster, peers);
        let place = if owners.iter().any(|owner| owner.is_local) {
            "this node".into()
        } else {
            format!("its owner {}", Vec::from_iter(owners.iter().map(Device::label)).join(" or "))
        };
        let describe = |device: &Device| {
            let peer = device.peer;
            let remedy = if owners.is_empty() {
                format!(
                    ", which has no other owner; take the room over with 'warren recover {room} --remove {peer}', \
                     or run 'warren leave {room}'"
                )
            } else {
                format!(" until 'warren remove {peer}' is run at {place}")
            };
            format!("{} still reads '{room}'{remedy}", device.label())
        };
        readers(roster, peers).map(describe).collect()
    }

    /// Returns the owners of a room that are neither among the peers nor shut out.
    fn other_owners(&self, roster: &Roster, peers: &[PeerId]) -> Vec<Device> {
        let mut owners = roster.devices.clone();
        owners.retain(|device| {
            let is_lost = peers.contains(&device.peer) || self.rooms.membership().is_shut_out(&device.peer);
            device.role == Role::Owner && !device.is_removed && !is_lost
        });
        owners
    }

    /// Whether this node owns a room. For a remote client, the node must also be in that room at present.
    fn may_remove_from(&self, room: &Room, origin: Origin) -> bool {
        let membership = self.rooms.membership();
        membership.privacy().own_role(room) == Some(Role::Owner)
            && (origin != Origin::Remote || membership.room_names().contains(room))
    }

    /// Lists the private rooms that have any of the peers as a member, in the order of the node's rooms. Rooms that
    /// the node has left come last.
    fn rooms_with(&self, peers: &[PeerId], node: &Parts<'_>) -> Vec<OtherRoom> {
        let membership = self.rooms.membership();
        let mut left = membership.private().all_rosters();
        left.retain(|roster| !membership.room_names().contains(&roster.room));
        let mut rooms = Vec::new();
        for roster in self.rooms.rosters().into_iter().chain(left) {
            let devices = Vec::from_iter(readers(&roster, peers).cloned());
            let room = roster.room;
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
                removal.add_ended_permissions(std::mem::take(&mut effects.ended_permissions));
                self.add_room_permissions(answer.roster.room.clone(), removal, node);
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

    /// Adds the permissions of a room's members to those that have ended.
    fn add_room_permissions(&mut self, room: Room, removal: &mut Removal, node: &mut Parts<'_>) {
        let of_members = node.with_contacts(self, |contacts, cx| contacts.holder(Grantee::Room(room), cx));
        removal.add_ended_permissions([of_members.permissions, of_members.configured].concat());
    }
}

/// Returns those of the peers that can read a room.
fn readers<'a>(roster: &'a Roster, peers: &'a [PeerId]) -> impl Iterator<Item = &'a Device> {
    let can_read = |device: &&Device| !device.is_removed && device.role != Role::Keeper;
    roster.devices.iter().filter(|device| peers.contains(&device.peer)).filter(can_read)
}
