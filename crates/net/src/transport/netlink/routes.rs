//! Finds the default gateways of this machine (`RTM_GETROUTE`), and watches for changes of its routes.
//!
//! If netlink is not available, the gateways are read from `/proc`.

use std::{
    io,
    net::IpAddr,
    task::{Context, Poll},
};

use super::{
    message::{
        ADDRESS_GROUPS, Message, NLM_F_REQUEST, attribute, encoded_attribute, message, messages, u16_at,
        u32_at,
    },
    socket::{Subscription, ask, collect},
    values::Gateway,
    without,
};
use crate::ip_from_bytes;

/// Returns the default gateways of IPv4 and of IPv6, from the best default route of each in the main table.
/// Blocks until the kernel answers, which takes some microseconds, or a millisecond for a thousand routes.
///
/// A family has no gateway if its best route has none, as with PPPoE.
///
/// # Errors
/// Returns the socket's errors, such as `ETIMEDOUT` or `EAGAIN` if the kernel does not answer.
pub fn gateways() -> io::Result<[Option<Gateway>; 2]> {
    // Each family is dumped separately, so that a long list for one cannot hide the other's default route.
    // `without` is the fallback for a machine without netlink, which reads `/proc`.
    let routes = gateway(AF_INET).and_then(|v4| Ok([v4, gateway(AF_INET6)?]));
    routes.or_else(|error| without::gateways().ok_or(error))
}

fn gateway(family: u8) -> io::Result<Option<Gateway>> {
    let best = collect(RTM_GETROUTE, family, |best, part| {
        for message in messages(part) {
            keep_best(best, family, &message);
        }
    })?;
    Ok(best.and_then(|route| route.gateway))
}

/// Where the kernel delivers the packets to an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination {
    OtherMachine,
    ThisMachine,
    /// Several machines, by broadcast or multicast. This machine may be among them.
    Group,
}

/// Asks the kernel where packets to `ip` go, as `ip route get` does. Unlike the list of this machine's addresses,
/// the answer also covers those that only a route makes local.
///
/// # Errors
/// Fails if there is no route, or if netlink is not available.
pub fn destination(ip: IpAddr) -> io::Result<Destination> {
    let (family, address) = match ip.to_canonical() {
        // Connecting to the unspecified address reaches loopback.
        ip if ip.is_unspecified() || ip.is_loopback() => return Ok(Destination::ThisMachine),
        ip if ip.is_multicast() => return Ok(Destination::Group),
        IpAddr::V4(ip) if ip.is_broadcast() => return Ok(Destination::Group),
        IpAddr::V4(ip) => (AF_INET, ip.octets().to_vec()),
        IpAddr::V6(ip) => (AF_INET6, ip.octets().to_vec()),
    };
    // `struct rtmsg` has 12 bytes. The first two are the family and the prefix length, and the eighth is the type.
    let mut request = vec![family, 8 * address.len() as u8];
    request.resize(12, 0);
    request.extend(encoded_attribute(RTA_DST, &address));
    let answer = ask(&message(RTM_GETROUTE, NLM_F_REQUEST, &request))?;
    let route = messages(&answer).find(|message| message.kind == RTM_NEWROUTE);
    match route.and_then(|route| route.payload.get(7).copied()) {
        Some(RTN_UNICAST) => Ok(Destination::OtherMachine),
        Some(RTN_LOCAL | RTN_ANYCAST) => Ok(Destination::ThisMachine),
        Some(RTN_BROADCAST | RTN_MULTICAST) => Ok(Destination::Group),
        _ => Err(io::ErrorKind::NetworkUnreachable.into()),
    }
}

/// Reports that addresses or routes of this machine have changed, but not which.
pub(crate) struct Changes(Subscription);

impl Changes {
    pub(crate) fn new() -> io::Result<Self> {
        Subscription::new(ADDRESS_GROUPS | ROUTE_GROUPS).map(Self)
    }

    /// Returns `Ready` after a change. No changes are reported after an error.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.poll(cx).map_ok(|_| ())
    }
}

// linux/rtnetlink.h; the families as in POSIX on Linux.
pub(super) const RTM_NEWROUTE: u16 = 24;
pub(super) const RTM_GETROUTE: u16 = 26;
/// `RTMGRP_IPV4_ROUTE` and `RTMGRP_IPV6_ROUTE`.
pub(super) const ROUTE_GROUPS: u32 = 0x040 | 0x400;
const RTA_DST: u16 = 1;
pub(super) const RTA_OIF: u16 = 4;
pub(super) const RTA_GATEWAY: u16 = 5;
const RTA_PRIORITY: u16 = 6;
const RTA_MULTIPATH: u16 = 9;
const RT_TABLE_MAIN: u8 = 254;
const RTN_UNICAST: u8 = 1;
const RTN_LOCAL: u8 = 2;
const RTN_BROADCAST: u8 = 3;
const RTN_ANYCAST: u8 = 4;
const RTN_MULTICAST: u8 = 5;
const RTM_F_CLONED: u32 = 0x200;
pub(super) const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;

/// A default route. The one with the lowest metric is the best.
#[derive(Clone, Copy)]
pub(super) struct Route {
    metric: u32,
    gateway: Option<Gateway>,
}

