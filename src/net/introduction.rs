//! What a peer says of itself by identify.

use libp2p::Multiaddr;

/// What a peer says of itself by identify.
#[derive(Clone, Debug, Default)]
pub(crate) struct Introduction {
    pub(crate) agent_version: String,
    /// Those that this node may dial come first.
    pub(crate) listen_addrs: Vec<Multiaddr>,
    pub(crate) protocols: Vec<libp2p::StreamProtocol>,
    /// It pays for its bytes.
    pub(crate) is_metered: bool,
}
