//! The address book: the addresses of peers, their sources, and the results of dials.
//!
//! Any peer can flood the book with reports, so addresses are ranked by their [`Source`]. This node's own
//! knowledge ranks above a peer's reports about itself, and those rank above hearsay. The rank decides both
//! the dial order and what stays in a full book. Each kind of report has a quota below the size of the book,
//! so that a flood of one kind cannot evict the others.
//!
//! The operator here is the person who configures this node. Whoever has one IP network can invent any number
//! of peers, so peers are also counted by owner ([`Prefix::of_owner`](crate::scope::Prefix::of_owner)).

mod entry;
pub mod file;
mod peer;
pub mod store;
#[cfg(test)]
mod tests;

use std::{
    cmp::Reverse,
    hash::{DefaultHasher, Hash, Hasher},
    time::{Duration, Instant},
};

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use warren_base::{flat::FlatMap, logs};

use self::{entry::AddressEntry, file::SavedPeer, peer::KnownPeer};
use super::{access::AccessLists, limits};
use crate::{
    limits::ADDRESS_BYTES,
    scope::{self, Networks, Prefix},
};

/// The source of an address, the least credible first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Source {
    /// A third party, in response to a lookup.
    Dht,
    /// A host in the local network.
    Mdns,
    /// The peer itself, in a signed message on a topic that this node has joined.
    Member,
    /// The peer itself, over its own connection.
    Identify,
    /// This node, in an earlier run.
    Saved,
    /// This node: a dial reached the peer at the address.
    Dialled,
    /// The operator. Such an address may be in any network.
    Operator,
}

/// The addresses of peers, and when they may be dialled. See the module.
///
/// Addresses are accepted with or without `/p2p/PEER` at their end, stored without it, and returned with it, as users
/// expect and the swarm accepts.
#[derive(Debug)]
pub struct Book {
    local: PeerId,
    networks: Networks,
    /// At most [`limits::BOOK_PEERS`].
    peers: FlatMap<PeerId, KnownPeer>,
    /// Incremented whenever the data to save changes.
    generation: u32,
    access: AccessLists,
    /// Whether this node's link is metered. All absent peers are then dialled rarely.
    pub is_metered: bool,
    /// Whether this node has a reservation at a relay.
    is_findable: bool,
}

impl Book {
    /// An empty book of the node `local`, which has no networks yet: only public addresses may be dialled.
    pub fn new(local: PeerId) -> Self {
        Self {
            local,
            networks: Networks::default(),
            peers: FlatMap::default(),
            generation: 0,
            access: AccessLists::default(),
            is_metered: false,
            is_findable: false,
        }
    }

    /// Sets the access lists. Peers that they do not admit are never due for a dial.
    pub fn set_access(&mut self, access: AccessLists) {
        self.access = access;
    }

    /// Sets the networks of this machine. Reported addresses are checked against them when they are added, and again
    /// when they are to be dialled.
    pub fn set_networks(&mut self, networks: Networks) {
        self.networks = networks;
    }

    pub fn networks(&self) -> &Networks {
        &self.networks
    }

    /// Adds addresses of `peer` that `source` reports. Invalid addresses and those of other peers are
    /// ignored.
    ///
    /// With [`Source::Identify`] and [`Source::Member`], the list is complete: addresses that the peer reported there
    /// before, but no longer does, are forgotten unless another source reports them. [`Source::Member`] also means that
    /// the peer is in a room of this node ([`Self::on_room_member`]). Only [`Self::connected`] uses
    /// [`Source::Dialled`].
    pub fn learn(
        &mut self,
        peer: PeerId,
        addrs: impl IntoIterator<Item = Multiaddr>,
        source: Source,
        now: Instant,
    ) {
        if peer == self.local {
            return;
        }
        let mut addrs: Vec<_> = addrs.into_iter().filter_map(|addr| self.admit(peer, addr, source)).collect();
        if source < Source::Saved {
            self.networks.remove_own(&mut addrs);
        }
        if addrs.len() > limits::BOOK_ADDRESSES {
            logs::debug!("only {} addresses of {peer} are kept", limits::BOOK_ADDRESSES);
            // Drop first the addresses whose IP this machine has too (`rank` is `usize::MAX` for all others).
            // Machines that run containers have the same addresses on their bridges.
            addrs.sort_by_key(|addr| self.networks.rank(addr) != usize::MAX);
            addrs.truncate(limits::BOOK_ADDRESSES);
        }
        let hash_before = self.saved_hash(&peer);
        let is_reported_by_peer = matches!(source, Source::Identify | Source::Member);
        if is_reported_by_peer && let Some(known) = self.peers.get_mut(&peer) {
            known.retract(source, |addr| !addrs.contains(addr));
        }
        if addrs.is_empty() {
            self.drop_if_empty(&peer);
        } else {
            let known = self.peers.get_or_insert(peer, KnownPeer::new(now));
            known.is_member |= source == Source::Member;
            for addr in addrs {
                known.learn(addr, source, now);
            }
        }
        self.enforce_quotas(peer);
        self.note_change(&peer, hash_before);
    }

