//! What the meeting by the mainline DHT needs of the connections.

use std::time::Instant;

use libp2p::{Multiaddr, PeerId};

use super::{
    Connections, Network,
    dialer::{dial_opts, one_circuit_each},
};
use crate::{
    base::logs,
    net::{connections::address_book::Source, scope},
};

impl Connections {
    /// Whether a lease waits for a connection to a peer.
    pub(crate) fn awaits(&self, peer: &PeerId) -> bool {
        self.leases.lock().get(peer).is_some_and(|leased| leased.due().is_some())
    }

    /// Checks the connections to a peer.
    pub(crate) fn check(&mut self, peer: PeerId) {
        if let Some(entry) = self.table.peers.get(&peer) {
            self.checks.request_all(peer, entry);
            self.checks.poll();
        }
    }

    /// Dials the addresses on a peer's card. Of those to be `punched`, it leaves the ones that may get packets. All are
    /// hearsay, and count as one dial.
    pub(crate) fn on_card(
        &mut self,
        peer: PeerId,
        addrs: Vec<Multiaddr>,
        punched: &mut [Option<Multiaddr>],
        network: &mut dyn Network,
        now: Instant,
    ) {
        self.book.learn(peer, addrs.iter().cloned(), Source::Dht, now);
        let is_public = |addr: &&Multiaddr| scope::ip_of(addr).is_some_and(scope::is_public);
        let mut all: Vec<Multiaddr> = punched.iter().flatten().filter(is_public).cloned().collect();
        let mut addrs: Vec<Multiaddr> =
            addrs.into_iter().filter_map(|addr| addr.with_p2p(peer).ok()).collect();
        one_circuit_each(&mut addrs, &self.table);
        // The first two of a network are left in, and a router may forward only TCP.
        let at = addrs.iter().position(|addr| !scope::is_quic(addr));
        all.extend(at.into_iter().chain(0..addrs.len()).map(|at| addrs[at].clone()));
        all.retain(|addr| self.book.networks().may_dial_peer(addr));
        self.hearsay.limit(&mut all, |addr| self.book.is_confirmed(peer, addr), now);
        punched.iter_mut().for_each(|addr| drop(addr.take_if(|addr| !all.contains(addr))));
        addrs.retain(|addr| all.contains(addr));
        if !addrs.is_empty()
            && let Err(e) = network.dial(dial_opts(&addrs))
        {
            logs::debug!("{peer} is not dialled at {addrs:?}: {e}");
        }
    }
}
