//! Connections: the table of them, the addresses of known peers, and which connections to refuse or close.
//! Pure, except [`admission`] and `upkeep`, which are behaviours of the swarm, and [`checks`] and [`same_key`], which
//! open streams.

pub(crate) mod access;
pub(crate) mod address_book;
pub(crate) mod admission;
pub(crate) mod bootstrap;
pub(crate) mod browsers;
pub(crate) mod checks;
pub(crate) mod containers;
pub(crate) mod dial_error;
pub(crate) mod limits;
pub(crate) mod pruning;
pub(crate) mod same_key;
pub(crate) mod table;
pub(crate) mod upkeep;
