//! How a peer proves that it was invited. Pure.

use libp2p::PeerId;

use super::{
    FrameError,
    boxes::is_recipient,
    keys::{Party, public},
    lineage::is_signed,
    notice::{Invited, Member, State, number},
};
use crate::base::model::{
    Role, Secret,
    invitation::{secret::RoomId, terms::InvitationId},
};

/// A peer's proof that it was invited. It goes with each of its messages until an owner has listed it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Admission {
    /// The beginning of the invitation's public key.
    #[prost(fixed32, tag = "1")]
    pub(super) invitation: u32,
    /// The key to which others seal for this peer.
    #[prost(bytes = "vec", tag = "2")]
    pub(super) seal: Vec<u8>,
    /// By the invitation's key, over "warren-admission:", the room, that key and the peer ID.
    #[prost(bytes = "vec", tag = "3")]
    pub(super) signature: Vec<u8>,
}

impl Admission {
    pub(super) fn new(
        room: &RoomId,
        invited: &Party,
        member: &Party,
        peer: &PeerId,
    ) -> Result<Self, FrameError> {
        let seal = member.seal_key().to_vec();
        let signature = invited.signer.sign(&Self::signed(room, &seal, peer))?;
        Ok(Admission { invitation: number(&public(&invited.signer)?), seal, signature })
    }

    pub(super) fn member(&self, peer: &PeerId, is_owner: bool, changed: u64) -> Member {
        let peer = peer.to_bytes();
        let seal = self.seal.clone();
        let via = self.invitation;
        Member { peer, seal, via, is_owner, changed, ..Member::default() }
    }

    /// The invitation that this proof is of, if it is valid.
    pub(super) fn invitation<'a>(
        &self,
        room: &RoomId,
        peer: &PeerId,
        state: &'a State,
    ) -> Option<&'a Invited> {
        let signed = Self::signed(room, &self.seal, peer);
        let is_it = |invited: &&Invited| {
            invited.number() == self.invitation
                && !invited.is(Role::Keeper)
                && is_signed(&invited.sign, &signed, &self.signature)
        };
        state.invitations.iter().find(is_it).filter(|_| is_sealable(&self.seal))
    }

    pub(super) fn signed(room: &RoomId, seal: &[u8], peer: &PeerId) -> Vec<u8> {
        [b"warren-admission:", &room[..], seal, &peer.to_bytes()].concat()
    }
}

/// The ID under which a room lists the invitation with this secret.
pub(crate) fn invitation_id(secret: &Secret) -> Result<InvitationId, FrameError> {
    Ok(InvitationId(number(&public(&Party::new(&secret.seed)?.signer)?)))
}

fn is_sealable(key: &[u8]) -> bool {
    key.try_into().is_ok_and(|seal| is_recipient(&seal))
}
