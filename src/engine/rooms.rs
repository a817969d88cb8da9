//! Rooms: named groups whose members all receive each other's messages over [`warren_gossip::internal`].
//!
//! Each message travels in a signed [`envelope`], with a timestamp from its author's [`clock`]. A receiver
//! drops repeated messages with the [`replay`] filter, restores each author's [`order`], and keeps a
//! [`history`], from which neighbours fetch what they have missed. [`members`] tracks who is online.
//! [`private`] rooms add encryption, and [`plain`] rooms use a format that other libp2p programs understand.
//! [`Rooms`] combines these parts, and is driven by the node's event loop.

mod authors;
mod border;
pub(crate) mod clock;
pub(crate) mod endings;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
pub(crate) mod known_names;
pub(crate) mod limits;
pub(crate) mod members;
mod muted;
pub(crate) mod noted_names;
pub(crate) mod order;
mod outbox;
pub(crate) mod plain;
pub(crate) mod replay;
mod service;
mod settings;

pub(crate) use self::service::large::{Claim, Reference, Referrer};
pub(crate) use self::service::{Context, Rooms, StreamResult};
pub(crate) use self::{
    service::{
        Arrival, Intent, Outcome, Progress,
        bridge::{Bridge, BridgedMessage, FarEnd, Read},
    },
    settings::Settings,
};
