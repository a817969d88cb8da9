//! Carries out the commands about the roster of a private room, which lists the devices that may read the
//! room.
//!
//! The rooms subsystem edits the roster. This module resolves names, revokes the permissions that depended on
//! a removed member, and builds the answers. `fleet.rs` carries out those about leaves.
//!
//! Each device in a roster has a name such as `ada/phone`, whose first part is the person.

use libp2p::PeerId;
use warren_model::{
    PeerName, Role, Room,
    event::{IfPrivate, if_private},
    features,
    grantee::Grantee,
    invitation::terms::InvitationId,
    recovery_code::RecoveryCode,
};
use warren_private::{Device, PrivateError, Roster};
use warren_rooms::{CodeRequest, RoomError, Rooms};

use super::{RoomServices, devices::sort_by_name, storing};
use crate::{
    api::{
        Answer, Origin, Refusal,
        devices::DeviceStatus,
        reply,
        roster::{
            LeafState, OtherRoom, Recovery, RemovalEffects, RemoveOptions, RosterAnswer, RosterChange,
            RosterCommand,
        },
    },
    directory::{Directory, single_device},
    node::{
        client::{Client, require},
        contacts::Contacts,
        paired_rooms::Reply,
        parts::Parts,
        removal::no_leaf,
    },
};

impl RoomServices {
    /// Lists the devices of one room, or of all rooms.
    pub(crate) fn list_devices(
        &self,
        room: Option<Room>,
        node: &Parts<'_>,
    ) -> Result<Vec<DeviceStatus>, Refusal> {
        require(features::PRIVATE)?;
        let rooms = match room {
            Some(room) => vec![self.rooms.membership().resolve_room(Some(room))?],
            None => self.rooms.membership().room_names().to_vec(),
        };
        Ok(self.devices(node).list(&rooms))
    }

    /// Carries out a command. The answer to a change waits until the change is stored.
    pub(crate) fn on_roster_command(
        &mut self,
        room: Option<Room>,
        command: &IfPrivate<RosterCommand>,
        client: &Client,
        node: &mut Parts<'_>,
    ) -> Result<(), Refusal> {
        let Some(command) = command.get().map(|command| &**command) else {
            return Err(PrivateError::NotPrivate(self.rooms.membership().resolve_room(room)?).into());
        };
        if let Some(answer) = self.change_fleet(room.as_ref(), command, node)? {
            self.answer_fleet_change(answer, client, node);
            return Ok(());
        }
        let answer = self.run_roster_command(room, command, node)?;
        let is_change = !matches!(
            command,
            RosterCommand::List
                | RosterCommand::Rollout(_)
                | RosterCommand::MakeCode(CodeRequest::Preview)
                | RosterCommand::Recover(Recovery { is_preview: true, .. })
        );
        // A recovery also joins the room, so its answer waits for the files from which a restart learns the
        // node's rooms.
        let channel = match command {
            RosterCommand::Recover(_) if is_change => self.after_writes(client.channel(), node),
            _ => client.channel(),
        };
        self.answer_with_roster(answer, is_change, channel);
        Ok(())
    }

    /// Removes a leaf, a device, or all devices of a person, from one private room.
    ///
    /// The removal of a leaf can be repeated, since its first attempt may not have reached the disk.
    pub(crate) fn remove(
        &mut self,
        room: Room,
        name: &PeerName,
        options: RemoveOptions,
        client: &Client,
        node: &mut Parts<'_>,
    ) -> Result<(), Refusal> {
        let states = [LeafState::Enrolled, LeafState::Waiting, LeafState::Removed];
        if features::LEAVES.is_built
            && let Some(leaf) = self.directory().leaf_to_change(name, Some(&room), &states)?
        {
            let answer = self.remove_found_leaf(leaf, options.keeps_invitation, node)?;
            self.answer_fleet_change(answer, client, node);
            return Ok(());
        }
        let room = self.rooms.membership().resolve_room(Some(room))?;
        if !features::PRIVATE.is_built {
            return Err(PrivateError::NotPrivate(room).into());
        }
        if options.keeps_invitation {
            return Err(no_leaf(name));
        }
        let peers = self.directory().devices_to_remove(&room, name)?;
        let answer = match self.remove_members(&room, &peers, client.origin == Origin::Remote, node) {
            Err(Refusal::Room(RoomError::Private(PrivateError::NotOwner(_)))) => {
                return Err(self.not_owner(&[self.rooms.roster(&room)?], &peers));
            }
            result => result?,
        };
        let is_change = true;
        self.answer_with_roster(answer, is_change, client.channel());
        Ok(())
    }

