//! Connection management: the table of connections, the addresses of known peers, and the rules for refusing
//! or closing connections.
//!
//! Most of these modules are state machines without I/O. [`admission`] and [`upkeep`] are behaviours of the
//! swarm, and [`checks`] and [`same_key`] open streams.

pub mod access;
pub mod address_book;
pub mod admission;
pub mod bootstrap;
pub mod browsers;
pub mod checks;
pub mod containers;
pub mod dial_error;
pub mod limits;
pub mod pruning;
pub mod same_key;
pub mod table;
pub mod throttled;
pub mod upkeep;
