//! The Kademlia routing table: DHT servers that this node has been connected to.
//!
//! A bucket is the set of peers whose positions share the same number of leading bits with this node's. The
//! table is one flat list, which limits the peers in each bucket, in each IP network, and in total.

use libp2p::PeerId;
use warren_base::{hash::sha256, logs};

use super::{addresses::Contact, limits};
use crate::scope::Prefix;

/// A position in the DHT: the first 64 bits of a key's SHA-256, which suffice to order peers. The distance
/// between two positions is their XOR.
pub(super) type Hash = u64;

pub(super) fn hash(key: &[u8]) -> Hash {
    sha256(key).first_chunk().map_or(0, |first| Hash::from_be_bytes(*first))
}

pub(super) struct Table {
    local_hash: Hash,
    /// Peers in one bucket: Kademlia's k.
    bucket_size: usize,
    /// The peers, ordered by when they last identified themselves, the latest last.
    routes: Vec<Route>,
    /// An entry that may be gone, and a newcomer for which there was no room. If the dial of that entry
    /// fails, the newcomer replaces it.
    replacement: Option<(PeerId, Route)>,
}

/// One entry of the table: a peer with its addresses.
struct Route {
    contact: Contact,
    hash: Hash,
    /// The number of leading bits that its hash shares with this node's.
    bucket: u32,
    /// The network of its first address. `None` for a trusted local network, or if the address has no IP.
    owner: Option<Prefix>,
    /// Failed dials since it last identified itself.
    failures: u8,
}

impl Table {
    pub(super) fn new(local_peer: &PeerId, bucket_size: usize) -> Self {
        Table { local_hash: hash(&local_peer.to_bytes()), bucket_size, routes: Vec::new(), replacement: None }
    }

    pub(super) fn len(&self) -> usize {
        self.routes.len()
    }

    pub(super) fn get(&self, peer: &PeerId) -> Option<&Contact> {
        self.routes.iter().map(|route| &route.contact).find(|(other, _)| other == peer)
    }

    /// Adds or renews a peer. If there is no room, this may return an existing peer to dial, which is
    /// replaced if the dial fails.
    ///
    /// Earlier peers stay, and each network gets only a few entries, so that newcomers cannot take over this
    /// node's view of the DHT.
    pub(super) fn add(
        &mut self,
        contact: Contact,
        owner: Option<Prefix>,
        is_alive: &dyn Fn(&PeerId) -> bool,
    ) -> Option<PeerId> {
        let peer = contact.0;
        let hash = hash(&contact.0.to_bytes());
        let bucket = (hash ^ self.local_hash).leading_zeros();
        let route = Route { contact, hash, bucket, owner, failures: 0 };
        self.remove(&peer);
        let count =
            |matches: &dyn Fn(&Route) -> bool| self.routes.iter().filter(|route| matches(route)).count();
        let is_network_full =
            owner.is_some() && count(&|other| other.owner == owner) >= limits::DHT_PER_PREFIX;
        let is_bucket_full = count(&|other| other.bucket == bucket) >= self.bucket_size;
        if !is_network_full && !is_bucket_full && self.len() < limits::DHT_TABLE {
            self.routes.push(route);
            return None;
        }
        logs::debug!("the routing table has no room for {peer}");
        // A rival is an entry whose removal would make room: one in the same bucket, and also in the same
        // network if that network has reached its limit.
        let is_rival = |other: &&Route| other.bucket == bucket && (!is_network_full || other.owner == owner);
        let mut rivals = self.routes.iter().filter(is_rival).map(|other| other.contact.0);
        let possibly_dead = rivals.find(|other| !is_alive(other))?;
        self.replacement = Some((possibly_dead, route));
        Some(possibly_dead)
    }

    pub(super) fn remove(&mut self, peer: &PeerId) {
        self.routes.retain(|route| route.contact.0 != *peer);
        self.replacement
            .take_if(|(possibly_dead, replacement)| possibly_dead == peer || replacement.contact.0 == *peer);
    }

    pub(super) fn on_dial_failure(&mut self, peer: &PeerId) {
        let Some(route) = self.routes.iter_mut().find(|route| route.contact.0 == *peer) else { return };
        route.failures += 1;
        if let Some((_, replacement)) = self.replacement.take_if(|(possibly_dead, _)| possibly_dead == peer) {
            self.remove(peer);
            // All entries count as alive here, so that this asks for no further dial.
            self.add(replacement.contact, replacement.owner, &|_| true);
        } else if route.failures >= limits::DHT_FAILURES {
            self.remove(peer);
        }
    }

    /// Returns the [`limits::DHT_CLOSER`] peers closest to `target`, excluding `asker`.
    pub(super) fn closest(&self, target: Hash, asker: &PeerId) -> Vec<Contact> {
        let mut routes: Vec<&Route> = self.routes.iter().filter(|route| route.contact.0 != *asker).collect();
        routes.sort_by_key(|route| route.hash ^ target);
        routes.iter().take(limits::DHT_CLOSER).map(|route| route.contact.clone()).collect()
    }
}
