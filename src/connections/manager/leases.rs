//! Connects the peers that subsystems have leased.

use std::time::Instant;

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};

use super::{
    Connections, Network,
    dialer::{dial_opts, one_circuit_each},
};
use crate::{features, limits, net::scope};

impl Connections {
    /// Tells each lease its best connection, and dials the peers that have none.
    pub(super) fn poll_leases(&mut self, network: &mut dyn Network, now: Instant) {
        if !features::HAS_LEASES {
            return;
        }
        self.lease_due = None;
        for leased in &mut self.leases.lock().peers {
            let connected = self.table.peers.get(&leased.peer);
            leased.set_connection(connected.and_then(|peer| peer.best()));
            if connected.is_some() {
                continue;
            }
            if leased.due().is_some_and(|due| due <= now) {
                let addrs = self.addresses_of(leased.peer, now);
                // An address or a relay comes with an event, after which this runs again.
                if addrs.is_empty() {
                    continue;
                }
                leased.on_dialled(now);
                if let Err(e) = network.dial(dial_opts(&addrs)) {
                    log::debug!("{} is not dialled: {e}", leased.peer);
                }
            }
            self.lease_due = self.lease_due.into_iter().chain(leased.due()).min();
        }
    }

    /// A peer has announced its addresses, so it is probably there.
    pub(super) fn hurry_lease(&self, peer: &PeerId) {
        if features::HAS_LEASES
            && let Some(leased) = self.leases.lock().get(peer)
        {
            leased.hurry();
        }
    }

    pub(super) fn is_leased(&self, peer: &PeerId) -> bool {
        features::HAS_LEASES && self.leases.lock().get(peer).is_some()
    }

    /// Those of the book, and circuits through connected relays: two peers with the same relay need no room to find each other.
    fn addresses_of(&self, peer: PeerId, now: Instant) -> Vec<Multiaddr> {
        let mut addrs = self.book.dialable(peer);
        self.hearsay.limit(&mut addrs, |addr| self.book.is_confirmed(peer, addr), now);
        let (known, most) = (addrs.len(), addrs.len() + limits::LEASE_RELAYS);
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
