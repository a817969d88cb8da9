//! The state of the client for the mainline DHT, as `status` and the metrics show it.

use std::net::SocketAddr;

/// The state of the DHT's client while it is on. The counters are since the node's start.
#[derive(Clone, Debug, Default)]
pub struct MainlineStatus {
    /// Whether no DHT node answers.
    pub is_silent: bool,
    /// The number of known DHT nodes that answered their latest query.
    pub nodes: u32,
    /// The external addresses of the QUIC sockets for IPv4 and IPv6, as DHT nodes see them.
    pub external: [Option<SocketAddr>; 2],
    /// Whether each DHT node sees a different port.
    pub has_random_ports: bool,
    pub queries: u64,
    pub answers: u64,
    /// The total size of the queries and answers, without UDP and IP headers.
    pub bytes: u64,
}
