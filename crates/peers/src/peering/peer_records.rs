//! The methods of the connection manager for `meeting`, which finds the address records of peers in
//! the mainline DHT.
//!
//! The addresses in a peer's record may be those of a third party, so packets to them are rate-limited.

use std::time::Instant;

use libp2p::{Multiaddr, PeerId};
use warren_base::logs;
use warren_net::internal::{
    connections::address_book::{Book, Source},
    discovery::hearsay::Hearsay,
    scope,
};

use super::{
    Connections, Network,
    dialer::{dial_opts, one_circuit_each},
};

impl Connections {
    /// Whether a subsystem has leased a peer (requested a connection to it), and still waits for that
    /// connection.
    pub fn awaits_leased_peer(&self, peer: &PeerId) -> bool {
        self.streams.leases.lock().get(peer).is_some_and(|leased| leased.due().is_some())
    }

    /// Pings the connections to a peer, to test whether they are alive.
    pub fn check(&mut self, peer: PeerId) {
        if let Some(entry) = self.table.peers.get(&peer) {
            self.checks.request_all(peer, entry);
            self.checks.poll();
        }
    }

    /// Dials the addresses `addrs` from a peer's address record. `punch_targets` are the targets of a hole
    /// punch; those that must not get packets are set to `None`. `is_trusted`: the record comes from a peer
    /// that shares a secret with this node, such as a member of a private room or a paired peer.
    pub fn on_address_record(
        &mut self,
        peer: PeerId,
        addrs: Vec<Multiaddr>,
        punch_targets: &mut [Option<Multiaddr>],
        is_trusted: bool,
        network: &mut dyn Network,
        now: Instant,
    ) {
        self.book.learn(peer, addrs.iter().cloned(), Source::Dht, now);
        let mut addrs: Vec<Multiaddr> =
            addrs.into_iter().filter_map(|addr| addr.with_p2p(peer).ok()).collect();
        one_circuit_each(&mut addrs, &self.table);
        let allowed_addrs =
            addrs_within_budget(&self.book, &self.hearsay, peer, &addrs, punch_targets, is_trusted, now);
        for target in punch_targets {
            if target.as_ref().is_some_and(|addr| !allowed_addrs.contains(addr)) {
                *target = None;
            }
        }
        addrs.retain(|addr| allowed_addrs.contains(addr));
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
/// With `is_trusted`, the hole punch has a budget of its own. A home behind a NAT answers no dial, so dials
/// use up the budget for that home's network within a minute. Only a hole punch can then still make a
/// connection.
fn addrs_within_budget(
    book: &Book,
    hearsay: &Hearsay,
    peer: PeerId,
    dial_targets: &[Multiaddr],
    punch_targets: &[Option<Multiaddr>],
    is_trusted: bool,
    now: Instant,
) -> Vec<Multiaddr> {
    let is_public = |addr: &&Multiaddr| scope::ip_of(addr).is_some_and(scope::is_public);
    let mut allowed: Vec<Multiaddr> = punch_targets.iter().flatten().filter(is_public).cloned().collect();
    let mut exempt_punches = allowed.clone();
    exempt_punches
        .retain(|addr| is_trusted && scope::ip_of(addr).is_some_and(|ip| hearsay.take_punch(ip, now)));
    // Put a TCP address first: only the first two addresses of a network are kept, and a router may forward
    // only TCP.
    let first_tcp = dial_targets.iter().find(|addr| !scope::is_quic(addr));
    allowed.extend(first_tcp.into_iter().chain(dial_targets).cloned());
    allowed.retain(|addr| book.networks().may_dial_peer(addr));
    hearsay.limit(&mut allowed, |addr| exempt_punches.contains(addr) || book.is_confirmed(peer, addr), now);
    allowed
}

#[cfg(test)]
mod tests {
    use warren_base::testing::addr;
    use warren_net::internal::discovery::limits::{HEARSAY_BURST, HEARSAY_PUNCH_BURST, HEARSAY_PUNCH_PACE};

    use super::*;

    #[test]
    fn only_a_trusted_punch_goes_on_when_the_dials_of_a_network_are_used_up() {
        let (peer, now) = (PeerId::random(), Instant::now());
        let (book, hearsay) = (Book::new(PeerId::random()), Hearsay::default());
        let (dial, punch) = (addr("/ip4/45.1.1.1/tcp/4001"), addr("/ip4/45.1.1.1/udp/1/quic-v1"));
        let (dial_targets, punch_targets) = ([dial.clone()], [Some(punch.clone())]);
        let from_record = |is_trusted| {
            addrs_within_budget(&book, &hearsay, peer, &dial_targets, &punch_targets, is_trusted, now)
        };
        for _ in 0..HEARSAY_BURST {
            assert!(from_record(true).contains(&dial));
        }
        assert_eq!(from_record(false), []);
        for _ in HEARSAY_BURST..HEARSAY_PUNCH_BURST {
            assert_eq!(from_record(true), std::slice::from_ref(&punch));
        }
        assert_eq!(from_record(true), []);
        assert_eq!(
            addrs_within_budget(
                &book,
                &hearsay,
                peer,
                &dial_targets,
                &punch_targets,
                true,
                now + HEARSAY_PUNCH_PACE
            ),
            [punch]
        );
    }
}
