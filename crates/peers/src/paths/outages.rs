//! Detects the end of an outage within a second, however long the pauses between regular dials have grown.
//!
//! A lost host gets knocks, for which a refusal counts as an answer, too. When the host is back, the
//! neighbours that were lost with it are dialled. This module only schedules that work; it does no I/O and
//! takes the time as an argument.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use libp2p::{Multiaddr, PeerId};
use warren_gossip::internal::limits::DEAD_LINK;

use super::limits;

/// The pause between knocks is `max(KNOCK_PAUSE, outage / KNOCK_DIVISOR)`: 1 s at first, and 18 s once the
/// outage has lasted an hour.
const KNOCK_DIVISOR: u32 = 200;

/// Replaces [`KNOCK_DIVISOR`] on an uplink that is paid for by volume. That makes about 140 knocks in all.
const KNOCK_DIVISOR_METERED: u32 = 20;

/// How long a lost host gets knocks, about 900 in all. The pauses are then as long as those of the regular
/// dials.
const KNOCK_DURATION: Duration = Duration::from_secs(2 * 3600);

/// Number of dials of a neighbour that was lost together with a host that is back. The neighbour may need a
/// moment longer to return.
const REUNION_DIALS: u8 = 3;

/// The lost hosts and neighbours, the oldest first.
#[derive(Default)]
pub(super) struct Outages(Vec<LostPeer>);

struct LostPeer {
    peer: PeerId,
    since: Instant,
    /// For a host: the address at which to knock, and the address at which to dial. `None` for a neighbour.
    host_addrs: Option<(SocketAddr, Multiaddr)>,
    /// When to knock at a host, or to dial a neighbour.
    due: Option<Instant>,
    /// The number of knocks or dials so far.
    tries: u8,
}

/// The work that [`Outages::poll`] returns.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Due {
    /// Knock at a host at this address.
    Knock(PeerId, SocketAddr),
    /// Dial a neighbour that was lost together with a host that is back.
    Dial(PeerId),
}

impl Outages {
    /// Notes the loss of a host with its addresses, or of a neighbour. A full table evicts a neighbour first.
    pub(super) fn on_lost(
        &mut self,
        peer: PeerId,
        host_addrs: Option<(SocketAddr, Multiaddr)>,
        now: Instant,
    ) {
        if self.0.len() == limits::ENTRIES {
            let oldest_neighbour = self.0.iter().position(|lost| lost.host_addrs.is_none());
            self.0.remove(oldest_neighbour.unwrap_or(0));
        }
        let due = host_addrs.is_some().then(|| now + limits::KNOCK_PAUSE);
        self.0.push(LostPeer { peer, since: now, host_addrs, due, tries: 0 });
    }

    /// Stops the knocks at a host that has answered, and returns the address to dial. A host that answers the
    /// first knock is left to the regular dials.
    pub(super) fn on_answer(&mut self, peer: PeerId) -> Option<Multiaddr> {
        let lost = self.0.iter_mut().find(|lost| lost.peer == peer)?;
        lost.due.take()?;
        if lost.tries <= 1 {
            return None;
        }
        let (_, dial_addr) = lost.host_addrs.as_ref()?;
        Some(dial_addr.clone())
    }

    /// Forgets a peer that is back. If it is a host, schedules dials of the neighbours that were lost with
    /// it.
    pub(super) fn on_connected(&mut self, peer: PeerId, now: Instant) {
        let Some(at) = self.0.iter().position(|lost| lost.peer == peer) else { return };
        let returned = self.0.remove(at);
        let is_host = returned.host_addrs.is_some();
        if !is_host {
            return;
        }
        for lost in &mut self.0 {
            // Different connections notice the same outage up to `DEAD_LINK` apart, so a neighbour that was
            // lost that much before the host still counts.
            let is_neighbour = lost.host_addrs.is_none();
            if is_neighbour && lost.since + DEAD_LINK >= returned.since {
                lost.due = Some(now);
                lost.tries = 0;
            }
        }
    }

    /// Whether the host at this address is getting knocks, and has answered none of them.
    pub(super) fn is_knocking(&self, addr: &Multiaddr) -> bool {
        let is_at_addr =
            |lost: &LostPeer| lost.host_addrs.as_ref().is_some_and(|(_, dialled)| dialled.starts_with(addr));
        self.0.iter().any(|lost| lost.due.is_some() && is_at_addr(lost))
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.0.iter().filter_map(|lost| lost.due).min()
    }

    /// Returns a knock or a dial that is due, and schedules the next one. `is_metered`: the uplink is paid
    /// for by volume, so knocks are rarer.
    pub(super) fn poll(&mut self, is_metered: bool, now: Instant) -> Option<Due> {
        let lost = self.0.iter_mut().find(|lost| lost.due.is_some_and(|due| due <= now))?;
        let outage = now.duration_since(lost.since);
        lost.tries = lost.tries.saturating_add(1);
        let (due, pause, should_continue) = match &lost.host_addrs {
            Some((socket, _)) => {
                let divisor = if is_metered { KNOCK_DIVISOR_METERED } else { KNOCK_DIVISOR };
                let pause = limits::KNOCK_PAUSE.max(outage / divisor);
                (Due::Knock(lost.peer, *socket), pause, outage < KNOCK_DURATION)
            }
            None => (Due::Dial(lost.peer), limits::DETOUR_STEP, lost.tries < REUNION_DIALS),
        };
        lost.due = should_continue.then(|| now + pause);
        Some(due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lose_host(outages: &mut Outages, now: Instant) -> PeerId {
        let host = PeerId::random();
        outages.on_lost(host, Some((([192, 0, 2, 1], 1).into(), Multiaddr::empty())), now);
        host
    }

    fn drain(outages: &mut Outages, most: usize) -> Vec<Due> {
        std::iter::from_fn(|| outages.poll(false, outages.next_timeout()?)).take(most).collect()
    }

    #[test]
    fn a_dead_host_gets_a_bounded_number_of_knocks_however_many_neighbours_go() {
        let (mut outages, now) = (Outages::default(), Instant::now());
        lose_host(&mut outages, now);
        (0..100).for_each(|_| outages.on_lost(PeerId::random(), None, now));
        assert!((850..950).contains(&drain(&mut outages, 2000).len()));
    }

    #[test]
    fn only_an_answer_after_silence_brings_a_dial() {
        for (knocks, is_dialled) in [(1, false), (2, true), (300, true)] {
            let mut outages = Outages::default();
            let host = lose_host(&mut outages, Instant::now());
            drain(&mut outages, knocks);
            assert_eq!(outages.on_answer(host).is_some(), is_dialled);
            assert_eq!((outages.on_answer(host), outages.next_timeout()), (None, None));
        }
    }

    #[test]
    fn the_neighbours_that_were_lost_with_a_host_are_dialled_when_it_is_back() {
        let (mut outages, start, neighbour) = (Outages::default(), Instant::now(), PeerId::random());
        outages.on_lost(PeerId::random(), None, start);
        outages.on_lost(neighbour, None, start + DEAD_LINK);
        let host = lose_host(&mut outages, start + 2 * DEAD_LINK);
        outages.on_connected(host, start + 9 * DEAD_LINK);
        assert_eq!(drain(&mut outages, 9), [neighbour; 3].map(Due::Dial));
    }
}
