//! The connection table: each connected peer, with its connections and what it reports about itself.
//!
//! A *boot ID* is a number in warren's agent version that changes with each start of the program.

use std::{
    cmp::Reverse,
    collections::HashMap,
    net::{IpAddr, Ipv4Addr},
    time::{Duration, Instant},
};

use heapless::LinearMap;
use libp2p::{Multiaddr, PeerId, swarm::ConnectionId};
use warren_base::flat::FlatSet;

use super::{
    limits,
    pruning::{Link, PeerValue},
    throttled::ThrottledCircuits,
};
use crate::{
    CircuitLimit,
    address::{Host, quic_multiaddr},
    features,
    limits::PENDING_OUTBOUND,
    relay::throttling::QuotaKind,
    resolved::Resolution,
    scope::{self, is_for_browsers},
    server_name::ServerName,
};

/// The prefix of a warren's agent version.
pub const AGENT: &str = "warren/";

/// All connections, by peer. `relay::limits::CONNECTIONS` limits their number.
#[derive(Default)]
pub struct ConnectionTable {
    pub peers: HashMap<PeerId, ConnectedPeer>,
    /// Dials that a frontend requested: it receives an error if they fail.
    pub requested_dials: LinearMap<ConnectionId, Multiaddr, { PENDING_OUTBOUND as usize }>,
    /// The next check for redundant connections, if one is scheduled.
    pub surplus: Option<Surplus>,
    pub throttled: ThrottledCircuits,
}

/// A scheduled check for redundant connections: those to a peer other than its best one. Of the two ends,
/// the node with the greater peer ID schedules the check, and closes them.
pub struct Surplus {
    /// When to check whether they can be closed.
    pub due: Instant,
    /// The numbers of messages sent and shown at the latest check. If the next check finds the same numbers,
    /// the node has been quiet in between.
    pub messages: Option<(u32, u32)>,
}

/// A connected peer.
pub struct ConnectedPeer {
    pub connections: LinearMap<ConnectionId, Connection, { limits::CONNECTIONS_PER_PEER as usize }>,
    /// Whether the peer dialled the first connection.
    pub inbound: bool,
    pub(crate) since: Instant,
    /// When the latest of its connections was established.
    pub last_established_at: Instant,
    /// Whether the peer keeps the history of its topics, so that messages lost on a connection arrive later.
    pub keeps_history: bool,
    /// Whether the peer offers to relay circuits.
    pub is_relay: bool,
    /// The limit that the peer has announced for its circuits.
    pub circuit_limit: Option<CircuitLimit>,
    /// A relay without a quota, whose circuit to this peer is preferred to other circuits.
    pub preferred_relay: Option<PeerId>,
    /// The address of the latest successful dial. A direct address with a DNS name is not replaced, since IP
    /// addresses may change.
    pub dialled: Option<Multiaddr>,
    /// The port of a QUIC address with a DNS name that the peer has reported.
    pub named_quic_port: Option<u16>,
    /// Whether a frontend requested this connection.
    pub is_wanted: bool,
    pub rtt: Option<Duration>,
    pub agent: Option<String>,
}

/// One of the connections to a peer.
pub struct Connection {
    /// The remote address. After a dial by name, it holds the IP address that answered.
    pub addr: Multiaddr,
    /// The name that was dialled. Boxed, since few connections have one.
    pub resolution: Option<Box<Resolution>>,
    /// Identifies the run of the remote program, if that is warren and has identified itself.
    pub boot_id: Option<u32>,
    /// Whether the peer has identified itself over this connection. A single-purpose connection, such as
    /// AutoNAT's dial-back, carries no messages, so neither its opening nor its closing casts doubt on other
    /// connections.
    pub is_identified: bool,
    /// Whether the connection has worked since the last reason to doubt it, such as a newer connection.
    pub is_alive: bool,
    /// Whether the connection is being closed, because it is dead or was evicted for another network.
    pub is_closing: bool,
}

