//! Limits the inbound streams of a protocol, and selects the stream to evict when the limit is reached.
//!
//! Without eviction, a peer that opens streams and stays silent could keep all others from being served.

use std::time::{Duration, Instant};

use libp2p::PeerId;

use crate::{
    limits,
    shares::{Origin, displaced},
};

/// The peer that opened a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caller {
    pub peer: PeerId,
    /// The IP address under which the stream counts for the limits per network, or `None` if the peer is
    /// exempt. For a relayed peer, this is the relay's address.
    pub origin: Origin,
}

/// Identifies one use of a slot. The counter wraps around.
pub(super) type SlotId = u32;

/// Up to `capacity` slots. Each holds a `T`, which is dropped on eviction to stop the slot's user.
pub(super) struct Slots<T> {
    capacity: usize,
    /// Maximum number of slots for one peer.
    pub(super) share: usize,
    /// The oldest first.
    taken: Vec<Taken<T>>,
    next_id: SlotId,
}

struct Taken<T> {
    id: SlotId,
    caller: Caller,
    /// From this time on, the slot can be evicted for any other stream when none is free.
    slow_at: Instant,
    content: T,
}

/// How a new stream gets its slot.
enum Vacancy {
    Free,
    /// The stream with this index in `taken` has to be evicted.
    Evict(usize),
}

impl<T> Slots<T> {
    pub(super) fn new(capacity: usize) -> Self {
        Slots { capacity, share: limits::STREAMS_PER_PEER, taken: Vec::new(), next_id: 0 }
    }

    /// Takes a slot. Returns `None`, and drops `content`, if there is no slot for this peer. After the
    /// timeout `patience`, the stream counts as slow and may be evicted; see [`Protocol::serve_for`].
    ///
    /// [`Protocol::serve_for`]: super::Protocol::serve_for
    pub(super) fn take(
        &mut self,
        caller: Caller,
        content: T,
        patience: Duration,
        now: Instant,
    ) -> Option<SlotId> {
        if let Vacancy::Evict(at) = self.find_slot(caller, now)? {
            self.taken.remove(at);
        }
        let id = self.next_id;
        self.next_id = id.wrapping_add(1);
        self.taken.push(Taken { id, caller, slow_at: now + patience, content });
        Some(id)
    }

    /// Whether [`Self::take`] would succeed.
    pub(super) fn has_slot_for(&self, caller: Caller, now: Instant) -> bool {
        self.find_slot(caller, now).is_some()
    }

    /// Decides how a new stream of `caller` gets a slot. Returns `None` to refuse the stream.
    ///
    /// A peer at its own limit loses its oldest slot, which may belong to a dead connection. When all slots
    /// are taken, the IP network that holds the most loses one, if it holds more than the caller's network
    /// then would, or the caller is exempt. Failing that, a slow stream loses its slot.
    fn find_slot(&self, caller: Caller, now: Instant) -> Option<Vacancy> {
        let mut of_peer = self.taken.iter().enumerate().filter(|(_, taken)| taken.caller.peer == caller.peer);
        let oldest = of_peer.next();
        if let Some((at, _)) = oldest
            && 1 + of_peer.count() >= self.share
        {
            return Some(Vacancy::Evict(at));
        }
        if self.taken.len() < self.capacity {
            return Some(Vacancy::Free);
        }
        // `displaced` picks a stream of the network that has the most. Each stream counts with size 1.
        let taken = self.taken.iter().enumerate().map(|(at, taken)| (at, taken.caller.origin, 1));
        let is_slow = |taken: &Taken<T>| now >= taken.slow_at;
        displaced((caller.origin, 1), taken)
            .or_else(|| self.taken.iter().position(is_slow))
            .map(Vacancy::Evict)
    }

    /// Frees a slot and returns its content, or `None` if it is free already.
    pub(super) fn free(&mut self, id: SlotId) -> Option<T> {
        let at = self.taken.iter().position(|taken| taken.id == id)?;
        Some(self.taken.remove(at).content)
    }

    /// Frees the oldest slot.
    pub(super) fn pop(&mut self) -> Option<(Caller, T)> {
        if self.taken.is_empty() {
            return None;
        }
        let first = self.taken.remove(0);
        Some((first.caller, first.content))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.taken.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn caller(ip: &str) -> Caller {
        Caller { peer: PeerId::random(), origin: ip.parse().ok() }
    }

    /// The peers that hold slots.
    fn holders(slots: &Slots<()>) -> Vec<PeerId> {
        slots.taken.iter().map(|taken| taken.caller.peer).collect()
    }

    #[test]
    fn a_peer_has_a_small_share_and_keeps_its_latest_streams() {
        let (mut slots, now) = (Slots::new(8), Instant::now());
        let (greedy, other) = (caller("198.51.100.1"), caller("198.51.100.2"));
        let ids: Vec<SlotId> =
            (0..20).filter_map(|_| slots.take(greedy, (), limits::STREAM_PATIENCE, now)).collect();
        assert_eq!((ids.len(), slots.taken.len()), (20, limits::STREAMS_PER_PEER));
        assert!(slots.free(ids[0]).is_none() && slots.free(ids[19]).is_some());
        assert!(slots.take(other, (), limits::STREAM_PATIENCE, now).is_some());
    }

    #[test]
    fn a_network_with_many_peers_makes_way_for_others() {
        let (mut slots, now) = (Slots::new(8), Instant::now());
        let first = caller("192.0.2.1");
        slots.take(first, (), limits::STREAM_PATIENCE, now);
        for host in 0..100 {
            slots.take(caller(&format!("198.51.100.{host}")), (), limits::STREAM_PATIENCE, now);
        }
        assert_eq!(holders(&slots).len(), 8);
        let later = [caller("203.0.113.1"), caller("192.0.2.2"), caller("a neighbour")];
        assert!(later.iter().all(|caller| slots.take(*caller, (), limits::STREAM_PATIENCE, now).is_some()));
        let held = holders(&slots);
        assert!(held.contains(&first.peer) && later.iter().all(|caller| held.contains(&caller.peer)));
    }

    /// All peers behind one relay, and all in this machine's own network, are in one place.
    #[test]
    fn a_slow_stream_makes_way_in_the_same_network() {
        for ip in ["198.51.100.1", "a neighbour"] {
            let (mut slots, now) = (Slots::new(8), Instant::now());
            let silent: Vec<Caller> = (0..8).map(|_| caller(ip)).collect();
            silent
                .iter()
                .for_each(|caller| assert!(slots.take(*caller, (), limits::STREAM_PATIENCE, now).is_some()));
            assert!(
                slots.take(caller(ip), (), limits::STREAM_PATIENCE, now).is_none(),
                "they may be about to finish"
            );
            assert!(
                slots.take(caller(ip), (), limits::STREAM_PATIENCE, now + limits::STREAM_PATIENCE).is_some()
            );
            assert!(!holders(&slots).contains(&silent[0].peer));
        }
    }

    #[test]
    fn the_oldest_is_the_next() {
        let (mut slots, now) = (Slots::new(4), Instant::now());
        let both = [caller("192.0.2.1"), caller("198.51.100.2")];
        both.iter()
            .for_each(|caller| assert!(slots.take(*caller, (), limits::STREAM_PATIENCE, now).is_some()));
        assert_eq!([slots.pop(), slots.pop(), slots.pop()], [Some((both[0], ())), Some((both[1], ())), None]);
        assert!(slots.is_empty());
    }
}
