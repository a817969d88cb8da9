//! The policy for addresses from other peers: which of them may be dialled.
//!
//! An attacker that can make a node dial any address can use the node to attack hosts inside the node's home
//! network, and third parties. So an address from another peer must be public, or belong to a network that
//! this machine is in, or to one that the user allowed with `--lan`.

#[cfg(test)]
mod tests;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
pub use warren_base::prefix::{Prefix, PrefixError};

use super::address::Host;
use crate::features;

/// The networks of this machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Networks {
    /// The networks of its interfaces, and those given with `--lan`.
    prefixes: Vec<Prefix>,
    /// Whether the node listens on loopback only. No other machine can reach it then, so loopback addresses
    /// are the only useful ones, and they reveal nothing.
    is_loopback: bool,
    /// The addresses of this machine.
    own: Vec<IpAddr>,
    /// Where this node listens.
    listeners: Vec<DialTarget>,
}

/// The IP address, port and transport protocol that a dial reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct DialTarget {
    ip: IpAddr,
    port: u16,
    is_udp: bool,
}

/// The kind of an address, as far as the policy is concerned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AddressKind {
    /// Refers to the same machine everywhere.
    Public,
    /// Refers to a different machine in every network.
    Local,
    Loopback,
    /// Not the address of any machine.
    Unusable,
}

impl Networks {
    /// Creates the policy from `local_networks`, the addresses on which the node listens with their prefix
    /// lengths, the most useful first; and from `lan`, the additional networks given by the user.
    ///
    /// Without any address, only public addresses may be dialled. If all are loopback addresses, those of this machine
    /// may be dialled too: this is a test, or a node that connects only to others on the same machine.
    pub fn new(local_networks: impl IntoIterator<Item = (IpAddr, u8)>, lan: &[Prefix]) -> Self {
        let local_networks: Vec<_> =
            local_networks.into_iter().map(|(ip, len)| (ip.to_canonical(), len)).collect();
        let is_loopback = !local_networks.is_empty() && local_networks.iter().all(|(ip, _)| ip.is_loopback());
        let own = local_networks.iter().map(|(ip, _)| *ip).collect();
        // A prefix of length 0 would allow every address.
        let of_links = local_networks.into_iter().filter(|(ip, len)| !ip.is_loopback() && *len > 0);
        let mut prefixes: Vec<_> =
            of_links.map(|(ip, len)| Prefix::of(ip, len)).chain(lan.iter().copied()).collect();
        prefixes.sort_unstable();
        prefixes.dedup();
        Self { prefixes, is_loopback, own, listeners: Vec::new() }
    }

    /// Records the node's listen addresses, so that it does not dial itself. Many machines have the same
    /// address on a container bridge, and peers report theirs.
    pub fn with_listeners<'a>(self, addrs: impl IntoIterator<Item = &'a Multiaddr>) -> Self {
        let listeners = addrs.into_iter().filter(|addr| !is_circuit(addr)).filter_map(TransportAddress::read);
        Self { listeners: listeners.map(|parsed| parsed.target).collect(), ..self }
    }

    /// Removes this machine's addresses from those that a peer reports, if the peer is evidently on another
    /// machine: it also reports a different address in one of our local networks.
    pub fn remove_own(&self, reported: &mut Vec<Multiaddr>) {
        let is_own = |ip: IpAddr| self.own.contains(&ip);
        let is_elsewhere = |ip: IpAddr| is_local(ip) && self.is_host_in_own_network(ip) && !is_own(ip);
        if reported.iter().filter_map(ip_of).any(is_elsewhere) {
            reported.retain(|addr| !ip_of(addr).is_some_and(is_own));
        }
    }

    /// Whether an address from another peer may be dialled.
    ///
    /// It must be for one of our transports: `/ip/tcp` or `/ip/udp/quic-v1`, with or without `/p2p` behind it. For a
    /// circuit (`.../p2p/RELAY/p2p-circuit`) the relay's address is checked; whether there is a transport for it is
    /// another question. Names are never dialled: a lookup sends packets to the name's owner.
    pub fn may_dial(&self, addr: &Multiaddr) -> bool {
        let Some(TransportAddress { target, has_zone }) = TransportAddress::read(addr) else { return false };
        // A link-local IPv6 address needs a zone, and any other address must not have one.
        let ip = target.ip;
        let needs_zone = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
        if has_zone != needs_zone {
            return false;
        }
        match kind(ip) {
            AddressKind::Public => !self.prefixes.iter().any(|prefix| prefix.is_network_or_broadcast(ip)),
            AddressKind::Local => self.is_host_in_own_network(ip),
            AddressKind::Loopback => self.is_loopback,
            AddressKind::Unusable => false,
        }
    }

    /// Whether an address reported for another peer may be dialled: it passes [`Self::may_dial`], and this
    /// node does not listen there itself.
    pub fn may_dial_peer(&self, addr: &Multiaddr) -> bool {
        let is_own_listener =
            || TransportAddress::read(addr).is_some_and(|parsed| self.listeners.contains(&parsed.target));
        self.may_dial(addr) && !is_own_listener()
    }

    /// Returns the position of the address's IP in the list given to [`Self::new`], or `usize::MAX` if it is
    /// not there.
    pub fn rank(&self, addr: &Multiaddr) -> usize {
        let ip = ip_of(addr);
        self.own.iter().position(|own| Some(*own) == ip).unwrap_or(usize::MAX)
    }

    /// Whether a machine is a trusted neighbour, which is exempt from the limits per network: this machine, or one in a
    /// network of ours whose addresses are not public.
    pub fn is_neighbour(&self, ip: IpAddr) -> bool {
        let ip = ip.to_canonical();
        match kind(ip) {
            AddressKind::Loopback => true,
            AddressKind::Local => self.is_host_in_own_network(ip),
            AddressKind::Public | AddressKind::Unusable => false,
        }
    }

    /// Whether a machine is this one or in a network of ours, public or not.
    pub fn is_on_link(&self, ip: IpAddr) -> bool {
        let ip = ip.to_canonical();
        ip.is_loopback() || self.prefixes.iter().any(|prefix| prefix.contains(ip))
    }

    /// Whether `ip` is a host address in one of this machine's networks, and not a network or broadcast
    /// address.
    fn is_host_in_own_network(&self, ip: IpAddr) -> bool {
        self.prefixes.iter().any(|prefix| prefix.contains(ip))
            && !self.prefixes.iter().any(|prefix| prefix.is_network_or_broadcast(ip))
    }
}