    /// Withdraws the report of `source` for one address of `peer`, as after an mDNS goodbye, or for all if
    /// `addr` is `None`.
    pub fn forget_source(&mut self, peer: PeerId, addr: Option<&Multiaddr>, source: Source) {
        let hash_before = self.saved_hash(&peer);
        let addr = addr.map(|addr| without_peer(addr.clone(), peer));
        if let Some(known) = self.peers.get_mut(&peer) {
            known.retract(source, |known| addr.as_ref().is_none_or(|addr| addr == known));
        }
        self.drop_if_empty(&peer);
        self.enforce_quotas(peer);
        self.note_change(&peer, hash_before);
    }

    /// The addresses to dial now, the best first, at most [`limits::DIAL_ADDRESSES`], each with `/p2p/PEER` at its end.
    /// `None` while the peer is connected, being dialled, backed off, unknown, or without an address that may be
    /// dialled.
    ///
    /// After dialling, call [`Self::dialing`], and then [`Self::connected`] or [`Self::failed`].
    pub fn due(&self, peer: PeerId, now: Instant) -> Option<Vec<Multiaddr>> {
        self.next_due(peer).filter(|at| *at <= now)?;
        let with_peer = |entry: &AddressEntry| entry.addr.clone().with_p2p(peer).ok();
        let best = self.peers.get(&peer)?.dialable_entries(&self.networks);
        Some(best.into_iter().filter_map(with_peer).take(limits::DIAL_ADDRESSES).collect())
    }

    /// All addresses of `peer` that may be dialled, the best first, each with `/p2p/PEER` at its end, in any state of
    /// the peer.
    pub fn dialable(&self, peer: PeerId) -> Vec<Multiaddr> {
        let with_peer = |entry: &AddressEntry| entry.addr.clone().with_p2p(peer).ok();
        let best =
            self.peers.get(&peer).map(|known| known.dialable_entries(&self.networks)).unwrap_or_default();
        best.into_iter().filter_map(with_peer).collect()
    }

    /// Whether an address of `peer` is more than hearsay: the operator named it, or this node has reached it.
    pub fn is_confirmed(&self, peer: PeerId, addr: &Multiaddr) -> bool {
        let addr = without_peer(addr.clone(), peer);
        let known = self.peers.get(&peer);
        known.is_some_and(|known| known.entries.iter().any(|entry| entry.addr == addr && entry.has_worked()))
    }

    /// When `peer` may be dialled, which may be in the past. `None` as with [`Self::due`], except while the peer is
    /// backed off.
    pub fn next_due(&self, peer: PeerId) -> Option<Instant> {
        let known = self.peers.get(&peer)?;
        if !self.access.admits(&peer) {
            return None;
        }
        known.next_due(&self.networks)
    }

    /// Records that a dial of `peer` has started, for whatever reason.
    pub fn dialing(&mut self, peer: PeerId) {
        if let Some(known) = self.peers.get_mut(&peer) {
            known.dialing();
        }
    }

