//! Whether a node uses BitTorrent's mainline DHT, and by which hosts it enters.

use crate::net::server_name::ServerName;

/// Public hosts that introduce newcomers to the DHT.
const BUILT_IN: [(&str, u16); 3] =
    [("dht.libtorrent.org", 25401), ("dht.transmissionbt.com", 6881), ("router.bt.ouinet.work", 6881)];

/// `--mainline` and `--mainline-node`.
#[derive(Clone, Debug, Default)]
pub(crate) struct MainlineConfig {
    /// An option turns the DHT on. Otherwise the user may do that later.
    pub(crate) is_on: bool,
    /// The hosts by which to enter whenever the DHT is on: those that the operator named, or else the built-in ones.
    pub(crate) hosts: Vec<ServerName>,
}

impl MainlineConfig {
    /// The DHT is off. If the user turns it on, the node enters by the built-in hosts.
    pub(crate) fn off() -> Self {
        let hosts = BUILT_IN.map(|(host, port)| ServerName { host: host.into(), port });
        MainlineConfig { is_on: false, hosts: hosts.into() }
    }
}
