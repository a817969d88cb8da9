//! The routing table: the servers of the DHT that this node has been connected to. Pure.

use libp2p::PeerId;
use warren_base::{hash::sha256, logs};

use super::{addresses::Contact, limits};
use crate::scope::Prefix;

/// A place in the DHT: the beginning of a key's SHA-256, which is enough to order peers. The distance of two is their XOR.
pub(super) type Hash = u64;

pub(super) fn hash(key: &[u8]) -> Hash {
    sha256(key).first_chunk().map_or(0, |first| Hash::from_be_bytes(*first))
}

pub(super) struct Table {
    me: Hash,
    /// Peers in one bucket: Kademlia's k.
    bucket: usize,
    /// The one that identified itself last is the last.
    routes: Vec<Route>,
    /// A peer whose bucket is full. It takes the place of the other one if that cannot be reached.
    spare: Option<(PeerId, Route)>,
}

struct Route {
    contact: Contact,
    hash: Hash,
    /// The bits that its hash has in common with this node's.
    bucket: u32,
    /// The network of its first address. `None`: that is not public, and trusted.
    owner: Option<Prefix>,
    /// Failed dials since it last identified itself.
    failures: u8,
}

impl Table {
    pub(super) fn new(me: &PeerId, bucket: usize) -> Self {
        Table { me: hash(&me.to_bytes()), bucket, routes: Vec::new(), spare: None }
    }

    pub(super) fn len(&self) -> usize {
        self.routes.len()
    }

    pub(super) fn get(&self, peer: &PeerId) -> Option<&Contact> {
        self.routes.iter().map(|route| &route.contact).find(|(other, _)| other == peer)
    }

    /// Adds a peer, or renews it. Peers that were there first stay, and one network has only a few, so that newcomers cannot
    /// take over this node's view of the DHT. Returns the peer to dial, to learn whether it has left its place.
    pub(super) fn add(
        &mut self,
        contact: Contact,
        owner: Option<Prefix>,
        is_alive: &dyn Fn(&PeerId) -> bool,
    ) -> Option<PeerId> {
        let peer = contact.0;
        let hash = hash(&contact.0.to_bytes());
        let bucket = (hash ^ self.me).leading_zeros();
        let route = Route { contact, hash, bucket, owner, failures: 0 };
        self.remove(&peer);
        let count = |of: &dyn Fn(&Route) -> bool| self.routes.iter().filter(|route| of(route)).count();
        let is_crowded = owner.is_some() && count(&|other| other.owner == owner) >= limits::DHT_PER_PREFIX;
        if !is_crowded
            && self.len() < limits::DHT_TABLE
            && count(&|other| other.bucket == bucket) < self.bucket
        {
            self.routes.push(route);
            return None;
        }
        logs::debug!("the routing table has no room for {peer}");
        let is_rival = |other: &&Route| other.bucket == bucket && (!is_crowded || other.owner == owner);
        let mut rivals = self.routes.iter().filter(is_rival).map(|other| other.contact.0);
        let doubted = rivals.find(|other| !is_alive(other))?;
        self.spare = Some((doubted, route));
        Some(doubted)
    }

    pub(super) fn remove(&mut self, peer: &PeerId) {
        self.routes.retain(|route| route.contact.0 != *peer);
        self.spare.take_if(|(doubted, spare)| doubted == peer || spare.contact.0 == *peer);
    }

    pub(super) fn on_dial_failure(&mut self, peer: &PeerId) {
        let Some(route) = self.routes.iter_mut().find(|route| route.contact.0 == *peer) else { return };
        route.failures += 1;
        if let Some((_, spare)) = self.spare.take_if(|(doubted, _)| doubted == peer) {
            self.remove(peer);
            self.add(spare.contact, spare.owner, &|_| true);
        } else if route.failures >= limits::DHT_FAILURES {
            self.remove(peer);
        }
    }

    /// The [`limits::DHT_CLOSER`] peers that are closest to a place, but not `asker`.
    pub(super) fn closest(&self, target: Hash, asker: &PeerId) -> Vec<Contact> {
        let mut routes: Vec<&Route> = self.routes.iter().filter(|route| route.contact.0 != *asker).collect();
        routes.sort_by_key(|route| route.hash ^ target);
        routes.iter().take(limits::DHT_CLOSER).map(|route| route.contact.clone()).collect()
    }
}
