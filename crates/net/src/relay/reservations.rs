//! The relays at which this node has a reservation, and those at which it needs one. Pure.
//!
//! A node that peers cannot dial is reached through a relay, where it makes a reservation. It keeps reservations at two
//! relays: when one relay fails, the other one still works. Relays that the operator named come first. Only one of the
//! two is a member that relays for its private rooms, since other peers cannot use that.
//!
//! Reservations are renewed by a monotonic clock: after their lifetime if that is known, and otherwise after the usual
//! one of relays.

use std::time::{Duration, Instant};

use heapless::LinearMap;
use libp2p::{Multiaddr, PeerId, core::transport::ListenerId};
use warren_base::backoff::{self, Backoff};

use super::limits;
use crate::{
    features,
    named_hosts::{Health, HostError, HostKind, HostState, NamedHost},
};

/// Between requests that fail.
const RETRY: Backoff = Backoff { first: limits::RELAY_RETRY_FIRST, most: limits::RELAY_RETRY_MOST };

/// The known relays.
#[derive(Debug, Default)]
pub struct Reservations {
    /// Boxed, since a full table has 10 kB.
    known: Box<LinearMap<PeerId, KnownRelay, { limits::RELAYS }>>,
    /// How many reservations this node needs.
    wanted: usize,
}

#[derive(Debug)]
struct KnownRelay {
    /// The relay's address, with its peer ID at the end.
    addr: Multiaddr,
    /// The address that the operator named.
    named: Option<Multiaddr>,
    /// It serves only the members of its private rooms.
    is_for_members: bool,
    state: ReservationState,
    /// The delay before the next request, if this one fails.
    delay: Duration,
    health: Health,
}

#[derive(Debug, PartialEq)]
enum ReservationState {
    /// No reservation. A request is allowed from this time on.
    Idle(Instant),
    /// A request for a reservation is under way.
    Requested(ListenerId),
    /// This node has a reservation.
    Held { listener: ListenerId, renew: Renew, expires: Instant },
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Renew {
    At(Instant),
    /// The request to renew is under way.
    Requested,
}

impl Renew {
    fn is_due(self, now: Instant) -> bool {
        matches!(self, Renew::At(at) if at <= now)
    }
}

/// What the behaviour is to do.
#[derive(Debug, PartialEq)]
pub enum ReservationAction {
    /// Listen at this relay's address, which requests a reservation; then call [`Reservations::on_requested`].
    Reserve(PeerId, Multiaddr),
    /// Renew the reservation of this listener; then call [`Reservations::on_accepted`] or
    /// [`Reservations::on_renewal_failed`].
    Renew(ListenerId),
    /// Close this listener: it is not needed, or its reservation has expired.
    Close(ListenerId),
}

impl Reservations {
    /// Begins with the relays that the operator named. Each address ends with the peer ID.
    pub fn new(named: impl IntoIterator<Item = (PeerId, Multiaddr)>, now: Instant) -> Self {
        let mut relays = Reservations::default();
        named.into_iter().for_each(|(peer, addr)| relays.add_named(peer, addr, now));
        relays
    }

    /// The operator names other relays. Reservations at relays that are not named any more, or at another address, are
    /// released: returns their listeners, which are to be closed.
    pub fn set_named(
        &mut self,
        named: impl IntoIterator<Item = (PeerId, Multiaddr)>,
        now: Instant,
    ) -> Vec<ListenerId> {
        let new: Vec<(PeerId, Multiaddr)> = named.into_iter().collect();
        let mut closed = Vec::new();
        self.known.retain(|peer, relay| {
            let named = new.iter().find(|(other, _)| other == peer).map(|(_, addr)| addr.clone());
            let stays = match &named {
                Some(addr) => *addr == relay.addr || relay.named.as_ref() == Some(addr),
                None => relay.named.is_none(),
            };
            relay.named = named;
            if !stays {
                closed.extend(relay.release(now));
            }
            stays
        });
        new.into_iter().for_each(|(peer, addr)| self.add_named(peer, addr, now));
        closed
    }

