//! Tracks the peers that are not connected, but probably will be soon.
//!
//! The key of a private room changes when a member is removed. A node that confirms that its own key is still
//! current waits for the answers of these peers, since the first peer that answers may have been removed from
//! the room.

use std::time::{Duration, Instant};

use libp2p::PeerId;

use crate::base::flat::FlatMap;

/// How long a peer is expected after its latest `Sign`. The next dial of either end comes within a few
/// seconds.
const SIGN_LIFETIME: Duration = Duration::from_secs(10);

/// Maximum number of remembered peers. A node has fewer neighbours than that in a room. The oldest entry is
/// evicted.
const MAX_PEERS: usize = 16;

/// The reason why a peer is expected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sign {
    /// The peer has answered a dial, although no connection came of it. So it is online.
    FailedHandshake,
    /// The last connection to the peer has closed. If this machine has slept, that does not mean that the
    /// peer is offline.
    LostConnection,
}

#[derive(Default)]
pub(super) struct ExpectedPeers {
    /// The latest sign of each peer, the oldest first.
    signs: Vec<(PeerId, Sign, Instant)>,
    /// The peers whose dial back-off was cut short while this node waits to confirm a room's key, and when
    /// that happened.
    hurried: FlatMap<PeerId, Instant>,
}

impl ExpectedPeers {
    pub(super) fn add(&mut self, peer: PeerId, sign: Sign, now: Instant) {
        self.signs.retain(|(other, _, time)| *other != peer && now < *time + SIGN_LIFETIME);
        if self.signs.len() >= MAX_PEERS {
            self.signs.remove(0);
        }
        self.signs.push((peer, sign, now));
    }

    /// Returns the peers whose latest sign is recent, and of this kind.
    pub(super) fn with_sign(&self, wanted: Sign, now: Instant) -> impl Iterator<Item = PeerId> {
        let recent =
            self.signs.iter().filter(move |(_, sign, time)| *sign == wanted && now < *time + SIGN_LIFETIME);
        recent.map(|(peer, ..)| *peer)
    }

    /// Returns whether a peer may be dialled without waiting for its back-off. That is allowed only once
    /// during each wait for a key.
    pub(super) fn try_hurry(&mut self, peer: PeerId, now: Instant) -> bool {
        let is_first = !self.hurried.contains_key(&peer);
        if is_first {
            self.hurried.insert(peer, now);
        }
        is_first
    }

    pub(super) fn hurried_at(&self, peer: &PeerId) -> Option<Instant> {
        self.hurried.get(peer).copied()
    }

    /// Notes that the wait for a key is over.
    pub(super) fn end_wait(&mut self) {
        self.hurried = FlatMap::default();
    }
}
