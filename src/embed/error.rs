//! The library's single error type, and the conversions from the engine's errors to it.

use std::{fmt, io};

use warren_engine::{api::Refusal, settings::ConfigError, state_dir::NoKey};
use warren_model::{MuteError, features::Feature, redaction::hide_secrets};
use warren_private::PrivateError;
use warren_rooms::RoomError;

use super::Gap;

/// The result of a call, with [`Error`] by default.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a call failed. [`kind`](Self::kind) is for programs. The text is for people: it quotes the input, says what to
/// do, and never contains the secret of an invitation.
///
/// It converts from and to [`io::Error`], so that `?` works on streams, too.
///
/// ```
/// # smol::block_on(async {
/// use warren::{ErrorKind, Warren};
///
/// let error = Warren::builder().listen("router").spawn().await.unwrap_err();
/// assert_eq!(error.kind(), ErrorKind::Invalid);
/// assert!(error.to_string().starts_with("listen 'router' is not a multiaddr"));
/// # });
/// ```
#[derive(Clone, Debug)]
pub struct Error {
    kind: ErrorKind,
    message: String,
    sent: usize,
}

/// The kinds of [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A name, address, invitation, message or setting cannot be used as it is.
    Invalid,
    /// A chat message exceeds 16 KiB, or a payload exceeds 16 MiB or the space that the node has for it.
    TooLarge,
    /// A state directory, or the name of a room or a service, is already in use.
    InUse,
    /// The node is not in the room.
    NotInRoom,
    /// No other member was reached in time, so the message was not sent.
    NoMembers,
    /// The node lacks permission: it is not an owner of the private room, was removed from it, has an expired
    /// invitation, or may not use a service.
    Denied,
    /// A peer does not answer.
    Unreachable,
    /// A message was sent, but is not known to have arrived.
    Undelivered,
    /// A subscription has lost messages: a [`Gap`] that `?` has converted.
    Gap,
    /// There are too many rooms, invitations, streams or waiting messages, here or at the peer.
    Limit,
    /// A file of the state directory cannot be read or written.
    Storage,
    /// The node cannot listen at an address.
    Network,
    /// This build lacks a Cargo feature, or the peer is too old.
    Unsupported,
    /// The node has stopped.
    Stopped,
    /// An [`io::Error`] that `?` has converted.
    Io(io::ErrorKind),
    /// Any other failure. It may get a kind of its own in a later release.
    Other,
}

impl Error {
    /// Returns the kind of the error, for a program to match on.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Returns how many messages the failed call has sent, or may have sent if the node has
    /// [stopped](ErrorKind::Stopped). Sending those again can create duplicates. The call's other messages
    /// never arrive.
    ///
    /// This applies to the methods that send messages, such as [`Room::publish`](crate::Room::publish), and
    /// to [`Warren::request`](crate::Warren::request). For other methods it is 0.
    pub fn sent(&self) -> usize {
        self.sent
    }

    /// Converts the refusal of a command that had `count` messages.
    pub(super) fn of_sending(refusal: Refusal, count: usize) -> Self {
        let may_be_sent = matches!(refusal, Refusal::NotStored(_) | Refusal::Ended);
        Error::from(refusal).after_sending(if may_be_sent { count } else { 0 })
    }

    /// Adds `count` messages to those that the call has sent.
    pub(super) fn after_sending(self, count: usize) -> Self {
        Error { sent: self.sent + count, ..self }
    }

    /// Creates an error, and hides the secret of any invitation in its message.
    pub(super) fn new(kind: ErrorKind, message: impl ToString) -> Self {
        Error { kind, message: hide_secrets(&message.to_string()), sent: 0 }
    }

    pub(super) fn invalid(message: impl ToString) -> Self {
        Error::new(ErrorKind::Invalid, message)
    }

    pub(super) fn not_built(feature: Feature) -> Self {
        let Feature { noun, name, .. } = feature;
        Error::new(ErrorKind::Unsupported, format!("this build has no {noun}; turn on the feature '{name}'"))
    }

