//! Selects the few addresses of a peer that the DHT keeps or announces.

use libp2p::{Multiaddr, PeerId};

use super::limits;
use crate::{
    limits::ADDRESS_BYTES,
    own_addresses,
    scope::{self, peer_of},
};

/// The factor that separates the rounds in a sort key. It exceeds the number of kinds of addresses.
const ROUND_FACTOR: u8 = 16;

/// The last round that a sort key of one byte can hold. Later rounds share its keys.
const LAST_ROUND: usize = 15;

/// A peer with its addresses, which do not end with its ID.
pub type Contact = (PeerId, Vec<Multiaddr>);

/// Collects up to [`limits::DHT_ADDRESSES`] addresses in rounds: one of each kind, then a second of each, and
/// so on. Many addresses of one IP family or transport thus cannot displace the only one that works here.
#[derive(Default)]
pub(super) struct BestAddresses {
    /// The best first.
    addrs: Vec<Multiaddr>,
    /// The sort key of each address: [`ROUND_FACTOR`] times its round, plus its kind.
    ranks: Vec<u8>,
}

impl BestAddresses {
    pub(super) fn add(&mut self, addr: &Multiaddr) {
        let addr = without_peer(addr);
        if addr.len() > ADDRESS_BYTES || self.addrs.contains(&addr) {
            return;
        }
        let hop = scope::next_hop(&addr);
        let family = u8::from(hop.is_some_and(|ip| ip.is_ipv6()));
        // From 0 to 3: QUIC over IPv4, TCP over IPv4, QUIC over IPv6, TCP over IPv6.
        let transport_rank = 2 * family + u8::from(!scope::is_quic(&addr));
        // Within a round, the lower kind wins. Circuits come first, since they work if any address does. Then
        // come public addresses, and then local ones, since every home has the same. `first_round` is the
        // round of a kind's first address: transports other than QUIC and TCP begin only after all others.
        // So the kinds are: 0 and 1 for circuits, 2 to 5 for public addresses, 6 to 9 for local ones, and 10
        // for other transports.
        let (kind, first_round) = match hop {
            _ if !scope::is_transport_address(&addr) => (10, limits::DHT_ADDRESSES),
            _ if scope::is_circuit(&addr) => (family, 0),
            Some(ip) if scope::is_public(ip) => (2 + transport_rank, 0),
            _ => (6 + transport_rank, 0),
        };
        let round = first_round + self.ranks.iter().filter(|rank| *rank % ROUND_FACTOR == kind).count();
        let rank = ROUND_FACTOR * round.min(LAST_ROUND) as u8 + kind;
        let at = self.ranks.iter().take_while(|other| **other <= rank).count();
        if at < limits::DHT_ADDRESSES {
            // Truncate before inserting, so that the vectors do not grow.
            self.ranks.truncate(limits::DHT_ADDRESSES - 1);
            self.addrs.truncate(limits::DHT_ADDRESSES - 1);
            self.ranks.insert(at, rank);
            self.addrs.insert(at, addr);
        }
    }

    pub(super) fn finish(self) -> Vec<Multiaddr> {
        self.addrs
    }
}

/// Selects the addresses that this node announces. It keeps one circuit per relay and IP family, since
/// further ones lead to the same relay.
pub(super) fn announced(mut own: Vec<Multiaddr>, networks: &scope::Networks) -> Vec<Multiaddr> {
    own.sort_by_key(|addr| (own_addresses::rank(addr), networks.rank(addr)));
    let relay_and_family =
        |addr: &Multiaddr| Some((scope::relay_of(addr)?, scope::next_hop(addr)?.is_ipv6()));
    let mut best = BestAddresses::default();
    for addr in &own {
        // A loopback address is announced only if this node would dial such an address itself.
        let is_useless_loopback =
            scope::ip_of(addr).is_some_and(|ip| ip.is_loopback()) && !networks.may_dial(addr);
        let route = relay_and_family(addr);
        let is_duplicate_circuit =
            route.is_some() && best.addrs.iter().any(|other| relay_and_family(other) == route);
        if !is_useless_loopback && !is_duplicate_circuit {
            best.add(addr);
        }
    }
    best.finish()
}

/// An address without the peer at its end, which some sources omit.
pub(super) fn without_peer(addr: &Multiaddr) -> Multiaddr {
    let mut addr = addr.clone();
    if peer_of(&addr).is_some() {
        addr.pop();
    }
    addr
}
