//! Remembers which relays have throttled this node's circuits to which peers.
//!
//! The notices are kept apart from the connections, because a circuit that replaces a throttled one at the
//! same relay has the same quota.

use std::time::{Duration, Instant};

use libp2p::{Multiaddr, PeerId};

use crate::{
    relay::{
        limits::THROTTLE_NOTICE_INTERVAL,
        throttling::{QuotaKind, ThrottleNotice},
    },
    scope,
};

/// Time after the latest notice at which throttling counts as over. It outlasts two lost notices, and the
/// pause in which the ends replace a circuit.
pub const THROTTLING_LAPSE: Duration = THROTTLE_NOTICE_INTERVAL.saturating_mul(4);

/// Time for which no connection is moved to a relay that has throttled it. The quota is hourly, so an earlier
/// return would gain little.
const AVOIDANCE: Duration = Duration::from_secs(10 * 60);

/// Maximum number of notices that are kept: one for each circuit that two relays give a peer by default.
const NOTICES: usize = 32;

/// The latest notice for each relay and peer with its time, the oldest first.
#[derive(Default)]
pub struct ThrottledCircuits(Vec<(ThrottleNotice, Instant)>);

impl ThrottledCircuits {
    pub fn add(&mut self, notice: ThrottleNotice, now: Instant) {
        self.0.retain(|(other, _)| other.relay != notice.relay || other.peer != notice.peer);
        if self.0.len() == NOTICES {
            self.0.remove(0);
        }
        self.0.push((notice, now));
    }

    /// Whether any circuit is throttled.
    pub fn has_any(&self, now: Instant) -> bool {
        self.0.last().is_some_and(|(_, at)| now < *at + THROTTLING_LAPSE)
    }

    /// Returns the quota that is used up, if the connection to `peer` at `addr` is throttled.
    pub fn quota(&self, peer: &PeerId, addr: &Multiaddr, now: Instant) -> Option<QuotaKind> {
        let (notice, at) = self.latest(peer, scope::relay_of(addr)?)?;
        (now < at + THROTTLING_LAPSE).then_some(notice.quota)
    }

    /// Whether a new circuit to `peer` through `relay` would probably be throttled.
    pub fn is_avoided(&self, peer: &PeerId, relay: PeerId, now: Instant) -> bool {
        self.latest(peer, relay).is_some_and(|(_, at)| now < at + AVOIDANCE)
    }

    fn latest(&self, peer: &PeerId, relay: PeerId) -> Option<(ThrottleNotice, Instant)> {
        let applies =
            |notice: &ThrottleNotice| notice.relay == relay && notice.peer.is_none_or(|end| end == *peer);
        self.0.iter().rfind(|(notice, _)| applies(notice)).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{addr, peer};

    #[test]
    fn a_notice_applies_to_its_peer_or_else_to_all_and_lapses() {
        let now = Instant::now();
        let relay = peer(1);
        let circuit = addr(&format!("/ip4/192.0.2.1/tcp/1/p2p/{relay}/p2p-circuit"));
        let quota = QuotaKind::Members;
        let mut throttled = ThrottledCircuits::default();
        throttled.add(ThrottleNotice { relay, peer: Some(peer(2)), quota }, now);
        assert_eq!(throttled.quota(&peer(2), &circuit, now), Some(quota));
        assert_eq!(throttled.quota(&peer(3), &circuit, now), None);
        assert_eq!(throttled.quota(&peer(2), &addr("/ip4/192.0.2.1/tcp/1"), now), None);
        throttled.add(ThrottleNotice { relay, peer: None, quota }, now);
        assert_eq!(throttled.quota(&peer(3), &circuit, now), Some(quota));

        let later = now + THROTTLING_LAPSE;
        assert_eq!(throttled.quota(&peer(2), &circuit, later), None);
        assert!(!throttled.has_any(later) && throttled.is_avoided(&peer(2), relay, later));
        assert!(!throttled.is_avoided(&peer(2), relay, now + AVOIDANCE));
    }
}
