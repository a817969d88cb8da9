//! Chooses the targets of a check: resolves the servers' names, orders the addresses, and finds the local
//! address of requests to each.

use std::{
    net::{IpAddr, SocketAddr},
    time::Instant,
};

use futures::future::{BoxFuture, FutureExt, join_all};
use libp2p::Multiaddr;
use warren_base::logs;

use super::Config;
use crate::{
    connect_udp,
    nat::{
        limits,
        stun::{Family, ServerName, client::Target},
    },
    scope,
    transport::{
        dns,
        egress::{Egress, UplinkTable},
    },
};

/// The addresses of a server, or the resolver's error message, which is only displayed.
pub(super) type Lookup = Result<Vec<SocketAddr>, String>;

/// Resolves the servers' names, all at once.
pub(super) fn resolve(config: &Config) -> BoxFuture<'static, Vec<Lookup>> {
    let lookups: Vec<_> = config.servers.iter().take(limits::STUN_SERVER_NAMES).cloned().collect();
    let config = config.clone();
    async move {
        let started = Instant::now();
        let found = join_all(lookups.iter().map(|name| look_up(name, &config))).await;
        logs::debug!("looked up {} STUN servers in {:?}", lookups.len(), started.elapsed());
        found
    }
    .boxed()
}

/// Returns the addresses to query: the first address of each name and family, followed by the second ones.
pub(super) fn in_order(lookups: &[Lookup]) -> Vec<SocketAddr> {
    let nth_of_each_name =
        |index| lookups.iter().flatten().flat_map(move |addrs| nth_of_each_family(addrs, index));
    // A name with two addresses may be one server with both. Two destinations are enough to find out whether
    // the NAT's mapping depends on the destination.
    nth_of_each_name(0).chain(nth_of_each_name(1)).collect()
}

/// Returns the address at `index` among those of each family.
fn nth_of_each_family(addrs: &[SocketAddr], index: usize) -> impl Iterator<Item = SocketAddr> {
    Family::ALL.into_iter().filter_map(move |family| {
        addrs.iter().filter(|addr| Family::of(**addr) == family).nth(index).copied()
    })
}

async fn look_up(name: &ServerName, config: &Config) -> Lookup {
    if let Some(addr) = name.dnsaddr() {
        let addrs = dns::resolve(addr, config.dns.clone()).await.map_err(|error| {
            logs::warn!("STUN server: {error}");
            error.to_string()
        })?;
        return Ok(servers_in_records(addrs));
    }
    let ips = match name.host.parse::<IpAddr>() {
        Ok(ip) => vec![ip],
        Err(_) => dns::addresses(&name.host, config.dns.clone()).await.map_err(|error| {
            // Only configured servers have host names, so the user should see this.
            logs::warn!("STUN server: {error}");
            error.to_string()
        })?,
    };
    Ok(ips.into_iter().map(|ip| SocketAddr::new(ip, name.port)).collect())
}

/// Returns the servers in the records of a `/dnsaddr`. Uses their QUIC ports or, if there are none, their TCP
/// port numbers.
fn servers_in_records(mut addrs: Vec<Multiaddr>) -> Vec<SocketAddr> {
    if addrs.iter().any(scope::is_quic) {
        addrs.retain(scope::is_quic);
    }
    let server = |addr| Some(SocketAddr::new(scope::ip_of(addr)?, ServerName::at(addr)?.port));
    let mut servers: Vec<SocketAddr> = addrs.iter().filter_map(server).collect();
    servers.dedup();
    servers
}

/// Returns the local address of a request to `server` from the socket bound to `bound`, or `None` if there is
/// no route. A wildcard is replaced by the route's source address. Sends nothing.
pub(super) fn local_addr(bound: SocketAddr, server: SocketAddr, uplinks: &UplinkTable) -> Option<SocketAddr> {
    if !bound.ip().is_unspecified() {
        return Some(bound);
    }
    // The node may send by another interface than the kernel would choose, or through a NAT64.
    match uplinks.lookup(server.ip(), None) {
        Egress::Uplink(exit) => return Some((exit.ip, bound.port()).into()),
        // The request leaves as IPv6, so there is no local IPv4 address to put in place of the wildcard.
        Egress::Nat64(_) => return Some(bound),
        Egress::Kernel => {}
    }
    let socket = connect_udp(server).ok()?;
    Some(SocketAddr::new(socket.local_addr().ok()?.ip(), bound.port()))
}