    /// A connected peer is a relay. If its address has changed, the next request goes to the new one.
    pub fn on_relay_found(&mut self, peer: PeerId, addr: Multiaddr, now: Instant) {
        if let Some(relay) = self.known.get_mut(&peer) {
            if let ReservationState::Idle(at) = &mut relay.state
                && relay.addr != addr
            {
                relay.addr = addr;
                *at = now;
            }
            return;
        }
        self.insert(peer, KnownRelay::new(addr, None, now));
    }

    /// A relay is connected again, so a request need not wait for the pause that failed dials have left.
    pub(crate) fn on_reached(&mut self, peer: &PeerId, now: Instant) {
        if let Some(KnownRelay { state: ReservationState::Idle(at), .. }) = self.known.get_mut(peer) {
            *at = now;
        }
    }

    /// A relay that was found serves only the members of its private rooms, or everybody.
    pub(crate) fn set_for_members(&mut self, peer: &PeerId, is_for_members: bool) {
        if let Some(relay) = self.known.get_mut(peer) {
            relay.is_for_members = is_for_members;
        }
    }

    pub fn is_for_members(&self, peer: &PeerId) -> bool {
        features::MEMBER_RELAYS && self.known.get(peer).is_some_and(|relay| relay.is_for_members)
    }

    /// Whether an idle relay is of no further use, since another member relays already.
    fn is_spare(&self, relay: &KnownRelay) -> bool {
        let is_member = |relay: &KnownRelay| relay.is_for_members && relay.named.is_none();
        features::MEMBER_RELAYS
            && is_member(relay)
            && self
                .known
                .values()
                .any(|other| is_member(other) && !matches!(other.state, ReservationState::Idle(_)))
    }

    /// Sets how many reservations this node needs: none if every peer can dial it. Returns whether that has changed.
    pub fn set_wanted(&mut self, wanted: usize) -> bool {
        std::mem::replace(&mut self.wanted, wanted) != wanted
    }

    pub fn is_named(&self, peer: &PeerId) -> bool {
        self.known.get(peer).is_some_and(|relay| relay.named.is_some())
    }

    /// The relays that the operator named.
    pub fn named_peers(&self) -> impl Iterator<Item = PeerId> {
        self.known.iter().filter(|(_, relay)| relay.named.is_some()).map(|(peer, _)| *peer)
    }

    /// Whether there is a reservation at this relay, or a request for one.
    pub fn is_used(&self, peer: &PeerId) -> bool {
        self.known.get(peer).is_some_and(|relay| !matches!(relay.state, ReservationState::Idle(_)))
    }

    /// Whether the first reservation may be made soon.
    pub fn is_awaited(&self) -> bool {
        self.wanted > 0 && !self.known.is_empty() && self.held().next().is_none()
    }

    /// The relays at which this node has a reservation.
    pub fn held(&self) -> impl Iterator<Item = PeerId> {
        let held =
            self.known.iter().filter(|(_, relay)| matches!(relay.state, ReservationState::Held { .. }));
        held.map(|(peer, _)| *peer)
    }

    /// What to do now, if anything. Call it until it returns `None`.
    pub fn poll(&mut self, now: Instant) -> Option<ReservationAction> {
        let used =
            self.known.values().filter(|relay| !matches!(relay.state, ReservationState::Idle(_))).count();
        if used > self.wanted {
            // Release discovered relays before named ones, and requests before reservations.
            let surplus =
                self.known.iter_mut().filter(|(_, relay)| !matches!(relay.state, ReservationState::Idle(_)));
            let surplus = surplus.min_by_key(|&(peer, ref relay)| {
                (relay.named.is_some(), matches!(relay.state, ReservationState::Held { .. }), peer)
            });
            return surplus.and_then(|(_, relay)| relay.release(now)).map(ReservationAction::Close);
        }
        if let Some(renewal) = self.renewal(now) {
            return Some(renewal);
        }
        let is_due = |relay: &KnownRelay| matches!(relay.state, ReservationState::Idle(at) if at <= now);
        let due = self
            .known
            .iter()
            .filter(|(_, relay)| used < self.wanted && is_due(relay) && !self.is_spare(relay));
        let (peer, relay) = due.min_by_key(|&(peer, relay)| (relay.named.is_none(), relay.delay, peer))?;
        Some(ReservationAction::Reserve(*peer, relay.addr.clone()))
    }

