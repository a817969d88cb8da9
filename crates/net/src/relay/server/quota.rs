//! Tracks the relay server's reservations and circuits, and decides whether a peer gets another. It does no
//! I/O and takes the time as an argument.
//!
//! Each reservation and each circuit takes a slot. A peer counts under its [`Origin`], and under that
//! origin's owner, the IPv4 /24 or IPv6 /48.
//!
//! Networks share the slots ([`crate::shares`]): a network gets another slot only while more are free than it
//! holds. So a peer from another network still finds one. Of 256 slots, one hostile network leaves half, and
//! five in succession leave 8. A reservation is never evicted for a later peer.

use std::{collections::HashMap, time::Instant};

use libp2p::{PeerId, swarm::ConnectionId};
use warren_base::{
    flat::FlatMap,
    rate_limit::{Bucket, Rate},
};

use super::message::HopRequest;
use crate::{
    relay::{RelayLimits as Limits, limits},
    scope::Prefix,
    shares::{Origin, has_slot},
};

const PEER: Rate = Rate { burst: limits::RELAY_BURST_PER_PEER, interval: limits::RELAY_INTERVAL_PER_PEER };
const OWNER: Rate = Rate { burst: limits::RELAY_BURST_PER_OWNER, interval: limits::RELAY_INTERVAL_PER_OWNER };

/// Identifies a circuit at this relay.
pub(super) type CircuitId = u32;

/// One end of a circuit: a peer, and the connection that the circuit uses.
pub(super) type End = (PeerId, ConnectionId);

/// Why a request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum QuotaRefusal {
    /// No slot is free, or none for this network.
    Full,
    /// The target has no reservation here.
    NoReservation,
    /// The target is the source itself.
    Itself,
    /// The peer or its network sent too many requests lately.
    RateLimited,
    /// The relay serves only the members of its node's private rooms, and the roles of the peer and its
    /// target do not allow the request, or the relay is no longer dialable.
    NotServed,
}

/// The token buckets of a peer. They are separate, so that a peer that dials a lot can still renew its
/// reservation.
#[derive(Default)]
pub(super) struct PeerBuckets {
    reserve: Option<Bucket>,
    connect: Option<Bucket>,
}

/// The reservations, circuits and per-network rate limits of a relay.
#[derive(Debug)]
pub(super) struct Quota {
    limits: Limits,
    reservations: HashMap<PeerId, Reservation>,
    circuits: HashMap<CircuitId, Circuit>,
    next_id: CircuitId,
    /// The token bucket of each network's owner, see [`Quota::allows_request`].
    buckets: FlatMap<Prefix, Bucket>,
}

#[derive(Debug)]
struct Reservation {
    origin: Origin,
    /// The connection of the latest RESERVE request, which inbound circuits use. The peer may have another connection
    /// for a moment that serves only one purpose, such as AutoNAT's.
    connection: ConnectionId,
    until: Instant,
}

#[derive(Debug)]
struct Circuit {
    source: End,
    target: End,
    /// The IP address of the source, which requested the circuit.
    origin: Origin,
    /// Whether the source was only invited when it requested the circuit.
    is_small: bool,
}

impl Circuit {
    /// Returns the source's peer ID.
    fn source_peer(&self) -> PeerId {
        self.source.0
    }

    /// Returns the target's peer ID.
    fn target_peer(&self) -> PeerId {
        self.target.0
    }
}

impl Quota {
    pub(super) fn new(limits: Limits) -> Self {
        Self {
            limits,
            reservations: HashMap::new(),
            circuits: HashMap::new(),
            next_id: 0,
            buckets: FlatMap::default(),
        }
    }

