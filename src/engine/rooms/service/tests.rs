//! Whole nodes in virtual time: the rooms and the router of each, with real readers, on links without sockets.
//!
//! `WARREN_SEEDS=0..300 cargo test --lib rooms::service::tests` tries more seeds than usual. A seed gives the same run
//! each time.

mod clients;
mod gaps;
mod network;
mod node;
mod oracle;
mod pipe;
mod story;
