//! The clocks of the neighbours, as their own messages show them. Pure.

use std::{net::IpAddr, time::Instant};

use libp2p::PeerId;

use crate::{flat::FlatMap, limits, model::Timestamp, net::scope::Prefix};

/// What each neighbour sent last as its own time.
#[derive(Default)]
pub(super) struct Neighbours(FlatMap<PeerId, Neighbour>);

struct Neighbour {
    network: Prefix,
    time: Timestamp,
    arrived: Instant,
}

impl Neighbours {
    pub(super) fn on_message(&mut self, peer: PeerId, ip: IpAddr, time: Timestamp, now: Instant) {
        if self.0.len() >= limits::CONNECTIONS as usize && !self.0.contains_key(&peer) {
            let oldest = self.0.values().map(|neighbour| neighbour.arrived).min();
            self.0.retain(|_, neighbour| Some(neighbour.arrived) > oldest);
        }
        self.0.insert(peer, Neighbour { network: Prefix::of_owner(ip), time, arrived: now });
    }

    pub(super) fn on_disconnected(&mut self, peer: &PeerId) {
        self.0.remove(peer);
    }

    /// The time at `now` by the neighbours in each network, in ascending order: one for each network, since peer IDs cost
    /// nothing. Those that announce themselves no more do not count.
    pub(super) fn clocks(&self, now: Instant) -> Vec<Timestamp> {
        let of_neighbour = |neighbour: &Neighbour| {
            let age = now.saturating_duration_since(neighbour.arrived);
            (age < limits::MEMBER_SILENCE).then(|| (neighbour.network, neighbour.time.ahead(age)))
        };
        let mut all: Vec<(Prefix, Timestamp)> = self.0.values().filter_map(of_neighbour).collect();
        all.sort_unstable();
        let networks = all.chunk_by(|(network, _), (next, _)| network == next);
        let mut clocks: Vec<Timestamp> =
            networks.filter_map(|clocks| Some(clocks.get((clocks.len() - 1) / 2)?.1)).collect();
        clocks.sort_unstable();
        clocks
    }
}
