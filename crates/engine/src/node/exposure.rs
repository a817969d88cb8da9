//! Decides whether this node counts as reachable from the Internet.
//!
//! The answer combines what the user has configured with what the node has observed. It determines which
//! addresses the node publishes, whether it needs relays, and whether it serves the Kademlia DHT.

use libp2p::Multiaddr;
use warren_model::features;
use warren_net::internal::{
    connections::containers::is_of_containers,
    nat::report::{Reachability, RouterReport},
    scope::{self, Networks},
};

use crate::{api::Forwarding, settings::Config};

/// The evidence, apart from AutoNAT's verdict, that peers on the Internet can dial this node.
pub(super) struct Exposure {
    /// Whether the node runs as a relay, at addresses that peers know.
    is_relay: bool,
    /// Whether the node has `--relay-members`, and so is of no use unless peers can dial it.
    is_family_relay: bool,
    /// Whether the user has configured external addresses.
    has_external_addrs: bool,
    /// Whether a peer at a public IPv4 address has dialled the node.
    was_dialled: bool,
    /// The listen addresses in the networks of containers, which are not announced to peers.
    container_addrs: Vec<Multiaddr>,
}

impl Exposure {
    pub(super) fn new(config: &Config) -> Self {
        Exposure {
            is_relay: config.is_relay,
            is_family_relay: config.is_family_relay(),
            has_external_addrs: !config.external.is_empty(),
            was_dialled: false,
            container_addrs: Vec::new(),
        }
    }

    pub(super) fn is_relay(&self) -> bool {
        self.is_relay
    }

    /// Records a new listen address, and returns whether to publish it as an external address.
    ///
    /// A relay publishes its listen addresses: by running a relay, the user states that peers can dial it.
    pub(super) fn on_new_listen_addr(&mut self, addr: &Multiaddr, networks: &Networks) -> bool {
        if is_of_containers(addr) {
            self.container_addrs.push(addr.clone());
            return false;
        }
        let is_loopback = scope::ip_of(addr).is_some_and(|ip| ip.is_loopback());
        self.is_relay && (!is_loopback || networks.may_dial(addr))
    }

    /// Forgets a listen address, and returns whether to remove it from the external addresses.
    pub(super) fn on_expired_listen_addr(&mut self, addr: &Multiaddr) -> bool {
        self.container_addrs.retain(|other| other != addr);
        self.is_relay
    }

    /// Whether a listen address is kept from peers, because it belongs to a network of containers.
    pub(super) fn hides(&self, addr: &Multiaddr) -> bool {
        self.container_addrs.contains(addr)
    }

    pub(super) fn hidden_addresses(&self) -> &[Multiaddr] {
        &self.container_addrs
    }

    pub(super) fn has_external_addrs(&self) -> bool {
        self.has_external_addrs
    }

    /// Records an inbound connection that needed no hole punch.
    pub(super) fn on_inbound(&mut self, remote: &Multiaddr) {
        if scope::ip_of(remote).is_some_and(|ip| ip.is_ipv4() && scope::is_public(ip)) {
            self.was_dialled = true;
        }
    }

    /// Whether the user has declared that peers can dial this node.
    pub(super) fn is_declared_dialable(&self) -> bool {
        self.is_relay || self.has_external_addrs
    }

    /// Returns whether to serve the Kademlia DHT after a verdict of AutoNAT, or `None` to change nothing.
    pub(super) fn serves_dht(&self, verdict: Reachability) -> Option<bool> {
        if self.is_relay || verdict == Reachability::Unknown {
            return None;
        }
        Some(self.has_external_addrs || verdict == Reachability::Reachable)
    }

    /// Whether a peer outside the local network can probably dial `addr`, which is an address of this node.
    /// `is_listener` is whether the node listens on exactly that address.
    pub(super) fn is_open(&self, addr: &Multiaddr, verdict: Reachability, is_listener: bool) -> bool {
        let is_proven =
            self.has_external_addrs || matches!(verdict, Reachability::Reachable | Reachability::Partly);
        is_open(addr, is_proven, is_listener)
    }

    /// Returns what is known about the router, if this node is a relay and a port has to be forwarded to it.
    ///
    /// That is the case if outside peers cannot dial the relay, or if nothing shows that they can and the
    /// router maps no ports.
    pub(super) fn missing_forwarding(
        &self,
        verdict: Reachability,
        router: Option<&RouterReport>,
    ) -> Option<Forwarding> {
        if !(self.is_relay || features::RELAY_SERVER.is_built && self.is_family_relay) {
            return None;
        }
        match verdict {
            Reachability::Reachable => None,
            Reachability::Unknown if self.has_external_addrs || self.was_dialled => None,
            Reachability::Unknown => Forwarding::needed(router?),
            Reachability::Partly | Reachability::Unreachable => {
                Some(router.map(Forwarding::at).unwrap_or_default())
            }
        }
    }
}