    /// Removes members from a room.
    ///
    /// A command that `is_remote`, from the web page or from a peer that controls this node, must not remove
    /// another owner.
    pub(super) fn remove_members(
        &mut self,
        room: &Room,
        peers: &[PeerId],
        is_remote: bool,
        node: &mut Parts<'_>,
    ) -> Result<RosterAnswer, Refusal> {
        let before = self.rooms.roster(room)?;
        let mut devices = Vec::new();
        for peer in peers {
            let device = find_device(&before, peer)?;
            if is_remote && device.role == Role::Owner && !device.is_local {
                return Err(Refusal::OwnerFromAfar(*peer));
            }
            devices.push(device.clone());
        }
        // The companions are the other members that have joined by the same invitation.
        let companions = self.rooms.edit_rosters().remove_devices(room, peers)?;
        let effects = Box::new(self.complete_removal(before, &devices, node)?);
        let has_permissions = peers.iter().any(|peer| node.has_permissions(&Grantee::Peer(*peer)));
        self.devices(node)
            .roster_after(room, RosterChange::Removed { devices, companions, has_permissions, effects })
    }

    /// Revokes the permissions that were granted to the removed names, and reports what access the devices
    /// still have. `before` is the roster before the removal.
    fn complete_removal(
        &mut self,
        before: Roster,
        removed: &[Device],
        node: &mut Parts<'_>,
    ) -> Result<RemovalEffects, Refusal> {
        let after = self.rooms.roster(&before.room)?;
        let mut effects = RemovalEffects { closed_invitations: before.invitations, ..Default::default() };
        effects.closed_invitations.retain(|old| after.invitations.iter().all(|open| open.id != old.id));
        let revoked = node.with_contacts(self, Contacts::review_named_permissions);
        for permission in revoked.iter().map(|grant| grant.permission.to_string()) {
            if !effects.ended_permissions.contains(&permission) {
                effects.ended_permissions.push(permission);
            }
        }
        node.tunnels.with(|tunnels| tunnels.review(&self.rooms));
        // For each removed device, report the contact name and the permissions that it still has here.
        effects.holders = node.with_contacts(self, |contacts, cx| {
            removed.iter().map(|device| contacts.holder(Grantee::Peer(device.peer), cx)).collect()
        });
        effects.holders.retain(|holder| {
            let is_contact = holder.name.is_some();
            let is_permitted = !holder.permissions.is_empty() || !holder.configured.is_empty();
            is_contact || is_permitted
        });
        // Report the rooms that still have a removed device, or another device of a person who now has none
        // left in this room.
        for Roster { room, mut devices, .. } in self.rooms.membership().private().all_rosters() {
            devices.retain(|device| {
                let is_of_gone_person =
                    has_person_of(removed, device) && !has_person_of(&after.devices, device);
                let was_just_removed = removed.iter().any(|other| other.peer == device.peer);
                let is_other_member = !device.is_removed && !device.is_local;
                is_other_member && (is_of_gone_person || was_just_removed)
            });
            if !devices.is_empty() {
                let has_permissions = node.has_permissions(&Grantee::Room(room.clone()));
                effects.other_rooms.push(OtherRoom { room, devices, has_permissions });
            }
        }
        Ok(effects)
    }