/// Servers that failed recently, oldest first. A check uses only a few servers, so these are tried last.
#[derive(Default)]
pub(super) struct Unresponsive(heapless::Vec<SocketAddr, { limits::STUN_SILENT }>);

impl Unresponsive {
    /// Records a failure. Returns whether the server was not in the list yet.
    pub(super) fn remember(&mut self, server: SocketAddr) -> bool {
        let is_new = !self.0.contains(&server);
        self.forget(server);
        if let Err(server) = self.0.push(server) {
            // Evict the server that failed longest ago.
            self.0.remove(0);
            let _ = self.0.push(server);
        }
        is_new
    }

    pub(super) fn forget(&mut self, server: SocketAddr) {
        self.0.retain(|other| *other != server);
    }

    /// Moves the unresponsive servers to the end of `targets`, the one that failed longest ago first.
    pub(super) fn sort_last(&self, targets: &mut [Target]) {
        targets.sort_by_key(|target| self.0.iter().position(|unresponsive| *unresponsive == target.server));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_gets_the_address_of_the_route() {
        let of = |bound: &str, server: &str| {
            let parse = |text: &str| text.parse().expect("an address");
            local_addr(parse(bound), parse(server), &UplinkTable::default()).map(|addr| addr.to_string())
        };
        assert_eq!(of("0.0.0.0:4001", "127.0.0.1:9").as_deref(), Some("127.0.0.1:4001"));
        assert_eq!(of("127.0.0.5:4001", "127.0.0.1:9").as_deref(), Some("127.0.0.5:4001"));
    }

    #[test]
    fn the_records_of_a_dnsaddr_name_the_port() {
        let tcp = crate::tests::addr("/ip4/192.0.2.1/tcp/443");
        let quic = crate::tests::addr("/ip4/192.0.2.1/udp/4001/quic-v1");
        assert_eq!(servers_in_records(vec![tcp.clone(), quic]), [SocketAddr::from(([192, 0, 2, 1], 4001))]);
        assert_eq!(servers_in_records(vec![tcp]), [SocketAddr::from(([192, 0, 2, 1], 443))]);
    }

    #[test]
    fn unresponsive_servers_are_used_last_and_in_turn() {
        let addr = |port| SocketAddr::from(([198, 51, 100, 1], port));
        let mut targets: Vec<_> = (1..=6).map(|port| Target { server: addr(port), local: addr(9) }).collect();
        let mut unresponsive = Unresponsive::default();
        for port in [3, 1, 2, 3] {
            unresponsive.remember(addr(port));
        }
        unresponsive.forget(addr(2));
        unresponsive.sort_last(&mut targets);
        let ports: Vec<_> = targets.iter().map(|target| target.server.port()).collect();
        assert_eq!(ports, [2, 4, 5, 6, 1, 3]);
        for port in 1..1000 {
            unresponsive.remember(addr(port));
        }
        assert_eq!(unresponsive.0.len(), limits::STUN_SILENT);
        assert_eq!(unresponsive.0.last(), Some(&addr(999)));
    }

    #[test]
    fn the_first_addresses_of_all_names_come_before_the_second() {
        let config = Config {
            servers: ["127.0.0.1:1", "[::1]:2", "127.0.0.3:3"]
                .map(|name| name.parse().expect("a name"))
                .into(),
            ..Config::default()
        };
        let found = in_order(&smol::block_on(resolve(&config)));
        assert_eq!(found, ["127.0.0.1:1", "[::1]:2", "127.0.0.3:3"].map(|a| a.parse().expect("an address")));
        let addrs: Vec<SocketAddr> =
            ["127.0.0.1:1", "127.0.0.2:1", "[::1]:1"].map(|a| a.parse().expect("an address")).into();
        assert_eq!(nth_of_each_family(&addrs, 0).collect::<Vec<_>>(), [addrs[0], addrs[2]]);
        assert_eq!(nth_of_each_family(&addrs, 1).collect::<Vec<_>>(), [addrs[1]]);
    }
}
