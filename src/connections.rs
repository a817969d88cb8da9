//! Connections: the table of them, which peers to dial at which addresses, and which connections to refuse or close.
//! Pure, except [`admission`], which is a behaviour of the swarm, and [`checks`] and [`same_key`], which open streams.

pub mod access;
pub mod address_book;
pub mod admission;
pub mod bootstrap;
pub mod browsers;
pub mod candidates;
pub mod checks;
pub mod dial_error;
pub mod identify;
pub mod manager;
pub mod ping;
pub mod pruning;
pub mod same_key;
pub mod table;

pub use self::manager::Connections;
#[doc(hidden)]
pub use crate::net::peer_of;
