//! Whole nodes in virtual time: the rooms and the router of each, with real readers, on links without sockets.
//!
//! `WARREN_SEEDS=0..300 cargo test --lib rooms::service::tests::promise` tries more seeds than usual. A seed gives the same run
//! each time, but for the keys and nonces of a private room, which come from the system.

mod clients;
mod examples;
mod network;
mod node;
mod pipe;
mod promise;
mod story;
