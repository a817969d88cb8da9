//! The documented interface of the library, and the code that starts any node.
//!
//! The public types are clients of a node, like the program's frontends: they send it commands and read its events.
//! Each type wraps an internal counterpart, so that the internals can change without breaking an application.
//!
//! This module may use `base`, `net` and `engine`.
#![warn(missing_docs, missing_debug_implementations)]

mod builder;
mod direct;
mod error;
mod events;
mod gap;
mod host;
mod invitation;
mod large;
pub(crate) mod limits;
mod message;
mod reactor;
mod request;
mod room;
mod roster;
mod stream;
mod subscription;
mod warren;

pub(crate) use self::host::Host;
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
    stream::{Allow, Listener, Stream},
    subscription::{Cursor, Start, Subscription},
    warren::{Peer, Warren},
};
