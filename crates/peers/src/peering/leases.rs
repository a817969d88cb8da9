//! Connects to the peers that subsystems have leased.
//!
//! A leased peer need not be a neighbour in any room. The connection manager dials leased peers and does not
//! prune them. `net/protocols/lease.rs` has the table of leases.

use std::time::Instant;

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use warren_base::logs;
use warren_model::features;
use warren_net::internal::{CircuitLimit, connections::table::AGENT, scope};

use super::{
    Connections, Network,
    dialer::{dial_opts, one_circuit_each},
};

/// Maximum number of connected relays through which a leased peer is dialled in case it has a reservation
/// there.
const LEASE_RELAYS: usize = 3;

impl Connections {
    /// Gives each lease the best connection to its peer, and dials the peers that have none.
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
                // The first circuit that succeeds would win, even one that its relay cuts off early. So the
                // first dial leaves out the relays with low limits, if there is one with ample limits. If
                // this dial fails, the next one uses all relays.
                let is_ample = |addr: &Multiaddr| self.circuit_limit(addr) == Some(CircuitLimit::Ample);
                if leased.is_first_dial() && addrs.iter().any(is_ample) {
                    addrs.retain(|addr| self.circuit_limit(addr).unwrap_or_default() == CircuitLimit::Ample);
                }
                // Without an address, no timer is needed: a new address or relay arrives with an event, after
                // which this runs again.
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

    /// Notes the limits on circuits that relays have announced.
    pub fn set_circuit_limits(&mut self, announced: &[(PeerId, CircuitLimit)]) {
        if !features::HAS_LEASES {
            return;
        }
        for (relay, limit) in announced {
            if let Some(relay) = self.table.peers.get_mut(relay) {
                relay.circuit_limit = Some(*limit);
            }
        }
    }

    /// Returns the circuit limit of the relay in an address, if it is known: how much a relayed connection
    /// may carry. A relay that runs warren has an ample limit unless it has announced another one.
    fn circuit_limit(&self, addr: &Multiaddr) -> Option<CircuitLimit> {
        let relay = self.table.peers.get(&scope::relay_of(addr)?)?;
        let is_warren = relay.agent.as_ref().is_some_and(|agent| agent.starts_with(AGENT));
        relay.circuit_limit.or(is_warren.then_some(CircuitLimit::Ample))
    }

    /// Dials a leased peer sooner, because it has announced its addresses and is probably online.
    pub(super) fn hurry_lease(&self, peer: &PeerId) {
        if features::HAS_LEASES
            && let Some(leased) = self.streams.leases.lock().get(peer)
        {
            leased.hurry();
        }
    }

    pub fn is_leased(&self, peer: &PeerId) -> bool {
        features::HAS_LEASES && self.streams.leases.lock().get(peer).is_some()
    }

    /// Returns the addresses at which to dial a peer: those in the address book, and circuits through
    /// connected relays. So two peers with the same relay find each other without a common room.
    pub(crate) fn addresses_of(&self, peer: PeerId, now: Instant) -> Vec<Multiaddr> {
        let mut addrs = self.book.dialable(peer);
        // An address that a peer has merely reported may be that of an uninvolved host, so dials of
        // unconfirmed addresses are subject to a rate limit.
        self.hearsay.limit(&mut addrs, |addr| self.book.is_confirmed(peer, addr), now);
        let book_count = addrs.len();
        let max_addrs = addrs.len() + LEASE_RELAYS;
        for (relay, entry) in &self.table.peers {
            let Some(relay_addr) = &entry.dialled else { continue };
            if !entry.is_relay || scope::is_circuit(relay_addr) {
                continue;
            }
            let Ok(relay_addr) = relay_addr.clone().with_p2p(*relay) else { continue };
            // Relays that are bootstrap peers go before the others, so that the truncation keeps them.
            let at = if self.bootstraps.has(relay) { book_count } else { addrs.len() };
            addrs.insert(at, relay_addr.with(Protocol::P2pCircuit).with(Protocol::P2p(peer)));
        }
        addrs.truncate(max_addrs);
        one_circuit_each(&mut addrs, &self.table);
        addrs
    }
}