impl Connection {
    /// Whether the connection runs over QUIC, and through no relay.
    pub fn is_direct_quic(&self) -> bool {
        features::QUIC && scope::is_quic(&self.addr) && !scope::is_circuit(&self.addr)
    }
}

/// Parses the boot ID from a warren agent version. This number changes with each start of the program.
pub fn boot_id(agent: &str) -> Option<u32> {
    let (_, number) = agent.strip_prefix(AGENT)?.rsplit_once(' ')?;
    u32::from_str_radix(number, 16).ok()
}

/// A peer that is being dialled, or that has answered and not yet identified itself.
pub struct PendingPeer {
    pub peer: PeerId,
    /// Whether the peer has answered, so that waiting longer is likely to succeed.
    pub is_online: bool,
    /// When the dial began, if the peer's back-off was cut short for it because this node waits for the key
    /// of a private room.
    pub hurried_at: Option<Instant>,
}

impl ConnectionTable {
    /// The version of a connected warren.
    pub fn version(&self, peer: &PeerId) -> Option<&str> {
        let agent = self.peers.get(peer)?.agent.as_ref()?.strip_prefix(AGENT)?;
        agent.split(|c: char| !c.is_ascii_alphanumeric() && !".-+".contains(c)).next()
    }

    pub fn is_empty(&self) -> bool {
        self.peers.is_empty()
    }

    /// Returns the number of connected peers.
    pub fn len(&self) -> usize {
        self.peers.len()
    }

    pub fn has(&self, peer: &PeerId) -> bool {
        self.peers.contains_key(peer)
    }

    /// Whether a peer is connected, and only through relays.
    pub fn is_relayed(&self, peer: &PeerId) -> bool {
        self.peers.get(peer).is_some_and(ConnectedPeer::is_relayed)
    }

    /// Returns a circuit address of a peer that is connected only through relays.
    pub fn relayed_at(&self, peer: &PeerId) -> Option<&Multiaddr> {
        self.peers.get(peer).filter(|link| link.is_relayed())?.addresses().next()
    }

    /// Returns the quota that is used up, if a relay throttles the best connection to a peer.
    pub fn throttling(&self, peer: &PeerId, now: Instant) -> Option<QuotaKind> {
        let entry = self.peers.get(peer)?;
        self.throttled.quota(peer, &entry.connections.get(&entry.best()?)?.addr, now)
    }

    /// The addresses of the connections of selected peers.
    pub fn addresses(
        &self,
        is_selected: impl Fn(&PeerId) -> bool,
    ) -> impl Iterator<Item = (PeerId, &Multiaddr)> {
        let selected = self.peers.iter().filter(move |(peer, _)| is_selected(peer));
        selected.flat_map(|(peer, link)| link.addresses().map(|addr| (*peer, addr)))
    }

    /// The IP addresses of the direct connections of selected peers.
    pub fn ips(&self, is_selected: impl Fn(&PeerId) -> bool) -> impl Iterator<Item = (PeerId, IpAddr)> {
        self.addresses(is_selected).filter_map(|(peer, addr)| Some((peer, scope::ip_of(addr)?)))
    }

    /// Returns the IP address of a peer, or of its relay if there is no direct connection. Returns the
    /// unspecified address if neither is known.
    pub fn ip_of(&self, peer: &PeerId) -> IpAddr {
        let addrs = || self.peers.get(peer).into_iter().flat_map(ConnectedPeer::addresses);
        let relay = || addrs().find_map(|addr| Host::read(&mut addr.iter()));
        let direct = addrs().find_map(scope::ip_of);
        direct.or_else(|| Some(relay()?.ip.to_canonical())).unwrap_or(Ipv4Addr::UNSPECIFIED.into())
    }

    /// Returns for each peer whether it dialled the first connection, and the addresses of its connections.
    pub fn connections(&self) -> impl Iterator<Item = (bool, impl Iterator<Item = &Multiaddr>)> {
        self.peers.values().map(|link| (link.inbound, link.addresses()))
    }

