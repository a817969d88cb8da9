//! What `status` and the metrics show of the mainline DHT.

use std::net::SocketAddr;

/// The state of the DHT's client while it is on. The counters are since the node's start.
#[derive(Clone, Debug, Default)]
pub(crate) struct MainlineStatus {
    /// Nobody answers.
    pub(crate) is_silent: bool,
    /// Known nodes that answered their latest query.
    pub(crate) nodes: u32,
    /// Where they see the QUIC socket of IPv4 and of IPv6.
    pub(crate) external: [Option<SocketAddr>; 2],
    /// Each of them sees another port.
    pub(crate) has_random_ports: bool,
    pub(crate) queries: u64,
    pub(crate) answers: u64,
    /// Of both, without the headers of UDP and IP.
    pub(crate) bytes: u64,
}
