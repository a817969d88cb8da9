//! Connects the peers that subsystems have leased.

use std::time::Instant;

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};

use super::{
    Connections, Network,
    dialer::{dial_opts, one_circuit_each},
    limits,
};
use crate::{
    base::{features, logs},
    net::{CircuitLimit, connections::table::AGENT, scope},
};

impl Connections {
    /// Tells each lease its best connection, and dials the peers that have none.
    pub(super) fn poll_leases(&mut self, network: &mut dyn Network, now: Instant) {
        if !features::HAS_LEASES {
            return;
        }
        self.lease_due = None;
        for leased in &mut self.streams.leases.lock().peers {
            let connected = self.table.peers.get(&leased.peer);
            let best = connected.and_then(|peer| peer.best());
            leased.set_connection(best);
            if let Some(peer) = connected {
                if let Some(connection) = best.and_then(|id| peer.connections.get(&id)) {
                    leased.circuit_limit = self.circuit_limit(&connection.addr).unwrap_or_default();
                }
                continue;
            }
            if leased.due().is_some_and(|due| due <= now) {
                let mut addrs = self.addresses_of(leased.peer, now);
                // The first circuit that is made would win. If this dial fails, the next one has all relays.
                let is_ample = |addr: &Multiaddr| self.circuit_limit(addr) == Some(CircuitLimit::Ample);
                if leased.is_first_dial() && addrs.iter().any(is_ample) {
                    addrs.retain(|addr| self.circuit_limit(addr).unwrap_or_default() == CircuitLimit::Ample);
                }
                // An address or a relay comes with an event, after which this runs again.
                if addrs.is_empty() {
                    continue;
                }
                leased.on_dialled(now);
                if let Err(e) = network.dial(dial_opts(&addrs)) {
                    logs::debug!("{} is not dialled: {e}", leased.peer);
                }
            }
            self.lease_due = self.lease_due.into_iter().chain(leased.due()).min();
        }
    }

    /// Notes what relays have announced.
    pub(crate) fn set_circuit_limits(&mut self, announced: &[(PeerId, CircuitLimit)]) {
        for (relay, limit) in announced.iter().filter(|_| features::HAS_LEASES) {
            if let Some(relay) = self.table.peers.get_mut(relay) {
                relay.circuit_limit = Some(*limit);
            }
        }
    }

    /// That of the relay in an address, if it is known. A warren's is ample unless it has announced another one.
    fn circuit_limit(&self, addr: &Multiaddr) -> Option<CircuitLimit> {
        let relay = self.table.peers.get(&scope::relay_of(addr)?)?;
        let is_warren = relay.agent.as_ref().is_some_and(|agent| agent.starts_with(AGENT));
        relay.circuit_limit.or(is_warren.then_some(CircuitLimit::Ample))
    }

    /// A peer has announced its addresses, so it is probably there.
    pub(super) fn hurry_lease(&self, peer: &PeerId) {
        if features::HAS_LEASES
            && let Some(leased) = self.streams.leases.lock().get(peer)
        {
            leased.hurry();
        }
    }

    pub(crate) fn is_leased(&self, peer: &PeerId) -> bool {
        features::HAS_LEASES && self.streams.leases.lock().get(peer).is_some()
    }

    /// Those of the book, and circuits through connected relays: two peers with the same relay need no room to find each other.
    pub(crate) fn addresses_of(&self, peer: PeerId, now: Instant) -> Vec<Multiaddr> {
        let mut addrs = self.book.dialable(peer);
        self.hearsay.limit(&mut addrs, |addr| self.book.is_confirmed(peer, addr), now);
        let known = addrs.len();
        let most = addrs.len() + limits::LEASE_RELAYS;
        for (relay, entry) in &self.table.peers {
            let addr = entry.dialled.as_ref().filter(|addr| entry.is_relay && !scope::is_circuit(addr));
            if let Some(Ok(addr)) = addr.map(|addr| addr.clone().with_p2p(*relay)) {
                let at = if self.bootstraps.has(relay) { known } else { addrs.len() };
                addrs.insert(at, addr.with(Protocol::P2pCircuit).with(Protocol::P2p(peer)));
            }
        }
        addrs.truncate(most);
        one_circuit_each(&mut addrs, &self.table);
        addrs
    }
}
