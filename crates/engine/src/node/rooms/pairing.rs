//! The part of a pairing by which one end invites the other to a private room.

use libp2p::PeerId;
use warren_base::store::Written;
use warren_model::{
    Invitation, Role, Room,
    invitation::terms::{InvitationId, Terms},
    roster_name::RosterName,
};

use super::{RoomServices, membership::describe_invitation, storing};
use crate::{
    api::{Answer, Command, Refusal},
    logs,
    node::{client::Client, parts::Parts},
};

/// The invitation to a private room that one end of a pairing gives the other, if it gives one.
#[derive(Default)]
pub(crate) struct PairedInvitation {
    pub invitation: Option<Invitation>,
    /// The ID by which the invitation is revoked if the pairing ends without using it.
    pub id: Option<InvitationId>,
    /// The room, if it was created for the pairing.
    pub founded: Option<Room>,
}

impl RoomServices {
    /// Creates the invitation for the other end of a pairing.
    pub(crate) fn invite_by_pairing(
        &mut self,
        room: &Room,
        guest: Option<&RosterName>,
        is_host: bool,
        client: u32,
        node: &mut Parts<'_>,
    ) -> Result<PairedInvitation, Refusal> {
        // Only the host, which makes the code, may name a new room. If both ends did, each would create its own.
        if !is_host && !self.rooms.membership().is_private(room) {
            return Err(Refusal::Contact(format!(
                "there is no private room '{room}' here; leave --room out: the end that makes the code names it"
            )));
        }
        let (invitation, room_existed) =
            self.invite(Some(room.clone()), Some(Role::Member), guest, Terms::PAIRED, client, node)?;
        Ok(PairedInvitation {
            id: describe_invitation(&invitation, Terms::PAIRED).map(|issue| issue.id),
            invitation: Some(invitation),
            founded: (!room_existed).then(|| room.clone()),
        })
    }

    pub(crate) fn answer_when_keys_stored(&mut self, answer: Answer, client: &Client) {
        storing::answer_when_stored(&mut self.rooms, answer, client.channel());
    }

    /// Returns the pending write of the file of private rooms.
    pub(crate) fn keys_written(&mut self) -> Option<Written> {
        self.rooms.membership_mut().privacy_mut().keys_written()
    }

    pub(crate) fn revoke_unused_invitation(&mut self, room: &Room, id: InvitationId) {
        if let Err(refusal) = self.rooms.edit_rosters().revoke_invitation(room, id) {
            logs::warn!("the invitation {id} of a pairing stays open: {refusal}");
        }
    }

    /// Records that a pairing has given a guest an invitation. `keep_invitation` keeps the pairing from revoking
    /// that invitation, and returns its ID.
    pub(crate) fn on_guest_paired(
        &mut self,
        room: &Room,
        guest: PeerId,
        keep_invitation: impl FnOnce() -> Option<InvitationId>,
    ) {
        self.rooms.on_guest_paired(room, guest);
        let is_listed =
            self.rooms.membership().private().get(room).is_some_and(|access| access.lists(&guest));
        if !is_listed && let Some(id) = keep_invitation() {
            // The roster does not list the guest yet, so it still needs the invitation. If this node's clock is
            // wrong, the invitation is prolonged, or a power cut could lock the guest out.
            self.rooms.edit_rosters().prolong_paired_invitation(room, id);
        }
    }

    /// Joins the room to which the other end of a pairing invites.
    pub(crate) fn accept_paired(
        &mut self,
        invitation: Invitation,
        node: &mut Parts<'_>,
    ) -> Result<Room, Refusal> {
        // The other end has chosen the room. Its members must not get the permissions that this node has
        // given to that name, unless this node is in that very room already. `remote_refusal` makes that
        // check for commands from the web page and from operators, and is reused here.
        let membership = self.rooms.membership();
        let known =
            invitation.secret.as_ref().and_then(|secret| membership.private().name_by_id(&secret.room));
        let is_joined = known.is_some_and(|room| membership.room_names().contains(&room));
        if let Some(refusal) = self.remote_refusal(&Command::Accept(invitation.clone()), node)
            && !is_joined
        {
            return Err(refusal);
        }
        if let Some(secret) = &invitation.secret {
            self.rooms.on_paired(secret.room, *node.swarm.local_peer_id());
        }
        let room = self.accept(invitation, node)?;
        self.rooms.membership_mut().private_mut().open_when_stored();
        Ok(room)
    }
}
