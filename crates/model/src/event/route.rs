//! The way by which data travels to a peer.

use std::time::Instant;

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol, swarm::ConnectionId};
use warren_net::internal::{connections::table::ConnectionTable, relay::throttling::QuotaKind, scope};

use crate::Nick;

/// The path of one connection to a peer.
#[derive(Clone, Debug)]
pub struct Route {
    /// The address of the peer, or of the relay if there is one. It has no peer ID.
    pub addr: Multiaddr,
    /// The relay with its name, or `None` for a direct connection.
    pub relay: Option<(PeerId, Option<Nick>)>,
    /// The quota that is used up, if the relay throttles the connection.
    pub throttled: Option<QuotaKind>,
}

impl Route {
    /// Describes a connection to a peer, or its best connection if `connection` is `None`. Returns `None` if
    /// there is no such connection.
    pub fn find(
        table: &ConnectionTable,
        peer: &PeerId,
        connection: Option<ConnectionId>,
        name_of: &dyn Fn(&PeerId) -> Option<Nick>,
        now: Instant,
    ) -> Option<Self> {
        let address_of = |peer: &PeerId, connection: Option<ConnectionId>| {
            let entry = table.peers.get(peer)?;
            Some(&entry.connections.get(&connection.or(entry.best())?)?.addr)
        };
        let mut addr = address_of(peer, connection)?;
        let relay = scope::relay_of(addr);
        let throttled = table.throttled.quota(peer, addr, now);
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
        Some(Route { addr: first_hop, relay: relay.map(|relay| (relay, name_of(&relay))), throttled })
    }

    /// Returns the name of the transport to the peer or to its relay.
    pub fn transport(&self) -> &'static str {
        match (scope::is_quic(&self.addr), scope::is_for_browsers(&self.addr)) {
            (true, false) => "QUIC",
            (true, true) => "WebTransport",
            (false, false) => "TCP",
            (false, true) => "WebSocket",
        }
    }
}
