//! Estimates the neighbours' clocks from the timestamps of their own messages. [`Clock`](super::Clock) uses
//! the estimates to check or replace the system clock. This module takes the time as an argument.

use std::{
    net::IpAddr,
    ops::Range,
    time::{Duration, Instant},
};

use libp2p::PeerId;
use warren_base::flat::FlatMap;
use warren_model::Timestamp;
use warren_net::internal::{relay::limits::CONNECTIONS, scope::Prefix};

use crate::limits;

/// The latest time that each neighbour has sent.
#[derive(Default)]
pub(super) struct Neighbours {
    by_peer: FlatMap<PeerId, Neighbour>,
    /// A cache of [`Self::compute`]: a span of time in which no neighbour's entry expires, and the clocks at
    /// its start. Handling one message reads the time six times, and each would sort the neighbours.
    cache: Option<(Range<Instant>, Vec<Timestamp>)>,
}

struct Neighbour {
    network: Prefix,
    time: Timestamp,
    /// Whether the neighbour takes its time from its own neighbours, perhaps from this node.
    is_borrowed: bool,
    /// When the message with `time` arrived.
    arrived: Instant,
}

impl Neighbours {
    /// Records the time in a neighbour's message. If the table is full, the oldest entry is evicted.
    pub(super) fn on_message(
        &mut self,
        peer: PeerId,
        ip: IpAddr,
        time: Timestamp,
        is_borrowed: bool,
        now: Instant,
    ) {
        if self.by_peer.len() >= CONNECTIONS as usize && !self.by_peer.contains_key(&peer) {
            let oldest = self.by_peer.values().map(|neighbour| neighbour.arrived).min();
            self.by_peer.retain(|_, neighbour| Some(neighbour.arrived) > oldest);
        }
        self.by_peer
            .insert(peer, Neighbour { network: Prefix::of_owner(ip), time, is_borrowed, arrived: now });
        let expiries = self.by_peer.values().map(|neighbour| neighbour.arrived + limits::MEMBER_SILENCE);
        let next_expiry = expiries.filter(|expiry| *expiry > now).min();
        self.cache = next_expiry.map(|expiry| (now..expiry, self.compute(now)));
    }

    pub(super) fn on_disconnected(&mut self, peer: &PeerId) {
        if self.by_peer.remove(peer).is_some() {
            self.cache = None;
        }
    }

    pub(super) fn len(&self) -> usize {
        self.by_peer.len()
    }

    /// Returns the median clock of each IP network at `now`, in ascending order. Each network counts once,
    /// since peer IDs cost nothing. Neighbours that have stopped announcing themselves are left out.
    pub(super) fn clocks(&self, now: Instant) -> Vec<Timestamp> {
        match &self.cache {
            Some((span, clocks)) if span.contains(&now) => {
                let age = now - span.start;
                clocks.iter().map(|clock| clock.ahead(age)).collect()
            }
            _ => self.compute(now),
        }
    }

    /// Returns whether any neighbour's system clock is near `time`, or `None` if no such clock is known. A
    /// borrowed time does not count as a system clock.
    pub(super) fn agree(&self, time: Timestamp, within: Duration, now: Instant) -> Option<bool> {
        let mut verdict = None;
        for neighbour in self.by_peer.values() {
            let age = now.saturating_duration_since(neighbour.arrived);
            if !neighbour.is_borrowed && age < limits::MEMBER_SILENCE {
                if neighbour.time.ahead(age).is_near(time, within) {
                    return Some(true);
                }
                verdict = Some(false);
            }
        }
        verdict
    }

    /// Computes [`Self::clocks`] without the cache.
    fn compute(&self, now: Instant) -> Vec<Timestamp> {
        let network_and_clock = |neighbour: &Neighbour| {
            let age = now.saturating_duration_since(neighbour.arrived);
            (age < limits::MEMBER_SILENCE).then(|| (neighbour.network, neighbour.time.ahead(age)))
        };
        let mut all: Vec<(Prefix, Timestamp)> = self.by_peer.values().filter_map(network_and_clock).collect();
        all.sort_unstable();
        let networks = all.chunk_by(|(network, _), (next, _)| network == next);
        let median =
            |network: &[(Prefix, Timestamp)]| network.get((network.len() - 1) / 2).map(|(_, clock)| *clock);
        let mut clocks: Vec<Timestamp> = networks.filter_map(median).collect();
        clocks.sort_unstable();
        clocks
    }
}
