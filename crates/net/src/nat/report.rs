//! What the frontends show of a node's NAT, its router and its reachability. Every build has these types; one without STUN,
//! port mapping or AutoNAT just never learns anything to put into them.

use std::{
    fmt,
    net::{IpAddr, SocketAddr},
};

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};

/// The node's NAT, and whether peers can dial the node.
#[derive(Clone, Debug, Default)]
pub struct NatInfo {
    /// The known NATs, one per IP family.
    pub nats: Vec<NatSummary>,
    /// Whether peers can dial this node, according to peers that have tried.
    pub verdict: Reachability,
    /// Relays at which this node has a reservation.
    pub relays: Vec<PeerId>,
}

/// The address of a node whose QUIC socket has this external address, as options take it.
pub fn quic_addr(addr: SocketAddr) -> Multiaddr {
    Multiaddr::from(addr.ip()).with(Protocol::Udp(addr.port())).with(Protocol::QuicV1)
}

/// Whether peers can dial this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reachability {
    /// No server has tested it.
    #[default]
    Unknown,
    Reachable,
    /// By IPv6 only, although there is IPv4: peers without IPv6 cannot.
    Partly,
    Unreachable,
}

impl Reachability {
    pub const ALL: [Self; 4] = [Self::Reachable, Self::Partly, Self::Unreachable, Self::Unknown];

    /// The word for programs.
    pub fn word(self) -> &'static str {
        match self {
            Reachability::Unknown => "unknown",
            Reachability::Reachable => "reachable",
            Reachability::Partly => "partly",
            Reachability::Unreachable => "unreachable",
        }
    }

    /// The sentence for humans.
    pub fn sentence(self) -> &'static str {
        match self {
            Reachability::Unknown => "it is not known whether others can dial this node",
            Reachability::Reachable => "others can dial this node",
            Reachability::Partly => "others can dial this node by IPv6 only",
            Reachability::Unreachable => "others cannot dial this node",
        }
    }
}

/// A NAT in words for programs, which are those of RFC 4787 and RFC 5780, and in a sentence for humans.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NatSummary {
    /// `IPv4` or `IPv6`.
    pub family: String,
    pub mapping: &'static str,
    pub filtering: &'static str,
    /// How the NAT assigns ports: `single`, `sequential`, `random`, or `block` (random within a few thousand).
    pub ports: &'static str,
    /// The external addresses of this node.
    pub external: Vec<SocketAddr>,
    /// The peers to which a direct connection is possible.
    pub reach: &'static str,
}

impl fmt::Display for NatSummary {
    /// The words alone, without addresses and reach.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "mapping {}, filtering {}, ports {}", self.mapping, self.filtering, self.ports)
    }
}

/// Counters of STUN since the start. Each one wraps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StunCounts {
    /// Rounds of requests to servers.
    pub checks: u32,
    /// Responses that were dropped as invalid.
    pub dropped: u32,
    /// Requests of peers that the STUN server of this node answered.
    pub answered: u32,
    /// Those that it refused, because it does not understand an attribute.
    pub refused: u32,
    /// Those over the rate limit.
    pub rationed: u32,
    /// Datagrams that are not a valid request.
    pub ignored: u32,
}

/// Whether a gateway supports a protocol.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Support {
    /// Not tried: another protocol works, or no mapping was requested.
    #[default]
    Untried,
    Supported,
    /// There was no response.
    Silent,
    /// There was a response but no mapping, for this reason.
    Refused(String),
}

/// How the router maps ports in one IP family.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouterReport {
    pub is_ipv6: bool,
    /// The default gateway. `None` if the best default route has none, or there is no such route.
    pub gateway: Option<IpAddr>,
    /// The local address of the route to the gateway, or to the Internet if there is no gateway.
    pub own: Option<IpAddr>,
    pub pcp: Support,
    pub natpmp: Support,
    pub upnp: Support,
    /// The external address that the gateway reports.
    pub external: Option<IpAddr>,
    /// The external address is not public: there is another NAT behind the gateway, such as a carrier's.
    pub double_nat: bool,
    /// No mapping is needed: the local address is public (IPv4), or there is no gateway.
    pub not_needed: bool,
    /// The gateway supports only permanent mappings (UPnP): they remain if this node is killed.
    pub permanent: bool,
    /// The gateway has granted less than half of the requested lifetime, or has lost a mapping before its time.
    pub ends_early: bool,
}
