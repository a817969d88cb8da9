//! Serves the commands that change the roster of a private room. [`RosterEditor`] names and removes devices,
//! revokes invitations, and regains a room by its recovery code. It checks each request, and has
//! `PrivateRooms` sign the change.

use libp2p::PeerId;
use warren_model::{
    Role, Room, invitation::terms::InvitationId, recovery_code::RecoveryCode, roster_name::RosterName,
};
use warren_private::{Change, Device, PrivateError, Roster};

use super::Membership;
use crate::{error::RoomError, service::clocks::Clocks};

/// How a room's first recovery code is made.
#[derive(Clone, Debug)]
pub enum CodeRequest {
    /// The code takes effect at once. If it `is_repeatable`, the next request returns it once more.
    Immediate { is_repeatable: bool },
    /// Returns a code, and neither stores it nor changes the room. So a code that is lost before the user has
    /// written it down does not use up the room's only first code.
    Preview,
    /// The code of a preview takes effect.
    Confirm(RecoveryCode),
}

/// Changes the rosters of the rooms that this node owns. Each change gets a new timestamp from `clocks`.
pub struct RosterEditor<'a> {
    membership: &'a mut Membership,
    clocks: &'a mut Clocks,
}

impl<'a> RosterEditor<'a> {
    pub fn new(membership: &'a mut Membership, clocks: &'a mut Clocks) -> Self {
        RosterEditor { membership, clocks }
    }

    /// Refuses a device name if a member other than `holder` has a name that looks the same.
    pub fn check_name(
        &self,
        room: &Room,
        name: &RosterName,
        holder: Option<&PeerId>,
    ) -> Result<(), RoomError> {
        let Some(access) = self.membership.privacy.private_rooms.get(room) else { return Ok(()) };
        let has_name =
            |peer: &PeerId| access.name_of(peer).is_some_and(|other| other.looks_like(name.whole().as_str()));
        if access.listed().iter().any(|peer| Some(peer) != holder && has_name(peer)) {
            return Err(PrivateError::Denied(format!(
                "'{name}' is in '{room}' already; remove that device first, or choose another name"
            ))
            .into());
        }
        Ok(())
    }

    /// Gives a device a name in the roster.
    pub fn rename(&mut self, room: &Room, peer: &PeerId, name: &RosterName) -> Result<(), RoomError> {
        let roster = self.membership.roster(room, self.clocks)?;
        let device = current_device(&roster, peer)?;
        if device.is_ephemeral {
            // A node that is no owner gets that refusal instead of the advice below.
            self.membership.privacy.private_rooms.owner_access(room)?;
            return Err(PrivateError::Denied(format!(
                "{peer} is an ephemeral member, which has no entry in the roster that could hold the name '{name}'; name all \
                 holders of an invitation with 'warren invite --ephemeral --as NAME', or invite it as a permanent member"
            )).into());
        }
        self.check_name(room, name, Some(peer))?;
        let mut is_named = false;
        self.membership.privacy.private_rooms.edit(room, self.clocks.tick(), &mut |amendment| {
            is_named = amendment.rename(peer, name, device.nick.clone());
            Ok(())
        })?;
        if is_named {
            return Ok(());
        }
        Err(RoomError::from(PrivateError::Denied(format!(
            "{peer} was not named '{name}', since another device has just got that name or its place in the room; see \
             'warren members {room}'"
        ))))
    }

    /// Removes devices from a room. The answer names the first of `peers`, and the companions: the other
    /// devices that joined with the same invitations.
    pub fn remove_devices(&mut self, room: &Room, peers: &[PeerId]) -> Result<Vec<PeerId>, RoomError> {
        let privacy = &self.membership.privacy;
        let access = privacy.private_rooms.get(room).ok_or_else(|| privacy.why_no_roster(room))?;
        let local = self.membership.local;
        let mut companions = Vec::new();
        for removed in peers {
            let others = access.companions(removed).ok_or(RoomError::NotAMember(*removed))?;
            if *removed == local {
                return Err(RoomError::NotAMember(local));
            }
            for other in others {
                if !peers.contains(&other) && !companions.contains(&other) {
                    companions.push(other);
                }
            }
        }
        // Fails unless this node is an owner.
        self.membership.privacy.private_rooms.owner_access(room)?;
        if let Some(owner) = peers.iter().find(|peer| access.is_other_owner(peer)) {
            // Removing an owner replaces the owners' shared key, which is possible only a limited number of
            // times.
            if !self.membership.privacy.private_rooms.may_replace_owner_key(room) {
                return Err(RoomError::IsOwner(*owner));
            }
        }
        self.membership.privacy.private_rooms.edit(room, self.clocks.tick(), &mut |amendment| {
            for peer in peers {
                amendment.apply(&Change::Remove(*peer), None)?;
            }
            Ok(())
        })?;
        Ok(companions)
    }

