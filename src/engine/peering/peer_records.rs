//! The methods of the connection manager for `engine/meeting`, which finds the address records of peers in
//! the mainline DHT.
//!
//! The addresses in a record are *hearsay*: they may be those of a third party, so packets to them are
//! rate-limited.
//!
//! An *address record* is the entry in which a peer publishes where it can be reached. The *mainline DHT* is
//! BitTorrent's public DHT.

use std::time::Instant;

use libp2p::{Multiaddr, PeerId};

use super::{
    Connections, Network,
    dialer::{dial_opts, one_circuit_each},
};
use crate::{
    base::logs,
    net::{
        connections::address_book::{Book, Source},
        discovery::hearsay::Hearsay,
        scope,
    },
};

impl Connections {
    /// Whether a subsystem has leased a peer (requested a connection to it), and still waits for that
    /// connection.
    pub(crate) fn awaits(&self, peer: &PeerId) -> bool {
        self.streams.leases.lock().get(peer).is_some_and(|leased| leased.due().is_some())
    }

    /// Pings the connections to a peer, to test whether they are alive.
    pub(crate) fn check(&mut self, peer: PeerId) {
        if let Some(entry) = self.table.peers.get(&peer) {
            self.checks.request_all(peer, entry);
            self.checks.poll();
        }
    }

    /// Dials the addresses `addrs` from a peer's address record. `punched` are the targets of a hole punch;
    /// those that must not get packets are set to `None`. `is_trusted`: the record comes from a peer that
    /// shares a secret with this node, such as a member of a private room or a paired peer.
    pub(crate) fn on_address_record(
        &mut self,
        peer: PeerId,
        addrs: Vec<Multiaddr>,
        punched: &mut [Option<Multiaddr>],
        is_trusted: bool,
        network: &mut dyn Network,
        now: Instant,
    ) {
        self.book.learn(peer, addrs.iter().cloned(), Source::Dht, now);
        let mut addrs: Vec<Multiaddr> =
            addrs.into_iter().filter_map(|addr| addr.with_p2p(peer).ok()).collect();
        one_circuit_each(&mut addrs, &self.table);
        let all = allowed(&self.book, &self.hearsay, peer, &addrs, punched, is_trusted, now);
        for target in punched {
            if target.as_ref().is_some_and(|addr| !all.contains(addr)) {
                *target = None;
            }
        }
        addrs.retain(|addr| all.contains(addr));
        if !addrs.is_empty()
            && let Err(e) = network.dial(dial_opts(&addrs))
        {
            logs::debug!("{peer} is not dialled at {addrs:?}: {e}");
        }
    }
}

/// Returns the addresses from a record that may get packets now. They are hearsay, and together count as one
/// dial.
///
/// The hole punch of a member or a contact has a budget of its own. A home behind a NAT answers no dial, so
/// dials use up the budget for that home's network within a minute. Only a hole punch can then still make a
/// connection.
fn allowed(
    book: &Book,
    hearsay: &Hearsay,
    peer: PeerId,
    dialled: &[Multiaddr],
    punched: &[Option<Multiaddr>],
    is_trusted: bool,
    now: Instant,
) -> Vec<Multiaddr> {
    let is_public = |addr: &&Multiaddr| scope::ip_of(addr).is_some_and(scope::is_public);
    let mut all: Vec<Multiaddr> = punched.iter().flatten().filter(is_public).cloned().collect();
    let mut trusted = all.clone();
    trusted.retain(|addr| is_trusted && scope::ip_of(addr).is_some_and(|ip| hearsay.take_punch(ip, now)));
    // Put a TCP address first: only the first two addresses of a network are kept, and a router may forward
    // only TCP.
    let at = dialled.iter().position(|addr| !scope::is_quic(addr));
    all.extend(at.into_iter().chain(0..dialled.len()).map(|at| dialled[at].clone()));
    all.retain(|addr| book.networks().may_dial_peer(addr));
    hearsay.limit(&mut all, |addr| trusted.contains(addr) || book.is_confirmed(peer, addr), now);
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        net::discovery::limits::{HEARSAY_BURST, HEARSAY_PUNCH_BURST, HEARSAY_PUNCH_PACE},
        tests::addr,
    };

    #[test]
    fn only_a_trusted_punch_goes_on_when_the_dials_of_a_network_are_used_up() {
        let (peer, now) = (PeerId::random(), Instant::now());
        let (book, hearsay) = (Book::new(PeerId::random()), Hearsay::default());
        let (dial, punch) = (addr("/ip4/45.1.1.1/tcp/4001"), addr("/ip4/45.1.1.1/udp/1/quic-v1"));
        let (dialled, punched) = ([dial.clone()], [Some(punch.clone())]);
        let card = |is_trusted| allowed(&book, &hearsay, peer, &dialled, &punched, is_trusted, now);
        for _ in 0..HEARSAY_BURST {
            assert!(card(true).contains(&dial));
        }
        assert_eq!(card(false), []);
        for _ in HEARSAY_BURST..HEARSAY_PUNCH_BURST {
            assert_eq!(card(true), std::slice::from_ref(&punch));
        }
        assert_eq!(card(true), []);
        assert_eq!(
            allowed(&book, &hearsay, peer, &dialled, &punched, true, now + HEARSAY_PUNCH_PACE),
            [punch]
        );
    }
}
