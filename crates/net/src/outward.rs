//! Separates the addresses of this machine that matter to peers in other networks from those that do not.
//!
//! An *inner* address is a private one that is not the source address of traffic to the Internet, such as the
//! address of a bridge. All other addresses are *outer*. On a container host, inner addresses change all the
//! time, and these changes must not make the node send anything to its peers.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use libp2p::Multiaddr;

use super::scope;

/// The source addresses of packets to the Internet, for IPv4 and IPv6.
pub(crate) struct Outward([Option<IpAddr>; 2]);

/// Remembers the outer addresses of a list, to detect changes that affect more than inner addresses.
#[derive(Default)]
pub(crate) struct OuterAddresses(Vec<Multiaddr>);

impl Outward {
    /// Queries the kernel's current routes. No packet is sent.
    pub(crate) fn now() -> Self {
        // Connecting a UDP socket makes the kernel choose a source address. The destinations are in the
        // documentation networks (RFC 5737, RFC 3849), and stand for any host on the Internet. The port is
        // arbitrary.
        let far: [IpAddr; 2] =
            [Ipv4Addr::new(192, 0, 2, 1).into(), Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1).into()];
        Outward(far.map(|ip| Some(super::connect_udp(SocketAddr::new(ip, 9)).ok()?.local_addr().ok()?.ip())))
    }

    /// Whether `ip` is the source address of packets to the Internet.
    pub(crate) fn has(&self, ip: IpAddr) -> bool {
        self.0.contains(&Some(ip))
    }

    /// Whether there is any route to the Internet.
    pub(crate) fn has_route(&self) -> bool {
        self.0 != [None; 2]
    }

    /// Whether `ip` is an inner address. A machine without a route to the Internet has none, since all its
    /// peers are nearby.
    pub(crate) fn is_inner(&self, ip: IpAddr) -> bool {
        scope::is_local(ip) && !self.has(ip) && self.has_route()
    }
}

impl OuterAddresses {
    /// Stores the outer addresses among `all`, and returns whether they changed since the last call.
    pub(crate) fn update(&mut self, all: &mut dyn Iterator<Item = &Multiaddr>) -> bool {
        let outward = Outward::now();
        let outer: Vec<Multiaddr> =
            all.filter(|addr| !scope::ip_of(addr).is_some_and(|ip| outward.is_inner(ip))).cloned().collect();
        let is_same = outer.len() == self.0.len() && outer.iter().all(|addr| self.0.contains(addr));
        self.0 = outer;
        !is_same
    }

    /// Returns the outer addresses from the last update.
    pub(crate) fn all(&self) -> &[Multiaddr] {
        &self.0
    }
}
