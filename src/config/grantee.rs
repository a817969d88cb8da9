//! The peers to which an operator grants a right.

use std::{fmt, str::FromStr};

use libp2p::PeerId;

use crate::{
    limits,
    model::{PeerName, Room},
};

/// Written as a peer ID, or as `room NAME`. A nickname proves nothing, so it cannot have a right.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Grantee {
    Peer(PeerId),
    /// The members that the owners of this private room have listed. A public room has none.
    Room(Room),
}

/// A text that names no grantee.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "'{0}' is neither a contact, a peer ID as 'warren id' prints it, nor 'room NAME' for the members of a private room"
)]
pub struct GranteeError(String);

impl FromStr for Grantee {
    type Err = GranteeError;

    fn from_str(text: &str) -> Result<Self, GranteeError> {
        let grantee = match (text.trim().strip_prefix("room "), text.parse()) {
            (Some(room), _) => room.trim().parse().ok().map(Grantee::Room),
            (None, Ok(PeerName::Id(peer))) => Some(Grantee::Peer(peer)),
            (None, _) => None,
        };
        grantee.ok_or_else(|| GranteeError(text.chars().take(limits::PEER_ID_CHARS).collect()))
    }
}

impl fmt::Display for Grantee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Grantee::Peer(peer) => peer.fmt(f),
            Grantee::Room(room) => write!(f, "room {room}"),
        }
    }
}
