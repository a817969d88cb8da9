//! Carries out `warren remove NAME` without a room, which shuts a lost device out of this node.
//!
//! For a local client, the command ends all that the device has here. For the page and for operators, it only
//! removes the device from rooms. `roster.rs` removes a member from one room, and `fleet.rs` a leaf.

use libp2p::PeerId;

use super::{Node, paired_rooms::Reply};
use crate::{
    base::{
        model::{PeerName, Role, Room},
        on_thread,
    },
    engine::{
        api::{
            Answer, Refusal, Request, reply,
            roster::{
                Device, LeafState, OtherRoom, Removal, RemoveOptions, Roster, RosterAnswer, RosterChange,
                if_private,
            },
        },
        directory::Directory,
        settings::Grantee,
    },
};

/// Who has given the command.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Remover {
    Local,
    /// A page that may grant permissions, and so may remove an owner.
    GrantingPage,
    /// An operator, or any other page.
    Remote,
}

impl Remover {
    pub(super) fn of(request: &Request) -> Self {
        match request {
            Request { is_remote: true, .. } => Remover::Remote,
            Request { is_granting_page: true, .. } => Remover::GrantingPage,
            _ => Remover::Local,
        }
    }
}

impl Node {
    /// Removes a device, or all devices of a person. The answer waits until the changes are stored.
    pub(super) fn remove_everywhere(
        &mut self,
        name: &PeerName,
        options: RemoveOptions,
        remover: Remover,
        client: Reply,
    ) {
        let removal = match self.run_removal(name, options, remover) {
            Ok(removal) => removal,
            Err(refusal) => return reply(&client, Err(refusal)),
        };
        let mut writes = vec![self.contacts.stored().file().written()];
        writes.extend(self.rooms.membership_mut().keys_written());
        if removal.rooms.iter().any(|answer| matches!(answer.change, RosterChange::Leaves { .. })) {
            writes.extend(self.leaves.get_mut().map(|leaves| leaves.hub.save().written()));
        }
        let answer = Answer::Removal(if_private(removal));
        let waiting_client = client.clone();
        let wait = move || {
            let stored = writes.into_iter().try_for_each(|written| match smol::future::block_on(written) {
                Ok(result) => result.map_err(|why| Refusal::NotStored(why.to_string())),
                Err(_) => Err(Refusal::Ended),
            });
            reply(&waiting_client, stored.map(|()| answer));
        };
        if let Err(why) = on_thread::detach(wait) {
            reply(&client, Err(Refusal::NotStored(why.to_string())));
        }
    }

    /// Ends as much as possible: a room that refuses the removal must not leave the device its ports.
    fn run_removal(
        &mut self,
        name: &PeerName,
        options: RemoveOptions,
        remover: Remover,
    ) -> Result<Removal, Refusal> {
        let directory = Directory::new(&self.rooms, &self.leaves, &mut self.seen);
        let peers = directory.devices_anywhere(name, self.contacts.stored().list())?;
        let first = *peers.first().ok_or(Refusal::WrongAnswer)?;
        let mut removal = Removal::new(first, directory.name_of(&first));
        let states = [LeafState::Enrolled, LeafState::Waiting, LeafState::Removed];
        let mut leaves = Vec::new();
        for peer in &peers {
            leaves.extend(directory.leaf(&PeerName::Id(*peer), None, &states)?);
        }
        if options.keeps_invitation && leaves.is_empty() {
            return Err(super::roster::no_leaf(name));
        }
        self.check_removal(&peers, remover)?;
        if remover == Remover::Local {
            for peer in &peers {
                self.with_contacts(|contacts, cx| contacts.end_access(*peer, &mut removal, cx));
            }
            let directory = Directory::new(&self.rooms, &self.leaves, &mut self.seen);
            self.mail
                .with(|mail| mail.expire_messages_to(&|recipient| peers.contains(recipient), &directory));
        }
        let mut refusals = Vec::new();
        for OtherRoom { room, devices, .. } in self.rooms_with(&peers) {
            if !self.may_remove_from(&room, remover) {
                continue;
            }
            let members = Vec::from_iter(devices.iter().map(|device| device.peer));
            match self.remove_members(&room, &members, options.is_forced, remover == Remover::Remote) {
                Ok(answer) => self.add_room(answer, &mut removal),
                Err(refusal) => refusals.push((room, refusal)),
            }
        }
        for leaf in leaves {
            let answer = self.remove_found_leaf(leaf, options.keeps_invitation)?;
            self.add_room(answer, &mut removal);
        }
        self.finish_removal(&peers, refusals, remover, removal)
    }

    /// Makes the checks that must pass before anything is changed.
    fn check_removal(&self, peers: &[PeerId], remover: Remover) -> Result<(), Refusal> {
        let local = self.rooms.membership().local();
        if peers.contains(&local) {
            return Err(Refusal::NotAMember(local));
        }
        if remover == Remover::Remote {
            let mut own_rooms = self.rooms_with(peers);
            own_rooms.retain(|other| self.may_remove_from(&other.room, remover));
            if let Some(owner) =
                own_rooms.iter().flat_map(|other| &other.devices).find(|one| one.role == Role::Owner)
            {
                return Err(Refusal::OwnerFromAfar(owner.peer));
            }
        }
        Ok(())
    }

