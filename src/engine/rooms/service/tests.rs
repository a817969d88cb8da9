//! Whole nodes in virtual time: the rooms and the router of each, with real readers, on links without sockets.
//!
//! `WARREN_SEEDS=0..300 cargo test --lib rooms::service::tests` tries more seeds than usual. A seed gives the same run
//! each time.

mod clients;
mod gaps;
#[cfg(feature = "default")]
mod leaves;
mod network;
mod node;
mod oracle;
mod parts;
mod pipe;
#[cfg(feature = "private")]
mod private_rooms;
#[cfg(all(feature = "history", feature = "terminal"))]
mod receipts;
#[cfg(all(feature = "history", feature = "private"))]
mod revisions;
mod story;
