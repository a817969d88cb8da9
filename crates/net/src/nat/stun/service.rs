//! Connects the STUN [`driver`], the task that runs client and server, to the node: starts it, chooses its
//! servers, and keeps the latest verdicts. On a relay, it also configures the STUN server.

use std::{
    net::{IpAddr, SocketAddr},
    time::Instant,
};

use futures::future::BoxFuture;
use heapless::LinearMap;
use libp2p::{Multiaddr, core::ConnectedPoint, multiaddr::Protocol, swarm::ConnectionId};
use warren_base::{
    faults::{Kind, faults},
    logs,
};

use super::{
    Family, ServerName,
    driver::{self, Handle, Serve},
    verdict::Verdict,
};
use crate::{
    address::needs_zone,
    named_hosts::{Health, HostKind, HostState, NamedHost},
    nat::{
        Action, Settings, limits,
        report::{NatSummary, StunCounts},
    },
    protocols::Streams,
    scope,
    transport::{self, Datagrams},
};

pub use super::driver::Event;

/// The node's interface to STUN.
pub struct StunService {
    /// The client and, on a relay, the server. `None` without QUIC.
    driver: Option<Handle>,
    /// The servers that the user configured.
    named: Vec<ServerName>,
    /// All servers in use: the configured ones, followed by peers.
    servers_in_use: Vec<ServerName>,
    /// The latest verdict on the NAT of each family.
    verdicts: LinearMap<Family, Verdict, { limits::FAMILIES }>,
    /// The IPv4 addresses of the latest check that had a response. `None` until a check has had a result.
    external_ips: Option<Vec<IpAddr>>,
}

impl StunService {
    /// Starts the driver. `datagrams` receives the STUN datagrams that arrive at the QUIC sockets.
    pub(crate) fn from_settings(
        settings: &Settings<'_>,
        datagrams: Option<Datagrams>,
        streams: &Streams,
    ) -> Self {
        let named = settings.stun_servers.to_vec();
        let driver = datagrams.and_then(|datagrams| start(settings, datagrams, streams));
        StunService {
            driver,
            servers_in_use: named.clone(),
            named,
            verdicts: LinearMap::new(),
            external_ips: None,
        }
    }

    /// Waits for the next event.
    pub async fn next(&mut self) -> Event {
        if let Some(driver) = &self.driver
            && let Ok(event) = driver.events.recv().await
        {
            return event;
        }
        // There is no driver, or it has ended with its sockets.
        std::future::pending().await
    }

    /// Handles an event of [`Self::next`].
    pub(crate) fn record(&mut self, event: Event, actions: &mut Vec<Action>) {
        match event {
            Event::External { addr, family } => {
                logs::info!("the external UDP address of this node is {addr}");
                if family == Family::V4 {
                    self.on_external_ip(addr.ip(), actions);
                }
            }
            Event::Expired { addr, .. } => {
                logs::info!("the external UDP address of this node is no longer {addr}");
            }
            Event::Verdict(verdict) => {
                actions.push(Action::Nat(NatSummary::of(&verdict)));
                if verdict.family == Family::V4
                    && (self.external_ips.is_none() || !verdict.external.is_empty())
                {
                    self.external_ips = Some(verdict.external.iter().map(SocketAddr::ip).collect());
                }
                // There is room for each family.
                let _ = self.verdicts.insert(verdict.family, *verdict);
            }
        }
    }

    /// Reports an external IPv4 address that is public, and that the check before has not seen.
    fn on_external_ip(&mut self, ip: IpAddr, actions: &mut Vec<Action>) {
        let Some(known) = &mut self.external_ips else {
            self.external_ips = Some(vec![ip]);
            return;
        };
        if scope::is_public(ip) && !known.contains(&ip) {
            // The next verdict replaces the list.
            known.push(ip);
            actions.push(Action::OtherPublicAddress(ip));
        }
    }

    /// Reports that a connection has opened or closed.
    pub fn on_connection(&self, id: ConnectionId, endpoint: &ConnectedPoint, is_open: bool) {
        if let (Some(driver), Some(ip)) = (&self.driver, scope::ip_of(endpoint.get_remote_address())) {
            driver.on_connection(id, ip, is_open);
        }
    }

    /// Requests a fresh check of the NAT, because a hole punch may start soon.
    pub fn refresh(&self) {
        if let Some(driver) = &self.driver {
            driver.request_fresh();
        }
    }

    /// Schedules a new check, since a different network may have a different NAT.
    pub fn on_listeners_changed(&self) {
        if let Some(driver) = &self.driver {
            driver.addresses_changed();
        }
    }

    /// Like [`Self::on_listeners_changed`], and forgets the former network's external addresses. If UDP is blocked
    /// in the new network, the check takes 40 s to find that out.
    pub(crate) fn on_moved(&mut self) {
        self.verdicts.retain(|_, verdict| verdict.external.is_empty());
        self.on_listeners_changed();
    }

    /// Stores the configured servers. They take effect with the next call of [`Self::ask_peers`].
    pub fn reconfigure(&mut self, settings: &Settings<'_>) {
        self.named = settings.stun_servers.to_vec();
    }

