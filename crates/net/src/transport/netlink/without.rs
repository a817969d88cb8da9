//! Finds addresses and gateways where netlink is not allowed.
//!
//! It parses the tables in `/proc/net`, and asks the kernel which source address it would select for a
//! destination. `addresses.rs` and `routes.rs` fall back to it.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
};

use rustix::net::netdevice::name_to_index;
use warren_base::files::system_text;

use super::values::{Assignment, Gateway};
use crate::connect_udp;

/// Returns the addresses of this machine, each with its flags (`IFA_F_...` in linux/if_addr.h), or `None` if
/// not even one is found.
pub(super) fn addresses() -> Option<Vec<(Assignment, u8)>> {
    let [v4, v6] = ["/proc/net/route", "/proc/net/if_inet6"].map(system_text);
    let networks = v4.lines().filter_map(Route::v4);
    let mut found: Vec<_> = networks.filter_map(|route| Some((route.local_address()?, 0))).collect();
    found.extend(v6.lines().filter_map(v6_address));
    // The loopback route is not in the main table, which is all that `/proc/net/route` lists.
    let loopback = (Ipv4Addr::LOCALHOST.into(), 8);
    // Without `/proc`, at least the source address for the Internet can be found, though not its network.
    let internet = INTERNET.map(|destination| (destination, if destination.is_ipv4() { 32 } else { 128 }));
    for (destination, prefix) in [loopback].into_iter().chain(internet) {
        // Nothing is sent, so the port 1 is arbitrary. The index 0 means that the interface is unknown.
        if let Ok(ip) = source((destination, 1).into())
            && !found.iter().any(|(known, _)| known.ip == ip)
        {
            found.push((Assignment { ip, index: 0, prefix }, 0));
        }
    }
    (!found.is_empty()).then_some(found)
}

/// Returns the same as [`gateways`](super::routes::gateways), or `None` if `/proc` cannot be read.
pub(super) fn gateways() -> Option<[Option<Gateway>; 2]> {
    let v4 = system_text("/proc/net/route");
    // An empty table still has its heading.
    if v4.is_empty() {
        return None;
    }
    // Without IPv6 there is no such file.
    let v6 = system_text("/proc/net/ipv6_route");
    Some([
        default_gateway(v4.lines().filter_map(Route::v4)),
        default_gateway(v6.lines().filter_map(Route::v6)),
    ])
}

/// Addresses that represent the Internet in route lookups. They are reserved for documentation, and nothing
/// is sent to them.
pub(crate) const INTERNET: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1))];

/// Returns the source address that the kernel selects for a destination. Sends nothing.
pub(crate) fn source(destination: SocketAddr) -> io::Result<IpAddr> {
    Ok(connect_udp(destination)?.local_addr()?.ip())
}

/// A route from `/proc/net`.
pub(super) struct Route<'a> {
    interface: &'a str,
    to: IpAddr,
    prefix: u8,
    gateway: Option<IpAddr>,
    metric: u32,
}

// linux/route.h, linux/ipv6_route.h.
const RTF_GATEWAY: u32 = 0x0002;
const RTF_REJECT: u32 = 0x0200;

impl<'a> Route<'a> {
    /// Parses a line of `/proc/net/route`: interface, destination, gateway, flags, two counters, metric,
    /// mask.
    pub(super) fn v4(line: &'a str) -> Option<Self> {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let [interface, to, gateway, flags, _, _, metric, mask, ..] = fields[..] else { return None };
        // The kernel prints the four bytes of an address as one number in this machine's byte order.
        let ip = |hex| Some(Ipv4Addr::from(u32::from_str_radix(hex, 16).ok()?.to_ne_bytes()));
        Some(Route {
            interface,
            to: ip(to)?.into(),
            prefix: ip(mask)?.to_bits().leading_ones() as u8,
            gateway: gateway_by_flags(flags, ip(gateway)?.into())?,
            metric: metric.parse().ok()?,
        })
    }

    /// Parses a line of `/proc/net/ipv6_route`: destination and its length, source and its length, gateway,
    /// metric, two counters, flags, interface.
    pub(super) fn v6(line: &'a str) -> Option<Self> {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let [to, len, _, from_len, gateway, metric, _, _, flags, interface] = fields[..] else { return None };
        // Skip routes that apply only to certain source addresses.
        if from_len != "00" {
            return None;
        }
        Some(Route {
            interface,
            to: v6_from_hex(to)?,
            prefix: u8::from_str_radix(len, 16).ok()?,
            gateway: gateway_by_flags(flags, v6_from_hex(gateway)?)?,
            metric: u32::from_str_radix(metric, 16).ok()?,
        })
    }

