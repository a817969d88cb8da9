//! The errors with which a node answers a command. Frontends show their texts to the user.

use libp2p::{Multiaddr, PeerId};

use crate::{
    base::model::{
        MuteError, PeerNameError, Room,
        limits::{ROOMS, TEXT_BYTES},
    },
    engine::limits,
};

/// Why a command failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("nobody else is in room '{0}' yet; the message was not sent")]
    NoPeers(Room),
    #[error("not in room '{0}'; join it first")]
    NotInRoom(Room),
    #[error("in no room; join one first")]
    NoRoom,
    /// The command would default to the lobby. The text lists the node's rooms.
    #[error(
        "no room is named, and strangers read the lobby; name one with --room, or with /join in a chat: {0}"
    )]
    WhichRoom(String),
    #[error("already in {most} rooms; leave one first", most = ROOMS)]
    TooManyRooms,
    #[error("{0} bytes are too many; at most {most} fit in a message", most = TEXT_BYTES)]
    TooLong(usize),
    /// `most` is the general limit for large payloads, or what this node's budget allows or has left.
    #[error("a value of {size} bytes is too large; at most {most} fit{}", budget_advice(*most))]
    TooLarge { size: usize, most: usize },
    #[error("no member that this node reaches has the value of {0} bytes")]
    NoBody(usize),
    #[error("'{0}' has no message {1}; its history lists the messages")]
    NoSuchMessage(Room, String),
    #[error("the message '{0}' is not from this node; only the device that wrote it can change it")]
    NotAuthor(String),
    #[error("{0}")]
    NotChangeable(String),
    #[error("a message cannot be empty")]
    EmptyText,
    #[error("a plain room takes text only: no actions, and no subjects")]
    TextOnly,
    #[error("cannot dial '{addr}': {why}")]
    Dial { addr: Multiaddr, why: String },
    #[error("not connected to {0}")]
    NotConnected(PeerId),
    #[error("{0}")]
    PeerName(PeerNameError),
    #[error("{0} is this node itself; name another peer")]
    Itself(PeerId),
    #[error("{0}")]
    Tunnel(String),
    #[error("{0}")]
    Mute(#[from] MuteError),
    #[error("{0}")]
    Mail(String),
    #[error("{0}")]
    File(String),
    /// An error about a contact or a permission.
    #[error("{0}")]
    Contact(String),
    #[error("the message could not be published: {0}")]
    Publish(String),
    #[error(
        "not sent: this has a recovery code, which is only for 'warren recover'; if a part of it was sent, replace the code"
    )]
    RecoveryCode,
    #[error("nothing was queued: {0}")]
    NoQueue(&'static str),
    /// To `Command::Unsend`.
    #[error("{0}")]
    NotWaiting(&'static str),
    /// To `Command::Confirm`.
    #[error("{0}")]
    Undelivered(String),
    #[error("not reloaded, and nothing has changed: {0}")]
    Reload(String),
    #[error(
        "'{0}' is another room here already; leave that one, or choose another name, which an invitation has behind 'warren:'"
    )]
    NameTaken(Room),
    #[error("'{0}' is not a private room")]
    NotPrivate(Room),
    #[error(
        "'{0}' is not a private room of this node, and --no-public-rooms is set; check the name and the state directory, \
         give the room's invitation, or create it with 'warren invite --private'"
    )]
    NoPublicRooms(Room),
    #[error(
        "'{0}' is not open yet: no member was reached, or another identity joined it; 'warren run' has yours"
    )]
    Closed(Room),
    #[error("{0}")]
    NotAdmitted(String),
    #[error("only an owner of '{0}' can do that")]
    NotOwner(Room),
    #[error(
        "members of '{0}' have rights on the node's machine; do this there, with 'warren invite' or 'warren join'"
    )]
    GrantsRights(Room),
    #[error("the invitation to '{0}' has expired; ask for a new one, or check the clocks at both ends")]
    Expired(Room),
    #[error("the room has {most} open invitations; revoke them first", most = limits::PRIVATE_INVITATIONS)]
    TooManyInvitations,
    #[error("{0} is no member of the room, or this node itself")]
    NotAMember(PeerId),
    #[error(
        "{0} is an owner, and too many owners were removed from this room; use 'warren recover', or found a new room"
    )]
    IsOwner(PeerId),
    #[error("this warren was built without {0}")]
    NotBuilt(&'static str),
    #[error("there are no private rooms with --plain")]
    PlainOnly,
    #[error("the private room cannot be changed: {0}")]
    Private(String),
    #[error("not stored, so this does not outlast the node: {0}")]
    NotStored(String),
    #[error("the page and operators cannot give this command; give it on the node's machine")]
    LocalOnly,
    #[error("{0} is an owner; remove it on the node's machine")]
    OwnerFromAfar(PeerId),
    #[error("{0}")]
    Mainline(&'static str),
    #[error("the node gave an unexpected answer; this is a bug in warren")]
    WrongAnswer,
    #[error("the node is shutting down")]
    Ended,
}

impl Refusal {
    /// The end of the text of the only [`Refusal::Mail`] that is temporary.
    pub(crate) const OUTBOX_FULL: &str = "the outbox is full; wait until earlier messages are delivered";
}

fn budget_advice(most: usize) -> &'static str {
    if most < limits::LARGE_BYTES { " in this node; raise its --keep-bytes, or its --keep-disk" } else { "" }
}
