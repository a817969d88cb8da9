//! Finds the external address of a peer that is in the same home as the relay.
//!
//! The relay sees such a peer at a private address, so neither STUN nor identify tells the peer its external
//! one. The node at the other end of the circuit knows the IP address, though: it reaches the relay there.
//!
//! ```text
//!   peer 192.168.1.20:5000 ──┐
//!                            ├── router 203.0.113.7 ── the Internet ── this node
//!   relay 192.168.1.10:4001 ─┘
//! ```
//! Most routers keep the port, so this node dials 203.0.113.7:5000. If that fails, a punch guesses the port.
//! A peer that only pretends to be in the relay's home directs packets at nobody but the relay.

use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};

use crate::{connections::table::ConnectionTable, relay::attestation::Attestation, scope};

/// The public IPv4 address and port at which this node reaches the relay that connects it to a peer.
#[derive(Clone, Copy)]
pub(super) struct RelayHome(Option<SocketAddrV4>);

impl RelayHome {
    pub(super) fn of(peer: &PeerId, connections: &ConnectionTable) -> Self {
        let relay = connections.relayed_at(peer).and_then(scope::relay_of);
        let addrs = connections.addresses(|other| Some(*other) == relay);
        RelayHome(
            addrs.filter_map(|(_, addr)| socket_of(addr)).find(|at| scope::is_public((*at.ip()).into())),
        )
    }

    /// Puts the likely external addresses before those that a peer has sent, unless it has sent a public
    /// address that shows it to be elsewhere.
    pub(super) fn complete(self, addrs: &[Multiaddr]) -> Vec<Multiaddr> {
        let Some(relay) = self.0 else { return addrs.to_vec() };
        let is_elsewhere = |at: SocketAddrV4| scope::is_public((*at.ip()).into()) && at.ip() != relay.ip();
        if addrs.iter().filter_map(socket_of).any(is_elsewhere) {
            return addrs.to_vec();
        }
        // The router forwards the relay's port, so a dial of that port would reach the relay.
        let is_usable = |at: SocketAddrV4| scope::is_local((*at.ip()).into()) && at.port() != relay.port();
        let mut completed = Vec::new();
        for is_quic in [true, false] {
            // Peers list their listen addresses last. A router that hairpins may have changed the other ports.
            let mut candidates = addrs.iter().rev().filter(|addr| scope::is_quic(addr) == is_quic);
            if let Some(local) = candidates.find(|addr| socket_of(addr).is_some_and(is_usable))
                && let Some(external) = local.replace(0, |_| Some(Protocol::Ip4(*relay.ip())))
                && !addrs.contains(&external)
            {
                completed.push(external);
            }
        }
        completed.extend_from_slice(addrs);
        completed
    }

    /// Returns the IP address to which a punch may send its probes, given the peer's `stated` address and the
    /// relay's attestation of it. `own` is the address that this node has stated.
    pub(super) fn target(
        self,
        own: Ipv4Addr,
        stated: Ipv4Addr,
        attestation: Attestation,
    ) -> Option<Ipv4Addr> {
        let is_private = scope::is_local(stated.into());
        let is_in_home = attestation.is_neighbour || (attestation.is_seen && is_private);
        // With a private address, this node is in that home too.
        if let Some(relay) = self.0
            && is_in_home
            && (is_private || stated == *relay.ip())
            && !scope::is_local(own.into())
        {
            return Some(*relay.ip());
        }
        attestation.is_seen.then_some(stated)
    }
}

/// Returns the IPv4 address and port of a direct TCP or QUIC address.
fn socket_of(addr: &Multiaddr) -> Option<SocketAddrV4> {
    let IpAddr::V4(ip) = scope::ip_of(addr)? else { return None };
    let (Protocol::Tcp(port) | Protocol::Udp(port)) = addr.iter().nth(1)? else { return None };
    Some(SocketAddrV4::new(ip, port))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::addr;

    const RELAY: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 7);
    const HOME: RelayHome = RelayHome(Some(SocketAddrV4::new(RELAY, 4001)));

    #[test]
    fn a_peer_with_only_private_addresses_is_sought_at_the_relays_address() {
        let sent =
            ["/ip4/192.168.1.1/udp/9/quic-v1", "/ip4/192.168.1.2/udp/5/quic-v1", "/ip4/192.168.1.2/tcp/6"];
        let sent = sent.map(addr);
        let external = ["/ip4/203.0.113.7/udp/5/quic-v1", "/ip4/203.0.113.7/tcp/6"].map(addr);
        assert_eq!(HOME.complete(&sent), [&external[..], &sent[..]].concat());
        assert_eq!(RelayHome(None).complete(&sent), sent);
        let elsewhere = ["/ip4/192.0.2.1/udp/5/quic-v1", "/ip4/192.168.1.2/tcp/6"].map(addr);
        assert_eq!(HOME.complete(&elsewhere), elsewhere);
        let forwarded = [addr("/ip4/192.168.1.2/tcp/4001")];
        assert_eq!(HOME.complete(&forwarded), forwarded);
    }

    #[test]
    fn probes_go_only_to_an_attested_address_or_to_the_relays() {
        let own = Ipv4Addr::new(192, 0, 2, 1);
        let victim = Ipv4Addr::new(198, 51, 100, 9);
        let private = Ipv4Addr::new(192, 168, 1, 2);
        for (stated, is_seen, is_neighbour, expected) in [
            (victim, false, false, None),
            (victim, false, true, None),
            (victim, true, false, Some(victim)),
            (private, false, false, None),
            (private, true, false, Some(RELAY)),
            (private, false, true, Some(RELAY)),
            (RELAY, false, false, None),
            (RELAY, false, true, Some(RELAY)),
        ] {
            let attestation = Attestation { is_seen, is_neighbour };
            assert_eq!(HOME.target(own, stated, attestation), expected, "{stated} {attestation:?}");
        }
        let neighbour = Attestation { is_seen: false, is_neighbour: true };
        assert_eq!(HOME.target(Ipv4Addr::new(192, 168, 1, 3), private, neighbour), None);
        assert_eq!(RelayHome(None).target(own, private, neighbour), None);
    }
}
