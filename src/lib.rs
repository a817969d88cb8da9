//! warren: rooms between machines behind home routers, without a server.
//!
//! The library is the program in parts: [`program`] runs the subcommands, [`node`] composes the subsystems behind
//! [`api`], [`face`] has the interfaces for humans and programs, [`discovery`] finds peers, [`transport`] carries
//! connections on async-io, and [`rooms`] holds the messages. Dependencies point down that list only.
#![forbid(unsafe_code)]
// Unused code is looked for in the full build: a smaller one does not need all that its parts share.
#![cfg_attr(not(feature = "default"), allow(dead_code))]

// The unit tests include harnesses of `bench/fuzz`, which use this crate by its name.
#[cfg(test)]
extern crate self as warren;

pub mod api;
mod base64;
pub mod cli;
pub mod config;
pub mod connections;
pub mod discovery;
#[doc(hidden)]
pub mod entry;
pub mod face;
pub mod features;
pub mod files;
mod flat;
pub mod identity;
pub mod limits;
pub mod logs;
#[cfg(feature = "mail")]
pub mod mail;
#[cfg(not(feature = "mail"))]
#[path = "inert/mail.rs"]
mod mail;
pub mod mesh;
pub mod metrics;
pub mod nat;
pub mod nat_report;
pub mod node;
pub mod on_thread;
pub mod program;
mod protocols;
mod rate_limit;
pub mod relay;
mod resolved;
pub mod rooms;
mod shares;
mod sort;
pub mod standard_streams;
mod store;
mod task;
mod timeout;
mod transfers;
pub mod transport;
#[cfg(any(feature = "fleet", feature = "forward", feature = "requests"))]
mod tunnels;
#[cfg(not(any(feature = "fleet", feature = "forward", feature = "requests")))]
#[path = "tunnels/inert.rs"]
mod tunnels;
// The unit tests are built without it, which proves that no other module depends on it.
#[cfg(not(test))]
mod v0_2;
