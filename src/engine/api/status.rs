//! The types in which a node reports on itself, its peers and its rooms, for `status`, `peers` and `rooms`.

use std::time::{Duration, Instant};

use libp2p::{Multiaddr, PeerId};
use warren_model::{Nick, Room};
use warren_net::internal::{
    connections::table::{ConnectedPeer, ConnectionTable},
    named_hosts::NamedHost,
    nat::{report::Reachability, uplink_report::UplinkInfo},
    relay::throttling::QuotaKind,
};

/// A connected peer.
#[derive(Clone, Debug)]
pub(crate) struct PeerInfo {
    /// The peer's ID.
    pub peer: PeerId,
    /// The last nickname that the peer used in any room.
    pub nick: Option<Nick>,
    /// The address of each connection.
    pub addrs: Vec<Multiaddr>,
    /// Whether the peer dialled this node.
    pub inbound: bool,
    /// Whether all connections are relayed.
    pub is_relayed: bool,
    /// The latest round-trip time.
    pub rtt: Option<Duration>,
    /// The agent version that the peer reports in the identify protocol.
    pub agent: Option<String>,
    /// The quota that is used up, if a relay throttles the connection.
    pub throttled: Option<QuotaKind>,
}

/// A room that the node is in.
#[derive(Clone, Debug)]
pub(crate) struct RoomInfo {
    /// The room's name.
    pub room: Room,
    /// Whether only invited peers can read the room.
    pub is_private: bool,
    /// The other members, with their nicknames.
    pub members: Vec<(PeerId, Option<Nick>)>,
    /// The number of peers in the room's gossipsub mesh.
    pub mesh: usize,
}

/// The identity and the addresses of the node.
#[derive(Clone, Debug)]
pub(crate) struct WhoAmI {
    /// The node's peer ID.
    pub peer: PeerId,
    /// The node's nickname.
    pub nick: Nick,
    /// The addresses that the node listens on.
    pub listening: Vec<Multiaddr>,
    /// The node's external addresses, as peers observe them or the user configures them.
    pub external: Vec<Multiaddr>,
    /// The addresses at which browsers can dial the node, and then its relays. Each ends with `/p2p/PEER`.
    pub browsers: Vec<Multiaddr>,
    /// Why the node does not offer WebTransport, although this build supports it.
    pub no_webtransport: Option<&'static str>,
    /// The joined rooms. A message without a room goes to the first.
    pub rooms: Vec<Room>,
}

/// The node's connectivity, and the most urgent advice for improving it.
#[derive(Clone, Debug)]
pub(crate) struct Diagnosis {
    /// The bootstrap peers, relays and STUN servers that the configuration sets explicitly.
    pub named: Vec<NamedHost>,
    /// The node's uplinks, the best first.
    pub uplinks: Vec<UplinkInfo>,
    /// Whether peers can dial this node, according to peers that have tried.
    pub verdict: Reachability,
    /// The number of other members in all rooms.
    pub members: usize,
    /// One sentence on what to do.
    pub advice: String,
}

/// Counters since the node's start. They have 32 bits, which every target supports, and wrap around.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stats {
    /// Messages of this node that gossipsub accepted.
    pub sent: u32,
    /// Messages that were delivered to the frontends.
    pub delivered: u32,
    /// Duplicates that gossipsub let through, since it had forgotten the first copy, but that warren's own
    /// replay filter caught.
    pub duplicate: u32,
    /// Messages older than the replay window.
    pub stale: u32,
    /// Messages with an invalid signature.
    pub forged: u32,
    /// Messages that are not an envelope, warren's signed format. In plain rooms, which carry bare text,
    /// these are the messages that are not UTF-8.
    pub malformed: u32,
    /// Messages longer than an envelope may be.
    pub oversized: u32,
    /// Messages of an unknown version or kind.
    pub unknown: u32,
    /// Valid messages of authors that the configuration denies or slows down.
    pub ignored: u32,
    /// Messages of this node that gossipsub dropped because a peer was too slow.
    pub dropped: u32,
    /// Dials that ended in a connection.
    pub dials: u32,
    /// Dials that failed.
    pub dial_failures: u32,
    /// Inbound connections that failed before they were established.
    pub inbound_failures: u32,
    /// Connections now.
    pub connections: u32,
    /// Peers in the address book now.
    pub known: u32,
    /// Peers in the routing table of the DHT now.
    pub routes: u32,
    /// Bytes of memory that the history of all rooms takes now.
    pub history_bytes: u32,
    /// Reservations that this relay holds now.
    pub reservations: u32,
    /// Circuits through this relay now.
    pub circuits: u32,
    /// The time since the start.
    pub uptime: Duration,
}

impl PeerInfo {
    /// Describes all connected peers, in the order of their IDs. `nick` returns the nickname that a peer uses.
    pub(crate) fn list(table: &ConnectionTable, nick: impl Fn(&PeerId) -> Option<Nick>) -> Vec<Self> {
        let mut peers: Vec<_> = table.peers.iter().collect();
        peers.sort_by_key(|(peer, _)| **peer);
        let now = Instant::now();
        let describe =
            |(peer, entry): (&PeerId, _)| Self::new(*peer, entry, nick(peer), table.throttling(peer, now));
        peers.into_iter().map(describe).collect()
    }

    fn new(peer: PeerId, entry: &ConnectedPeer, nick: Option<Nick>, throttled: Option<QuotaKind>) -> Self {
        PeerInfo {
            peer,
            nick,
            addrs: entry.connections.values().map(|connection| connection.given_addr().clone()).collect(),
            inbound: entry.inbound,
            is_relayed: entry.is_relayed(),
            rtt: entry.rtt,
            agent: entry.agent.clone(),
            throttled,
        }
    }
}