    /// Records a connection to `peer`. `dialled` is the address at which this node reached it, or `None` if
    /// the peer dialled.
    ///
    /// Call it for every connection. It also evicts long-absent peers beyond the number that a restart would
    /// keep.
    pub fn connected(&mut self, peer: PeerId, dialled: Option<&Multiaddr>, now: Instant) {
        if peer == self.local {
            return;
        }
        let hash_before = self.saved_hash(&peer);
        let known = self.peers.get_or_insert(peer, KnownPeer::new(now));
        known.connected(now);
        if let Some(addr) = dialled.map(|addr| without_peer(addr.clone(), peer)) {
            let keep = is_storable(&addr);
            known.reached(addr, keep, now);
        }
        self.enforce_quotas(peer);
        self.note_change(&peer, hash_before);
        self.evict_beyond(limits::SAVED_PEERS, &|known| known.is_long_gone(now));
    }

    /// Records a failed dial of `peer`. Returns the delay before the next dial, if the peer is in the book
    /// and not connected.
    ///
    /// `tried` are the addresses from `DialError::Transport`. Pass none if the dial could not start, or after
    /// [`Self::on_wrong_peer`]. `jitter` is random, from 0 to 1.
    ///
    /// Also call this after [`Self::connected`] for the addresses that failed during a successful dial; then
    /// only the failures of these addresses are counted.
    pub fn failed<'a>(
        &mut self,
        peer: PeerId,
        tried: impl IntoIterator<Item = &'a Multiaddr>,
        now: Instant,
        jitter: f64,
    ) -> Option<Duration> {
        let hash_before = self.saved_hash(&peer);
        let known = self.peers.get_mut(&peer)?;
        for addr in tried {
            known.on_address_failed(&without_peer(addr.clone(), peer));
        }
        // An absent peer is dialled rarely if dials cost money, or if it will find this node by itself when
        // it returns (see `on_shared_relay`).
        let will_find_this_node = self.is_findable && known.calls_back;
        if self.is_metered || will_find_this_node {
            known.slow_down();
        }
        let delay = known.failed(now, jitter);
        self.enforce_quotas(peer);
        self.note_change(&peer, hash_before);
        delay
    }

    /// Records that the DHT lists `peer` at a relay that this node also uses, so the peer will find this node
    /// when it returns.
    pub fn on_shared_relay(&mut self, peer: PeerId) {
        if let Some(known) = self.peers.get_mut(&peer) {
            known.calls_back = true;
        }
    }

    pub fn is_findable(&self) -> bool {
        self.is_findable
    }

    /// Sets whether this node has a reservation at a relay. Without one, a returning peer may be unable to
    /// reach it. Returns whether the value changed, in which case dial times may have changed too.
    pub fn set_findable(&mut self, is_findable: bool, now: Instant) -> bool {
        let has_changed = std::mem::replace(&mut self.is_findable, is_findable) != is_findable;
        if has_changed {
            for known in self.peers.values_mut().filter(|known| known.calls_back) {
                known.hurry(now);
            }
        }
        has_changed
    }

    /// Makes the next dial of `peer` due now. If that dial fails, the delays grow as before.
    pub fn end_back_off(&mut self, peer: PeerId, now: Instant) {
        if let Some(known) = self.peers.get_mut(&peer) {
            known.end_back_off(now);
        }
    }

    /// Like [`Self::end_back_off`], for each peer with an address that there is a new way to.
    pub fn end_back_offs(&mut self, has_new_way: &dyn Fn(&Multiaddr) -> bool, now: Instant) {
        for known in self.peers.values_mut() {
            if known.entries.iter().any(|entry| has_new_way(&entry.addr)) {
                known.end_back_off(now);
            }
        }
    }

    /// Records the boot ID of a connected peer, and returns whether the peer has restarted.
    ///
    /// A short connection lengthens the back-off, in case the peer closes each one. A restart is another
    /// explanation, so it resets the back-off.
    pub fn set_boot_id(&mut self, peer: PeerId, boot_id: u32) -> bool {
        self.peers.get_mut(&peer).is_some_and(|known| known.set_boot_id(boot_id))
    }

    /// Postpones a dial that this node could not start for reasons of its own. The back-off does not grow.
    pub fn postpone(&mut self, peer: PeerId, now: Instant) {
        if let Some(known) = self.peers.get_mut(&peer) {
            known.postpone(now);
        }
    }

    /// Records that a dial of `peer` at `addr` reached a different peer. The address is forgotten unless the
    /// operator named it. Also call [`Self::failed`].
    pub fn on_wrong_peer(&mut self, peer: PeerId, addr: &Multiaddr) {
        let hash_before = self.saved_hash(&peer);
        let addr = without_peer(addr.clone(), peer);
        if let Some(known) = self.peers.get_mut(&peer) {
            known.entries.retain(|entry| entry.addr != addr || entry.sources.has(Source::Operator));
        }
        self.drop_if_empty(&peer);
        self.enforce_quotas(peer);
        self.note_change(&peer, hash_before);
    }

    /// Records that the last connection to `peer` has closed, and schedules the next dial. The back-off is
    /// reset if the connection lasted long enough. `jitter` is random, from 0 to 1.
    pub fn disconnected(&mut self, peer: PeerId, now: Instant, jitter: f64) {
        if let Some(known) = self.peers.get_mut(&peer) {
            known.disconnected(now, jitter);
        }
        self.drop_if_empty(&peer);
    }

    /// Marks `peer` as sharing a topic with this node, which makes it worth keeping. Unknown peers are
    /// ignored.
    pub fn on_room_member(&mut self, peer: PeerId) {
        let hash_before = self.saved_hash(&peer);
        if let Some(known) = self.peers.get_mut(&peer) {
            known.is_member = true;
        }
        self.note_change(&peer, hash_before);
    }

    pub fn is_room_member(&self, peer: PeerId) -> bool {
        self.peers.get(&peer).is_some_and(|known| known.is_member)
    }

    /// Adds the peers that an earlier run saved. Their dials are due at `now`.
    pub fn restore(&mut self, saved: impl IntoIterator<Item = SavedPeer>, now: Instant) {
        let saved = saved.into_iter().take(limits::SAVED_PEERS).zip((0..limits::SAVED_PEERS as u64).rev());
        for (SavedPeer { peer, addrs, missed }, rank) in saved {
            let generation = self.generation;
            self.learn(peer, addrs, Source::Saved, now);
            if let Some(known) = self.peers.get_mut(&peer) {
                // `missed` counts this node's starts since the peer was last connected, and this is another.
                known.missed = missed.saturating_add(1);
                // `saved` sorts by `latest_news`. A nanosecond more for each place nearer the top of the file
                // keeps the peers in order when they are saved again.
                known.latest_news = now + Duration::from_nanos(rank);
            }
            // Peers from the file need not be saved again, so undo the change that `learn` has counted.
            self.generation = generation;
        }
    }

    /// Whether a peer has an address that [`Self::saved`] would consider.
    pub fn is_worth_saving(&self, peer: &PeerId) -> bool {
        self.peers.get(peer).is_some_and(KnownPeer::is_worth_saving)
    }

    /// The peers to save, the most valuable first: at most [`limits::SAVED_PEERS`] that this node reached in this run
    /// or an earlier one, or that were in one of its rooms and reported addresses themselves.
    pub fn saved(&self) -> Vec<SavedPeer> {
        let mut worth_saving: Vec<_> =
            self.peers.iter().filter(|(_, known)| known.is_worth_saving()).collect();
        // First come the peers that were connected in the most recent run. Ties go to the latest successful
        // dial, then to room members, then to the peer of which this node last learnt a new address.
        worth_saving.sort_by_key(|(peer, known)| {
            (
                known.missed,
                Reverse(known.last_reached()),
                Reverse(known.is_member),
                Reverse(known.latest_news),
                **peer,
            )
        });
        // Peers beyond their owner's quota go last, so they are saved only if there is space left.
        let mut counts_by_owner: FlatMap<Prefix, usize> = FlatMap::default();
        let (within_quota, beyond_quota): (Vec<_>, Vec<_>) =
            worth_saving.into_iter().partition(|(_, known)| match known.owner(&self.networks) {
                Some(owner) => {
                    let count = counts_by_owner.get_or_insert(owner, 0);
                    *count += 1;
                    *count <= limits::SAVED_PREFIX_PEERS
                }
                None => true,
            });
        let save = |(peer, known): (&PeerId, &KnownPeer)| SavedPeer {
            peer: *peer,
            addrs: known.saved_addrs(*peer),
            missed: known.missed,
        };
        within_quota.into_iter().chain(beyond_quota).take(limits::SAVED_PEERS).map(save).collect()
    }

    /// Returns a counter that changes whenever the data to save changes.
    pub fn generation(&self) -> u32 {
        self.generation
    }

    pub fn is_empty(&self) -> bool {
        self.peers.is_empty()
    }

    /// The number of peers in the book, including those without an address that are connected or have failed lately.
    pub fn len(&self) -> usize {
        self.peers.len()
    }

    /// The peers with an address, and their best source.
    pub fn iter(&self) -> impl Iterator<Item = (PeerId, Source)> {
        self.peers.iter().filter_map(|(peer, known)| Some((*peer, known.best_source()?)))
    }

    /// All addresses of a peer, whether they may be dialled or not, and their best sources.
    pub fn addresses(&self, peer: PeerId) -> impl Iterator<Item = (&Multiaddr, Source)> {
        let entries = self.peers.get(&peer).into_iter().flat_map(|known| &known.entries);
        entries.filter_map(|entry| Some((&entry.addr, entry.sources.best()?)))
    }

    /// The direct addresses that a peer has listed in its latest introduction. Others may be from a network
    /// that it has left.
    pub fn introduced(&self, peer: PeerId) -> impl Iterator<Item = &Multiaddr> {
        let entries = self.peers.get(&peer).into_iter().flat_map(|known| &known.entries);
        entries
            .filter(|entry| entry.location.is_some() && entry.sources.has(Source::Identify))
            .map(|entry| &entry.addr)
    }

    /// Returns the address in its stored form, or `None` if it is rejected.
    fn admit(&self, peer: PeerId, addr: Multiaddr, source: Source) -> Option<Multiaddr> {
        let addr = without_peer(addr, peer);
        let is_allowed = match source {
            Source::Operator => addr.len() <= ADDRESS_BYTES && names_no_other_peer(&addr),
            // This node has reached it before. The current networks are checked before each dial.
            Source::Saved | Source::Dialled => is_storable(&addr),
            _ => is_storable(&addr) && self.networks.may_dial_peer(&addr),
        };
        let is_through_local = addr.iter().any(|part| part == Protocol::P2p(self.local));
        (is_allowed && !is_through_local).then_some(addr)
    }

    fn drop_if_empty(&mut self, peer: &PeerId) {
        if self.peers.get(peer).is_some_and(KnownPeer::is_forgettable) {
            self.peers.remove(peer);
        }
    }

    /// Evicts peers beyond the limits after the addresses of `peer` have changed. A peer that has lost its best address counts
    /// towards the quota of a lesser source.
    fn enforce_quotas(&mut self, peer: PeerId) {
        let Some(source) = self.peers.get(&peer).and_then(KnownPeer::best_source) else {
            return self.evict_beyond(limits::BOOK_PEERS, &|_| true);
        };
        if source == Source::Dht
            && let Some(owner) = self.peers.get(&peer).and_then(|known| known.owner(&self.networks))
        {
            self.enforce_owner_quota(owner);
        }
        if let Some(quota) = quota(source) {
            self.evict_beyond(quota, &|known| known.best_source() == Some(source));
        }
        self.evict_beyond(limits::BOOK_PEERS, &|_| true);
    }

    /// Limits the peers in one network that only the DHT reported. The earliest stay unless their dials have
    /// failed, so a flood of later reports changes nothing.
    fn enforce_owner_quota(&mut self, owner: Prefix) {
        let is_hearsay_in_network = |known: &KnownPeer| {
            known.best_source() == Some(Source::Dht) && known.owner(&self.networks) == Some(owner)
        };
        let in_network: Vec<_> =
            self.peers.iter().filter(|(_, known)| is_hearsay_in_network(known)).collect();
        if in_network.len() > limits::BOOK_PREFIX_PEERS {
            // A pinned peer is connected or being dialled, and is never evicted.
            let worst = in_network
                .into_iter()
                .filter(|(_, known)| !known.is_pinned())
                .max_by_key(|(peer, known)| (known.failures, known.latest_news, **peer))
                .map(|(peer, _)| *peer);
            if let Some(peer) = worst {
                self.peers.remove(&peer);
            }
        }
    }

    /// Evicts the worst peers for which `is_counted` is true until at most `limit` are left.
    fn evict_beyond(&mut self, limit: usize, is_counted: &dyn Fn(&KnownPeer) -> bool) {
        while self.peers.len() > limit
            && self.peers.values().filter(|known| is_counted(known)).count() > limit
        {
            let Some(worst) = self.peer_to_evict(is_counted) else { return };
            let hash_before = self.saved_hash(&worst);
            self.peers.remove(&worst);
            self.note_change(&worst, hash_before);
        }
    }

    /// Selects the peer to evict: by least credible source, then most failures, then the network with the
    /// most peers, then non-members, then the oldest update.
    fn peer_to_evict(&self, is_counted: &dyn Fn(&KnownPeer) -> bool) -> Option<PeerId> {
        let is_evictable = |known: &KnownPeer| is_counted(known) && !known.is_pinned();
        let least_credible =
            self.peers.values().filter(|known| is_evictable(known)).map(KnownPeer::best_source).min()?;
        let candidates = self
            .peers
            .iter()
            .filter(|(_, known)| known.best_source() == least_credible && is_evictable(known));
        let mut counts_by_owner: FlatMap<Prefix, usize> = FlatMap::default();
        for owner in candidates.clone().filter_map(|(_, known)| known.owner(&self.networks)) {
            *counts_by_owner.get_or_insert(owner, 0) += 1;
        }
        let count = |known: &KnownPeer| {
            let owner = known.owner(&self.networks);
            owner.and_then(|owner| counts_by_owner.get(&owner).copied()).unwrap_or(1)
        };
        let order = |known: &KnownPeer| {
            let failures = known.failures.min(limits::BOOK_TRIES);
            (Reverse(failures), Reverse(count(known)), known.is_member, known.latest_news)
        };
        candidates.min_by_key(|(_, known)| order(known)).map(|(peer, _)| *peer)
    }

    /// Returns a hash of the data that would be saved for a peer, or `None` if nothing would be. It ignores
    /// the order of peers, which changes all the time.
    fn saved_hash(&self, peer: &PeerId) -> Option<u64> {
        let known = self.peers.get(peer).filter(|known| known.is_worth_saving())?;
        let worth_saving = known.entries.iter().filter(|entry| entry.is_worth_saving());
        let hash = |entry: &AddressEntry| {
            let mut hasher = DefaultHasher::new();
            (&entry.addr, entry.has_been_reached()).hash(&mut hasher);
            hasher.finish()
        };
        // The hash also covers whether saving would reset `missed` in the file. `restore` has added one to
        // it, so 1 means that the file has 0. A connection sets it to 0, which is a change only from above 1.
        Some(worth_saving.map(hash).fold(u64::from(known.missed > 1), u64::wrapping_add))
    }

    /// Increments the generation if the peer's data to save no longer has the hash `hash_before`.
    fn note_change(&mut self, peer: &PeerId, hash_before: Option<u64>) {
        if self.saved_hash(peer) != hash_before {
            self.generation = self.generation.wrapping_add(1);
        }
    }
}

