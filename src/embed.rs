//! The documented interface: what the crate's front page shows, and how any node is started.
//!
//! These types are clients of a node, as frontends are. Each wraps its internal counterpart, so that the inside can change
//! without breaking a program.
//!
//! It may use `base`, `net` and `engine`.
#![warn(missing_docs, missing_debug_implementations)]

mod builder;
mod client;
mod direct;
mod error;
mod events;
mod gap;
mod host;
mod invitation;
mod large;
pub(crate) mod limits;
mod message;
mod room;
mod roster;
mod stream;
mod subscription;
mod warren;

pub(crate) use self::client::{Reply, RoomClient};
pub(crate) use self::host::Host;
pub use self::stream::{Allow, Listener, Stream};
pub use self::{
    builder::Builder,
    direct::{DirectMessage, Inbox, Receipt},
    error::{Error, ErrorKind, Result},
    events::{Event, Events},
    gap::Gap,
    invitation::Invitation,
    message::Message,
    room::Room,
    roster::{Device, OpenInvitation, Role, Roster},
    subscription::{Cursor, Start, Subscription},
    warren::{Peer, Warren},
};