    /// Uses the configured servers and these peers as STUN servers. A relay offers STUN at its QUIC port.
    pub fn ask_peers<'a>(&mut self, peers: impl Iterator<Item = &'a Multiaddr>) {
        let Some(driver) = &self.driver else { return };
        let mut servers = self.named.clone();
        for server in peers.filter_map(server_at) {
            if !servers.contains(&server) && servers.len() < limits::STUN_SERVER_NAMES {
                servers.push(server);
            }
        }
        if servers != self.servers_in_use {
            driver.set_servers(servers.clone(), self.named.len());
            self.servers_in_use = servers;
        }
    }

    /// Whether any server is being asked, be it a configured one or a peer.
    pub fn has_servers(&self) -> bool {
        !self.servers_in_use.is_empty()
    }

    /// Returns the status of the servers that the user configured.
    pub fn named_servers(&self, now: Instant) -> Vec<NamedHost> {
        let unused = |name: &ServerName| {
            let host = Health::new(now).report(HostKind::Stun, name.to_string(), None, now);
            NamedHost { state: HostState::Unused, ..host }
        };
        match &self.driver {
            Some(driver) => driver.named.report(now),
            None => self.named.iter().map(unused).collect(),
        }
    }

    /// Returns a summary of each known NAT, IPv4 first.
    pub fn summaries(&self) -> Vec<NatSummary> {
        Family::ALL.iter().filter_map(|family| self.verdicts.get(family)).map(NatSummary::of).collect()
    }

    /// Asks the driver for its counters. `None` if it does not run.
    pub fn counts(&self) -> BoxFuture<'static, Option<StunCounts>> {
        let counters = self.driver.as_ref().map(Handle::counters);
        Box::pin(async { Some(counters?.await?.summary()) })
    }

    /// Whether the NAT is known to admit packets to `addr` only from IP addresses that this node has sent to
    /// (RFC 4787, section 5). That is the case if a test response from a server's second IP address did not
    /// arrive.
    pub fn is_address_dependent(&self, addr: &Multiaddr) -> bool {
        let Some(seen) = quic_socket(addr).map(SocketAddr::from) else { return false };
        let verdict_on_addr = self.verdicts.values().find(|verdict| verdict.external.contains(&seen));
        verdict_on_addr.is_some_and(Verdict::is_address_dependent)
    }
}

/// Spawns the driver. If that fails, records a fault, which the node reports in its status, and returns
/// `None`.
fn start(settings: &Settings<'_>, datagrams: Datagrams, streams: &Streams) -> Option<Handle> {
    let config = driver::Config {
        servers: settings.stun_servers.to_vec(),
        named: settings.stun_servers.len(),
        serve: settings.is_relay.then(|| server_config(settings)),
        ..driver::Config::default()
    };
    let created = driver::new(datagrams, config);
    let why = created.as_ref().err().map(|e| format!("cannot find out this node's external address: {e}"));
    faults!(settings.faults, Kind::Unavailable).set(&"STUN", why);
    let (driver, handle) = created.ok()?;
    streams.spawn(driver);
    Some(handle)
}

/// Returns the configuration of a relay's STUN server.
///
/// The server listens at the QUIC port and at the next one, since clients need a second port to find out
/// whether their NAT's behaviour depends on ports. It must report the addresses of both sockets, so a
/// wildcard is replaced by the machine's best address.
fn server_config(settings: &Settings<'_>) -> Serve {
    let own = transport::local_networks().unwrap_or_default();
    let best_ip_for = |family: Family| {
        let external = settings.external.iter().filter_map(scope::ip_of);
        let own = own.iter().map(|(ip, _)| *ip);
        let of_family = |ip: &IpAddr| Family::of((*ip, 0).into()) == family && !needs_zone(*ip);
        let usable = external.chain(own).filter(of_family);
        // Prefer a public address to a private one, and use a loopback address last.
        usable.min_by_key(|ip| (ip.is_loopback(), !scope::is_public(*ip)))
    };
    let mut serve = Serve::default();
    for (bound, port) in settings.listen.iter().filter_map(quic_socket) {
        let ip =
            if bound.is_unspecified() { best_ip_for(Family::of((bound, 0).into())) } else { Some(bound) };
        let Some(ip) = ip else { continue };
        // If the system chose the port, clients do not know the next one.
        if port == 0 {
            continue;
        }
        let Some(next_port) = port.checked_add(1) else { continue };
        // `beside` lists the server's extra sockets, and `seen` pairs each bound address with the address
        // that clients use.
        serve.beside.push((bound, next_port).into());
        serve.seen.extend([port, next_port].map(|port| ((bound, port).into(), (ip, port).into())));
    }
    serve
}

/// The IP address and UDP port of a QUIC address.
fn quic_socket(addr: &Multiaddr) -> Option<(IpAddr, u16)> {
    let parts: Vec<Protocol<'_>> = addr.iter().collect();
    match parts[..] {
        [_, Protocol::Udp(port), Protocol::QuicV1, ..] => Some((scope::ip_of(addr)?, port)),
        _ => None,
    }
}

/// The STUN server of a peer with this address, if it is a QUIC address.
fn server_at(addr: &Multiaddr) -> Option<ServerName> {
    quic_socket(addr).map(|(ip, port)| ServerName { host: ip.to_string(), port })
}
