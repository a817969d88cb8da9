//! The heartbeat: meshes are filled and trimmed, recent messages are offered, stalled peers are found. There is a
//! heartbeat only while there is something to do, so an idle node sleeps.

use std::time::Instant;

use libp2p::PeerId;
use warren_base::{flat::FlatMap, prefix::Prefix};

use super::Router;
use crate::{
    limits,
    peer::Peer,
    score::Score,
    topics::{TopicId, TopicSet},
};

/// The peers of a mesh that this node can rely on: those that forward messages, and one of each network. The others are not
/// punished, since a member with one neighbour has nothing to forward, and many homes share the address of a carrier's NAT.
/// They only cannot keep others out.
pub(super) struct Sources {
    networks: Vec<Option<Prefix>>,
    wanted: usize,
}

impl Sources {
    /// Whether there are too few, and the peer would be one more.
    pub(super) fn would_gain(&self, peer: &Peer) -> bool {
        self.networks.len() < self.wanted
            && !peer.score.is_idle()
            && (peer.network.is_none() || !self.networks.contains(&peer.network))
    }

    /// Returns whether the peer counts.
    fn add(&mut self, peer: &Peer) -> bool {
        let counts = self.would_gain(peer);
        if counts {
            self.networks.push(peer.network);
        }
        counts
    }
}

impl Router {
    pub(super) fn sources(&self, topic: TopicId) -> Sources {
        let mut sources =
            Sources { networks: Vec::new(), wanted: limits::MESH_SOURCES.min(self.mesh_sizes[1]) };
        for peer in self.peers.values().filter(|peer| peer.is_in_mesh(topic)) {
            sources.add(peer);
        }
        sources
    }

    pub(super) fn expect_heartbeat(&mut self, now: Instant) {
        let due = *self.heartbeat.get_or_insert(now + limits::GOSSIP_HEARTBEAT);
        self.wake_at(due);
    }

    pub(super) fn on_timeout(&mut self, now: Instant) {
        self.due = None;
        self.find_stalled(now);
        if self.heartbeat.take_if(|due| *due <= now).is_some() && self.on_heartbeat(now) {
            self.expect_heartbeat(now);
        }
        self.ask(now);
        if self.noting.take_if(|due| *due <= now).is_some() {
            self.send_notes(now);
        }
        self.send_deferred(now);
        self.store.expire(now);
        if self.greeting <= now {
            self.greeting = now + limits::GREETING;
            for peer in self.peers.values_mut().filter(|peer| !peer.mesh.is_empty()) {
                peer.is_greeted &= peer.ungreeted > 0;
                peer.ungreeted = peer.ungreeted.checked_sub(1).unwrap_or(limits::GREETING_ROUNDS - 1);
            }
        }
        // Times that ended above may change what is read and sent.
        self.is_dirty = true;
        let is_meshed = self.peers.values().any(|peer| !peer.mesh.is_empty());
        let pauses = self.peers.values().filter_map(|peer| peer.paused).min();
        let due = [
            self.heartbeat,
            self.noting,
            is_meshed.then_some(self.greeting),
            pauses,
            self.store.next_timeout(),
        ];
        due.into_iter().flatten().for_each(|due| self.wake_at(due));
    }

    /// Returns whether there will be something to do at the next one.
    fn on_heartbeat(&mut self, now: Instant) -> bool {
        let mut is_busy = !std::mem::take(&mut self.wanted).is_empty();
        for peer in self.peers.values_mut() {
            // The answer of a peer that is not read may have come.
            if peer.promise.take_if(|asked| now >= *asked + limits::PROMISE).is_some() && !peer.is_congesting
            {
                peer.score.on_breach(now);
            }
            is_busy |= peer.keep_pace(now) || peer.promise.is_some();
        }
        let topics: Vec<TopicId> = self.topics.iter().map(|(topic, _)| topic).collect();
        for topic in &topics {
            self.trim(*topic, now);
            is_busy |= self.graft_missing(*topic, now);
        }
        let offers = self.choose_offers(&topics, now);
        is_busy |= !offers.is_empty();
        for (peer, topics) in offers.iter() {
            self.offer(peer, topics, limits::OFFER_TIME, now);
        }
        is_busy
    }

