//! Decides at which relays this node keeps a reservation, and when to renew it. It does no I/O: the relay
//! client's behaviour executes the [`ReservationAction`]s.
//!
//! A node that peers cannot dial keeps reservations at two relays, so that one still works if the other
//! fails. Relays that the user configured ("named" relays) are preferred to discovered ones. At most one
//! discovered relay in use is a relay for members, since other peers cannot use such a relay. A family's
//! relay, which has no quota, gets a reservation even if that is the third.
//!
//! Renewals are timed by a monotonic clock, from the reservation's lifetime if that is known, and otherwise
//! from the usual lifetime, `limits::RELAY_RESERVATION`.

use std::time::{Duration, Instant};

use heapless::LinearMap;
use libp2p::{Multiaddr, PeerId, core::transport::ListenerId};
use warren_base::backoff::{self, Backoff};

use super::limits;
use crate::{
    features,
    named_hosts::{Health, HostError, HostKind, HostState, NamedHost},
};

/// Backoff between failed requests.
const RETRY: Backoff = Backoff { first: limits::RELAY_RETRY_FIRST, most: limits::RELAY_RETRY_MOST };

/// The known relays, and the state of the reservation at each.
#[derive(Debug, Default)]
pub struct Reservations {
    /// Boxed, since a full table has 10 kB.
    known: Box<LinearMap<PeerId, KnownRelay, { limits::RELAYS }>>,
    /// How many reservations this node needs.
    wanted: usize,
    /// Whether only the relays that the user configured, also as bootstrap peers, get a reservation.
    is_named_only: bool,
}

#[derive(Debug)]
struct KnownRelay {
    /// The relay's address, with its peer ID at the end.
    addr: Multiaddr,
    /// The address that the user configured. `None` for a discovered relay.
    named: Option<Multiaddr>,
    /// Whether the relay serves only its members.
    is_for_members: bool,
    /// Whether the relay is a family's relay that this node trusts.
    is_for_family: bool,
    is_bootstrap: bool,
    state: ReservationState,
    /// The delay before the next request, if this one fails.
    delay: Duration,
    /// Whether the relay works, since when, and the cause of its failure, for status reports.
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

/// When a reservation is renewed.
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

/// An action for the relay client's behaviour.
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
    /// Creates the table with the relays that the user configured. Each address ends with the peer ID.
    pub fn new(named: impl IntoIterator<Item = (PeerId, Multiaddr)>, now: Instant) -> Self {
        let mut relays = Reservations::default();
        for (peer, addr) in named {
            relays.add_named(peer, addr, now);
        }
        relays
    }