    /// Drops the direct messages that wait for a removed device. They were written to a person, and must not
    /// reach whoever has the device now. The device also loses the permission to answer earlier messages.
    pub(super) fn drop_mail_for_removed(&mut self) {
        let Some(mail) = self.mail.get_mut() else { return };
        let rooms = &self.rooms;
        let is_removed = |peer: &PeerId| rooms.membership().names().is_removed_device(peer);
        mail.expire_messages_to(&is_removed, &Directory::new(rooms, &self.leaves, &mut self.seen));
        let addressed = self.seen.all.iter().filter(|known| known.is_addressed).map(|known| known.peer);
        for peer in Vec::from_iter(addressed) {
            if rooms.membership().privacy().is_former_member(&peer) {
                self.seen.unaddress(&peer);
            }
        }
    }

    /// Carries out a command, and returns the resulting roster with a description of the change.
    fn run_roster_command(
        &mut self,
        room: Option<Room>,
        command: &RosterCommand,
        node: &mut Parts<'_>,
    ) -> Result<RosterAnswer, Refusal> {
        let room = match (room, command) {
            // A room that is being recovered need not be joined yet.
            (Some(room), RosterCommand::Recover(_)) => room,
            (room, RosterCommand::Revoke(id)) => room_of_invitation(&self.rooms, room, *id)?,
            (room, _) => private_room(&self.rooms, room)?,
        };
        let change = match command {
            RosterCommand::List => RosterChange::None,
            RosterCommand::Rollout(subject) => return self.devices(node).rollout(&room, subject),
            // `fleet.rs` handles this command in a build that has leaves.
            RosterCommand::Approve { device, .. } => return Err(no_leaf(device)),
            RosterCommand::Rename(peer, name) => {
                let roster = self.rooms.roster(&room)?;
                let is_own_nick =
                    matches!(peer, PeerName::Word(nick) if nick == self.rooms.membership().nick());
                // `&[false]` searches only the devices that are not removed.
                let devices = match self.directory().in_roster(&roster, peer, &[false]) {
                    Err(_) if is_own_nick => vec![*node.swarm.local_peer_id()],
                    devices => devices?,
                };
                if let Some(peer) = single_device(peer, &devices)? {
                    self.rooms.edit_rosters().rename(&room, &peer, name)?;
                }
                RosterChange::None
            }
            RosterCommand::Revoke(id) => {
                self.rooms.edit_rosters().revoke_invitation(&room, *id)?;
                RosterChange::Revoked(*id)
            }
            RosterCommand::MakeCode(request) => {
                new_code(self.rooms.edit_rosters().make_recovery_code(&room, request)?)
            }
            RosterCommand::Recover(recovery) => return self.recover(room, recovery, node),
        };
        self.devices(node).roster_after(&room, change)
    }

    /// Opens a room with its recovery code, and makes this node an owner. A preview only returns the
    /// resulting roster.
    fn recover(
        &mut self,
        room: Room,
        recovery: &Recovery,
        node: &mut Parts<'_>,
    ) -> Result<RosterAnswer, Refusal> {
        let Recovery { code, renews_code, .. } = recovery;
        self.in_rooms(node, |rooms, cx| rooms.open_by_code(&room, code, cx))?;
        node.choices.remember_room(&room, self.rooms.membership().room_names());
        let roster = self.rooms.roster(&room)?;
        // If a name fits both present and removed devices, `remove` means the present ones (`false`), and
        // `keep` the removed ones (`true`).
        let remove = resolve_names(&self.directory(), &roster, &recovery.remove, false)?;
        let mut keep = resolve_names(&self.directory(), &roster, &recovery.keep, true)?;
        keep.retain(|peer| !remove.contains(peer));
        let local = self.rooms.membership().local();
        if remove.contains(&local) {
            return Err(Refusal::Itself(local));
        }
        if !recovery.is_preview {
            let code = self.rooms.edit_rosters().recover(&room, code, &remove, &keep, *renews_code)?;
            self.on_chosen(&room, node);
            return self.devices(node).roster_after(&room, code.map_or(RosterChange::None, new_code));
        }
        let roster = self.rooms.edit_rosters().roster_after_recovery(&room, code, [&remove, &keep])?;
        // A stored code of the first format is not bound to the key of the room's first owners, so it cannot
        // expose a peer that claims another first key.
        let is_old_code = !self.rooms.membership().private().is_code_bound(&room, code);
        Ok(RosterAnswer {
            roster,
            fleet: Default::default(),
            change: RosterChange::Planned { remove, keep, is_old_code },
        })
    }