    pub(super) fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
    }

    pub(super) fn reservations(&self) -> usize {
        self.reservations.len()
    }

    pub(super) fn circuits(&self) -> usize {
        self.circuits.len()
    }

    /// Whether a peer has a reservation or is an end of a circuit.
    pub(super) fn has(&self, peer: &PeerId) -> bool {
        self.reservations.contains_key(peer)
            || self
                .circuits
                .values()
                .any(|circuit| circuit.source_peer() == *peer || circuit.target_peer() == *peer)
    }

    /// Whether there is a circuit between two peers, in either direction.
    pub(super) fn has_circuit(&self, one: PeerId, other: PeerId) -> bool {
        let mut ends = self.circuits.values().map(|circuit| (circuit.source_peer(), circuit.target_peer()));
        ends.any(|ends| ends == (one, other) || ends == (other, one))
    }

    /// Counts a request against the rate limits.
    ///
    /// A request for a target without a reservation is rejected without taking a token. Peers keep dialling
    /// others that have left, and this rejection costs no more than one by the rate limit.
    pub(super) fn admit(
        &mut self,
        peer: &PeerId,
        request: &HopRequest,
        buckets: &mut PeerBuckets,
        origin: Origin,
        now: Instant,
    ) -> Result<(), QuotaRefusal> {
        let (bucket, origin) = match request {
            // A renewal skips the network's limit, so that others in the network cannot make a peer lose its
            // reservation.
            HopRequest::Reserve if self.reservations.contains_key(peer) => (&mut buckets.reserve, None),
            HopRequest::Reserve => (&mut buckets.reserve, origin),
            HopRequest::Connect(target) if self.reservations.contains_key(target) => {
                (&mut buckets.connect, origin)
            }
            HopRequest::Connect(_) => return Err(QuotaRefusal::NoReservation),
        };
        if self.allows_request(bucket, origin, now) { Ok(()) } else { Err(QuotaRefusal::RateLimited) }
    }

    /// Takes a token from the peer's `bucket` and from its network's. Returns `false` if either is empty.
    fn allows_request(&mut self, bucket: &mut Option<Bucket>, origin: Origin, now: Instant) -> bool {
        let Some(charged) = PEER.after_taking(*bucket, now) else { return false };
        if let Some(ip) = origin
            && !OWNER.admit_key(&mut self.buckets, limits::RELAY_OWNERS, Prefix::of_owner(ip), now)
        {
            return false;
        }
        *bucket = Some(charged);
        true
    }

    /// Grants a reservation, or renews the peer's existing one. A renewal always succeeds. Call
    /// [`Self::expire`] first.
    pub(super) fn reserve(
        &mut self,
        (peer, connection): End,
        origin: Origin,
        now: Instant,
    ) -> Result<(), QuotaRefusal> {
        let until = now + limits::RELAY_RESERVATION;
        if let Some(reservation) = self.reservations.get_mut(&peer) {
            reservation.connection = connection;
            reservation.until = until;
            return Ok(());
        }
        let taken = self.reservations.values().map(|reservation| reservation.origin);
        if !has_slot(origin, self.limits.reservations, taken) {
            return Err(QuotaRefusal::Full);
        }
        self.reservations.insert(peer, Reservation { origin, connection, until });
        Ok(())
    }

    /// Returns the connection that circuits to a peer use, if it has a reservation.
    pub(super) fn connection_of(&self, peer: &PeerId) -> Option<ConnectionId> {
        Some(self.reservations.get(peer)?.connection)
    }

    /// Allocates a circuit from `source`, which is at `origin`, to a connection of `target`.
    pub(super) fn connect(
        &mut self,
        source: End,
        origin: Origin,
        target: PeerId,
        connection: Option<ConnectionId>,
    ) -> Result<CircuitId, QuotaRefusal> {
        let circuit = self.new_circuit(source, origin, target, connection)?;
        Ok(self.insert(circuit))
    }

    /// Returns a circuit of the usual size, if the relay and both ends have a slot for it.
    fn new_circuit(
        &self,
        source: End,
        origin: Origin,
        target: PeerId,
        connection: Option<ConnectionId>,
    ) -> Result<Circuit, QuotaRefusal> {
        let (source_peer, _) = source;
        if source_peer == target {
            return Err(QuotaRefusal::Itself);
        }
        let Some(connection) = connection else { return Err(QuotaRefusal::NoReservation) };
        if !self.reservations.contains_key(&target) {
            return Err(QuotaRefusal::NoReservation);
        }
        let circuits = self.circuits.values();
        let from_source = circuits.clone().filter(|circuit| circuit.source_peer() == source_peer).count();
        let is_source_full = from_source >= self.limits.circuits_per_peer;
        // The slots of one target are shared among the sources' networks, as are those of the whole relay.
        let to_target = circuits.clone().filter(|circuit| circuit.target_peer() == target);
        if is_source_full
            || !has_slot(origin, self.limits.circuits_per_peer, to_target.map(|circuit| circuit.origin))
            || !has_slot(origin, self.limits.circuits, circuits.map(|circuit| circuit.origin))
        {
            return Err(QuotaRefusal::Full);
        }
        Ok(Circuit { source, target: (target, connection), origin, is_small: false })
    }

    fn insert(&mut self, circuit: Circuit) -> CircuitId {
        while self.circuits.contains_key(&self.next_id) {
            self.next_id = self.next_id.wrapping_add(1);
        }
        let id = self.next_id;
        self.next_id = self.next_id.wrapping_add(1);
        self.circuits.insert(id, circuit);
        id
    }

    /// Like [`Self::connect`], for a source that is only invited. Such circuits share a few of the slots.
    pub(super) fn connect_small(
        &mut self,
        source: End,
        origin: Origin,
        target: PeerId,
        connection: Option<ConnectionId>,
    ) -> Result<CircuitId, QuotaRefusal> {
        let (source_peer, _) = source;
        let small = self.circuits.values().filter(|circuit| circuit.is_small);
        let from_source = small.clone().filter(|circuit| circuit.source_peer() == source_peer).count();
        if from_source >= limits::INVITED_CIRCUITS_PER_PEER
            || !has_slot(origin, limits::INVITED_CIRCUITS, small.map(|circuit| circuit.origin))
        {
            return Err(QuotaRefusal::Full);
        }
        let circuit = self.new_circuit(source, origin, target, connection)?;
        Ok(self.insert(Circuit { is_small: true, ..circuit }))
    }

    /// Whether a circuit comes from [`Self::connect_small`].
    pub(super) fn is_small(&self, id: CircuitId) -> bool {
        self.circuits.get(&id).is_some_and(|circuit| circuit.is_small)
    }

    /// Returns the sources of the circuits to a peer.
    pub(super) fn sources_of(&self, target: PeerId) -> impl Iterator<Item = PeerId> {
        self.circuits
            .values()
            .filter(move |circuit| circuit.target_peer() == target)
            .map(Circuit::source_peer)
    }

    /// Returns the targets of the circuits from a peer.
    pub(super) fn targets_of(&self, source: PeerId) -> impl Iterator<Item = PeerId> {
        self.circuits
            .values()
            .filter(move |circuit| circuit.source_peer() == source)
            .map(Circuit::target_peer)
    }

    /// Returns the IP address of a circuit's source, unless the source is exempt from the per-network limits.
    pub(super) fn origin(&self, id: CircuitId) -> Origin {
        self.circuits.get(&id)?.origin
    }

    /// The ends of a circuit, the source first.
    pub(super) fn ends(&self, id: CircuitId) -> Option<[End; 2]> {
        self.circuits.get(&id).map(|circuit| [circuit.source, circuit.target])
    }

    /// Removes a circuit and returns its ends.
    pub(super) fn close(&mut self, id: CircuitId) -> Option<[End; 2]> {
        self.circuits.remove(&id).map(|circuit| [circuit.source, circuit.target])
    }

    /// The circuits that use a connection.
    pub(super) fn circuits_over(&self, end: End) -> Vec<CircuitId> {
        let uses_it = |circuit: &Circuit| circuit.source == end || circuit.target == end;
        self.circuits.iter().filter(|(_, circuit)| uses_it(circuit)).map(|(id, _)| *id).collect()
    }

    /// Removes the reservation of a peer that has disconnected.
    pub(super) fn remove_reservation(&mut self, peer: &PeerId) {
        self.reservations.remove(peer);
    }

    /// Removes the reservations that were not renewed, and returns their peers.
    pub(super) fn expire(&mut self, now: Instant) -> Vec<PeerId> {
        let expired = self.reservations.iter().filter(|(_, reservation)| reservation.until <= now);
        let expired: Vec<PeerId> = expired.map(|(peer, _)| *peer).collect();
        for peer in &expired {
            self.remove_reservation(peer);
        }
        expired
    }

    /// Returns when the next reservation expires.
    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.reservations.values().map(|reservation| reservation.until).min()
    }
}

#[cfg(test)]
mod tests;