    /// Whether a peer has identified itself over a connection.
    pub fn is_identified(&self, peer: &PeerId, id: ConnectionId) -> bool {
        let connection = self.peers.get(peer).and_then(|peer| peer.connections.get(&id));
        connection.is_some_and(|connection| connection.is_identified)
    }

    /// The relays through which peers are connected.
    pub fn relays_in_use(&self) -> FlatSet<PeerId> {
        let connections = self.peers.values().flat_map(|peer| peer.connections.values());
        connections.filter_map(|connection| scope::relay_of(&connection.addr)).collect()
    }

    /// Returns since when a peer has been connected without interruption.
    pub fn since(&self, peer: &PeerId) -> Option<Instant> {
        Some(self.peers.get(peer)?.since)
    }

    /// The address at which this node dialled a connected peer, if it did.
    pub fn dialled(&self, peer: &PeerId) -> Option<&Multiaddr> {
        self.peers.get(peer)?.dialled.as_ref()
    }

    /// Like [`Self::dialled`], with the IP address that answered in place of a name.
    pub fn reached(&self, peer: &PeerId) -> Option<&Multiaddr> {
        let dialled = self.dialled(peer)?;
        let mut connections = self.peers.get(peer)?.connections.values();
        Some(connections.find(|one| one.given_addr() == dialled).map_or(dialled, |one| &one.addr))
    }

    /// Replaces the relay's DNS name in a reported circuit address by the address at which this node reached
    /// that relay. Reported names are never resolved, and here no lookup is needed.
    pub fn without_relay_name(&self, addr: Multiaddr) -> Multiaddr {
        if scope::has_name(&addr)
            && let Some(relay) = scope::relay_of(&addr)
            && let Some(reached) = self.reached(&relay).filter(|reached| !scope::is_circuit(reached))
            && let Ok(reached) = reached.clone().with_p2p(relay)
        {
            return scope::with_circuit_of(reached, &addr);
        }
        addr
    }

    /// Returns QUIC addresses of selected peers that follow from DNS names without a lookup. One kind is the
    /// port that a peer reports with a name, at the IP address of its connection. The other kind is the
    /// address in the other IP family of a name that this node has dialled.
    pub fn quic_by_name(&self, is_selected: impl Fn(&PeerId) -> bool) -> Vec<Multiaddr> {
        let mut addrs = Vec::new();
        for (_, peer) in self.peers.iter().filter(|(peer, _)| is_selected(peer)) {
            for connection in peer.connections.values() {
                let Some(ip) = scope::ip_of(&connection.addr) else { continue };
                let Some(ServerName { mut port, .. }) = ServerName::at(&connection.addr) else { continue };
                // A connection that is not QUIC does not reveal the QUIC port, so use the reported one.
                if !scope::is_quic(&connection.addr)
                    && let Some(reported) = peer.named_quic_port
                {
                    port = reported;
                    addrs.push(quic_multiaddr((ip, port).into()));
                }
                if let Some(other) = connection.resolution.as_ref().and_then(|found| found.other_family) {
                    addrs.push(quic_multiaddr((other, port).into()));
                }
            }
        }
        addrs
    }

    /// Describes all connected peers for pruning. `worth` rates a peer, given its ID and whether a frontend
    /// requested the connection.
    pub fn links(&self, worth: impl Fn(&PeerId, bool) -> PeerValue) -> Vec<Link> {
        let link = |(peer, link): (&PeerId, &ConnectedPeer)| Link {
            peer: *peer,
            ip: link.addresses().find_map(scope::ip_of),
            hop: link.addresses().find_map(scope::next_hop),
            count: link.connections.values().filter(|connection| !connection.is_closing).count(),
            is_inbound: link.inbound,
            since: link.since,
            worth: worth(peer, link.is_wanted),
        };
        self.peers.iter().map(link).collect()
    }

    /// Returns the number of connections that are being closed.
    pub fn closing(&self) -> usize {
        let connections = self.peers.values().flat_map(|peer| peer.connections.values());
        connections.filter(|connection| connection.is_closing).count()
    }