    /// Returns this machine's address in the route's network, if this is an IPv4 route without a gateway and
    /// not a default route.
    fn local_address(&self) -> Option<Assignment> {
        let IpAddr::V4(network) = self.to else { return None };
        if self.gateway.is_some() || self.prefix == 0 {
            return None;
        }
        // The kernel selects our address as the source for any host in the network. Ask about the first host,
        // or about the only address of a /32.
        let first_host = Ipv4Addr::from_bits(network.to_bits() | u32::from(self.prefix < 32));
        let ip = source((first_host, 1).into()).ok()?;
        Some(Assignment { ip, index: index(self.interface), prefix: self.prefix })
    }
}

/// Interprets the flags of a route. Returns `None` if the route rejects packets or the flags are malformed,
/// and `Some(None)` if the route has no gateway.
fn gateway_by_flags(flags: &str, gateway: IpAddr) -> Option<Option<IpAddr>> {
    let flags = u32::from_str_radix(flags, 16).ok()?;
    if flags & RTF_REJECT != 0 {
        return None;
    }
    Some((flags & RTF_GATEWAY != 0).then_some(gateway))
}

/// Returns the gateway of the default route with the lowest metric.
fn default_gateway<'a>(routes: impl Iterator<Item = Route<'a>>) -> Option<Gateway> {
    let route = routes.filter(|route| route.prefix == 0).min_by_key(|route| route.metric)?;
    Some(Gateway { ip: route.gateway?, interface: index(route.interface) })
}

/// Parses a line of `/proc/net/if_inet6`: address, interface index, prefix length, scope, flags, interface
/// name.
pub(super) fn v6_address(line: &str) -> Option<(Assignment, u8)> {
    let fields: Vec<&str> = line.split_ascii_whitespace().collect();
    let [ip, index, prefix, _, flags, _] = fields[..] else { return None };
    let number = |hex| u32::from_str_radix(hex, 16).ok();
    let entry = Assignment { ip: v6_from_hex(ip)?, index: number(index)?, prefix: number(prefix)? as u8 };
    // Only the low byte of the flags is kept, as in the header of a netlink message.
    Some((entry, number(flags)? as u8))
}

fn v6_from_hex(digits: &str) -> Option<IpAddr> {
    Some(Ipv6Addr::from_bits(u128::from_str_radix(digits, 16).ok()?).into())
}

/// Returns the index of the interface with this name, or 0 if there is none.
pub(crate) fn index(interface: &str) -> u32 {
    UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))
        .and_then(|socket| Ok(name_to_index(socket, interface)?))
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A line of `/proc/net/route`.
    fn line(to: [u8; 4], gateway: [u8; 4], flags: u32, metric: u32, mask: [u8; 4]) -> String {
        let [to, gateway, mask] = [to, gateway, mask].map(u32::from_ne_bytes);
        format!("lo\t{to:08X}\t{gateway:08X}\t{flags:04X}\t0\t0\t{metric}\t{mask:08X}\t0\t0\t0")
    }

    #[test]
    fn the_default_route_of_the_least_metric_counts() {
        let any = [0; 4];
        let far = line(any, [192, 0, 2, 2], 3, 600, any);
        let near = line(any, [192, 0, 2, 1], 3, 100, any);
        let part = line([10, 0, 0, 0], [192, 0, 2, 3], 3, 0, [255, 0, 0, 0]);
        let table = ["Iface\tDestination\tGateway", &far, &near, &part];
        let found = default_gateway(table.iter().filter_map(|line| Route::v4(line)));
        assert_eq!(found.map(|gateway| gateway.ip), Some([192, 0, 2, 1].into()));

        let any = format!("{:032} 00 {:032} 00", 0, 0);
        let refused = format!("{any} {:032} 00000001 00000001 00000000 00200200 lo", 0);
        let router = format!("{any} fe80{:027}1 00000400 00000001 00000000 00450003 lo", 0);
        let found = default_gateway([refused, router].iter().filter_map(|line| Route::v6(line)));
        assert_eq!(found.map(|gateway| gateway.ip), "fe80::1".parse().ok());
    }

    #[test]
    fn the_addresses_are_those_that_netlink_lists() {
        let networks = crate::transport::local_networks().expect("the kernel answers");
        let found = addresses().expect("an address");
        let found: Vec<_> = found.iter().map(|(known, _)| (known.ip, known.prefix)).collect();
        for (ip, prefix) in networks {
            // The kernel selects one address of several in an IPv4 network.
            let is_known = |known: &(IpAddr, u8)| {
                *known == (ip, prefix) || ip.is_ipv4() && known.0.is_ipv4() && known.1 == prefix
            };
            assert!(found.iter().any(is_known), "{ip}/{prefix} in {found:?}");
        }
        println!("{:?}", gateways());
    }

    proptest! {
        #[test]
        fn any_line_is_read(line: String, words in "([0-9a-f]{0,40} ){8,11}") {
            for line in [&line, &words] {
                let _ = (Route::v4(line).is_some(), Route::v6(line).is_some(), v6_address(line));
            }
        }
    }
}
