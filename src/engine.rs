//! The features that a node offers to its users, and the event loop in [`node`] that owns their state. The
//! features include rooms, blobs (large payloads, which peers fetch separately from their messages), direct
//! messages, file transfers, tunnels to the ports of peers, and pairing by a short code.
//!
//! This layer may use `base` and `net`. It gets typed [`settings`], never command-line options, and clients
//! reach a running node through [`api`].

mod agreement;
pub(crate) mod api;
pub(crate) mod backup;
pub(crate) mod blobs;
pub(crate) mod boards;
pub(crate) mod contacts;
pub(crate) mod direct;
pub(crate) mod directory;
pub(crate) mod leaves;
pub(crate) mod limits;
pub(crate) mod node;
pub(crate) mod pairing;
pub(crate) mod pulse;
pub(crate) mod requests;
pub(crate) mod settings;
pub(crate) mod state_dir;
pub(crate) mod transfers;