    /// Sends the answer to a command. If the command `is_change`, the answer waits until the private rooms
    /// are stored.
    fn answer_with_roster(&mut self, mut answer: RosterAnswer, is_change: bool, client: Reply) {
        sort_by_name(&mut answer.roster.devices);
        let answer = Answer::Roster(if_private(answer));
        if is_change {
            storing::answer_when_stored(&mut self.rooms, answer, client);
        } else {
            reply(&client, Ok(answer));
        }
    }
}

/// Resolves the room of a command about a roster.
///
/// The default is the first private room, because the first of all rooms is often the public lobby.
pub(super) fn private_room(rooms: &Rooms, room: Option<Room>) -> Result<Room, Refusal> {
    let membership = rooms.membership();
    let first_private = || membership.room_names().iter().find(|room| membership.is_private(room)).cloned();
    Ok(membership.resolve_room(room.or_else(first_private))?)
}

/// Finds the room in which an invitation is open. Without a `room`, it searches all private rooms.
fn room_of_invitation(rooms: &Rooms, room: Option<Room>, id: InvitationId) -> Result<Room, Refusal> {
    let mut rosters = match room {
        Some(_) => vec![rooms.roster(&rooms.membership().resolve_room(room)?)?],
        None => rooms.rosters(),
    };
    rosters.retain(|roster| roster.invitations.iter().any(|open| open.id == id));
    match &rosters[..] {
        [roster] => Ok(roster.room.clone()),
        [] => Err(PrivateError::Denied(format!(
            "the invitation '{id}' is not open here; it may be used, expired or of another room, and 'warren members ROOM' \
             lists the open ones"
        )).into()),
        _ => Err(PrivateError::Denied(format!("several rooms have an invitation '{id}'; name one with --room")).into()),
    }
}

/// Resolves names to devices of a roster.
///
/// If both present and removed devices have a name, `prefers_removed` decides which of them are meant.
fn resolve_names(
    directory: &Directory<'_>,
    roster: &Roster,
    names: &[PeerName],
    prefers_removed: bool,
) -> Result<Vec<PeerId>, Refusal> {
    let mut peers = Vec::new();
    for name in names {
        for peer in directory.in_roster(roster, name, &[prefers_removed, !prefers_removed])? {
            peers.push(find_device(roster, &peer)?.peer);
        }
    }
    Ok(peers)
}

fn find_device<'a>(roster: &'a Roster, peer: &PeerId) -> Result<&'a Device, Refusal> {
    roster.devices.iter().find(|device| device.peer == *peer).ok_or(RoomError::NotAMember(*peer).into())
}

/// Whether `devices` contains a device that is not removed and belongs to the same person as `device`.
fn has_person_of(devices: &[Device], device: &Device) -> bool {
    let mut names = devices.iter().filter(|one| !one.is_removed).filter_map(|one| one.name.as_ref());
    device.name.as_ref().is_some_and(|own| names.any(|name| name.is_of(own.person().as_str())))
}

/// Wraps a new recovery code for the answer that shows it to the user.
fn new_code(code: RecoveryCode) -> RosterChange {
    RosterChange::Code { code, failure: None }
}