    fn renewal(&mut self, now: Instant) -> Option<ReservationAction> {
        self.known.values_mut().find_map(|relay| match &mut relay.state {
            ReservationState::Held { listener, expires, .. } if *expires <= now => {
                let listener = *listener;
                relay.state = ReservationState::Idle(now);
                Some(ReservationAction::Close(listener))
            }
            ReservationState::Held { listener, renew, .. } if renew.is_due(now) => {
                *renew = Renew::Requested;
                Some(ReservationAction::Renew(*listener))
            }
            _ => None,
        })
    }

    /// When [`Self::poll`] has something to do.
    pub fn next_timeout(&self) -> Option<Instant> {
        let used =
            self.known.values().filter(|relay| !matches!(relay.state, ReservationState::Idle(_))).count();
        let due = |relay: &KnownRelay| match relay.state {
            ReservationState::Idle(at) => (used < self.wanted && !self.is_spare(relay)).then_some(at),
            ReservationState::Requested(_) => None,
            ReservationState::Held { renew: Renew::At(at), expires, .. } => Some(at.min(expires)),
            ReservationState::Held { renew: Renew::Requested, expires, .. } => Some(expires),
        };
        self.known.values().filter_map(due).min()
    }

    /// The swarm listens at a relay now, which begins with a request for a reservation.
    pub fn on_requested(&mut self, peer: &PeerId, listener: ListenerId) {
        if let Some(relay) = self.known.get_mut(peer) {
            relay.state = ReservationState::Requested(listener);
        }
    }

    /// The relay made or renewed the reservation: for this lifetime, if that is known.
    pub fn on_accepted(&mut self, peer: &PeerId, lifetime: Option<Duration>, now: Instant) {
        let Some(relay) = self.known.get_mut(peer) else { return };
        let (ReservationState::Requested(listener) | ReservationState::Held { listener, .. }) = relay.state
        else {
            return;
        };
        let lifetime = lifetime.unwrap_or(limits::RELAY_RESERVATION);
        let renew = Renew::At(now + limits::RELAY_RENEW.min(lifetime / 2));
        relay.state = ReservationState::Held { listener, renew, expires: now + lifetime };
        relay.health.on_success(now);
        relay.delay = RETRY.first;
    }

    /// A dial of the relay or a request to it has failed for this reason.
    pub fn on_error(&mut self, peer: &PeerId, cause: &dyn Fn() -> HostError, now: Instant) {
        if let Some(relay) = self.known.get_mut(peer)
            && !matches!(relay.state, ReservationState::Held { .. })
        {
            relay.health.on_failure(cause(), now);
        }
    }

    /// The relay did not renew the reservation. Requests go on until it expires.
    pub fn on_renewal_failed(&mut self, listener: ListenerId, now: Instant) {
        for relay in self.known.values_mut() {
            if let ReservationState::Held { listener: held, renew, expires } = &mut relay.state
                && *held == listener
            {
                let left = expires.saturating_duration_since(now);
                let pause = (left / 2).clamp(limits::RELAY_RENEW_LEAST, limits::RELAY_RETRY_MOST);
                *renew = Renew::At(now + pause);
            }
        }
    }

