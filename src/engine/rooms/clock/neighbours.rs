//! The clocks of the neighbours, as their own messages show them. Pure.

use std::{
    net::IpAddr,
    ops::Range,
    time::{Duration, Instant},
};

use libp2p::PeerId;

use crate::{
    base::{flat::FlatMap, model::Timestamp},
    engine::rooms::limits,
    net::{relay::limits::CONNECTIONS, scope::Prefix},
};

/// What each neighbour sent last as its own time.
#[derive(Default)]
pub(super) struct Neighbours {
    all: FlatMap<PeerId, Neighbour>,
    /// The clocks at the start of a span of time in which no neighbour falls silent. A message reads the time six times,
    /// and would sort the neighbours for each.
    known: Option<(Range<Instant>, Vec<Timestamp>)>,
}

struct Neighbour {
    network: Prefix,
    time: Timestamp,
    /// It has its time from its own neighbours, perhaps from this node.
    is_borrowed: bool,
    arrived: Instant,
}

impl Neighbours {
    pub(super) fn on_message(
        &mut self,
        peer: PeerId,
        ip: IpAddr,
        time: Timestamp,
        is_borrowed: bool,
        now: Instant,
    ) {
        if self.all.len() >= CONNECTIONS as usize && !self.all.contains_key(&peer) {
            let oldest = self.all.values().map(|neighbour| neighbour.arrived).min();
            self.all.retain(|_, neighbour| Some(neighbour.arrived) > oldest);
        }
        self.all.insert(peer, Neighbour { network: Prefix::of_owner(ip), time, is_borrowed, arrived: now });
        let ends = self.all.values().map(|neighbour| neighbour.arrived + limits::MEMBER_SILENCE);
        self.known = ends.filter(|end| *end > now).min().map(|end| (now..end, self.compute(now)));
    }

    pub(super) fn on_disconnected(&mut self, peer: &PeerId) {
        if self.all.remove(peer).is_some() {
            self.known = None;
        }
    }

    /// The time at `now` by the neighbours in each network, in ascending order: one for each network, since peer IDs cost
    /// nothing. Those that announce themselves no more do not count.
    pub(super) fn clocks(&self, now: Instant) -> Vec<Timestamp> {
        match &self.known {
            Some((span, clocks)) if span.contains(&now) => {
                let age = now - span.start;
                clocks.iter().map(|clock| clock.ahead(age)).collect()
            }
            _ => self.compute(now),
        }
    }

    /// Whether the system clock of any neighbour is near `time`. `None`: none is known.
    pub(super) fn agree(&self, time: Timestamp, within: Duration, now: Instant) -> Option<bool> {
        let mut verdict = None;
        for neighbour in self.all.values() {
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

    fn compute(&self, now: Instant) -> Vec<Timestamp> {
        let of_neighbour = |neighbour: &Neighbour| {
            let age = now.saturating_duration_since(neighbour.arrived);
            (age < limits::MEMBER_SILENCE).then(|| (neighbour.network, neighbour.time.ahead(age)))
        };
        let mut all: Vec<(Prefix, Timestamp)> = self.all.values().filter_map(of_neighbour).collect();
        all.sort_unstable();
        let networks = all.chunk_by(|(network, _), (next, _)| network == next);
        let mut clocks: Vec<Timestamp> =
            networks.filter_map(|clocks| Some(clocks.get((clocks.len() - 1) / 2)?.1)).collect();
        clocks.sort_unstable();
        clocks
    }
}
