//! Builds the roster from the room's notice, and looks up the names, owners and keepers in that notice.
//!
//! A keeper has no member's view of the room, and so no roster.

use libp2p::PeerId;
use warren_base::flat::FlatMap;
use warren_model::{
    Role, Room,
    invitation::terms::InvitationId,
    naming::{Naming, Validity},
    roster_name::RosterName,
};

use super::Access;
use crate::{
    lineage::is_signed,
    notice::{InvitationEntry, Member, State},
    ownership::Ownership,
    roster::{Device, OpenInvitation, RecoveryKey, Roster},
    sightings::Sightings,
};

impl Access {
    /// Returns the `person/device` name of a member, if it has one.
    pub fn name_of(&self, peer: &PeerId) -> Option<&RosterName> {
        self.member_view()?.names.get(peer)
    }

    /// Whether a device still has the name that `naming` has recorded for it.
    pub fn validity(&self, naming: &Naming) -> Validity {
        let Some(view) = self.member_view().filter(|view| view.is_undisputed()) else {
            return Validity::Unknown;
        };
        let peer = &naming.peer;
        let is_removed = self.has_entry_for(peer) && !self.lists(peer) && !view.newcomers.contains_key(peer);
        match self.name_of(peer) {
            _ if is_removed => Validity::Ended,
            Some(name) if naming.fits(name) && self.grants(peer) => Validity::Holds,
            // Only a different device name invalidates the record. A missing one does not, since a stored
            // notice may lack names, and a newcomer may have only the name of its person.
            Some(name) if !naming.fits(name) && name.device().is_some() => Validity::Ended,
            _ => Validity::Unknown,
        }
    }

    /// Builds the room's roster, in which no device is marked as online yet. Returns `None` if this node is a
    /// keeper. `sightings` are this node's own observations of the devices, such as when each was last seen.
    pub fn roster(&self, room: &Room, sightings: &Sightings) -> Option<Roster> {
        let view = self.member_view()?;
        let mut roster = self.roster_of(room, view.roster(), &view.newcomers, sightings);
        for device in &mut roster.devices {
            device.name = self.name_of(&device.peer).cloned();
        }
        Some(roster)
    }

    /// Builds the roster of any `state`. Devices get only the names that their own entries have.
    pub(super) fn roster_of(
        &self,
        room: &Room,
        state: &State,
        newcomers: &FlatMap<PeerId, Member>,
        sightings: &Sightings,
    ) -> Roster {
        let mut devices = Vec::new();
        // If a peer has both kinds of entry, the newcomer's is the later one, and is used.
        for member in newcomers.values().chain(&state.members) {
            if let Ok(peer) = PeerId::from_bytes(&member.peer)
                && devices.iter().all(|device: &Device| device.peer != peer)
            {
                let role = if member.is_owner { Role::Owner } else { Role::Member };
                devices.push(Device {
                    name: member.name.parse().ok(),
                    is_removed: member.is_removed,
                    is_ephemeral: newcomers.contains_key(&peer)
                        && state.is_ephemeral(member.invitation_number),
                    ..sightings.device(peer, role)
                });
            }
        }
        let keepers = self.keepers().flat_map(|invitation| sightings.keepers(invitation.number()));
        devices.extend(keepers.map(|peer| sightings.device(peer, Role::Keeper)));
        // An owner lists an expired invitation until it has closed it, so that it can be revoked.
        let is_shown = |invitation: &&InvitationEntry| {
            self.is_owner() || self.expiries.has_expired(invitation.number()) != Some(true)
        };
        let invitations = state.open_invitations().filter(is_shown).map(|invitation| OpenInvitation {
            id: InvitationId(invitation.number()),
            is_once: invitation.is_once,
            is_ephemeral: invitation.is_ephemeral,
            role: Role::ALL.into_iter().find(|role| invitation.is(*role)).unwrap_or(Role::Member),
            name: invitation.name.parse().ok(),
            expires: (invitation.expires != 0).then_some(invitation.expires),
        });
        let has_recovery_code = self.lineage.code().is_some();
        Roster {
            room: room.clone(),
            devices,
            invitations: invitations.collect(),
            has_recovery_code,
            has_waiting_code: false,
            recovery_key: self.recovery_key(),
            trouble: None,
        }
    }

    /// Returns the recovery code's key, as the current notice states it.
    pub fn recovery_key(&self) -> Option<RecoveryKey> {
        let view = self.member_view().filter(|view| !view.state.code_key.is_empty())?;
        Some(RecoveryKey {
            key: view.state.code_key.clone(),
            is_verified: view.state.code_key == view.verified_code_key,
        })
    }

    /// Whether the room has a recovery code whose X25519 key this node cannot verify. Only a recovery with
    /// that code can then establish the key.
    pub fn doubts_recovery_key(&self) -> bool {
        let Some(view) = self.member_view().filter(|view| view.is_undisputed()) else { return false };
        let is_doubtful =
            view.verified_code_key.is_empty() || self.recovery_key().is_some_and(|key| !key.is_verified);
        self.lineage.code().is_some() && is_doubtful
    }

    /// Returns who controls the room according to the current notice, or `None` if this node is a keeper.
    pub(crate) fn ownership(&self) -> Option<Ownership> {
        Some(Ownership::new(&self.member_view()?.state, &self.lineage, &self.owners_key))
    }

    /// Whether the roster has a peer, even as a newcomer or as removed.
    pub(crate) fn has_entry_for(&self, peer: &PeerId) -> bool {
        self.member_view()
            .is_some_and(|view| view.newcomers.contains_key(peer) || view.roster().entry_of(peer).is_some())
    }

    /// Returns the members and newcomers that have come by one of the invitations with these numbers.
    pub fn admitted_by(&self, invitations: &[u32]) -> Vec<PeerId> {
        let Some(view) = self.member_view() else { return Vec::new() };
        let entries = view.roster().current_members().chain(view.newcomers.values());
        entries
            .filter(|entry| invitations.contains(&entry.invitation_number))
            .filter_map(Member::peer_id)
            .collect()
    }

    /// Finds the keeper invitation whose key has signed a peer's [pass](Self::pass), and returns the
    /// invitation's number.
    pub(crate) fn keeper_invitation_of(&self, own: &PeerId, peer: &PeerId, proof: &[u8]) -> Option<u32> {
        let pass_message = self.pass_message(peer, own);
        self.keepers()
            .find(|invitation| is_signed(&invitation.signing_key, &pass_message, proof))
            .map(|invitation| invitation.number())
    }
}
