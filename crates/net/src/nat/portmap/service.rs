//! Connects a [`PortMapper`] to the node: requests a mapping for each listen port, and turns granted mappings
//! into external addresses.

use std::net::{IpAddr, SocketAddr};

use libp2p::{Multiaddr, identity::Keypair, multiaddr::Protocol as Part};
use warren_base::logs;

use super::{Event, PortMapper, Protocol, RequestedMapping, Suspicion};
use crate::{
    nat::{Action, Settings, report::RouterReport},
    protocols::Streams,
    scope,
};

/// The node's interface to port mapping.
pub struct PortMapping {
    /// The handle of the task that talks to the router. `None` if no peers from the Internet are expected, or
    /// the user disabled port mapping.
    mapper: Option<PortMapper>,
    /// The mappings that were last requested.
    wanted: Vec<RequestedMapping>,
    /// The latest report on the router for IPv4.
    router: Option<RouterReport>,
}

impl PortMapping {
    pub(crate) fn from_settings(settings: &Settings<'_>, key: Option<&Keypair>, streams: &Streams) -> Self {
        let mapper = settings.portmap.then(|| {
            // IPv6 needs no mapping, but a pinhole in the router's firewall.
            let pinholes =
                settings.listen.iter().filter_map(scope::ip_of).any(|ip| ip.is_ipv6() && !ip.is_loopback());
            // With a secret from the node's key, a restarted node can take over its earlier PCP mappings.
            let secret = key.and_then(|key| key.derive_secret(b"warren pcp nonces"));
            let (mapper, driver) =
                PortMapper::with_secret(super::Config { pinholes, ..Default::default() }, secret);
            streams.spawn(driver);
            mapper
        });
        PortMapping { mapper, wanted: Vec::new(), router: None }
    }

    /// Waits for the next event.
    pub async fn next(&mut self) -> Event {
        if let Some(mapper) = &self.mapper
            && let Some(event) = mapper.next().await
        {
            return event;
        }
        std::future::pending().await
    }

    /// How the router maps ports of IPv4, as far as is known.
    pub fn router(&self) -> Option<&RouterReport> {
        self.router.as_ref()
    }

    /// Releases all mappings, within a limited time.
    pub fn close(&mut self) -> impl Future<Output = ()> + use<> {
        let mapper = self.mapper.take();
        async move {
            if let Some(mapper) = mapper {
                mapper.stop().await;
            }
        }
    }

    /// Requests all mappings again after the machine has slept, since their leases may have expired.
    pub fn on_wake(&self) {
        if let Some(mapper) = &self.mapper {
            mapper.restart();
        }
    }

    /// Renews the mappings early, because a peer connected through a relay instead of directly. That suggests
    /// that the router has lost a mapping.
    pub fn on_relayed(&self) {
        if let Some(mapper) = &self.mapper {
            mapper.report_suspicion(Suspicion::Relayed);
        }
    }

    /// Renews the mappings early, because a mapped port at `ip` that used to be reachable has failed a test.
    pub fn on_unreached(&self, ip: IpAddr) {
        if let Some(mapper) = &self.mapper {
            mapper.report_suspicion(Suspicion::Unreached(ip));
        }
    }

    /// Requests mappings for the ports at which this node listens, except on loopback addresses.
    pub fn on_listeners_changed(&mut self, listeners: &[Multiaddr]) {
        let mut wanted: Vec<RequestedMapping> = Vec::new();
        for mapping in listeners.iter().filter_map(mapping_for) {
            if !wanted.contains(&mapping) {
                wanted.push(mapping);
            }
        }
        if let Some(mapper) = &self.mapper
            && wanted != self.wanted
        {
            mapper.want(wanted.clone());
            self.wanted = wanted;
        }
    }

    /// Handles an event from [`Self::next`], and returns the resulting action for the node.
    pub fn on_event(&mut self, event: Event) -> Option<Action> {
        match event {
            Event::Mapped { protocol, external, method, .. } => {
                let addr = multiaddr(protocol, external);
                logs::debug!("the router maps {addr} to this node ({method})");
                Some(Action::AddExternalAddress(addr))
            }
            Event::Lost { protocol, external, .. } => {
                let addr = multiaddr(protocol, external);
                logs::info!("the router no longer maps {addr} to this node");
                Some(Action::RemoveExternalAddress(addr))
            }
            Event::Report(report) => {
                if report.is_ipv6 {
                    return None;
                }
                self.router = Some(report);
                // This tells the node that the report has changed.
                Some(Action::Router)
            }
        }
    }
}

/// Returns the mapping that a listen address needs, if any.
fn mapping_for(addr: &Multiaddr) -> Option<RequestedMapping> {
    // The port in a circuit address is that of the relay.
    if scope::is_circuit(addr) || scope::ip_of(addr)?.is_loopback() {
        return None;
    }
    let (protocol, internal) = addr.iter().find_map(|part| match part {
        Part::Udp(port) => Some((Protocol::Udp, port)),
        Part::Tcp(port) => Some((Protocol::Tcp, port)),
        _ => None,
    })?;
    Some(RequestedMapping { protocol, internal, external: internal })
}

fn multiaddr(protocol: Protocol, external: SocketAddr) -> Multiaddr {
    let addr = Multiaddr::from(external.ip());
    match protocol {
        Protocol::Udp => addr.with(Part::Udp(external.port())).with(Part::QuicV1),
        Protocol::Tcp => addr.with(Part::Tcp(external.port())),
    }
}
