//! Peers that have just answered a dial, although no connection came of it. They are online, and will soon be connected.

use std::time::{Duration, Instant};

use libp2p::PeerId;

/// For how long such a peer is expected. The next dial of either end comes within a few seconds.
const PATIENCE: Duration = Duration::from_secs(10);

/// The peers that are remembered. Few dials fail in this way at once, and the oldest makes way.
const PEERS: usize = 16;

#[derive(Default)]
pub(super) struct NearMisses {
    /// Each with the time of its failure, the oldest first.
    peers: Vec<(PeerId, Instant)>,
}

impl NearMisses {
    pub(super) fn add(&mut self, peer: PeerId, now: Instant) {
        self.peers.retain(|(other, failed)| *other != peer && now < *failed + PATIENCE);
        if self.peers.len() >= PEERS {
            self.peers.remove(0);
        }
        self.peers.push((peer, now));
    }

    pub(super) fn expected(&self, now: Instant) -> impl Iterator<Item = PeerId> {
        self.peers.iter().filter(move |(_, failed)| now < *failed + PATIENCE).map(|(peer, _)| *peer)
    }
}
