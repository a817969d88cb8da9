//! Describes the way that data takes to a peer, for `ping` and for file transfers.

use std::time::Duration;

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol, swarm::ConnectionId};

use crate::{
    base::model::Nick,
    net::{connections::table::ConnectionTable, scope},
};

/// The path of one connection to a peer.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    /// The address of the peer, or of the relay if there is one. It has no peer ID.
    pub(crate) addr: Multiaddr,
    /// The relay with its name, or `None` for a direct connection.
    pub(crate) relay: Option<(PeerId, Option<Nick>)>,
}

impl Route {
    /// Describes a connection to a peer, or its best connection if `connection` is `None`. Returns `None` if
    /// there is no such connection.
    pub(crate) fn find(
        table: &ConnectionTable,
        peer: &PeerId,
        connection: Option<ConnectionId>,
        name_of: &dyn Fn(&PeerId) -> Option<Nick>,
    ) -> Option<Self> {
        let address_of = |peer: &PeerId, connection: Option<ConnectionId>| {
            let entry = table.peers.get(peer)?;
            Some(&entry.connections.get(&connection.or(entry.best())?)?.addr)
        };
        let mut addr = address_of(peer, connection)?;
        let relay = scope::relay_of(addr);
        // A circuit's address may name another transport than the one by which the relay is connected.
        if let Some(of_relay) = relay.and_then(|relay| address_of(&relay, None)) {
            addr = of_relay;
        }
        let mut first_hop = Multiaddr::empty();
        for part in addr {
            if let Protocol::P2p(_) = part {
                break;
            }
            first_hop.push(part);
        }
        Some(Route { addr: first_hop, relay: relay.map(|relay| (relay, name_of(&relay))) })
    }

    /// Returns the name of the transport to the peer or to its relay.
    pub(crate) fn transport(&self) -> &'static str {
        match (scope::is_quic(&self.addr), scope::is_for_browsers(&self.addr)) {
            (true, false) => "QUIC",
            (true, true) => "WebTransport",
            (false, false) => "TCP",
            (false, true) => "WebSocket",
        }
    }
}

/// The answer to `Command::Ping`.
#[derive(Clone, Debug)]
pub(crate) struct Pong {
    pub(crate) peer: PeerId,
    pub(crate) nick: Option<Nick>,
    pub(crate) round_trip: Duration,
    /// The path that the ping has taken.
    pub(crate) route: Route,
    /// `None` if the path is direct.
    pub(crate) why_relayed: Option<WhyRelayed>,
}

/// Why a peer has no direct connection, as far as this node knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WhyRelayed {
    /// The connection is new, and the first hole punches have not ended.
    Trying,
    /// This node does not use QUIC, which most hole punches need.
    NoQuic,
    /// This node has given up QUIC to the peer for a while, because it carried too little.
    SlowUdp,
    /// No STUN server answers this node, and the relay is not connected by QUIC either.
    NoUdp,
    /// This node has no STUN server that works, so it does not know how its NAT maps ports.
    NoStun,
    /// Both NATs choose a port for each destination that cannot be guessed.
    RandomPorts,
    /// Ports are guessed only at an IP address that a configured relay confirms, and none has.
    Unconfirmed,
    /// The hole punches have failed, and nothing at this end explains that.
    Failed,
}

impl WhyRelayed {
    /// Returns the name in JSON.
    pub(crate) fn word(self) -> &'static str {
        match self {
            WhyRelayed::Trying => "trying",
            WhyRelayed::NoQuic => "no_quic",
            WhyRelayed::SlowUdp => "slow_udp",
            WhyRelayed::NoUdp => "no_udp",
            WhyRelayed::NoStun => "no_stun",
            WhyRelayed::RandomPorts => "random_ports",
            WhyRelayed::Unconfirmed => "unconfirmed",
            WhyRelayed::Failed => "failed",
        }
    }

    /// Returns the reason and its remedy, as a sentence for the user.
    pub(crate) fn advice(self) -> &'static str {
        match self {
            WhyRelayed::Trying => "the connection is new, and a direct one is still being tried: ping again",
            WhyRelayed::NoQuic => {
                "this node does not use QUIC, and TCP passes few NATs: run it without --tcp-only"
            }
            WhyRelayed::SlowUdp => {
                "UDP to this peer was throttled or lost, so it is avoided for half an hour: use another network"
            }
            WhyRelayed::NoUdp => {
                "no STUN server answers, so UDP seems to be blocked here: let UDP pass this network's firewall"
            }
            WhyRelayed::NoStun => {
                "this node does not know the ports of its NAT: name a 'warren relay' with --relay, or a \
                 --stun-server"
            }
            WhyRelayed::RandomPorts => {
                "the NATs at both ends pick random ports: have one router forward a UDP port, and give it to that \
                 node with --udp-port and --external"
            }
            WhyRelayed::Unconfirmed => {
                "no relay that you have named confirms the peer's address: name the same 'warren relay' at both \
                 ends with --relay"
            }
            WhyRelayed::Failed => {
                "no attempt at a direct connection has passed the NATs and firewalls: 'warren ping' at the other \
                 end may know why, or have one router forward a UDP port, and give it to that node with \
                 --udp-port and --external"
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use crate::net::connections::table::{ConnectedPeer, Connection};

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
        let find = |table: &ConnectionTable, id| Route::find(table, &peer, id, &|_| Some(name.clone()));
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