    /// Fills the mesh of a topic if it is small, if it has too few [`Sources`], or if too few of its peers were dialled: those that
    /// dial this node could have it to themselves. Returns whether the next heartbeat may have to go on.
    pub(super) fn graft_missing(&mut self, topic: TopicId, now: Instant) -> bool {
        let [wanted, low, _] = self.mesh_sizes;
        let in_mesh = self.mesh(topic).count();
        let is_small = in_mesh < low;
        let missing = if is_small {
            wanted - in_mesh
        } else {
            let dialled = self.peers.values().filter(|peer| peer.is_in_mesh(topic) && peer.is_outbound);
            limits::MESH_DIALLED.saturating_sub(dialled.count())
        };
        let sources = self.sources(topic);
        let mut candidates: Vec<PeerId> = Vec::new();
        for (id, peer) in self.peers.iter_mut() {
            let is_wanted = is_small || missing > 0 && peer.is_outbound || sources.would_gain(peer);
            if is_wanted && peer.is_candidate(topic, now) {
                candidates.push(*id);
            }
        }
        self.rng.shuffle(&mut candidates);
        candidates.truncate(missing.max(1));
        candidates.iter().for_each(|peer| self.graft(peer, topic));
        let is_growing = !is_small && !candidates.is_empty();
        is_growing || in_mesh + candidates.len() < low.min(self.subscribers(topic).count())
    }

    /// Prunes peers with a bad score, and random ones if the mesh is large, first those that forward nothing. Its [`Sources`] stay,
    /// and so do some peers that this node dialled: an attacker cannot choose them.
    fn trim(&mut self, topic: TopicId, now: Instant) {
        let mut bad = Vec::new();
        let mut others = Vec::new();
        for (id, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.is_in_mesh(topic)) {
            if peer.score.value(now) < 0.0 { bad.push(*id) } else { others.push(*id) }
        }
        let [wanted, low, high] = self.mesh_sizes;
        if others.len() > high {
            self.rng.shuffle(&mut others);
            let mut sources = Sources { networks: Vec::new(), wanted: limits::MESH_SOURCES.min(low) };
            let mut dialled = 0;
            let mut order = [Vec::new(), Vec::new(), Vec::new()];
            for (id, peer) in others.iter().filter_map(|id| Some((*id, self.peers.get(id)?))) {
                let is_dialled = peer.is_outbound && dialled < limits::MESH_DIALLED;
                dialled += usize::from(is_dialled);
                let stays = sources.add(peer) || is_dialled;
                order[if stays { 0 } else { 1 + usize::from(peer.score.is_idle()) }].push(id);
            }
            bad.extend(order.iter().flatten().skip(wanted));
        }
        bad.iter().for_each(|id| self.prune(id, topic, now));
        if !bad.is_empty() {
            self.replace_parents();
        }
    }

    /// Chooses the peers that are offered the recent messages of each topic: some of those outside of its mesh.
    fn choose_offers(&mut self, topics: &[TopicId], now: Instant) -> FlatMap<PeerId, TopicSet> {
        let mut offers = FlatMap::default();
        for topic in topics {
            if !self.store.since(limits::OFFER_TIME, now).any(|entry| entry.topic == *topic) {
                continue;
            }
            let mut others = Vec::new();
            for (id, peer) in self.peers.iter_mut() {
                if is_offered(peer, *topic, now) {
                    others.push(*id);
                }
            }
            self.rng.shuffle(&mut others);
            let count = limits::OFFERED_PEERS.max(others.len() / 4);
            for id in others.into_iter().take(count) {
                offers.get_or_insert(id, TopicSet::default()).insert(*topic);
            }
        }
        offers
    }
}

fn is_offered(peer: &mut Peer, topic: TopicId, now: Instant) -> bool {
    peer.is_offered(topic)
        && !peer.mesh.contains(topic)
        && !peer.is_stalled
        && peer.score.value(now) >= Score::GOSSIP
}
