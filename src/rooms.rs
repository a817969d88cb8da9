//! Rooms: the signed [`envelope`], the [`clock`] that orders messages, the [`replay`] filter, the [`members`],
//! the [`history`] that members keep and compare, the stage that restores each author's order, and [`plain`] rooms, each pure. [`Rooms`] is all of them, over
//! [`crate::mesh`].

mod authors;
pub mod clock;
pub mod envelope;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
pub mod history;
mod known_names;
pub mod members;
mod muted;
pub(crate) mod noted_names;
pub(crate) mod order;
pub mod plain;
pub mod private;
pub mod replay;
pub mod series;
mod service;
mod settings;
mod signature;
mod weak_key;

pub(crate) use self::service::large::{Claim, Reference};
pub use self::service::{Context, RoomEvent, Rooms, StreamResult};
pub(crate) use self::{service::Stored, settings::Settings};
#[doc(hidden)]
pub use crate::model::{
    Content, Data, Invitation, InvitationError, Keep, MuteError, NameError, Nick, Pattern, PeerName,
    PeerNameError, Role, Room, Subject, is_invisible, unprintable,
};
