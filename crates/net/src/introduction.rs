//! What a peer says of itself by identify.

use libp2p::Multiaddr;

/// What a peer says of itself by identify.
#[derive(Clone, Debug, Default)]
pub struct Introduction {
    pub agent_version: String,
    /// Those that this node may dial come first.
    pub listen_addrs: Vec<Multiaddr>,
    pub protocols: Vec<libp2p::StreamProtocol>,
    /// It pays for its bytes.
    pub is_metered: bool,
}