/// Whether strangers can probably dial an address of this node.
///
/// An address that STUN has reported is behind a NAT, and a home router blocks inbound IPv6 as well. Such
/// addresses therefore count only if reachability `is_proven`. STUN reports only QUIC addresses, so a public
/// IPv4 address needs no proof if it is not one of QUIC, or if the node listens on it. A circuit through a
/// public relay needs none either, and an address with a host name always counts.
fn is_open(addr: &Multiaddr, is_proven: bool, is_listener: bool) -> bool {
    let Some(ip) = scope::next_hop(addr) else { return true };
    if !scope::is_public(ip) {
        return false;
    }
    let may_come_from_stun = !is_listener && scope::is_quic(addr);
    let is_likely_open = ip.is_ipv4() && !may_come_from_stun;
    is_proven || is_likely_open || scope::is_circuit(addr)
}

#[cfg(test)]
mod tests {
    use libp2p::PeerId;
    use warren_base::testing::addr;

    use super::*;
    use crate::{node::tests::config, settings::MemberRelaying};

    fn relay() -> Exposure {
        Exposure::new(&Config { is_relay: true, ..config() })
    }

    #[test]
    fn only_a_relay_publishes_its_listen_addresses() {
        let public = addr("/ip4/11.0.0.1/tcp/1");
        let networks = Networks::default();
        assert!(relay().on_new_listen_addr(&public, &networks));
        assert!(!relay().on_new_listen_addr(&addr("/ip4/127.0.0.1/tcp/1"), &networks));
        assert!(!Exposure::new(&config()).on_new_listen_addr(&public, &networks));
    }

    #[test]
    fn an_external_address_outweighs_a_negative_verdict() {
        let member = Exposure::new(&config());
        let external = Exposure::new(&Config { external: vec![addr("/ip4/11.0.0.1/tcp/1")], ..config() });
        assert_eq!(member.serves_dht(Reachability::Unknown), None);
        assert_eq!(member.serves_dht(Reachability::Reachable), Some(true));
        assert_eq!(member.serves_dht(Reachability::Unreachable), Some(false));
        assert_eq!(external.serves_dht(Reachability::Unreachable), Some(true));
        assert_eq!(relay().serves_dht(Reachability::Unreachable), None);
    }

    #[test]
    fn only_an_unreachable_relay_needs_a_forwarded_port() {
        assert!(relay().missing_forwarding(Reachability::Unreachable, None).is_some());
        assert!(relay().missing_forwarding(Reachability::Reachable, None).is_none());
        assert!(Exposure::new(&config()).missing_forwarding(Reachability::Unreachable, None).is_none());
    }

    #[test]
    fn an_unreachable_relay_of_a_family_needs_a_forwarded_port_too() {
        let config = Config { member_relaying: MemberRelaying::Family, ..config() };
        let forwarding = Exposure::new(&config).missing_forwarding(Reachability::Unreachable, None);
        assert_eq!(forwarding.is_some(), config.is_family_relay());
    }

    #[test]
    fn only_a_public_ipv4_peer_shows_that_the_port_is_open() {
        let mut relay = relay();
        relay.on_inbound(&addr("/ip4/192.168.1.2/tcp/1"));
        relay.on_inbound(&addr("/ip6/2a00::1/tcp/1"));
        assert!(!relay.was_dialled);
        relay.on_inbound(&addr("/ip4/11.0.0.1/tcp/1"));
        assert!(relay.was_dialled);
    }

    #[test]
    fn only_some_addresses_lead_in_from_outside() {
        let circuit = format!("/udp/1/quic-v1/p2p/{}/p2p-circuit", PeerId::random());
        for (addr, is_proven, is_listener, wanted) in [
            ("/ip4/192.168.1.2/tcp/1", true, true, false),
            (&format!("/ip4/192.168.1.2{circuit}"), false, false, false),
            (&format!("/ip4/11.0.0.1{circuit}"), false, false, true),
            ("/ip4/11.0.0.1/udp/1/quic-v1", false, false, false),
            ("/ip4/11.0.0.1/udp/1/quic-v1", false, true, true),
            ("/ip4/11.0.0.1/tcp/1", false, false, true),
            ("/ip6/2a00::1/tcp/1", false, true, false),
            ("/ip6/2a00::1/tcp/1", true, true, true),
            ("/dns4/home.example.net/tcp/1", false, false, true),
        ] {
            assert_eq!(is_open(&addr.parse().expect("valid"), is_proven, is_listener), wanted, "{addr}");
        }
    }
}
