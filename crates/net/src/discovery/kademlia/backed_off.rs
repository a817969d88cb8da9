//! Remembers peers that could not be reached recently, so that DHT queries skip them.

use std::time::Instant;

use libp2p::PeerId;
use warren_base::flat::FlatMap;

use super::limits;

/// The peers that lookups do not dial for now, each with the end of its back-off. Until the other nodes
/// notice that a peer has left, they include it in every response, and every query would wait for it again.
#[derive(Default)]
pub struct BackedOff(FlatMap<PeerId, Instant>);

impl BackedOff {
    /// Backs off a peer after a failed dial.
    pub fn failed(&mut self, peer: PeerId, now: Instant) {
        if self.0.len() >= limits::DHT_BACKED_OFF {
            self.0.retain(|_, until| *until > now);
        }
        // A table that is still full means an attack. The peer is then not recorded, and only the limit on
        // the rate of the lookups' dials protects this node.
        if self.0.len() < limits::DHT_BACKED_OFF {
            self.0.insert(peer, now + limits::DHT_BACKOFF);
        }
    }

    /// Ends the back-off of a peer that has connected.
    pub fn connected(&mut self, peer: &PeerId) {
        self.0.remove(peer);
    }

    pub fn contains(&self, peer: &PeerId, now: Instant) -> bool {
        self.0.get(peer).is_some_and(|until| *until > now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreachable_peer_is_backed_off_until_the_time_has_passed_or_it_connects() {
        let (mut backed_off, now) = (BackedOff::default(), Instant::now());
        let [gone, back] = std::array::from_fn(|_| PeerId::random());
        backed_off.failed(gone, now);
        backed_off.failed(back, now);
        backed_off.connected(&back);
        assert!(backed_off.contains(&gone, now) && !backed_off.contains(&back, now));
        assert!(!backed_off.contains(&gone, now + limits::DHT_BACKOFF));
    }

    #[test]
    fn slots_are_limited_and_expire() {
        let (mut backed_off, now) = (BackedOff::default(), Instant::now());
        (0..2 * limits::DHT_BACKED_OFF).for_each(|_| backed_off.failed(PeerId::random(), now));
        assert_eq!(backed_off.0.len(), limits::DHT_BACKED_OFF);
        backed_off.failed(PeerId::random(), now + limits::DHT_BACKOFF);
        assert_eq!(backed_off.0.len(), 1);
    }
}
