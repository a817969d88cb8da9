//! Which addresses of this machine concern peers in other networks. The rest are *inner* addresses, as those of bridges. On a host
//! of containers they come and go all the time, and that must cost no traffic.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use libp2p::Multiaddr;

use super::scope;

/// The addresses from which packets go to the Internet, by IPv4 and by IPv6.
pub(crate) struct Outward([Option<IpAddr>; 2]);

/// Tells the changes of a list of addresses that are not only about inner ones.
#[derive(Default)]
pub(crate) struct OuterAddresses(Vec<Multiaddr>);

impl Outward {
    /// Asks the kernel, and sends nothing.
    pub(crate) fn now() -> Self {
        // Documentation networks (RFC 5737, RFC 3849).
        let far: [IpAddr; 2] =
            [Ipv4Addr::new(192, 0, 2, 1).into(), Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1).into()];
        Outward(far.map(|ip| Some(super::connect_udp(SocketAddr::new(ip, 9)).ok()?.local_addr().ok()?.ip())))
    }

    pub(crate) fn has(&self, ip: IpAddr) -> bool {
        self.0.contains(&Some(ip))
    }

    /// A machine without a way out has no inner address: all of its peers are nearby.
    pub(crate) fn is_inner(&self, ip: IpAddr) -> bool {
        scope::is_local(ip) && !self.has(ip) && self.0 != [None; 2]
    }
}

impl OuterAddresses {
    /// Returns whether the outer ones of `all` differ from those of the last call.
    pub(crate) fn update(&mut self, all: &mut dyn Iterator<Item = &Multiaddr>) -> bool {
        let outward = Outward::now();
        let outer: Vec<Multiaddr> =
            all.filter(|addr| !scope::ip_of(addr).is_some_and(|ip| outward.is_inner(ip))).cloned().collect();
        let is_same = outer.len() == self.0.len() && outer.iter().all(|addr| self.0.contains(addr));
        self.0 = outer;
        !is_same
    }

    pub(crate) fn all(&self) -> &[Multiaddr] {
        &self.0
    }
}
