//! Determines a connection's origin: the IP address against which it is counted when remote networks share a
//! limited resource (see [`crate::shares`]).

use std::net::IpAddr;

use libp2p::Multiaddr;

use crate::{
    address::Host,
    scope::{self, Networks},
    shares::Origin,
};

/// The machine from which a connection's packets come: the peer or, for a relayed connection, the relay. Only
/// the relay knows the address of a relayed peer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NextHop {
    /// `None` if the address has a DNS name in place of an IP address.
    ip: Option<IpAddr>,
    is_relayed: bool,
}

impl NextHop {
    /// Derives the next hop from the local and remote addresses of a connection.
    pub(super) fn new(local: &Multiaddr, remote: &Multiaddr) -> Self {
        let circuit = [local, remote].into_iter().find(|addr| scope::is_circuit(addr));
        let host = Host::read(&mut circuit.unwrap_or(remote).iter());
        NextHop { ip: host.map(|host| host.ip.to_canonical()), is_relayed: circuit.is_some() }
    }

    /// Returns the address to charge, or `None` for an exempt peer in a local network. Relayed peers are
    /// never exempt, since anybody can connect through a relay, even a local one.
    pub(crate) fn origin(self, networks: &Networks) -> Origin {
        self.ip.filter(|ip| self.is_relayed || !networks.is_neighbour(*ip))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_behind_a_relay_is_where_the_relay_is() {
        let relay = "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN";
        let addr = |text: String| text.parse::<Multiaddr>().expect("valid");
        let [own, public, home] =
            ["10.0.0.1", "203.0.113.5", "10.0.0.9"].map(|ip| addr(format!("/ip4/{ip}/tcp/1")));
        let circuit = |relay_addr: &Multiaddr| addr(format!("{relay_addr}/p2p/{relay}/p2p-circuit"));
        let peer = addr(format!("/p2p/{relay}"));
        let networks = Networks::new([([10, 0, 0, 1].into(), 24)], &[]);
        let origin = |local: &Multiaddr, remote: &Multiaddr| {
            NextHop::new(local, remote).origin(&networks).map(|ip| ip.to_string())
        };
        let (inbound, outbound) = (circuit(&public), circuit(&home));
        assert_eq!(origin(&own, &public).as_deref(), Some("203.0.113.5"));
        assert_eq!(origin(&own, &home), None, "a neighbour is exempt");
        assert_eq!(origin(&inbound, &peer).as_deref(), Some("203.0.113.5"));
        assert_eq!(origin(&outbound, &outbound).as_deref(), Some("10.0.0.9"), "anybody may be behind it");
    }
}
