//! Looks up the default gateway and the local source address of each IP family, so that the port mapping
//! driver knows where to send its requests, and whether a mapping is needed at all.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6},
};

use super::{RouterReport, pcp};
use crate::{
    scope,
    transport::netlink::{Gateway, routes::gateways, without::source},
};

/// The default route of one IP family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) is_ipv6: bool,
    /// The PCP port of the gateway, with the scope ID if the address needs one.
    pub(super) gateway: Option<SocketAddr>,
    /// The source address of packets to the Internet.
    pub(super) own: Option<IpAddr>,
    /// The index of the interface to the gateway, or 0.
    pub(super) interface: u32,
}

/// Returns the current routes of IPv4 and IPv6.
///
/// # Errors
/// If the kernel's routes cannot be read; see [`gateways`].
pub(super) fn routes() -> io::Result<[Route; 2]> {
    let [v4, v6] = gateways()?;
    Ok([Route::new(false, v4), Route::new(true, v6)])
}

impl Route {
    fn new(is_ipv6: bool, gateway: Option<Gateway>) -> Self {
        let interface = gateway.as_ref().map_or(0, |gateway| gateway.interface);
        let gateway = gateway.map(|Gateway { ip, interface }| match ip {
            IpAddr::V4(ip) => (ip, pcp::PORT).into(),
            IpAddr::V6(ip) if ip.is_unicast_link_local() => {
                SocketAddrV6::new(ip, pcp::PORT, 0, interface).into()
            }
            IpAddr::V6(ip) => (ip, pcp::PORT).into(),
        });
        // An IPv6 gateway has a link-local address, for which the kernel would select a different source
        // address. So ask for the source towards a documentation address, as without a gateway. No packet is
        // sent.
        let destination = if is_ipv6 {
            (Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1), pcp::PORT).into()
        } else {
            gateway.unwrap_or((Ipv4Addr::new(192, 0, 2, 1), pcp::PORT).into())
        };
        Self { is_ipv6, gateway, own: source(destination).ok(), interface }
    }

    /// Returns the gateway and the local address if a mapping is needed: for a private IPv4 address, or for a
    /// public IPv6 address, which needs a pinhole in the gateway's firewall.
    pub(super) fn gateway_to_ask(&self) -> Option<(SocketAddr, IpAddr)> {
        let own = self.own?;
        let is_needed = if self.is_ipv6 { scope::is_public(own) } else { !scope::is_public(own) };
        if is_needed { Some((self.gateway?, own)) } else { None }
    }

    /// Returns the report for a family in which no mappings are requested.
    pub(super) fn report(&self) -> RouterReport {
        let has_public_ipv4 = !self.is_ipv6 && self.own.is_some_and(scope::is_public);
        RouterReport {
            gateway: self.gateway.map(|gateway| gateway.ip()),
            own: self.own,
            not_needed: self.gateway.is_none() || has_public_ipv4,
            ..RouterReport::new(self.is_ipv6)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(gateway: Option<[u8; 4]>, own: [u8; 4]) -> Route {
        let gateway = gateway.map(|ip| (ip, pcp::PORT).into());
        Route { is_ipv6: false, gateway, own: Some(own.into()), interface: 3 }
    }

    #[test]
    fn a_public_address_or_a_missing_gateway_needs_no_mapping() {
        let home = route(Some([192, 168, 1, 1]), [192, 168, 1, 2]);
        assert!(home.gateway_to_ask().is_some() && !home.report().not_needed);
        for router in [route(Some([198, 51, 100, 1]), [198, 51, 100, 7]), route(None, [198, 51, 100, 7])] {
            assert!(router.gateway_to_ask().is_none() && router.report().not_needed);
        }
        let carrier = route(Some([100, 64, 0, 1]), [100, 64, 0, 9]);
        assert!(carrier.gateway_to_ask().is_some(), "a carrier's NAT may support PCP");
    }

    #[test]
    fn a_firewall_is_opened_for_a_public_ipv6_address() {
        let link = SocketAddrV6::new("fe80::1".parse().expect("an address"), pcp::PORT, 0, 3).into();
        let own: IpAddr = "2001:db8::2".parse().expect("an address");
        let public = Route { is_ipv6: true, gateway: Some(link), own: Some(own), interface: 3 };
        assert_eq!(public.gateway_to_ask(), Some((link, own)));
        assert!(!public.report().not_needed);
        let local = Route { own: "fd00::2".parse().ok(), ..public };
        assert_eq!(local.gateway_to_ask(), None, "it is not reachable from the Internet");
    }

    #[test]
    fn this_machine_has_routes_or_none() {
        println!("{:?}", routes().expect("netlink"));
    }
}
