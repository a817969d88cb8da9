//! The information that a peer sends about itself in libp2p's identify protocol.

use libp2p::Multiaddr;

/// A peer's description of itself, received through identify.
#[derive(Clone, Debug, Default)]
pub struct Introduction {
    pub agent_version: String,
    /// The peer's listen addresses. Addresses that this node may dial come first.
    pub listen_addrs: Vec<Multiaddr>,
    pub protocols: Vec<libp2p::StreamProtocol>,
    /// Whether the peer is on a metered link, where traffic costs money.
    pub is_metered: bool,
}
