//! Parses the options whose values are addresses, and checks that each address suits its option.
//!
//! Each check returns the reason for a rejection as a phrase, which becomes part of
//! [`ConfigError::Unusable`].

use std::net::IpAddr;

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use warren_base::spelling;
use warren_model::features;
use warren_net::internal::{
    address::Host,
    limits,
    scope::{self, is_for_browsers},
    transport::TransportSet,
};

use super::{ConfigError, at_most};

/// Parses the values of an option as addresses, each of which has to pass `check`.
pub fn addresses(
    option: &'static str,
    values: &[String],
    check: &dyn Fn(&Multiaddr) -> Result<(), &'static str>,
) -> Result<Vec<Multiaddr>, ConfigError> {
    at_most(option, values.len(), limits::ADDRESSES)?;
    let parse = |value: &String| {
        let addr = spelling::multiaddr(value).map_err(|why| ConfigError::Address {
            option,
            value: value.clone(),
            why,
        })?;
        check(&addr).map_err(|why| ConfigError::Unusable { option, value: value.clone(), why })?;
        Ok(addr)
    };
    values.iter().map(parse).collect()
}

/// Strips the peer ID from a direct address. Users copy addresses from a node's output, where they end with
/// that ID.
pub(super) fn without_peer(addr: &Multiaddr) -> Multiaddr {
    let is_transport_part = |part: &Protocol<'_>| !matches!(part, Protocol::P2p(_) | Protocol::P2pCircuit);
    if scope::is_circuit(addr) { addr.clone() } else { addr.iter().take_while(is_transport_part).collect() }
}

/// Checks that a node with these transports can listen at an address.
pub(super) fn check_listenable(addr: &Multiaddr, transports: TransportSet) -> Result<(), &'static str> {
    let mut parts = addr.iter();
    let host = Host::read(&mut parts);
    if host.as_ref().is_some_and(Host::lacks_zone) {
        return Err(MISSING_ZONE_REASON);
    }
    let is_ip = host.is_some();
    match (parts.next(), parts.next(), parts.next()) {
        _ if is_for_browsers(addr) => Err(BROWSER_TRANSPORT_REASON),
        (Some(Protocol::Tcp(_)), None, _) if is_ip && transports.has_tcp() => Ok(()),
        (Some(Protocol::Tcp(_)), None, _) if is_ip => Err("--quic-only allows no TCP"),
        (Some(Protocol::Udp(_)), Some(Protocol::QuicV1), None) if is_ip && transports.has_quic() => Ok(()),
        (Some(Protocol::Udp(_)), Some(Protocol::QuicV1), None) if is_ip && features::QUIC.is_built => {
            Err("--tcp-only allows no QUIC")
        }
        _ if features::QUIC.is_built => {
            Err("it must be an IP address with /tcp/PORT or /udp/PORT/quic-v1, and nothing more")
        }
        _ => Err("it must be an IP address with /tcp/PORT, and nothing more"),
    }
}

/// The reason for rejecting an address of a browser transport, which shares the port of TCP or QUIC.
const BROWSER_TRANSPORT_REASON: &str = "leave out /ws or /webtransport: each port serves browsers, too; only the --external of a relay can end with /tcp/PORT/wss";

/// The reason for rejecting a link-local address without an interface. Such an address means a different
/// machine on each link.
const MISSING_ZONE_REASON: &str = "its interface is missing: /ip6zone/eth0/ip6/fe80::1/... names it";

pub(super) fn is_loopback(addr: &Multiaddr) -> bool {
    scope::ip_of(addr).is_some_and(|ip| ip.is_loopback())
}

/// Checks that an address can be dialled at all, directly or through a relay. Both `--bootstrap` and
/// `connect` use this check.
pub(crate) fn dialable(addr: &Multiaddr) -> Result<(), &'static str> {
    let is_before_circuit = |part: &Protocol<'_>| *part != Protocol::P2pCircuit;
    let first_hop: Multiaddr = addr.iter().take_while(is_before_circuit).collect();
    check_direct(&first_hop)?;
    let mut parts = addr.iter().skip_while(is_before_circuit);
    match (parts.next(), parts.next(), parts.next()) {
        (None, ..) => Ok(()),
        (_, Some(Protocol::P2p(_)), None) if scope::relay_of(addr).is_some() => Ok(()),
        _ => Err("through a relay it must end with /p2p/RELAY/p2p-circuit/p2p/PEER"),
    }
}

