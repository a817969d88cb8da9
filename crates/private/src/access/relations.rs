//! Derives relations: the shared secrets by which members and invited peers find each other in the mainline
//! DHT.
//!
//! A relation is with one member, with the holders of one invitation, or with all members. The last kind
//! names the shared slot, a DHT slot that all members write as a shortcut. Only its secret depends on the
//! room's key. The others must not: a newcomer has no key yet, a member that was offline has an old one, and
//! a removed member knows the last one.
//!
//! This node's guests are the holders of its invitations, and its host is the node that has invited it.

use libp2p::PeerId;
use warren_model::{
    Timestamp,
    derivation::Derivation,
    invitation::secret::{RoomId, Seed},
    limits::{RELATIONS, SHARED_SLOT_MIN_MEMBERS},
    relation::{Relation, With},
};

use super::Access;
use crate::keys::{self, Identity, PartyKeys};

/// Derives the seed of the invitation that this node adds to a room at the time `changed_at`. The node can
/// derive the seed again, so it need not store it.
pub(super) fn seed(own: &Identity, room: &RoomId, changed_at: Timestamp) -> Option<Seed> {
    let derivation = Derivation::new(b"warren-seed", &*PartyKeys::of_member(own, room).ok()?.seal_secret);
    derivation.secret(b"invitation", &changed_at.bits().to_be_bytes()).ok()?.first_chunk().copied()
}

/// Derives the relation between the inviter and the holders of an invitation. Both ends get the same secret.
pub(crate) fn of_invitation(seed: &Seed, with: With) -> Option<Relation> {
    Some(Relation { secret: *Derivation::new(b"warren-invited", seed).secret(b"meet", &[]).ok()?, with })
}

impl Access {
    /// Appends the relations with this node's inviter, with its latest guests, with the shared slot, and with
    /// some members. Owners are chosen first, then the members whose keys are nearest by XOR distance. That
    /// distance is the same in both directions, so those members are likely to choose this node, too.
    pub fn relations(&self, own: &Identity, all: &mut Vec<Relation>) {
        // The ticket is the part of this node's own invitation that it keeps until the room lists it.
        all.extend(self.ticket.iter().filter_map(|ticket| of_invitation(&ticket.seed, With::Host)));
        let (Some(view), Ok(party)) = (self.member_view(), PartyKeys::of_member(own, &self.id)) else {
            return;
        };

        let mut invitations: Vec<_> =
            if self.is_owner() { view.state.open_invitations().collect() } else { Vec::new() };
        // The inverted time sorts the latest invitation first.
        invitations.sort_by_key(|invitation| !invitation.changed_at);
        // The derived seed gives an invitation's public key only if this node has issued that invitation.
        let seeds = invitations.into_iter().filter_map(|invitation| {
            let seed = seed(own, &self.id, Timestamp::from_bits(invitation.changed_at))?;
            (keys::public(&PartyKeys::new(&seed).ok()?.signer).ok()? == *invitation.signing_key)
                .then_some(seed)
        });
        all.extend(seeds.take(RELATIONS).filter_map(|seed| of_invitation(&seed, With::Guests)));

        let own_key = party.seal_key();
        let own_id = own.peer.to_bytes();
        let mut others: Vec<_> =
            view.roster().current_members().filter(|other| other.peer != own_id).collect();
        // During a hold this member must not write, since the wrong peers may have the room's key.
        let uses_shared_slot = others.len() >= SHARED_SLOT_MIN_MEMBERS && view.hold.is_none();
        if uses_shared_slot
            && let Ok(secret) =
                Derivation::new(b"warren-board", view.ring.current().secret()).secret(b"meet", &[])
        {
            all.push(Relation { secret: *secret, with: With::Members });
        }

        others.sort_by_key(|other| {
            // The distance is the XOR of the first 4 bytes of both keys, as a big-endian number.
            let byte_pairs = other.seal_key.iter().zip(own_key).take(4);
            let distance = byte_pairs.fold(0, |sum, (a, b)| sum << 8 | u64::from(a ^ b));
            // The bit above those 32 sorts the owners first.
            u64::from(!other.is_owner) << 32 | distance
        });
        all.extend(others.into_iter().take(RELATIONS).filter_map(|other| {
            let secret = *keys::shared(&party.seal_secret, other.seal_key[..].try_into().ok()?)?;
            Some(Relation { secret, with: With::Peer(PeerId::from_bytes(&other.peer).ok()?) })
        }));
    }
}