    /// When to check for connections that can be closed.
    pub fn next_due(&self) -> Option<Instant> {
        self.surplus.as_ref().map(|surplus| surplus.due)
    }
}

impl Connection {
    /// The address for users, which keeps the name that they gave.
    pub fn given_addr(&self) -> &Multiaddr {
        self.resolution.as_ref().map_or(&self.addr, |resolution| &resolution.named)
    }
}

impl ConnectedPeer {
    pub fn new(inbound: bool, now: Instant) -> Self {
        ConnectedPeer {
            connections: LinearMap::new(),
            inbound,
            since: now,
            last_established_at: now,
            keeps_history: false,
            is_relay: false,
            circuit_limit: None,
            preferred_relay: None,
            dialled: None,
            named_quic_port: None,
            is_wanted: false,
            rtt: None,
            agent: None,
        }
    }

    pub fn addresses(&self) -> impl Iterator<Item = &Multiaddr> {
        self.connections.values().map(|connection| &connection.addr)
    }

    pub fn is_relayed(&self) -> bool {
        self.addresses().all(scope::is_circuit)
    }

    /// Whether `id` is a direct connection to this peer.
    pub fn is_direct(&self, id: ConnectionId) -> bool {
        self.connections.get(&id).is_some_and(|connection| !scope::is_circuit(&connection.addr))
    }

    /// Whether the peer is excused from answering pings because it is a browser, which suspends the scripts
    /// of a hidden page. The transport still detects a dead link, and a second connection shows that the page
    /// is awake.
    pub fn may_sleep(&self) -> bool {
        features::WEB && self.inbound && self.connections.len() == 1 && self.addresses().all(is_for_browsers)
    }

    /// Whether each connection works, as far as that is known.
    pub fn is_checked(&self) -> bool {
        self.connections.values().all(|connection| connection.is_alive)
    }

    /// Returns two working connections with different boot IDs, which prove that two nodes share the peer's
    /// key.
    pub fn duplicate_key_connections(&self) -> Option<[(ConnectionId, &Multiaddr); 2]> {
        let alive = self.connections.iter().filter(|(_, connection)| connection.is_alive);
        let mut known =
            alive.filter_map(|(id, connection)| Some((connection.boot_id?, *id, &connection.addr)));
        let (first, id, addr) = known.next()?;
        let (_, other, other_addr) = known.find(|(boot_id, ..)| *boot_id != first)?;
        Some([(id, addr), (other, other_addr)])
    }

    /// The connection that [`Self::surplus`] would keep, of those over which the peer has identified itself.
    pub fn best(&self) -> Option<ConnectionId> {
        let usable = self.connections.iter().filter(|(_, connection)| connection.is_identified);
        usable.min_by_key(|(id, connection)| (self.rank(&connection.addr), Reverse(**id))).map(|(id, _)| *id)
    }

    /// Returns all connections except the best one.
    ///
    /// Direct connections are preferred to relayed ones, a relay without a quota to other relays, and QUIC to
    /// TCP (a lost packet delays only one stream, and the connection survives an address change). Then newer
    /// ones are preferred, since older ones may have died unnoticed. If two nodes share the peer's key, each
    /// keeps one connection, or it would reconnect at once.
    pub fn surplus(&self) -> Vec<ConnectionId> {
        let ranked = |(id, connection): (&ConnectionId, &Connection)| {
            (self.rank(&connection.addr), Reverse(*id), connection.boot_id)
        };
        let mut ranked: Vec<_> = self.connections.iter().map(ranked).collect();
        ranked.sort();
        // The boot IDs of the connections that stay. An unknown boot ID counts as equal to any other.
        let mut kept: Vec<Option<u32>> = Vec::new();
        ranked.retain(|(.., boot_id)| {
            let is_same = |other: &Option<u32>| other.is_none() || boot_id.is_none() || other == boot_id;
            let is_surplus = kept.iter().any(is_same);
            if !is_surplus {
                kept.push(*boot_id);
            }
            is_surplus
        });
        ranked.into_iter().map(|(_, Reverse(id), _)| id).collect()
    }

