//! Relations: secrets that two sides share, and with which they find each other when no peer connects them.
//!
//! One side writes a record to a slot of the mainline DHT whose key is derived from the secret, and the other
//! side reads it there.

use libp2p::PeerId;

/// A shared secret, and with whom it is shared. It comes from the seed of an invitation, from a pairing code,
/// or from a secret that two members, two contacts (peers that have paired) or all members of a room share.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Relation {
    pub secret: [u8; 32],
    pub with: With,
}

/// The other end of a relation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum With {
    /// Any peer that was given the secret.
    Guests,
    /// The peer that gave the secret to this node.
    Host,
    /// One particular peer.
    Peer(PeerId),
    /// Whichever member of a private room is online. All members write to one DHT slot.
    Members,
}

impl With {
    pub fn peer(self) -> Option<PeerId> {
        if let With::Peer(peer) = self { Some(peer) } else { None }
    }
}
