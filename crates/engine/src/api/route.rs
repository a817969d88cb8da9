//! Describes the way that data takes to a peer, for `ping` and for file transfers.

use std::time::Duration;

use libp2p::PeerId;
use warren_model::{Nick, event::Route};
use warren_net::internal::relay::throttling::QuotaKind;

/// Returns the sentence for a connection that its relay throttles.
pub fn describe_throttling(quota: QuotaKind) -> String {
    format!("the relay throttles this connection, {}", explain_quota(quota))
}

/// Returns the end of a sentence about throttling, with the cause and the remedy.
pub(crate) fn explain_quota(quota: QuotaKind) -> &'static str {
    match quota {
        QuotaKind::Public => "since the hourly quota is used up; raise --network-mib at the relay, or wait",
        QuotaKind::Members => {
            "since the hourly quota is used up; add 'relay-members' to the relay's configuration, or wait"
        }
        QuotaKind::Invited => {
            "since the quota for invitations is used up; have an owner of the room come online"
        }
    }
}

/// The answer to `Command::Ping`.
#[derive(Clone, Debug)]
pub struct Pong {
    pub peer: PeerId,
    pub nick: Option<Nick>,
    pub round_trip: Duration,
    /// The path that the ping has taken.
    pub route: Route,
    /// `None` if the path is direct.
    pub why_relayed: Option<WhyRelayed>,
}

/// Why a peer has no direct connection, as far as this node knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhyRelayed {
    /// The connection is new, and the first hole punches have not ended.
    Trying,
    /// This node does not use QUIC, which most hole punches need.
    NoQuic,
    /// This node has given up QUIC to the peer for a while, because it carried too little.
    SlowUdp,
    /// No STUN server answers this node, and the relay is not connected by QUIC either.
    NoUdp,
    /// The peer seems to be in the local network, so no NAT is to blame.
    SameNetwork,
    /// Both nodes are behind one NAT, but in different subnets.
    SameNat,
    /// This node has no STUN server that works, so it does not know how its NAT maps ports.
    NoStun(RelayKind),
    /// Both NATs choose a port for each destination that cannot be guessed.
    RandomPorts,
    /// Ports are guessed only at an IP address that a configured relay confirms, and none has.
    Unconfirmed(RelayKind),
    /// The hole punches have failed, and nothing at this end explains that.
    Failed,
}

/// The kind of relay that carries a connection, which decides how it can be made to help with hole punches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RelayKind {
    /// A `warren relay` or a family's relay that the user has configured.
    Named,
    /// Such a relay that this node has found by itself.
    Discovered,
    /// An ordinary member, which neither answers STUN requests nor confirms addresses.
    Member,
    /// Another libp2p program, which does neither of these.
    Foreign,
}