    /// A listener is closed: the relay has disconnected or refused. Returns the relay and the delay before the next
    /// request, unless the listener belongs to no relay or this node closed it itself.
    pub fn on_listener_closed(
        &mut self,
        closed: ListenerId,
        now: Instant,
        jitter: f64,
    ) -> Option<(PeerId, Duration)> {
        let (peer, relay) = self.known.iter_mut().find(|(_, relay)| match relay.state {
            ReservationState::Idle(_) => false,
            ReservationState::Requested(listener) | ReservationState::Held { listener, .. } => {
                listener == closed
            }
        })?;
        Some((*peer, relay.back_off(now, jitter)))
    }

    /// The relays that the operator named, and how they do.
    pub fn named(&self, now: Instant) -> impl Iterator<Item = NamedHost> {
        let idle = |relay: &&KnownRelay| matches!(relay.state, ReservationState::Idle(_));
        let is_needed = self.known.len() - self.known.values().filter(idle).count() < self.wanted;
        self.known.values().filter_map(move |relay| {
            let due = match relay.state {
                ReservationState::Idle(at) => is_needed.then_some(at),
                ReservationState::Requested(_) => Some(now),
                ReservationState::Held { .. } => None,
            };
            let addr = relay.named.as_ref()?.to_string();
            let mut host = relay.health.report(HostKind::Relay, addr, due, now);
            let is_idle = idle(&relay) && !is_needed;
            if is_idle && (self.wanted == 0 || !relay.health.is_down()) {
                host.state = HostState::Unused;
                host.cause = None;
            }
            Some(host)
        })
    }

    /// The operator names a relay. Of several addresses for one relay, the first counts.
    fn add_named(&mut self, peer: PeerId, addr: Multiaddr, now: Instant) {
        if !self.known.contains_key(&peer) {
            self.insert(peer, KnownRelay::new(addr.clone(), Some(addr), now));
        }
    }

    /// Adds a relay that is not known. A full table forgets a relay that is neither named nor in use. If there is none,
    /// the new relay is left out, which [`limits::RELAYS`] rules out for named ones.
    fn insert(&mut self, peer: PeerId, relay: KnownRelay) {
        let Err((peer, relay)) = self.known.insert(peer, relay) else { return };
        let idle =
            |relay: &KnownRelay| relay.named.is_none() && matches!(relay.state, ReservationState::Idle(_));
        let idle = self.known.iter().filter(|(_, relay)| idle(relay));
        let worst = idle.max_by_key(|&(peer, relay)| (relay.delay, peer)).map(|(peer, _)| *peer);
        if worst.and_then(|worst| self.known.remove(&worst)).is_some() {
            // There is room for it now.
            let _ = self.known.insert(peer, relay);
        }
    }
}

impl KnownRelay {
    fn new(addr: Multiaddr, named: Option<Multiaddr>, now: Instant) -> Self {
        let state = ReservationState::Idle(now);
        let delay = RETRY.first;
        KnownRelay { addr, named, is_for_members: false, state, delay, health: Health::new(now) }
    }

    /// Backs off for the current delay, less up to a half of it, and doubles the next one. The next request goes to the
    /// address that the operator named, if any.
    fn back_off(&mut self, now: Instant, jitter: f64) -> Duration {
        if let Some(named) = &self.named {
            self.addr = named.clone();
        }
        // Otherwise the reason is known already.
        if !self.health.is_down() {
            self.health.on_loss(now);
        }
        let delay = backoff::shorten(RETRY.advance(&mut self.delay), 0.5, jitter);
        self.state = ReservationState::Idle(now + delay);
        delay
    }

    /// Goes back to idle, and returns the listener, which is not needed any more.
    fn release(&mut self, now: Instant) -> Option<ListenerId> {
        self.health = Health::new(now);
        match std::mem::replace(&mut self.state, ReservationState::Idle(now)) {
            ReservationState::Idle(_) => None,
            ReservationState::Requested(listener) | ReservationState::Held { listener, .. } => Some(listener),
        }
    }
}

#[cfg(test)]
mod tests;
