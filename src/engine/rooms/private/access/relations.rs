//! Derives *relations*: the shared secrets by which members and invited peers find each other in the mainline
//! DHT.
//!
//! Only the secret of the *board*, a DHT slot that all members write as a shortcut, depends on the room's
//! key. The others must not: a newcomer has no key yet, a member that was offline has an old one, and a
//! removed member knows the last one.
//!
//! The *seed* is the secret from which an invitation's keys are derived. This node's *guests* are the holders
//! of its invitations, and its *host* is the node that has invited it.

use libp2p::PeerId;

use super::Access;
use crate::{
    base::model::{
        Timestamp,
        invitation::secret::{RoomId, Seed},
        relation::{Relation, With},
    },
    engine::{
        limits,
        rooms::private::keys::{self, Identity, PartyKeys},
    },
};

/// Derives the seed of the invitation that this node adds to a room at the time `changed`. The node can
/// derive the seed again, so it need not store it.
pub(super) fn seed(own: &Identity, room: &RoomId, changed: Timestamp) -> Option<Seed> {
    let keys = keys::Derivation::new(b"warren-seed", &*PartyKeys::of_member(own, room).ok()?.seal);
    keys.secret(b"invitation", &changed.bits().to_be_bytes()).ok()?.first_chunk().copied()
}

/// Derives the relation between the inviter and the holders of an invitation. Both ends get the same secret.
pub(in crate::engine::rooms::private) fn of_invitation(seed: &Seed, with: With) -> Option<Relation> {
    Some(Relation {
        secret: *keys::Derivation::new(b"warren-invited", seed).secret(b"meet", &[]).ok()?,
        with,
    })
}

impl Access {
    /// Appends the relations with this node's inviter, with its latest guests, with the board, and with some
    /// members. Owners are chosen first, then the members whose keys are nearest by XOR distance. That
    /// distance is the same in both directions, so those members are likely to choose this node, too.
    pub(in crate::engine::rooms::private) fn relations(&self, own: &Identity, all: &mut Vec<Relation>) {
        // The ticket is the part of this node's own invitation that it keeps until the room lists it.
        all.extend(self.ticket.iter().filter_map(|ticket| of_invitation(&ticket.seed, With::Host)));
        let (Some(member), Ok(party)) = (self.member(), PartyKeys::of_member(own, &self.id)) else { return };
        let mut invitations: Vec<_> =
            if self.is_owner() { member.state.open_invitations().collect() } else { Vec::new() };
        // The inverted time sorts the latest invitation first.
        invitations.sort_by_key(|invited| !invited.changed);
        // `seal` is a party's X25519 key. The derived seed gives an invitation's key only if this node has
        // issued that invitation.
        let seeds = invitations.into_iter().filter_map(|invited| {
            let seed = seed(own, &self.id, Timestamp::from_bits(invited.changed))?;
            (PartyKeys::new(&seed).ok()?.seal_key() == *invited.seal).then_some(seed)
        });
        all.extend(seeds.take(limits::RELATIONS).filter_map(|seed| of_invitation(&seed, With::Guests)));
        let own_key = party.seal_key();
        let own_id = own.peer.to_bytes();
        let mut others: Vec<_> =
            member.roster().current_members().filter(|other| other.peer != own_id).collect();
        // `hold` is set while this member must not write. `ring.present()` is the room's current key.
        if others.len() >= limits::SHARED_SLOT_MIN_MEMBERS
            && member.hold.is_none()
            && let Ok(secret) =
                keys::Derivation::new(b"warren-board", member.ring.present().secret()).secret(b"meet", &[])
        {
            all.push(Relation { secret: *secret, with: With::Members });
        }
        others.sort_by_key(|other| {
            let distance =
                other.seal.iter().zip(own_key).take(4).fold(0, |sum, (a, b)| sum << 8 | u64::from(a ^ b));
            u64::from(!other.is_owner) << 32 | distance
        });
        all.extend(others.into_iter().take(limits::RELATIONS).filter_map(|other| {
            let secret = *keys::shared(&party.seal, other.seal[..].try_into().ok()?)?;
            Some(Relation { secret, with: With::Peer(PeerId::from_bytes(&other.peer).ok()?) })
        }));
    }
}
