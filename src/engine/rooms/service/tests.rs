//! Whole nodes in virtual time: the rooms and the router of each, with real readers, on links without sockets.
//!
//! `WARREN_SEEDS=0..300 cargo test --lib rooms::service::tests` tries more seeds than usual. A seed gives the same run
//! each time.

#[cfg(feature = "mqtt")]
mod ages;
mod clients;
mod examples;
mod gaps;
mod lasting;
#[cfg(feature = "default")]
mod leaves;
mod network;
mod node;
mod oracle;
mod overtaking;
mod parts;
mod pipe;
mod presence;
#[cfg(feature = "private")]
mod private_rooms;
#[cfg(all(feature = "history", feature = "terminal"))]
mod receipts;
#[cfg(all(feature = "history", feature = "private"))]
mod revisions;
mod story;
mod upgrades;
mod versions;