/// Replaces `best` if `message` is a default route of `family` with a lower metric.
fn keep_best(best: &mut Option<Route>, family: u8, message: &Message<'_>) {
    if message.kind == RTM_NEWROUTE
        && let Some(route) = default_route(family, message.payload)
        && best.is_none_or(|best| route.metric < best.metric)
    {
        *best = Some(route);
    }
}

/// Parses a `struct rtmsg` and its attributes. Returns `None` unless it is a default route of `family` in the
/// main table.
pub(super) fn default_route(family: u8, payload: &[u8]) -> Option<Route> {
    let (header, attributes) = payload.split_first_chunk::<12>()?;
    // The fields are the family, the prefix lengths of destination and source, TOS, table, protocol, scope
    // and type. The flags follow at byte 8. A cloned route is only an entry of the kernel's cache.
    let [route_family, destination_len, source_len, _, table, _, _, kind, ..] = *header;
    let covers_all_addresses = route_family == family && destination_len == 0 && source_len == 0;
    let is_main_unicast = table == RT_TABLE_MAIN && kind == RTN_UNICAST;
    let is_cloned = u32_at(header, 8)? & RTM_F_CLONED != 0;
    if !covers_all_addresses || !is_main_unicast || is_cloned {
        return None;
    }
    let u32_attribute = |kind| u32_at(attribute(attributes, kind)?, 0);
    let single_hop = u32_attribute(RTA_OIF).and_then(|interface| next_hop(attributes, interface));
    let gateway = single_hop.or_else(|| first_hop(attribute(attributes, RTA_MULTIPATH)?));
    Some(Route { metric: u32_attribute(RTA_PRIORITY).unwrap_or(0), gateway })
}

/// Parses the first hop of a multipath route: a `struct rtnexthop` and its attributes.
fn first_hop(data: &[u8]) -> Option<Gateway> {
    // The struct has 8 bytes: the length of the whole hop at byte 0, and the interface at byte 4.
    let attributes = data.get(8..usize::from(u16_at(data, 0)?))?;
    next_hop(attributes, u32_at(data, 4)?)
}

fn next_hop(attributes: &[u8], interface: u32) -> Option<Gateway> {
    let ip = ip_from_bytes(attribute(attributes, RTA_GATEWAY)?)?;
    (!ip.is_unspecified()).then_some(Gateway { ip, interface })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{
        super::message::{encoded_attribute, message},
        *,
    };

    /// A route to a network of so many bits, in a table.
    fn route(len: u8, table: u8, attributes: &[Vec<u8>]) -> Vec<u8> {
        let mut payload = vec![AF_INET, len, 0, 0, table, 0, 0, RTN_UNICAST, 0, 0, 0, 0];
        payload.extend(attributes.concat());
        message(RTM_NEWROUTE, 0, &payload)
    }

    fn via(last: u8, metric: u32) -> Vec<Vec<u8>> {
        vec![
            encoded_attribute(RTA_OIF, &3u32.to_ne_bytes()),
            encoded_attribute(RTA_GATEWAY, &[192, 0, 2, last]),
            encoded_attribute(RTA_PRIORITY, &metric.to_ne_bytes()),
        ]
    }

    fn best(routes: &[Vec<u8>]) -> Option<Gateway> {
        best_in(&routes.concat())
    }

    fn best_in(dump: &[u8]) -> Option<Gateway> {
        let mut best = None;
        messages(dump).for_each(|message| keep_best(&mut best, AF_INET, &message));
        best?.gateway
    }

    fn at(last: u8) -> Option<Gateway> {
        Some(Gateway { ip: [192, 0, 2, last].into(), interface: 3 })
    }

    #[test]
    fn the_default_route_of_the_least_metric_counts() {
        let [near, far] = [via(1, 100), via(2, 600)];
        assert_eq!(best(&[route(0, 254, &far), route(0, 254, &near)]), at(1));
        assert_eq!(best(&[route(24, 254, &near), route(0, 254, &far)]), at(2), "a part of the world");
        assert_eq!(best(&[route(0, 100, &near)]), None, "another table");
    }

    #[test]
    fn a_route_without_a_gateway_hides_worse_ones() {
        let direct = vec![encoded_attribute(RTA_OIF, &7u32.to_ne_bytes())];
        assert_eq!(best(&[route(0, 254, &via(1, 100)), route(0, 254, &direct)]), None);
    }

    #[test]
    fn the_first_hop_of_a_multipath_route_is_taken() {
        let mut hop = vec![16, 0, 0, 0];
        hop[..2].copy_from_slice(&16u16.to_ne_bytes());
        hop.extend(3u32.to_ne_bytes());
        hop.extend(encoded_attribute(RTA_GATEWAY, &[192, 0, 2, 9]));
        assert_eq!(best(&[route(0, 254, &[encoded_attribute(RTA_MULTIPATH, &hop)])]), at(9));
    }

    #[test]
    fn the_kernel_answers() {
        println!("{:?}", gateways().expect("netlink"));
    }

    proptest! {
        #[test]
        fn any_bytes_are_read(bytes: Vec<u8>, cut: prop::sample::Index, flip: prop::sample::Index) {
            best_in(&bytes);
            first_hop(&bytes);
            let mut real = route(0, 254, &via(1, 5));
            best_in(&real[..cut.index(real.len())]);
            let flip = flip.index(real.len() * 8);
            real[flip / 8] ^= 1 << (flip % 8);
            best_in(&real);
        }
    }
}
