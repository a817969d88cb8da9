//! Reports on a node's NAT, router and reachability, for frontends to display.
//!
//! Every build has these types. A build without STUN, port mapping or AutoNAT just never fills them in.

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

/// Converts the address of a QUIC socket to a multiaddress, in the form that options accept.
pub fn quic_addr(addr: SocketAddr) -> Multiaddr {
    Multiaddr::from(addr.ip()).with(Protocol::Udp(addr.port())).with(Protocol::QuicV1)
}

/// Whether peers can dial this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reachability {
    /// AutoNAT has no conclusive result: no address has one, or some are unreachable and others are still
    /// untested.
    #[default]
    Unknown,
    Reachable,
    /// Reachable by IPv6 but not by IPv4, so peers without IPv6 cannot dial this node.
    Partly,
    Unreachable,
}

impl Reachability {
    pub const ALL: [Self; 4] = [Self::Reachable, Self::Partly, Self::Unreachable, Self::Unknown];

    /// Returns the machine-readable name.
    pub fn word(self) -> &'static str {
        match self {
            Reachability::Unknown => "unknown",
            Reachability::Reachable => "reachable",
            Reachability::Partly => "partly",
            Reachability::Unreachable => "unreachable",
        }
    }

    /// Returns a description for humans.
    pub fn sentence(self) -> &'static str {
        match self {
            Reachability::Unknown => "it is not known whether others can dial this node",
            Reachability::Reachable => "others can dial this node",
            Reachability::Partly => "others can dial this node by IPv6 only",
            Reachability::Unreachable => "others cannot dial this node",
        }
    }
}

/// A NAT's behaviour, in the machine-readable terms of RFC 4787 and RFC 5780 and as a sentence for humans.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NatSummary {
    /// `IPv4` or `IPv6`.
    pub family: String,
    /// Whether the external port depends on the destination, such as `endpoint-independent`.
    pub mapping: &'static str,
    /// From which sources the NAT admits packets, such as `address-dependent`.
    pub filtering: &'static str,
    /// How the NAT assigns ports: `single`, `sequential`, `random`, `block` (random within a few thousand),
    /// or `unknown`.
    pub ports: &'static str,
    /// The external addresses of this node.
    pub external: Vec<SocketAddr>,
    /// A sentence that describes to which peers a direct connection is possible.
    pub reach: &'static str,
}

impl fmt::Display for NatSummary {
    /// Writes mapping, filtering and ports, without `external` and `reach`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "mapping {}, filtering {}, ports {}", self.mapping, self.filtering, self.ports)
    }
}

/// STUN counters since the node started. They wrap around.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StunCounts {
    /// Checks started. A check is one round of requests to the servers of one IP family. Both families are
    /// always checked together, so this rises by two.
    pub checks: u32,
    /// Responses that were dropped as invalid or unexpected, and error responses.
    pub dropped: u32,
    /// Requests that this node's STUN server answered.
    pub answered: u32,
    /// Requests that the server rejected because of an unknown attribute.
    pub refused: u32,
    /// Requests that the server dropped because of its rate limit.
    pub rationed: u32,
    /// Datagrams that the server ignored because they are not valid requests.
    pub ignored: u32,
}

/// Whether a gateway supports a port mapping protocol.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Support {
    /// No result: another protocol works, this one has not been tried to the end yet, or no mapping was
    /// requested. NAT-PMP is never tried for IPv6.
    #[default]
    Untried,
    Supported,
    /// There was no response.
    Silent,
    /// A request failed for this reason. Usually the gateway refused it or its port is closed, but with UPnP
    /// the reason may also be a timeout or a local error.
    Refused(String),
}

/// How the router maps ports in one IP family.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouterReport {
    pub is_ipv6: bool,
    /// The default gateway. `None` if the best default route has none, or there is no such route.
    pub gateway: Option<IpAddr>,
    /// The local address of the route to the gateway. For IPv6, or if there is no gateway, it is that of the
    /// route to the Internet.
    pub own: Option<IpAddr>,
    pub pcp: Support,
    pub natpmp: Support,
    pub upnp: Support,
    /// The external address that the gateway reports.
    pub external: Option<IpAddr>,
    /// Whether there is a second NAT, such as a carrier's: the external address is a private one, or a UPnP
    /// gateway reports that it is connected but has no external address.
    pub double_nat: bool,
    /// Whether no mapping is needed, because the local IPv4 address is public or there is no gateway.
    pub not_needed: bool,
    /// Whether the gateway accepted the latest UPnP mapping only as a permanent one. Such a mapping remains
    /// if this node is killed.
    pub permanent: bool,
    /// Whether the gateway has granted less than half of the requested lifetime, or seems to have dropped a
    /// mapping early. One failed reachability test of a port that was reachable counts as such a sign.
    pub ends_early: bool,
}