    pub(super) fn crashed() -> Self {
        Error::new(ErrorKind::Stopped, "the thread of the node has panicked")
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

impl From<Gap> for Error {
    fn from(gap: Gap) -> Self {
        Error::new(ErrorKind::Gap, gap)
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        error.downcast().unwrap_or_else(|error| Error::new(ErrorKind::Io(error.kind()), error))
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        let kind = match error.kind {
            ErrorKind::Invalid | ErrorKind::TooLarge => io::ErrorKind::InvalidInput,
            ErrorKind::InUse => io::ErrorKind::ResourceBusy,
            ErrorKind::Denied => io::ErrorKind::PermissionDenied,
            ErrorKind::NoMembers | ErrorKind::Unreachable => io::ErrorKind::TimedOut,
            ErrorKind::Unsupported => io::ErrorKind::Unsupported,
            ErrorKind::Io(kind) => kind,
            _ => io::ErrorKind::Other,
        };
        io::Error::new(kind, error)
    }
}

// A `Refusal` is the engine's reason for failing a command.
impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        let kind = match &refusal {
            Refusal::Room(RoomError::Private(PrivateError::Closed(room))) => {
                let why = format!("the private room '{room}' is not open yet: no member was reached");
                return Error::new(ErrorKind::NoMembers, why);
            }
            Refusal::Ended | Refusal::Stopping => {
                return Error::new(ErrorKind::Stopped, "the node has ended");
            }
            Refusal::Room(RoomError::NoPeers(_)) => ErrorKind::NoMembers,
            Refusal::Room(RoomError::NotInRoom(_) | RoomError::NoRoom | RoomError::WhichRoom(_)) => {
                ErrorKind::NotInRoom
            }
            Refusal::Room(RoomError::TooLong(_)) | Refusal::TooLarge { .. } => ErrorKind::TooLarge,
            Refusal::Room(RoomError::TooManyRooms | RoomError::Private(PrivateError::TooManyInvitations)) => {
                ErrorKind::Limit
            }
            Refusal::Room(RoomError::EmptyText | RoomError::RecoveryCode)
            | Refusal::Dial { .. }
            | Refusal::PeerName(_)
            | Refusal::Mute(MuteError::Name(_))
            | Refusal::Itself(_)
            | Refusal::Room(RoomError::Private(PrivateError::NotPrivate(_)) | RoomError::NotAMember(_)) => {
                ErrorKind::Invalid
            }
            Refusal::Room(RoomError::Private(PrivateError::NameTaken(_))) => ErrorKind::InUse,
            Refusal::Room(
                RoomError::Private(PrivateError::NotAdmitted(_))
                | RoomError::Withheld { .. }
                | RoomError::Private(PrivateError::NotOwner(_) | PrivateError::Expired(_))
                | RoomError::IsOwner(_),
            ) => ErrorKind::Denied,
            Refusal::Room(RoomError::Undelivered(_)) | Refusal::NoPayload(_) => ErrorKind::Undelivered,
            Refusal::NotStored(_) => ErrorKind::Storage,
            Refusal::NotBuilt(_) | Refusal::Room(RoomError::NoQueue(_)) => ErrorKind::Unsupported,
            _ => ErrorKind::Other,
        };
        Error::new(kind, refusal)
    }
}

// `NoKey` is the reason why the node's identity file cannot be used.
impl From<NoKey> for Error {
    fn from(why: NoKey) -> Self {
        match why {
            NoKey::File(error) => {
                // Drop the hint at a command-line option, which does not apply to the library.
                let text = error.to_string();
                Error::new(ErrorKind::Storage, text.trim_end_matches("; --identity names another one"))
            }
            NoKey::InUse(path) => Error::new(
                ErrorKind::InUse,
                format!("another node uses '{path}'; give this one a state directory of its own"),
            ),
        }
    }
}

/// Converts an error in the settings. The builder's methods are named after the program's options, so the message
/// only has to lose its leading dashes.
pub(super) fn setting_error(error: ConfigError) -> Error {
    let kind =
        if matches!(error, ConfigError::NotBuilt(_)) { ErrorKind::Unsupported } else { ErrorKind::Invalid };
    Error::new(kind, error.to_string().trim_start_matches("--"))
}
