//! The types in which a node reports on itself, its peers and its rooms, for `status`, `peers` and `rooms`.

use std::time::{Duration, Instant};

use libp2p::{Multiaddr, PeerId};
use warren_model::Nick;
use warren_net::internal::{
    connections::table::{ConnectedPeer, ConnectionTable},
    named_hosts::NamedHost,
    nat::{report::Reachability, uplink_report::UplinkInfo},
    relay::throttling::QuotaKind,
};

/// A connected peer.
#[derive(Clone, Debug)]
pub struct PeerInfo {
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

/// The node's connectivity, and the most urgent advice for improving it.
#[derive(Clone, Debug)]
pub struct Diagnosis {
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

impl PeerInfo {
    /// Describes all connected peers, in the order of their IDs. `nick` returns the nickname that a peer uses.
    pub fn list(table: &ConnectionTable, nick: impl Fn(&PeerId) -> Option<Nick>) -> Vec<Self> {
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
