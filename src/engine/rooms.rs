//! Rooms: the signed [`envelope`], the [`clock`] that orders messages, the [`replay`] filter, the [`members`],
//! the [`history`] that members keep and compare, the stage that restores each author's order, [`private`] rooms
//! and [`plain`] rooms. [`Rooms`] is all of them, over [`crate::net::gossip`].

mod abridging;
mod authors;
pub(crate) mod clock;
pub(crate) mod endings;
pub(crate) mod envelope;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
pub(crate) mod history;
mod known_names;
pub(crate) mod limits;
pub(crate) mod members;
mod muted;
pub(crate) mod noted_names;
pub(crate) mod order;
mod outbox;
pub(crate) mod plain;
pub(crate) mod private;
pub(crate) mod replay;
pub(crate) mod series;
mod service;
mod settings;
mod signature;
mod weak_key;

pub(crate) use self::service::large::{Claim, Reference, Referrer};
pub use self::service::{Context, RoomEvent, Rooms, StreamResult};
pub(crate) use self::{
    history::ledger::crossings::Crossing,
    service::{
        Arrival, Outcome, Progress, Stored,
        bridge::{Bridge, BridgedLine, FarEnd, Read},
    },
    settings::Settings,
};

#[cfg(test)]
mod tests;