    /// Whether this node owns a room. For a remote client, the node must also be in that room at present.
    fn may_remove_from(&self, room: &Room, remover: Remover) -> bool {
        let membership = self.rooms.membership();
        membership.own_role(room) == Some(Role::Owner)
            && (remover == Remover::Local || membership.room_names().contains(room))
    }

    /// Lists the private rooms that have any of the peers as a member, in the order of the node's rooms. Rooms that
    /// the node has left come last.
    fn rooms_with(&self, peers: &[PeerId]) -> Vec<OtherRoom> {
        let membership = self.rooms.membership();
        let mut left = membership.private().all_rosters();
        left.retain(|roster| !membership.room_names().contains(&roster.room));
        let mut rooms = Vec::new();
        for Roster { room, mut devices, .. } in self.rooms.rosters().into_iter().chain(left) {
            devices.retain(|device| {
                peers.contains(&device.peer) && !device.is_removed && device.role != Role::Keeper
            });
            if !devices.is_empty() {
                let has_permissions = self.has_permissions(&Grantee::Room(room.clone()));
                rooms.push(OtherRoom { room, devices, has_permissions });
            }
        }
        rooms
    }

    /// Adds the removal from one room. The permissions that have ended move to `removal`. What the answer says of
    /// the remaining access is dropped, since the next room may change that.
    fn add_room(&mut self, mut answer: RosterAnswer, removal: &mut Removal) {
        match &mut answer.change {
            RosterChange::Removed { effects, .. } => {
                let room = Grantee::Room(answer.roster.room.clone());
                let of_members = self.with_contacts(|contacts, cx| contacts.holder(room, cx));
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

    /// Notes the access that remains, and decides whether the command has failed. `refusals` has the rooms from
    /// which the peers could not be removed.
    fn finish_removal(
        &mut self,
        peers: &[PeerId],
        refusals: Vec<(Room, Refusal)>,
        remover: Remover,
        mut removal: Removal,
    ) -> Result<Removal, Refusal> {
        removal.other_rooms = self.rooms_with(peers);
        for peer in peers {
            removal.holders.extend(self.with_contacts(|contacts, cx| contacts.remaining_access(*peer, cx)));
        }
        let mut reasons =
            if remover == Remover::Local { self.remaining_permissions(peers, &removal) } else { Vec::new() };
        if !removal.has_ended_anything() && reasons.is_empty() {
            // A local client may repeat a removal, for example after it has fixed the configuration.
            let is_repeated = remover == Remover::Local && peers.iter().any(|peer| self.was_removed(peer));
            match (refusals.first(), removal.other_rooms.first()) {
                (Some((_, refusal)), _) => return Err(refusal.clone()),
                _ if is_repeated => {}
                (None, Some(other)) => return Err(Refusal::NotOwner(other.room.clone())),
                (None, None) => return Err(Refusal::NotAMember(removal.peer)),
            }
        }
        reasons.extend(refusals.iter().map(|(room, refusal)| format!("it is still in '{room}': {refusal}")));
        if !reasons.is_empty() {
            removal.failure =
                Some(Refusal::Contact(format!("the removal is incomplete: {}", reasons.join("; "))));
        }
        Ok(removal)
    }

    /// Describes each permission that no command at this node can end.
    fn remaining_permissions(&self, peers: &[PeerId], removal: &Removal) -> Vec<String> {
        let membership = self.rooms.membership();
        let mut reasons = Vec::new();
        for holder in removal.holders.iter().filter(|holder| !holder.configured.is_empty()) {
            reasons.push(format!(
                "{} keeps these permissions until you take them out of this node's options or configuration file: {}",
                holder.grantee,
                holder.configured.join(", ")
            ));
        }
        for OtherRoom { room, has_permissions, .. } in &removal.other_rooms {
            if *has_permissions && membership.room_names().contains(room) {
                reasons.push(format!(
                    "it has the permissions of 'room {room}' until an owner removes it from there"
                ));
            }
        }
        if let Some((hub, invitation)) = self.leaves.get().and_then(|leaves| leaves.leaf.hub())
            && peers.contains(hub)
            && membership.room_names().contains(&invitation.room)
        {
            reasons.push(format!("it is this node's hub until you run 'warren leave {}'", invitation.room));
        }
        reasons
    }

    /// Whether a peer was removed from a room or from the contacts.
    fn was_removed(&self, peer: &PeerId) -> bool {
        let is_removed = |device: &Device| device.peer == *peer && device.is_removed;
        let rosters = self.rooms.membership().private().all_rosters();
        rosters.iter().any(|roster| roster.devices.iter().any(is_removed))
            || self.contacts.stored().list().former.iter().any(|(_, former)| former == peer)
    }
}
