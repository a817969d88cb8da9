//! Decides which peers a node is connected to, and finds them.
//!
//! - `peering` dials the peers that the node wants, and closes surplus connections.
//! - [`paths`] tries other ways to a peer whose path carries little or nothing.
//! - `rendezvous` schedules the queries of the Kademlia DHT, and [`meeting`] finds peers in the mainline DHT.
//! - [`relay_services`] serves other libp2p programs at a relay.
//!
//! Only this crate decides whom the node dials unasked. It learns of rooms through
//! [`RoomMembers`](warren_model::room_members::RoomMembers), and knows no messages, keys of rooms or commands.
//!
//! **This crate has no API of its own.** Any release may change it.
#![forbid(unsafe_code)]
// Only the full build checks for unused code, because a smaller build leaves some shared code unused.
#![cfg_attr(not(feature = "default"), allow(dead_code, unused_imports))]

#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod limits;
#[cfg_attr(not(any(feature = "access", feature = "mainline")), path = "meeting/inert.rs")]
pub mod meeting;
mod network;
pub mod paths;
mod peering;
pub mod relay_services;
mod rendezvous;

pub use self::{
    network::{Network, Protocols},
    peering::{Change, Connections, Established, Event, settings::Settings},
    rendezvous::Rendezvous,
};
