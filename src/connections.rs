//! Connections: the table of them, which peers to dial at which addresses, and which connections to refuse or close.
//! Pure, except [`admission`] and `upkeep`, which are behaviours of the swarm, and [`checks`] and [`same_key`], which
//! open streams.

pub mod access;
pub mod address_book;
pub mod admission;
pub mod bootstrap;
pub mod browsers;
pub mod candidates;
pub mod checks;
pub mod dial_error;
pub mod manager;
pub mod pruning;
pub mod same_key;
pub mod table;
pub(crate) mod upkeep;

use std::path::Path;

use self::access::AccessLists;
pub use self::manager::Connections;
#[doc(hidden)]
pub use crate::net::peer_of;
use crate::net::scope::Prefix;
#[cfg(not(test))]
pub use crate::v0_2::{identify, ping};

/// What the operator sets for the connections of a node.
pub(crate) struct Settings<'a> {
    pub(crate) access: AccessLists,
    /// Local networks in addition to those of the interfaces.
    pub(crate) lan: &'a [Prefix],
    /// Dial only the peers that the operator named.
    pub(crate) is_static: bool,
    /// Where the address book is kept.
    pub(crate) book_file: Option<&'a Path>,
}