    /// Revokes the open invitations to a private room: the invitations for keepers if `keepers` is set, and
    /// otherwise all the others.
    pub fn revoke_invitations(&mut self, name: &Room, keepers: bool) -> Result<(), RoomError> {
        if !self.membership.privacy.private_rooms.has(name) {
            return Err(PrivateError::NotPrivate(name.clone()).into());
        }
        let time = self.clocks.tick();
        Ok(self.membership.privacy.private_rooms.amend(name, &Change::Revoke { keepers }, time)?)
    }

    /// Revokes one invitation, unless it is closed already.
    pub fn revoke_invitation(&mut self, name: &Room, id: InvitationId) -> Result<(), RoomError> {
        self.membership.privacy.private_rooms.edit(name, self.clocks.tick(), &mut |amendment| {
            amendment.revoke(id);
            Ok(())
        })?;
        Ok(())
    }

    /// Prolongs the invitation that a pairing has delivered, if this node's clock is wrong.
    ///
    /// Right after a pairing, both ends ignore the invitation's expiry, but only briefly and only in memory.
    /// Without the prolongation, a power cut before the new device is in the roster would lock it out.
    pub fn prolong_paired_invitation(&mut self, name: &Room, id: InvitationId) {
        if self.clocks.hybrid().fault().is_some() {
            self.membership.privacy.private_rooms.prolong_invitation(name, id, self.clocks.tick());
        }
    }

    /// Gives a room its first recovery code, with which its holder can later become an owner.
    pub fn make_recovery_code(
        &mut self,
        room: &Room,
        request: &CodeRequest,
    ) -> Result<RecoveryCode, RoomError> {
        // This call only checks that the room has a roster.
        self.membership.roster(room, self.clocks)?;
        let private_rooms = &mut self.membership.privacy.private_rooms;
        let code = match request {
            CodeRequest::Preview => return Ok(private_rooms.propose_code(room)?),
            CodeRequest::Confirm(code) => code.clone(),
            CodeRequest::Immediate { .. } => private_rooms.propose_code(room)?,
        };
        let is_new = private_rooms.confirm_code(room, &code, self.clocks.tick())?;
        if is_new && matches!(request, CodeRequest::Immediate { is_repeatable: true }) {
            private_rooms.keep_code(room, code.clone());
        }
        Ok(code)
    }

    /// Returns the roster that [`Self::recover`] would produce. `removed_and_kept` has the devices to remove,
    /// and then the devices to keep.
    pub fn roster_after_recovery(
        &mut self,
        room: &Room,
        code: &RecoveryCode,
        removed_and_kept: [&[PeerId]; 2],
    ) -> Result<Roster, RoomError> {
        let [_, kept] = removed_and_kept;
        check_none_ephemeral(&self.membership.roster(room, self.clocks)?, kept)?;
        let mut roster = self.membership.privacy.private_rooms.roster_after_recovery(
            room,
            code,
            removed_and_kept,
            self.clocks.tick(),
        )?;
        self.membership.add_presence(&mut roster);
        Ok(roster)
    }

    /// Makes this node an owner, and overrules all other owners. With `renews_code`, returns a new recovery
    /// code.
    pub fn recover(
        &mut self,
        room: &Room,
        code: &RecoveryCode,
        remove: &[PeerId],
        keep: &[PeerId],
        renews_code: bool,
    ) -> Result<Option<RecoveryCode>, RoomError> {
        let roster = self.membership.roster(room, self.clocks)?;
        let is_known = |peer: &PeerId| {
            roster.devices.iter().any(|device| device.peer == *peer && device.role != Role::Keeper)
        };
        if let Some(unknown) = remove.iter().chain(keep).find(|peer| !is_known(peer)) {
            return Err(RoomError::NotAMember(*unknown));
        }
        // The recovering node cannot remove itself.
        if remove.contains(&self.membership.local) {
            return Err(RoomError::NotAMember(self.membership.local));
        }
        check_none_ephemeral(&roster, keep)?;
        let private_rooms = &mut self.membership.privacy.private_rooms;
        Ok(private_rooms.recover(room, code, [remove, keep], renews_code, self.clocks.tick())?)
    }
}

/// Finds a device that is neither removed nor a keeper.
fn current_device<'a>(roster: &'a Roster, peer: &PeerId) -> Result<&'a Device, RoomError> {
    roster
        .devices
        .iter()
        .find(|device| device.peer == *peer && !device.is_removed && device.role != Role::Keeper)
        .ok_or(RoomError::NotAMember(*peer))
}

/// Fails if a recovery is asked to keep an ephemeral member, whose invitation every recovery closes.
fn check_none_ephemeral(roster: &Roster, kept: &[PeerId]) -> Result<(), RoomError> {
    match roster.devices.iter().find(|device| device.is_ephemeral && kept.contains(&device.peer)) {
        Some(Device { peer, .. }) => Err(PrivateError::Denied(format!(
            "{peer} is an ephemeral member, which a recovery cannot keep; leave it out of --keep, and give it a new invitation \
             afterwards"
        )).into()),
        None => Ok(()),
    }
}