/// How many peers with this best source the book may contain. What this node knows itself and what the operator names
/// is limited only by the size of the book.
fn quota(source: Source) -> Option<usize> {
    match source {
        Source::Dht => Some(limits::BOOK_DHT_PEERS),
        Source::Mdns => Some(limits::BOOK_MDNS_PEERS),
        Source::Member => Some(limits::BOOK_MEMBER_PEERS),
        Source::Identify => Some(limits::BOOK_IDENTIFY_PEERS),
        Source::Saved => Some(limits::SAVED_PEERS),
        Source::Dialled | Source::Operator => None,
    }
}

/// The address without `/p2p/PEER` at its end.
fn without_peer(mut addr: Multiaddr, peer: PeerId) -> Multiaddr {
    if scope::peer_of(&addr) == Some(peer) {
        addr.pop();
    }
    addr
}

/// Whether an address without its peer ID may be stored. A DNS name that a peer reports is rejected by
/// [`Networks::may_dial_peer`], so a stored name is one that the user has given, and at which this node has
/// reached the peer.
fn is_storable(addr: &Multiaddr) -> bool {
    let is_usable = scope::is_transport_address(addr) || scope::is_named_transport_address(addr);
    addr.len() <= ADDRESS_BYTES && names_no_other_peer(addr) && is_usable
}

/// Whether an address without its peer ID names no other peer.
fn names_no_other_peer(addr: &Multiaddr) -> bool {
    scope::peer_of(addr).is_none()
}
