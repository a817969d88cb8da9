//! Connections: the table of them, which peers to dial at which addresses, and which connections to refuse or close.
//! Pure, except [`admission`] and `upkeep`, which are behaviours of the swarm, and [`checks`] and [`same_key`], which
//! open streams.

pub(crate) mod access;
pub(crate) mod address_book;
pub(crate) mod admission;
pub(crate) mod bootstrap;
pub(crate) mod browsers;
pub(crate) mod checks;
pub(crate) mod dial_error;
pub(crate) mod pruning;
pub(crate) mod same_key;
pub(crate) mod table;
pub(crate) mod upkeep;

use std::path::Path;

use self::access::AccessLists;
use crate::net::scope::Prefix;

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
