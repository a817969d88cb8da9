//! The part of the configuration that the connection manager needs.

use std::path::Path;

use warren_base::faults::FaultList;
use warren_net::internal::{connections::access::AccessLists, scope::Prefix};

/// The user's settings for the connections of a node.
pub(crate) struct Settings<'a> {
    /// The peers that may and may not connect.
    pub(crate) access: AccessLists,
    /// Local networks in addition to those of the interfaces.
    pub(crate) lan: &'a [Prefix],
    /// Dial only the peers that the user has set explicitly.
    pub(crate) is_static: bool,
    /// Whether the Internet connection is paid for by volume.
    pub(crate) is_metered: bool,
    /// Where the address book is kept.
    pub(crate) book_file: Option<&'a Path>,
    /// The list of the current problems that the node reports to the user.
    pub(crate) faults: &'a FaultList,
}
