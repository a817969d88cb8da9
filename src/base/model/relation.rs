//! A secret that two ends share, and by which they find each other where no peer leads from one to the other.

use libp2p::PeerId;

/// The seed of an invitation, a pairing code, or the secret of two members, two contacts or a room.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Relation {
    pub(crate) secret: [u8; 32],
    pub(crate) with: With,
}

/// The other end of a relation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum With {
    /// Any peer that was given the secret.
    Guests,
    /// The peer that gave it to this node.
    Host,
    Peer(PeerId),
    /// Whichever member of a private room is online. They all write one slot, the room's *board*.
    Members,
}

impl With {
    pub(crate) fn peer(self) -> Option<PeerId> {
        if let With::Peer(peer) = self { Some(peer) } else { None }
    }
}