/// Whether an address has the form of one of our transports: the requirements of [`Networks::may_dial`], for an address
/// in any network.
pub fn is_transport_address(addr: &Multiaddr) -> bool {
    TransportAddress::read(addr).is_some_and(|parsed| kind(parsed.target.ip) != AddressKind::Unusable)
}

/// Whether an address begins with a DNS name.
pub fn has_name(addr: &Multiaddr) -> bool {
    use Protocol::{Dns, Dns4, Dns6, Dnsaddr};
    matches!(addr.iter().next(), Some(Dns(_) | Dns4(_) | Dns6(_) | Dnsaddr(_)))
}

/// Whether an address has a well-formed name where [`is_transport_address`] requires an IP address.
pub(crate) fn is_named_transport_address(addr: &Multiaddr) -> bool {
    // The name is replaced by an arbitrary IP address, and the result is checked. A `/dnsaddr` has no port
    // either, so it also gets an arbitrary one.
    let any_host = Multiaddr::from(Ipv4Addr::LOCALHOST);
    let (name, resolved) = match addr.iter().next() {
        Some(Protocol::Dns(name) | Protocol::Dns4(name) | Protocol::Dns6(name)) => (name, any_host),
        Some(Protocol::Dnsaddr(name)) => (name, any_host.with(Protocol::Tcp(1))),
        _ => return false,
    };
    !name.is_empty()
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
        && is_transport_address(&addr.iter().skip(1).fold(resolved, Multiaddr::with))
}

/// Appends `/p2p-circuit` and what follows it in `circuit` to another address of the relay.
pub(crate) fn with_circuit_of(relay: Multiaddr, circuit: &Multiaddr) -> Multiaddr {
    circuit.iter().skip_while(|part| *part != Protocol::P2pCircuit).fold(relay, Multiaddr::with)
}

/// Whether an address refers to the same machine everywhere.
pub fn is_public(ip: IpAddr) -> bool {
    kind(ip.to_canonical()) == AddressKind::Public
}

/// Whether an address refers to a different machine in every network: private ones (RFC 1918), those of carriers (RFC
/// 6598) and link-local ones.
pub fn is_local(ip: IpAddr) -> bool {
    kind(ip.to_canonical()) == AddressKind::Local
}

/// The IP of the machine with this address. `None` for names, and for circuits: they do not reveal where the peer is.
pub fn ip_of(addr: &Multiaddr) -> Option<IpAddr> {
    let Host { ip, .. } = Host::read(&mut addr.iter())?;
    (!is_circuit(addr)).then_some(IpAddr::to_canonical(&ip))
}

/// The IP of the machine to which packets for this address go: the peer's, or its relay's. `None` for names.
pub fn next_hop(addr: &Multiaddr) -> Option<IpAddr> {
    Host::read(&mut addr.iter()).map(|host| host.ip.to_canonical())
}

/// Whether an address is a circuit through a relay.
pub fn is_circuit(addr: &Multiaddr) -> bool {
    addr.iter().any(|part| part == Protocol::P2pCircuit)
}

