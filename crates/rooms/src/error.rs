//! The errors of rooms. Frontends show their texts to the user.

use libp2p::PeerId;
use warren_model::{
    Room,
    limits::{ROOMS, TEXT_BYTES},
};
use warren_private::PrivateError;

/// Why a room was not joined, or a message not sent, read or changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RoomError {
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
    /// No such message can be taken out of the outbox.
    #[error("{0}")]
    NotWaiting(&'static str),
    /// The messages have not reached the connected members.
    #[error("{0}")]
    Undelivered(String),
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
    /// The peer is not one of the room's other members.
    #[error("{0} is no member of the room, or this node itself")]
    NotAMember(PeerId),
    /// The owner cannot be removed, because the room has reached its limit of removed owners.
    #[error(
        "{0} is an owner, and too many owners were removed from this room; use 'warren recover', or found a new room"
    )]
    IsOwner(PeerId),
    /// The command needs a private room, but the node runs with `--plain`.
    #[error("there are no private rooms with --plain")]
    PlainOnly,
    #[error("{0}")]
    Private(PrivateError),
    /// The history on disk cannot be read. The text says why.
    #[error("{0}")]
    File(String),
    /// This build lacks the feature that the text names.
    #[error("this warren was built without {0}")]
    NotBuilt(&'static str),
    /// The change has taken effect, but could not be written to disk.
    #[error("not stored, so this does not outlast the node: {0}")]
    NotStored(String),
    /// The node has stopped before it could send a message.
    #[error("the node is shutting down; the message was not sent")]
    Stopping,
}

impl RoomError {
    /// The text of a full outbox, of a room or of direct messages. Such an error is temporary.
    pub const OUTBOX_FULL: &str = "the outbox is full; wait until earlier messages are delivered";
}

impl From<PrivateError> for RoomError {
    fn from(error: PrivateError) -> Self {
        match error {
            PrivateError::NotStored(why) => Self::NotStored(why),
            PrivateError::TooManyRooms => Self::TooManyRooms,
            error => Self::Private(error),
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

/// Returns the cause of [`RoomError::Withheld`], and the way back into a private room.
fn doubt(blank_file: Option<&str>) -> String {
    match blank_file {
        Some(file) => format!("'{file}' is empty; put its options back"),
        None => {
            "the node was restored from a backup that does not know it; join it with a new invitation".into()
        }
    }
}