    /// Replaces the configured relays. Releases the reservations at relays that were removed or have another
    /// address, and returns their listeners for the caller to close.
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
                // The relay is configured, at the address that is in use or that was configured before.
                Some(addr) => *addr == relay.addr || relay.named.as_ref() == Some(addr),
                // A discovered relay stays, and one that is no longer configured goes.
                None => relay.named.is_none(),
            };
            relay.named = named;
            if !stays {
                closed.extend(relay.release(now));
            }
            stays
        });
        for (peer, addr) in new {
            self.add_named(peer, addr, now);
        }
        closed
    }

    /// Adds a connected peer that is a relay. If it is known and idle, and its address has changed, the next
    /// request goes to the new address at once.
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

    /// Cancels the backoff of a relay that is connected again.
    pub(crate) fn on_reached(&mut self, peer: &PeerId, now: Instant) {
        if let Some(KnownRelay { state: ReservationState::Idle(at), .. }) = self.known.get_mut(peer) {
            *at = now;
        }
    }

    /// Records whether a relay serves only its members, or all peers.
    pub(crate) fn set_for_members(&mut self, peer: &PeerId, is_for_members: bool) {
        if let Some(relay) = self.known.get_mut(peer) {
            relay.is_for_members = is_for_members;
        }
    }

    pub fn is_for_members(&self, peer: &PeerId) -> bool {
        features::MEMBER_RELAYS && self.known.get(peer).is_some_and(|relay| relay.is_for_members)
    }

    pub(crate) fn set_for_family(&mut self, peer: &PeerId, is_for_family: bool) {
        if let Some(relay) = self.known.get_mut(peer) {
            relay.is_for_family = is_for_family;
        }
    }

    pub(crate) fn set_bootstrap(&mut self, peer: &PeerId, is_bootstrap: bool) {
        if let Some(relay) = self.known.get_mut(peer) {
            relay.is_bootstrap = is_bootstrap;
        }
    }

    /// Returns the family's relays at which this node has a reservation, and therefore no quota.
    pub fn without_quota(&self) -> impl Iterator<Item = PeerId> {
        self.held().filter(|peer| self.known.get(peer).is_some_and(|relay| relay.is_for_family))
    }

    fn uses_family_relay(&self) -> bool {
        self.known.values().any(|relay| relay.is_for_family && !relay.is_idle())
    }

    /// Whether this node wants a reservation at `relay` in addition to the `used` ones.
    fn wants_another_at(&self, relay: &KnownRelay, used: usize) -> bool {
        if self.wanted == 0 || self.is_ruled_out(relay) || self.is_redundant(relay) {
            return false;
        }
        used < self.wanted || (relay.is_for_family && !self.uses_family_relay())
    }

    fn is_ruled_out(&self, relay: &KnownRelay) -> bool {
        self.is_named_only && !relay.is_configured()
    }

    /// Sets whether only configured relays get a reservation. Returns whether that has changed.
    pub(crate) fn set_named_only(&mut self, is_named_only: bool) -> bool {
        std::mem::replace(&mut self.is_named_only, is_named_only) != is_named_only
    }

    /// Whether `relay` is a discovered relay for members while another such relay is already in use.
    fn is_redundant(&self, relay: &KnownRelay) -> bool {
        let is_discovered_for_members = |relay: &KnownRelay| relay.is_for_members && relay.named.is_none();
        features::MEMBER_RELAYS
            && is_discovered_for_members(relay)
            && self.known.values().any(|other| is_discovered_for_members(other) && !other.is_idle())
    }

    /// Sets how many reservations this node needs: none if every peer can dial it. Returns whether that has changed.
    pub fn set_wanted(&mut self, wanted: usize) -> bool {
        std::mem::replace(&mut self.wanted, wanted) != wanted
    }

    pub fn is_named(&self, peer: &PeerId) -> bool {
        self.known.get(peer).is_some_and(|relay| relay.named.is_some())
    }

    /// Returns the relays that the user configured.
    pub fn named_peers(&self) -> impl Iterator<Item = PeerId> {
        self.known.iter().filter(|(_, relay)| relay.named.is_some()).map(|(peer, _)| *peer)
    }

    /// Whether there is a reservation at this relay, or a request for one.
    pub fn is_used(&self, peer: &PeerId) -> bool {
        self.known.get(peer).is_some_and(|relay| !relay.is_idle())
    }

    /// Whether this node needs a reservation and knows a relay, but has no reservation yet.
    pub fn is_awaited(&self) -> bool {
        self.wanted > 0
            && self.known.values().any(|relay| !self.is_ruled_out(relay))
            && self.held().next().is_none()
    }

    /// Returns the relays at which this node has a reservation.
    pub fn held(&self) -> impl Iterator<Item = PeerId> {
        let held =
            self.known.iter().filter(|(_, relay)| matches!(relay.state, ReservationState::Held { .. }));
        held.map(|(peer, _)| *peer)
    }

    /// Returns the next action that is due. Call it until it returns `None`.
    pub fn poll(&mut self, now: Instant) -> Option<ReservationAction> {
        let used = self.used_count();
        let allowed = self.wanted + usize::from(self.wanted > 0 && self.uses_family_relay());
        if used > allowed || self.known.values().any(|relay| !relay.is_idle() && self.is_ruled_out(relay)) {
            // Release relays that are ruled out first, then discovered relays before named ones, and requests
            // before reservations.
            let is_named_only = self.is_named_only;
            let surplus = self.known.iter_mut().filter(|(_, relay)| !relay.is_idle());
            let surplus = surplus.min_by_key(|&(peer, ref relay)| {
                let is_allowed = !is_named_only || relay.is_configured();
                (
                    is_allowed,
                    relay.named.is_some(),
                    matches!(relay.state, ReservationState::Held { .. }),
                    peer,
                )
            });
            return surplus.and_then(|(_, relay)| relay.release(now)).map(ReservationAction::Close);
        }
        if let Some(action) = self.poll_held(now) {
            return Some(action);
        }
        let may_request = |relay: &KnownRelay| {
            matches!(relay.state, ReservationState::Idle(at) if at <= now)
                && self.wants_another_at(relay, used)
        };
        let candidates = self.known.iter().filter(|(_, relay)| may_request(relay));
        // Prefer named relays, then a family's relay, and then those with the fewest recent failures, whose
        // delay is the shortest.
        let (peer, relay) = candidates
            .min_by_key(|&(peer, relay)| (relay.named.is_none(), !relay.is_for_family, relay.delay, peer))?;
        Some(ReservationAction::Reserve(*peer, relay.addr.clone()))
    }

    /// Returns the number of reservations that are held or requested.
    fn used_count(&self) -> usize {
        self.known.values().filter(|relay| !relay.is_idle()).count()
    }

    /// Returns the action for a reservation that has expired or is due for renewal.
    fn poll_held(&mut self, now: Instant) -> Option<ReservationAction> {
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

    /// Returns the next time at which [`Self::poll`] has work to do.
    pub fn next_timeout(&self) -> Option<Instant> {
        let used = self.used_count();
        let due = |relay: &KnownRelay| match relay.state {
            ReservationState::Idle(at) => self.wants_another_at(relay, used).then_some(at),
            ReservationState::Requested(_) => None,
            ReservationState::Held { renew: Renew::At(at), expires, .. } => Some(at.min(expires)),
            ReservationState::Held { renew: Renew::Requested, expires, .. } => Some(expires),
        };
        self.known.values().filter_map(due).min()
    }

    /// Records that the swarm has started a listener at a relay, which requests a reservation.
    pub fn on_requested(&mut self, peer: &PeerId, listener: ListenerId) {
        if let Some(relay) = self.known.get_mut(peer) {
            relay.state = ReservationState::Requested(listener);
        }
    }

    /// Records that the relay granted or renewed the reservation, for `lifetime` if that is known.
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

    /// Records why a dial of the relay or a request to it failed.
    pub fn on_error(&mut self, peer: &PeerId, cause: &dyn Fn() -> HostError, now: Instant) {
        if let Some(relay) = self.known.get_mut(peer)
            && !matches!(relay.state, ReservationState::Held { .. })
        {
            relay.health.on_failure(cause(), now);
        }
    }

    /// Schedules another attempt after a failed renewal. Attempts continue until the reservation expires.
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

    /// Handles a listener that closed because the relay disconnected or refused. Returns the relay and the
    /// delay before the next request, or `None` if the listener is unknown or this node closed it itself.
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

    /// Returns the status of the relays that the user configured.
    pub fn named(&self, now: Instant) -> impl Iterator<Item = NamedHost> {
        let needs_another = self.used_count() < self.wanted;
        self.known.values().filter_map(move |relay| {
            let due = match relay.state {
                ReservationState::Idle(at) => needs_another.then_some(at),
                ReservationState::Requested(_) => Some(now),
                ReservationState::Held { .. } => None,
            };
            let addr = relay.named.as_ref()?.to_string();
            let mut host = relay.health.report(HostKind::Relay, addr, due, now);
            // An idle relay is shown as unused if no further reservation is needed. But one that is down
            // stays shown as down, unless the node wants no reservation at all.
            let is_spare = relay.is_idle() && !needs_another;
            if is_spare && (self.wanted == 0 || !relay.health.is_down()) {
                host.state = HostState::Unused;
                host.cause = None;
            }
            Some(host)
        })
    }

    /// Adds a configured relay. Of several addresses for one relay, the first is used.
    fn add_named(&mut self, peer: PeerId, addr: Multiaddr, now: Instant) {
        if !self.known.contains_key(&peer) {
            self.insert(peer, KnownRelay::new(addr.clone(), Some(addr), now));
        }
    }

    /// Adds an unknown relay. If the table is full, evicts a relay that is neither configured nor in use. If
    /// there is none, the new relay is dropped; [`limits::RELAYS`] is large enough that this never affects a
    /// configured one.
    fn insert(&mut self, peer: PeerId, relay: KnownRelay) {
        let Err((peer, relay)) = self.known.insert(peer, relay) else { return };
        let idle = self.known.iter().filter(|(_, relay)| relay.named.is_none() && relay.is_idle());
        let worst = idle.max_by_key(|&(peer, relay)| (relay.delay, peer)).map(|(peer, _)| *peer);
        if let Some(worst) = worst {
            self.known.remove(&worst);
            // There is room for it now.
            let _ = self.known.insert(peer, relay);
        }
    }
}

impl KnownRelay {
    fn new(addr: Multiaddr, named: Option<Multiaddr>, now: Instant) -> Self {
        let state = ReservationState::Idle(now);
        let delay = RETRY.first;
        KnownRelay {
            addr,
            named,
            is_for_members: false,
            is_for_family: false,
            is_bootstrap: false,
            state,
            delay,
            health: Health::new(now),
        }
    }

    fn is_configured(&self) -> bool {
        self.named.is_some() || self.is_bootstrap
    }

    /// Whether no reservation is held or requested at this relay.
    fn is_idle(&self) -> bool {
        matches!(self.state, ReservationState::Idle(_))
    }

    /// Goes idle for the current delay, shortened at random by up to half, and doubles the next delay. The
    /// next request goes to the configured address, if any.
    fn back_off(&mut self, now: Instant, jitter: f64) -> Duration {
        if let Some(named) = &self.named {
            self.addr = named.clone();
        }
        // If the relay is already marked as down, keep the recorded cause.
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