    /// Returns a sort key for a connection's path. Lower is better.
    fn rank(&self, addr: &Multiaddr) -> (bool, bool, bool) {
        (scope::is_circuit(addr), scope::relay_of(addr) != self.preferred_relay, !scope::is_quic(addr))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUIC: &str = "/ip4/203.0.113.1/udp/1/quic-v1";
    const TCP: &str = "/ip4/203.0.113.1/tcp/1";

    /// A peer with connections at these addresses, the oldest first: the run of its program, and whether each works.
    fn peer(connections: &[(&str, Option<u32>, bool)]) -> ConnectedPeer {
        let mut peer = ConnectedPeer::new(false, Instant::now());
        for (id, (addr, boot_id, is_alive)) in connections.iter().enumerate() {
            let addr = addr.parse().expect("valid");
            let (boot_id, is_alive) = (*boot_id, *is_alive);
            let connection = Connection {
                addr,
                resolution: None,
                boot_id,
                is_identified: true,
                is_alive,
                is_closing: false,
            };
            assert!(peer.connections.insert(ConnectionId::new_unchecked(id), connection).is_ok());
        }
        peer
    }

    #[test]
    fn the_best_connection_is_kept_once_all_are_checked() {
        let both = peer(&[(QUIC, Some(1), true), (TCP, Some(1), true), (TCP, None, true)]);
        assert_eq!(both.surplus(), [2, 1].map(ConnectionId::new_unchecked));
        assert!(both.is_checked());
        assert!(
            !peer(&[(QUIC, Some(1), false), (TCP, Some(1), true)]).is_checked(),
            "the better one may be dead"
        );
    }

    #[test]
    fn two_nodes_with_one_key_keep_a_connection_each() {
        let two = peer(&[(TCP, Some(1), true), (TCP, Some(2), true), (TCP, Some(2), true)]);
        assert_eq!(two.surplus(), [ConnectionId::new_unchecked(1)]);
        assert!(two.duplicate_key_connections().is_some());
        assert!(
            peer(&[(TCP, Some(1), false), (TCP, Some(2), true)]).duplicate_key_connections().is_none(),
            "it has restarted"
        );
        assert!(peer(&[(TCP, Some(1), true), (QUIC, None, true)]).duplicate_key_connections().is_none());
    }

    #[test]
    fn a_relay_that_was_dialled_by_name_needs_no_further_lookup() {
        use crate::tests::addr;

        let named = addr("/dns/relay.example/tcp/1");
        let mut entry = peer(&[(TCP, None, true)]);
        entry.dialled = Some(named.clone());
        entry.named_quic_port = Some(2);
        let resolution = Resolution { named, answered: addr(TCP), other_family: "2001:db8::1".parse().ok() };
        entry.connections.values_mut().next().expect("one").resolution = Some(Box::new(resolution));
        let relay = PeerId::random();
        let mut table = ConnectionTable::default();
        table.peers.insert(relay, entry);

        let servers = ["/ip4/203.0.113.1/udp/2/quic-v1", "/ip6/2001:db8::1/udp/2/quic-v1"];
        assert_eq!(table.quic_by_name(|_| true), servers.map(addr));
        let circuit = |host: &str, relay: PeerId| addr(&format!("{host}/p2p/{relay}/p2p-circuit"));
        assert_eq!(table.without_relay_name(circuit("/dnsaddr/any.example", relay)), circuit(TCP, relay));
        let unknown = circuit("/dnsaddr/any.example", PeerId::random());
        assert_eq!(table.without_relay_name(unknown.clone()), unknown);
    }

    #[test]
    fn the_number_of_a_run_is_in_the_agent_version() {
        assert_eq!(boot_id("warren/0.6.0 0000002a"), Some(42));
        assert_eq!([boot_id("warren/0.6.0"), boot_id("other/1 0000002a")], [None; 2]);
    }
}
