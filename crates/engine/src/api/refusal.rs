//! The errors with which a node answers a command. Frontends show their texts to the user.

use libp2p::{Multiaddr, PeerId};
use warren_model::{MuteError, PeerNameError, Room};
use warren_private::PrivateError;
use warren_rooms::RoomError;
use warren_tunnels::TunnelError;

use crate::limits;

/// Why a command failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// An error of the rooms that no other variant covers.
    #[error("{0}")]
    Room(RoomError),
    /// `most` is the general limit for large payloads, or what this node's budget allows or has left.
    #[error("a value of {size} bytes is too large; at most {most} fit{}", budget_advice(*most))]
    TooLarge { size: usize, most: usize },
    /// No reachable member has the bytes of a large payload of this size.
    #[error("no member that this node reaches has the value of {0} bytes")]
    NoPayload(usize),
    #[error("cannot dial '{addr}': {why}")]
    Dial { addr: Multiaddr, why: String },
    #[error("not connected to {0}")]
    NotConnected(PeerId),
    /// A ping was not answered, or could not be sent. The text says why.
    #[error("{0}")]
    Ping(String),
    /// A name means no peer, or several.
    #[error("{0}")]
    PeerName(PeerNameError),
    /// The command needs another peer, but the name means this node.
    #[error("{0} is this node itself; name another peer")]
    Itself(PeerId),
    /// An error about a connection to a port or a service of a peer.
    #[error("{0}")]
    Tunnel(String),
    #[error("{0}")]
    Mute(#[from] MuteError),
    /// An error about a direct message. It is permanent, unless its text ends in [`RoomError::OUTBOX_FULL`].
    #[error("{0}")]
    Mail(String),
    /// An error about a file transfer or an attachment.
    #[error("{0}")]
    File(String),
    /// An error about a contact or a permission.
    #[error("{0}")]
    Contact(String),
    /// The configuration could not be reloaded.
    #[error("not reloaded: {0}")]
    Reload(String),
    /// A remote client may not invite to this room or join it, because its members have permissions at this
    /// node.
    #[error(
        "members of '{0}' have permissions on the node's machine; do this there, with 'warren invite' or 'warren join'"
    )]
    GrantsPermissions(Room),
    /// This build lacks the feature that the text names.
    #[error("this warren was built without {0}")]
    NotBuilt(&'static str),
    /// A leaf cannot get this name. The text says why.
    #[error("{0}")]
    LeafName(String),
    /// The command has taken effect, but could not be written to disk. Clients rely on that: they do not
    /// send such a message again.
    #[error("not stored, so this does not outlast the node: {0}")]
    NotStored(String),
    /// The command comes from the web page or from an operator.
    #[error("the page and operators cannot give this command; give it on the node's machine")]
    LocalOnly,
    /// A remote client has tried to remove an owner of a private room.
    #[error("{0} is an owner; remove it on the node's machine")]
    OwnerFromAfar(PeerId),
    /// The use of the mainline DHT cannot be changed. The text says why.
    #[error("{0}")]
    Mainline(&'static str),
    #[error("the node gave an unexpected answer; this is a bug in warren")]
    WrongAnswer,
    /// The node has stopped without answering, so the command may have taken effect.
    #[error("the node is shutting down")]
    Ended,
    /// The node has stopped before it could send a message.
    #[error("the node is shutting down; the message was not sent")]
    Stopping,
}

impl Refusal {
    /// The text of a leaf's [`Refusal::Undelivered`]. A later confirmation can still succeed.
    pub const HUB_SILENT: &str =
        "the hub has not acknowledged all lines; they stay queued, so do not send them again";
}

impl From<RoomError> for Refusal {
    fn from(error: RoomError) -> Self {
        match error {
            RoomError::File(why) => Self::File(why),
            RoomError::NotBuilt(noun) => Self::NotBuilt(noun),
            RoomError::NotStored(why) => Self::NotStored(why),
            RoomError::Stopping => Self::Stopping,
            error => Self::Room(error),
        }
    }
}

impl From<PrivateError> for Refusal {
    fn from(error: PrivateError) -> Self {
        RoomError::from(error).into()
    }
}

impl From<TunnelError> for Refusal {
    fn from(error: TunnelError) -> Self {
        match error {
            TunnelError::Failed(why) => Self::Tunnel(why),
            TunnelError::Ended => Self::Ended,
        }
    }
}

impl From<Refusal> for TunnelError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Ended => Self::Ended,
            refusal => Self::Failed(refusal.to_string()),
        }
    }
}

/// Returns advice if the limit `most` comes from this node's budget, and not from the general limit.
fn budget_advice(most: usize) -> &'static str {
    if most < limits::LARGE_BYTES { " in this node; raise its --keep-bytes, or its --keep-disk" } else { "" }
}
