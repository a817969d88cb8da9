//! Addresses: their forms, which of them may be dialled, and which of its own a node announces.

pub(crate) mod address;
mod circuit_limit;
#[cfg(any(feature = "dns", feature = "mdns"))]
pub(crate) mod dns;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
pub mod own_addresses;
pub mod scope;

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};

pub(crate) use self::circuit_limit::CircuitLimit;
use crate::features;

/// The peer that an address names at its end.
pub fn peer_of(addr: &Multiaddr) -> Option<PeerId> {
    match addr.iter().last() {
        Some(Protocol::P2p(peer)) => Some(peer),
        _ => None,
    }
}

/// Whether an address is a direct one of WebSocket or WebTransport.
pub fn is_for_browsers(addr: &Multiaddr) -> bool {
    features::HAS_BROWSERS && addr.iter().any(|part| is_browser_suffix(&part)) && !scope::is_circuit(addr)
}

/// Whether a part of an address turns TCP into WebSocket, or QUIC into WebTransport.
pub(crate) fn is_browser_suffix(part: &Protocol<'_>) -> bool {
    matches!(part, Protocol::Ws(_) | Protocol::WebTransport)
}

/// What a peer says of itself by identify.
#[derive(Clone, Debug, Default)]
pub(crate) struct Introduction {
    pub(crate) agent_version: String,
    /// Those that this node may dial come first.
    pub(crate) listen_addrs: Vec<Multiaddr>,
    pub(crate) protocols: Vec<libp2p::StreamProtocol>,
}