/// Whether an address is for QUIC.
pub fn is_quic(addr: &Multiaddr) -> bool {
    addr.iter().any(|part| part == Protocol::QuicV1)
}

/// The relay of a circuit's address.
pub fn relay_of(addr: &Multiaddr) -> Option<PeerId> {
    let mut parts = addr.iter().take_while(|part| *part != Protocol::P2pCircuit);
    let relay = parts.find_map(|part| match part {
        Protocol::P2p(peer) => Some(peer),
        _ => None,
    });
    if is_circuit(addr) { relay } else { None }
}

/// A parsed address of one of our transports.
struct TransportAddress {
    target: DialTarget,
    /// Whether the address has an IPv6 zone, which names an interface.
    has_zone: bool,
}

impl TransportAddress {
    fn read(addr: &Multiaddr) -> Option<Self> {
        let mut parts = addr.iter();
        let Host { ip, zone } = Host::read(&mut parts)?;
        let (port, is_udp) = match parts.next()? {
            Protocol::Tcp(port) => (port, false),
            Protocol::Udp(port) if parts.next() == Some(Protocol::QuicV1) => (port, true),
            _ => return None,
        };
        let has_valid_suffix = match [parts.next(), parts.next(), parts.next(), parts.next()] {
            [None | Some(Protocol::P2p(_)), None, ..] => true,
            // A circuit must name its relay.
            [Some(Protocol::P2p(_)), Some(Protocol::P2pCircuit), None | Some(Protocol::P2p(_)), None] => true,
            _ => false,
        };
        let target = DialTarget { ip: ip.to_canonical(), port, is_udp };
        (has_valid_suffix && port != 0).then_some(Self { target, has_zone: zone.is_some() })
    }
}

fn kind(ip: IpAddr) -> AddressKind {
    match ip {
        IpAddr::V4(ip) => kind_v4(ip),
        IpAddr::V6(ip) => kind_v6(ip),
    }
}

/// Classifies an IPv4 address by the IANA registry of special addresses (RFC 6890). The documentation
/// networks (RFC 5737) count as public: they are unused, and test networks are built with them.
fn kind_v4(ip: Ipv4Addr) -> AddressKind {
    match ip.octets() {
        [0 | 224..=255, ..] => AddressKind::Unusable,
        [127, ..] => AddressKind::Loopback,
        // RFC 1918, RFC 6598 (CGNAT), RFC 3927 (link-local).
        [10, ..] | [172, 16..=31, ..] | [192, 168, ..] | [100, 64..=127, ..] | [169, 254, ..] => {
            AddressKind::Local
        }
        // RFC 6890 (protocol assignments), RFC 2544 (measurements).
        [192, 0, 0, _] | [198, 18 | 19, ..] => AddressKind::Local,
        _ => AddressKind::Public,
    }
}

/// Classifies an IPv6 address. Addresses outside the global range (2000::/3) are generally local or unusable.
fn kind_v6(ip: Ipv6Addr) -> AddressKind {
    let embedded = |high: u16, low: u16| {
        let [a, b] = high.to_be_bytes();
        let [c, d] = low.to_be_bytes();
        // An address of a translator or tunnel is public only if the embedded IPv4 address is.
        match kind_v4(Ipv4Addr::new(a, b, c, d)) {
            AddressKind::Public => AddressKind::Public,
            _ => AddressKind::Unusable,
        }
    };
    match ip.segments() {
        [0, 0, 0, 0, 0, 0, 0, 1] => AddressKind::Loopback,
        // Unspecified, IPv4-compatible (RFC 4291, section 2.5.5.1) and multicast; mapped ones are IPv4 by now.
        [0, 0, 0, 0, 0, ..] | [0xff00..=0xffff, ..] => AddressKind::Unusable,
        // RFC 6052 (NAT64), RFC 3056 (6to4).
        [0x64, 0xff9b, 0, 0, 0, 0, high, low] => embedded(high, low),
        [0x2002, high, low, ..] => embedded(high, low),
        [0x2000..=0x3fff, ..] => AddressKind::Public,
        _ => AddressKind::Local,
    }
}

/// Returns the peer ID at the end of an address.
pub fn peer_of(addr: &Multiaddr) -> Option<PeerId> {
    match addr.iter().last() {
        Some(Protocol::P2p(peer)) => Some(peer),
        _ => None,
    }
}

/// Whether an address is a direct WebSocket or WebTransport address.
pub fn is_for_browsers(addr: &Multiaddr) -> bool {
    features::WEB && addr.iter().any(|part| is_browser_suffix(&part)) && !is_circuit(addr)
}

/// Whether a part of an address turns TCP into WebSocket, or QUIC into WebTransport.
pub(crate) fn is_browser_suffix(part: &Protocol<'_>) -> bool {
    matches!(part, Protocol::Tls | Protocol::Wss(_) | Protocol::Ws(_) | Protocol::WebTransport)
}
