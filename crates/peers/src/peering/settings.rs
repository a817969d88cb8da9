//! The part of the configuration that the connection manager needs.

use std::path::Path;

use warren_base::faults::FaultList;
use warren_net::internal::{connections::access::AccessLists, scope::Prefix};

/// The user's settings for the connections of a node.
pub struct Settings<'a> {
    /// The peers that may and may not connect.
    pub access: AccessLists,
    /// Local networks in addition to those of the interfaces.
    pub lan: &'a [Prefix],
    /// Dial only the peers that the user has set explicitly.
    pub is_static: bool,
    /// Whether the Internet connection is paid for by volume.
    pub is_metered: bool,
    /// Where the address book is kept.
    pub book_file: Option<&'a Path>,
    /// The list of the current problems that the node reports to the user.
    pub faults: &'a FaultList,
}
