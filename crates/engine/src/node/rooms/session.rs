//! Predicts what a command about rooms or leaves takes away from a peer, for the guard of a client's session.

use libp2p::PeerId;
use warren_model::{
    PeerName, Room, features,
    invitation::{secret::RoomId, terms::InvitationId},
};

use super::{RoomServices, roster::private_room};
use crate::{
    api::{
        Command,
        roster::{LeafState, RosterCommand},
    },
    leaves::hub_of,
    node::{parts::Parts, session::Loss},
};

impl RoomServices {
    /// Predicts what a command takes away from a peer. A command that will be refused takes nothing.
    pub(crate) fn loss(&mut self, command: &Command, peer: PeerId, node: &mut Parts<'_>) -> Option<Loss> {
        let hub = self.leaves.get().and_then(|leaves| leaves.leaf.hub());
        let room_as_hub = hub.filter(|(hub, _)| *hub == peer).map(|(_, invitation)| invitation.room.clone());
        let is_only_hub = room_as_hub.is_some() && node.contacts.is_only_hub(&peer);
        match command {
            Command::Leave(room) | Command::Forget(room)
                if is_only_hub && room_as_hub.as_ref() == Some(room) =>
            {
                Some(Loss::Everything)
            }
            Command::Leave(room) | Command::Forget(room) => Some(Loss::Membership(room.clone())),
            Command::Accept(invitation) if is_only_hub => {
                (hub_of(invitation)? != peer).then_some(Loss::Everything)
            }
            _ if !features::PRIVATE.is_built => None,
            Command::Remove { room, peer: name, .. } if self.is_leaf_called(name, room.as_ref(), peer) => {
                Some(Loss::Everything)
            }
            Command::Remove { room: Some(room), peer: name, .. } => {
                let removed = self.directory().devices_to_remove(room, name).ok()?;
                removed.contains(&peer).then(|| Loss::Membership(room.clone()))
            }
            Command::Revoke { room, keepers: false } => {
                let room = self.rooms.membership().resolve_room(room.clone()).ok()?;
                self.loss_of_invitation(Some(&room), None, peer)
            }
            Command::Roster(room, command) => self.loss_in_roster(room.as_ref(), command.get()?, peer),
            _ => None,
        }
    }

    fn loss_in_roster(&mut self, room: Option<&Room>, command: &RosterCommand, peer: PeerId) -> Option<Loss> {
        match command {
            RosterCommand::Revoke(id) => self.loss_of_invitation(room, Some(*id), peer),
            RosterCommand::Rename(name, _) if self.is_leaf_called(name, room, peer) => Some(Loss::Everything),
            RosterCommand::Rename(name, _) => {
                let roster = self.rooms.roster(&private_room(&self.rooms, room.cloned()).ok()?).ok()?;
                let renamed = self.directory().in_roster(&roster, name, &[false]).ok()?;
                renamed.contains(&peer).then_some(Loss::RosterName(roster.room))
            }
            // Only a forced approval replaces a leaf that is online.
            RosterCommand::Approve { device, is_forced: true } => {
                let waiting = self.directory().waiting_device(device, room).ok()?;
                let name = PeerName::Word(waiting.name);
                self.is_leaf_called(&name, Some(&waiting.room), peer).then_some(Loss::Everything)
            }
            _ => None,
        }
    }

    /// Predicts the effect of revoking one invitation, or all. Only ephemeral members depend on theirs. The roster
    /// does not say by which one they came, so each ephemeral invitation counts.
    fn loss_of_invitation(
        &self,
        room: Option<&Room>,
        id: Option<InvitationId>,
        peer: PeerId,
    ) -> Option<Loss> {
        let roster = self.rooms.rosters().into_iter().find(|roster| {
            room.is_none_or(|room| *room == roster.room)
                && roster
                    .invitations
                    .iter()
                    .any(|open| open.is_ephemeral && id.is_none_or(|id| id == open.id))
                && roster.devices.iter().any(|device| device.peer == peer && device.is_ephemeral)
        })?;
        Some(Loss::Membership(roster.room))
    }

    fn is_leaf_called(&mut self, name: &PeerName, room: Option<&Room>, peer: PeerId) -> bool {
        let found = self.directory().leaf_to_change(name, room, &[LeafState::Enrolled]);
        matches!(found, Ok(Some(leaf)) if leaf.peer == peer)
    }

    /// Returns the name under which this node knows a private room.
    pub(crate) fn room_by_id(&self, id: &RoomId) -> Option<Room> {
        self.rooms.membership().private().name_by_id(id)
    }
}