/// Checks that an address belongs to one machine, and can be dialled without a relay.
fn check_direct(addr: &Multiaddr) -> Result<(), &'static str> {
    let mut parts = addr.iter();
    match addr.iter().next() {
        Some(Protocol::Dns(_) | Protocol::Dns4(_) | Protocol::Dns6(_) | Protocol::Dnsaddr(_))
            if !features::DNS.is_built =>
        {
            return Err("this warren was built without name resolution; use an IP address");
        }
        Some(Protocol::Dns(_) | Protocol::Dns4(_) | Protocol::Dns6(_)) => drop(parts.next()),
        Some(Protocol::Dnsaddr(_)) => {
            return match (parts.nth(1), parts.next()) {
                (None, _) | (Some(Protocol::P2p(_)), None) => Ok(()),
                _ => Err("after /dnsaddr/NAME only /p2p/PEER can follow"),
            };
        }
        _ => match Host::read(&mut parts) {
            Some(host) if host.lacks_zone() => return Err(MISSING_ZONE_REASON),
            Some(Host { ip: IpAddr::V4(ip), .. }) if ip.is_unspecified() => {
                return Err("0.0.0.0 is not the address of a machine");
            }
            Some(Host { ip, .. }) if ip.is_unspecified() => return Err(":: is not the address of a machine"),
            Some(_) => {}
            None => return Err("it must begin with an IP address or a name"),
        },
    }
    let (port, is_quic) = match parts.next() {
        Some(Protocol::Tcp(port)) => (port, false),
        _ if !features::QUIC.is_built => return Err("a TCP port must follow"),
        Some(Protocol::Udp(port)) if parts.next() == Some(Protocol::QuicV1) => (port, true),
        _ => return Err("/tcp/PORT or /udp/PORT/quic-v1 must follow"),
    };
    let mut next = parts.next();
    if features::WEBSOCKET.is_built && !is_quic && matches!(&next, Some(Protocol::Ws(path)) if path == "/") {
        next = parts.next();
    }
    match (next, parts.next()) {
        _ if port == 0 => Err("port 0 cannot be dialled"),
        (None | Some(Protocol::P2p(_)), None) => Ok(()),
        _ if is_quic => Err("after /quic-v1 only /p2p/PEER can follow"),
        _ if features::WEBSOCKET.is_built => Err("after /tcp/PORT or /ws only /p2p/PEER can follow"),
        _ => Err("after /tcp/PORT only /p2p/PEER can follow"),
    }
}

/// Checks that peers could dial an external address of this node.
pub fn external(addr: &Multiaddr) -> Result<(), &'static str> {
    match addr.iter().next() {
        Some(Protocol::Ip6zone(_)) => Err("other machines do not know this interface"),
        _ if is_for_browsers(addr) => Err(BROWSER_TRANSPORT_REASON),
        _ => check_direct(addr),
    }
}

/// Parses the values of `--relay`, each of which has to end with the relay's peer ID.
pub(super) fn relays(values: &[String]) -> Result<Vec<(PeerId, Multiaddr)>, ConfigError> {
    let with_peer = |addr: &Multiaddr| match addr.iter().last() {
        Some(Protocol::P2p(_)) => check_direct(addr),
        _ => Err("it must end with /p2p/PEER: without the peer ID, another machine could pose as the relay"),
    };
    let addrs = addresses("relay", values, &with_peer)?;
    let peer = |addr: Multiaddr| match addr.iter().last() {
        Some(Protocol::P2p(peer)) => Some((peer, addr)),
        _ => None,
    };
    Ok(addrs.into_iter().filter_map(peer).collect())
}
