//! Connections: the table of them, the addresses of known peers, and which connections to refuse or close.
//! Pure, except [`admission`] and `upkeep`, which are behaviours of the swarm, and [`checks`] and [`same_key`], which
//! open streams.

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
pub mod upkeep;