impl WhyRelayed {
    /// Returns the name in JSON.
    pub fn word(self) -> &'static str {
        match self {
            WhyRelayed::Trying => "trying",
            WhyRelayed::NoQuic => "no_quic",
            WhyRelayed::SlowUdp => "slow_udp",
            WhyRelayed::NoUdp => "no_udp",
            WhyRelayed::SameNetwork => "same_network",
            WhyRelayed::SameNat => "same_nat",
            WhyRelayed::NoStun(_) => "no_stun",
            WhyRelayed::RandomPorts => "random_ports",
            WhyRelayed::Unconfirmed(_) => "unconfirmed",
            WhyRelayed::Failed => "failed",
        }
    }

    /// Returns the reason and its remedy, as a sentence for the user. Options that `warren up` lacks are
    /// named as they stand in a configuration file, which every node reads.
    pub fn advice(self) -> &'static str {
        use RelayKind::{Discovered, Foreign, Member, Named};

        match self {
            WhyRelayed::Trying => "the connection is new, and a direct one is still being tried: ping again",
            WhyRelayed::NoQuic => {
                "this node does not use QUIC, and TCP passes few NATs: remove its option 'tcp-only'"
            }
            WhyRelayed::SlowUdp => {
                "UDP to this peer was throttled or lost, so it is avoided for half an hour: use another network"
            }
            WhyRelayed::NoUdp => {
                "no STUN server answers, so UDP seems to be blocked: let it pass this network's firewall, and \
                 open the relay's port for UDP too"
            }
            WhyRelayed::SameNetwork => {
                "both machines seem to be in one network, but cannot reach each other there: check their own \
                 firewalls, and whether the Wi-Fi isolates its clients"
            }
            WhyRelayed::SameNat => {
                "both machines have the same public address, but are in different subnets: connect them to one \
                 network, or set 'lan' to the other's subnet in this node's configuration"
            }
            WhyRelayed::NoStun(Member) | WhyRelayed::Unconfirmed(Member) => {
                "the relay is an ordinary member, which does not help to find the ports of NATs: add \
                 'relay-members' to its configuration"
            }
            WhyRelayed::NoStun(Foreign) | WhyRelayed::Unconfirmed(Foreign) => {
                "the relay is another program, which does not help to find the ports of NATs: run 'warren relay' \
                 in its place"
            }
            WhyRelayed::NoStun(Discovered) | WhyRelayed::Unconfirmed(Discovered) => {
                "only a relay that you have named helps to find the ports of NATs: give this one to --bootstrap \
                 at both ends"
            }
            WhyRelayed::NoStun(Named) => {
                "the relay does not answer this node's STUN requests, so the ports of its NAT are unknown: set \
                 'stun-server' in this node's configuration"
            }
            WhyRelayed::RandomPorts => {
                "the NATs at both ends pick random ports: have one router forward a UDP port, and set 'udp-port' \
                 and 'external' in that node's configuration"
            }
            WhyRelayed::Unconfirmed(Named) => {
                "the relay sees the peer at another address than the one that the peer states: have one router \
                 forward a UDP port, and set 'udp-port' and 'external' in that node's configuration"
            }
            WhyRelayed::Failed => {
                "no attempt at a direct connection has succeeded: 'warren ping' at the other end may know why, or \
                 have one router forward a UDP port, and set 'udp-port' and 'external' in that node's configuration"
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use libp2p::swarm::ConnectionId;
    use warren_net::internal::connections::table::{ConnectedPeer, Connection, ConnectionTable};

    use super::*;

    /// Adds a connection to the table, and returns its ID.
    fn connect(table: &mut ConnectionTable, peer: PeerId, number: usize, addr: &str) -> ConnectionId {
        let connection = Connection {
            addr: addr.parse().expect("an address"),
            resolution: None,
            boot_id: None,
            is_identified: true,
            is_alive: true,
            is_closing: false,
        };
        let id = ConnectionId::new_unchecked(number);
        let entry = table.peers.entry(peer).or_insert_with(|| ConnectedPeer::new(false, Instant::now()));
        assert!(entry.connections.insert(id, connection).is_ok());
        id
    }

    #[test]
    fn a_route_has_the_first_hop_of_the_connection() {
        let peer = PeerId::random();
        let relay = PeerId::random();
        let name: Nick = "pi".parse().expect("a nickname");
        let find = |table: &ConnectionTable, id| {
            Route::find(table, &peer, id, &|_| Some(name.clone()), Instant::now())
        };
        let mut table = ConnectionTable::default();
        assert!(find(&table, None).is_none());

        connect(&mut table, relay, 1, &format!("/ip4/192.0.2.1/udp/1/quic-v1/p2p/{relay}"));
        let circuit = format!("/ip4/192.0.2.1/tcp/1/p2p/{relay}/p2p-circuit/p2p/{peer}");
        let relayed = connect(&mut table, peer, 2, &circuit);
        connect(&mut table, peer, 3, &format!("/ip4/192.0.2.2/tcp/2/p2p/{peer}"));

        let best = find(&table, None).expect("a route");
        assert_eq!((best.transport(), best.addr.to_string()), ("TCP", "/ip4/192.0.2.2/tcp/2".into()));
        assert_eq!(best.relay, None);
        let route = find(&table, Some(relayed)).expect("a route");
        assert_eq!(route.addr.to_string(), "/ip4/192.0.2.1/udp/1/quic-v1");
        assert_eq!((route.transport(), route.relay), ("QUIC", Some((relay, Some(name.clone())))));
    }
}
