//! Whether a node uses the mainline DHT, and through which hosts it joins that DHT.

use warren_net::internal::server_name::ServerName;

/// Public hosts that introduce newcomers to the DHT.
const BUILT_IN_HOSTS: [(&str, u16); 3] =
    [("dht.libtorrent.org", 25401), ("dht.transmissionbt.com", 6881), ("router.bt.ouinet.work", 6881)];

/// The values of `--mainline` and `--mainline-node`.
#[derive(Clone, Debug, Default)]
pub struct MainlineConfig {
    /// Whether an option turns the DHT on. Otherwise the user may do that later.
    pub is_on: bool,
    /// The bootstrap hosts for whenever the DHT is on: those that the user has named, or else the built-in
    /// ones.
    pub hosts: Vec<ServerName>,
}

impl MainlineConfig {
    /// Returns the default: the DHT is off, and uses the built-in hosts if the user turns it on.
    pub fn off() -> Self {
        let hosts = BUILT_IN_HOSTS.map(|(host, port)| ServerName { host: host.into(), port });
        MainlineConfig { is_on: false, hosts: hosts.into() }
    }
}
