//! Tracks the peers that are not connected, but probably will be soon.
//!
//! The key of a private room changes when a member is removed. A node that confirms that its own key is still
//! current waits for the answers of these peers, since the first peer that answers may have been removed from
//! the room.

use std::time::{Duration, Instant};

use libp2p::PeerId;
use warren_base::flat::FlatMap;

/// How long a peer is expected after the latest reason to expect it. The next dial of either end comes within
/// a few seconds.
const EXPECTED_FOR: Duration = Duration::from_secs(10);

/// Maximum number of remembered peers. A node has fewer neighbours than that in a room. The oldest entry is
/// evicted.
const MAX_PEERS: usize = 16;

/// The reason why a peer is expected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ExpectedBecause {
    /// The peer has answered a dial, although no connection came of it. So it is online.
    FailedHandshake,
    /// The last connection to the peer has closed. If this machine has slept, that does not mean that the
    /// peer is offline.
    LostConnection,
}

/// A peer that is expected to connect.
struct Expectation {
    peer: PeerId,
    reason: ExpectedBecause,
    since: Instant,
}

impl Expectation {
    fn is_current(&self, now: Instant) -> bool {
        now < self.since + EXPECTED_FOR
    }
}

#[derive(Default)]
pub(super) struct ExpectedPeers {
    /// The latest expectation of each peer, the oldest first.
    expectations: Vec<Expectation>,
    /// The peers whose dial back-off was cut short while this node waits to confirm a room's key, and when
    /// that happened.
    hurried_at: FlatMap<PeerId, Instant>,
}

impl ExpectedPeers {
    pub(super) fn add(&mut self, peer: PeerId, reason: ExpectedBecause, now: Instant) {
        self.expectations.retain(|other| other.peer != peer && other.is_current(now));
        if self.expectations.len() >= MAX_PEERS {
            self.expectations.remove(0);
        }
        self.expectations.push(Expectation { peer, reason, since: now });
    }

    /// Returns the peers whose latest reason is recent, and of this kind.
    pub(super) fn with_reason(&self, wanted: ExpectedBecause, now: Instant) -> impl Iterator<Item = PeerId> {
        let is_wanted = move |expected: &&Expectation| expected.reason == wanted && expected.is_current(now);
        self.expectations.iter().filter(is_wanted).map(|expected| expected.peer)
    }

    /// Returns whether a peer may be dialled without waiting for its back-off. That is allowed only once
    /// during each wait for a key.
    pub(super) fn try_hurry(&mut self, peer: PeerId, now: Instant) -> bool {
        let is_first = !self.hurried_at.contains_key(&peer);
        if is_first {
            self.hurried_at.insert(peer, now);
        }
        is_first
    }

    pub(super) fn hurried_at(&self, peer: &PeerId) -> Option<Instant> {
        self.hurried_at.get(peer).copied()
    }

    /// Notes that the wait for a key is over.
    pub(super) fn end_wait(&mut self) {
        self.hurried_at = FlatMap::default();
    }
}
