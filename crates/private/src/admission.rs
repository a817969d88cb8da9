//! Creates and verifies [`Admission`]s, with which a newcomer proves that it was invited to a private room.

use libp2p::PeerId;
use warren_model::{
    Role, Secret,
    invitation::{
        secret::{RoomId, Seed},
        terms::InvitationId,
    },
};

use crate::{
    FrameError,
    boxes::is_recipient,
    keys::{Identity, PartyKeys, public},
    lineage::is_signed,
    notice::{InvitationEntry, Member, State, number},
};

/// A peer's proof that it was invited. It is sent with each of the peer's messages until an owner has listed
/// the peer as a member.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Admission {
    /// The invitation's number: the first four bytes of its public key.
    #[prost(fixed32, tag = "1")]
    pub invitation: u32,
    /// The X25519 public key to which others encrypt for this peer.
    #[prost(bytes = "vec", tag = "2")]
    pub seal: Vec<u8>,
    /// A signature by the invitation's key, over "warren-admission:", the room, `seal` and the peer ID.
    #[prost(bytes = "vec", tag = "3")]
    pub signature: Vec<u8>,
}

impl Admission {
    /// Signs the proof for `peer`, whose own keys are `member_keys`, with the keys of its invitation.
    pub fn new(
        room: &RoomId,
        invitation_keys: &PartyKeys,
        member_keys: &PartyKeys,
        peer: &PeerId,
    ) -> Result<Self, FrameError> {
        let seal = member_keys.seal_key().to_vec();
        let signature = invitation_keys.signer.sign(&Self::signed(room, &seal, peer))?;
        Ok(Admission { invitation: number(&public(&invitation_keys.signer)?), seal, signature })
    }

    /// Signs this node's proof for the invitation with this seed.
    pub fn from_seed(room: &RoomId, seed: &Seed, own: &Identity) -> Result<Self, FrameError> {
        Admission::new(room, &PartyKeys::new(seed)?, &PartyKeys::of_member(own, room)?, &own.peer)
    }

    /// Builds the entry for the admitted `peer` in the room's list of members. `changed_at` is the entry's
    /// timestamp.
    pub(crate) fn to_member(&self, peer: &PeerId, is_owner: bool, changed_at: u64) -> Member {
        let peer = peer.to_bytes();
        let seal_key = self.seal.clone();
        let invitation_number = self.invitation;
        Member { peer, seal_key, invitation_number, is_owner, changed_at, ..Member::default() }
    }

    /// Verifies the proof, and returns the invitation that it was made with. The invitation of a keeper
    /// admits nobody.
    pub fn verify<'a>(&self, room: &RoomId, peer: &PeerId, state: &'a State) -> Option<&'a InvitationEntry> {
        let signed = Self::signed(room, &self.seal, peer);
        let is_proven_invitation = |invitation: &&InvitationEntry| {
            invitation.number() == self.invitation
                && !invitation.is(Role::Keeper)
                && is_signed(&invitation.signing_key, &signed, &self.signature)
        };
        let invitation = state.invitations.iter().find(is_proven_invitation)?;
        is_sealable(&self.seal).then_some(invitation)
    }

    /// Returns the bytes that the signature covers.
    pub(crate) fn signed(room: &RoomId, seal: &[u8], peer: &PeerId) -> Vec<u8> {
        [b"warren-admission:", &room[..], seal, &peer.to_bytes()].concat()
    }
}

/// Returns the ID under which a room lists the invitation with this secret.
pub fn invitation_id(secret: &Secret) -> Result<InvitationId, FrameError> {
    Ok(InvitationId(number(&public(&PartyKeys::new(&secret.seed)?.signer)?)))
}

/// Whether `key` is an X25519 public key to which others can encrypt.
fn is_sealable(key: &[u8]) -> bool {
    key.try_into().is_ok_and(|seal| is_recipient(&seal))
}
