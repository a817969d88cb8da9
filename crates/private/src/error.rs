//! The errors of private rooms. Frontends show their texts to the user.

use warren_model::Room;

use crate::limits::PRIVATE_INVITATIONS;

/// Why a private room was not joined, created or changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PrivateError {
    /// The node cannot read this private room at present.
    #[error(
        "'{0}' is not open yet: no member was reached, or another identity joined it; 'warren run' has yours"
    )]
    Closed(Room),
    #[error("the private room cannot be changed: {0}")]
    Denied(String),
    #[error("the invitation to '{0}' has expired; ask for a new one, or check the clocks at both ends")]
    Expired(Room),
    /// The node already has a different room of this name.
    #[error(
        "'{0}' is another room here already; delete that one with 'warren leave --delete', or choose another name, \
         which an invitation has behind 'warren:'"
    )]
    NameTaken(Room),
    /// The node cannot take part in a room in the way that the command needs. The text says why.
    #[error("{0}")]
    NotAdmitted(String),
    /// The command needs an owner of a room. The text names the room.
    #[error("{0}")]
    NotOwner(String),
    #[error("'{0}' is not a private room")]
    NotPrivate(Room),
    /// The file of the keys cannot be written.
    #[error("not stored: {0}")]
    NotStored(String),
    #[error("the room has {most} open invitations; revoke them first", most = PRIVATE_INVITATIONS)]
    TooManyInvitations,
    #[error("there are too many private rooms")]
    TooManyRooms,
}
