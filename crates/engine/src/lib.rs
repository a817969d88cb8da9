//! A node of warren: the event loop in [`node`], and the features that stand on rooms and tunnels. Those are blobs
//! (large payloads, which peers fetch separately from their messages), direct messages, file transfers, leaves, pairing
//! and backups.
//!
//! One loop owns the state, and handles one event at a time. The node gets typed [`settings`], and clients reach it only
//! through [`api`]. It knows no command line, no JSON and no terminal.
//!
//! **This crate has no API of its own.** Any release may change it.
#![forbid(unsafe_code)]
// Only the full build checks for unused code, because a smaller build leaves some shared code unused.
#![cfg_attr(not(feature = "default"), allow(dead_code, unused_imports))]

mod agreement;
pub mod api;
pub mod backup;
mod blobs;
mod boards;
mod contacts;
pub mod direct;
mod directory;
pub mod files;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod leaves;
pub mod limits;
pub mod logs;
pub mod node;
mod pairing;
mod pulse;
pub mod requests;
pub mod settings;
pub mod state_dir;
pub mod transfers;

pub use self::{
    blobs::limits::PAYLOAD_PATIENCE_MOST,
    boards::failures::Failures,
    contacts::CONTACTS_FILE_BYTES,
    leaves::{
        registry::Registry,
        uplink::{Uplink, hub_of},
    },
};
