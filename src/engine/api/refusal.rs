//! The errors with which a node answers a command. Frontends show their texts to the user.

use libp2p::{Multiaddr, PeerId};
use warren_model::{
    MuteError, PeerNameError, Room,
    limits::{ROOMS, TEXT_BYTES},
};
use warren_private::PrivateError;
use warren_tunnels::TunnelError;

use crate::engine::limits;

/// Why a command failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    /// The room has nobody who could receive the message.
    #[error("nobody else is in room '{0}' yet; the message was not sent")]
    NoPeers(Room),
    #[error("not in room '{0}'; join it first")]
    NotInRoom(Room),
    #[error("in no room; join one first")]
    NoRoom,
    /// The command names no room, and would default to the lobby. The text lists the node's rooms.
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
    /// No reachable member has the bytes of a large payload of this size.
    #[error("no member that this node reaches has the value of {0} bytes")]
    NoPayload(usize),
    /// The message to reply to, edit or delete was not found. The text describes the wanted message.
    #[error("'{0}' has no message {1}; its history lists the messages")]
    NoSuchMessage(Room, String),
    /// Another node has written the message to edit or delete.
    #[error("the message '{0}' is not from this node; only the device that wrote it can change it")]
    NotAuthor(String),
    /// The message cannot be edited or deleted, or not by this client. The text says why.
    #[error("{0}")]
    NotChangeable(String),
    #[error("a message cannot be empty")]
    EmptyText,
    /// The room is plain: it uses a simpler format, which other libp2p programs can join.
    #[error("a plain room takes text only: no actions, and no subjects")]
    TextOnly,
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
    /// An error about a direct message.
    #[error("{0}")]
    Mail(String),
    /// An error about a file transfer or an attachment.
    #[error("{0}")]
    File(String),
    /// An error about a contact or a permission.
    #[error("{0}")]
    Contact(String),
    #[error("the message could not be published: {0}")]
    Publish(String),
    /// The message contains a recovery code.
    #[error(
        "not sent: this has a recovery code, which is only for 'warren recover'; if a part of it was sent, replace the code"
    )]
    RecoveryCode,
    /// The node cannot queue messages for members that are absent. The text says why.
    #[error("nothing was queued: {0}")]
    NoQueue(&'static str),
    /// Answers `Command::Unsend` if no such message can be taken out of the outbox.
    #[error("{0}")]
    NotWaiting(&'static str),
    /// Answers `Command::Confirm` if the messages have not reached the connected members.
    #[error("{0}")]
    Undelivered(String),
    /// The configuration could not be reloaded.
    #[error("not reloaded: {0}")]
    Reload(String),
    #[error(
        "'{0}' is not a private room of this node, and --no-public-rooms is set or the command has privateOnly; \
         check the name and the state directory, give the room's invitation, or create it with \
         'warren invite --private'"
    )]
    NoPublicRooms(Room),
    /// The node has private rooms, and neither a `join` nor an option has chosen this public one. `meant` is the
    /// private room of which the name seems to be a misspelling.
    #[error(
        "'{room}' would be a new public room, which anybody can read; {} To use the public room, run \
         'warren join {room}' once, or give --public to pub and sub",
        suggestion(meant.as_ref())
    )]
    NewPublicRoom { room: Room, meant: Option<Room> },
    /// The node may have forgotten that this name was private, because it was restored from a backup, or because the
    /// file of options `blank_file` is blank.
    #[error(
        "'{room}' may have been a private room, and stays closed: {}. For the public room, which anybody can read, \
         run 'warren join {room}' once",
        doubt(blank_file.as_deref())
    )]
    Withheld { room: Room, blank_file: Option<String> },
    /// A remote client may not invite to this room or join it, because its members have permissions at this
    /// node.
    #[error(
        "members of '{0}' have permissions on the node's machine; do this there, with 'warren invite' or 'warren join'"
    )]
    GrantsPermissions(Room),
    /// The peer is not one of the room's other members.
    #[error("{0} is no member of the room, or this node itself")]
    NotAMember(PeerId),
    /// The owner cannot be removed, because the room has reached its limit of removed owners.
    #[error(
        "{0} is an owner, and too many owners were removed from this room; use 'warren recover', or found a new room"
    )]
    IsOwner(PeerId),
    /// This build lacks the feature that the text names.
    #[error("this warren was built without {0}")]
    NotBuilt(&'static str),
    /// The command needs a private room, but the node runs with `--plain`.
    #[error("there are no private rooms with --plain")]
    PlainOnly,
    #[error("{0}")]
    Private(PrivateError),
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
    pub(crate) const HUB_SILENT: &str =
        "the hub has not acknowledged all lines; they stay queued, so do not send them again";

    /// A [`Refusal::Mail`] whose text ends like this is temporary. All others are permanent.
    pub(crate) const OUTBOX_FULL: &str = "the outbox is full; wait until earlier messages are delivered";
}

impl From<PrivateError> for Refusal {
    fn from(error: PrivateError) -> Self {
        match error {
            PrivateError::NotStored(why) => Self::NotStored(why),
            PrivateError::TooManyRooms => Self::TooManyRooms,
            error => Self::Private(error),
        }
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

/// Returns the sentence that follows the refusal of a name, which may be a misspelling of the room `meant`.
fn suggestion(meant: Option<&Room>) -> String {
    match meant {
        Some(meant) => format!("did you mean the private room '{meant}'?"),
        None => "check the name.".into(),
    }
}

/// Returns the cause of [`Refusal::Withheld`], and the way back into a private room.
fn doubt(blank_file: Option<&str>) -> String {
    match blank_file {
        Some(file) => format!("'{file}' is empty; put its options back"),
        None => {
            "the node was restored from a backup that does not know it; join it with a new invitation".into()
        }
    }
}

/// Returns advice if the limit `most` comes from this node's budget, and not from the general limit.
fn budget_advice(most: usize) -> &'static str {
    if most < limits::LARGE_BYTES { " in this node; raise its --keep-bytes, or its --keep-disk" } else { "" }
}
