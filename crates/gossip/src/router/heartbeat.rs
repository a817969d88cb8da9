//! The router's timers and gossipsub's heartbeat.
//!
//! A heartbeat fills and prunes the meshes, offers recent messages to peers outside them, and updates the
//! measurements by which `pace.rs` finds peers that read too slowly. It is scheduled only while there is
//! work, so an idle node sleeps.
//!
//! The timers also send notes, and greet mesh peers now and then.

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

/// A round of greetings comes every `limits::GREETING`. While a peer's stream lasts, the peer is greeted in
/// only one of this many rounds, because a stream loses nothing.
const GREETING_ROUNDS: u8 = 6;

/// The sources of a mesh: its peers that are not idle, counting only one in each IP network.
///
/// Peers that are not sources are not penalised, since a peer with one neighbour has nothing to forward, and
/// many homes share the address of a carrier's NAT. They just cannot keep a source out of the mesh.
pub(super) struct Sources {
    /// The network of each source, if it is known.
    networks: Vec<Option<Prefix>>,
    /// The number of sources that the mesh should have.
    wanted: usize,
}

impl Sources {
    /// Whether there are too few sources, and the peer would be another one.
    pub(super) fn would_gain(&self, peer: &Peer) -> bool {
        if self.networks.len() >= self.wanted || peer.score.is_idle() {
            return false;
        }
        // An unknown network counts as a new one.
        peer.network.is_none() || !self.networks.contains(&peer.network)
    }

    /// Adds the peer if it is a further source that is needed. Returns whether it was added.
    fn add(&mut self, peer: &Peer) -> bool {
        let is_needed = self.would_gain(peer);
        if is_needed {
            self.networks.push(peer.network);
        }
        is_needed
    }
}

impl Router {
    /// Returns the sources in a topic's mesh. At most D_low, the lower bound of a mesh's size, are wanted.
    pub(super) fn sources(&self, topic: TopicId) -> Sources {
        let [_, low, _] = self.mesh_sizes;
        let mut sources = Sources { networks: Vec::new(), wanted: limits::MESH_SOURCES.min(low) };
        for peer in self.peers.values().filter(|peer| peer.is_in_mesh(topic)) {
            sources.add(peer);
        }
        sources
    }

    /// Schedules a heartbeat, unless one is pending.
    pub(super) fn schedule_heartbeat(&mut self, now: Instant) {
        let due = *self.next_heartbeat.get_or_insert(now + limits::GOSSIP_HEARTBEAT);
        self.wake_at(due);
    }

    /// Handles all expired timers, and computes the next timeout.
    pub(super) fn on_timeout(&mut self, now: Instant) {
        self.next_timeout = None;
        self.detect_stalled(now);
        if self.next_heartbeat.is_some_and(|due| due <= now) {
            self.next_heartbeat = None;
            let has_more_work = self.on_heartbeat(now);
            if has_more_work {
                self.schedule_heartbeat(now);
            }
        }
        self.request_overdue(now);
        if self.notes_due.is_some_and(|due| due <= now) {
            self.notes_due = None;
            self.send_notes(now);
        }
        self.send_deferred(now);
        self.store.expire(now);
        if self.next_greeting <= now {
            self.next_greeting = now + limits::GREETING;
            for peer in self.peers.values_mut().filter(|peer| !peer.mesh.is_empty()) {
                if peer.greetings_to_skip == 0 {
                    peer.is_greeted = false;
                    peer.greetings_to_skip = GREETING_ROUNDS - 1;
                } else {
                    peer.greetings_to_skip -= 1;
                }
            }
        }
        // The expired timers may have changed what can be read and sent.
        self.needs_io_check = true;
        let has_mesh_peers = self.peers.values().any(|peer| !peer.mesh.is_empty());
        let first_pause_end = self.peers.values().filter_map(|peer| peer.paused_until).min();
        let deadlines = [
            self.next_heartbeat,
            self.notes_due,
            has_mesh_peers.then_some(self.next_greeting),
            first_pause_end,
            self.store.next_timeout(),
        ];
        for due in deadlines.into_iter().flatten() {
            self.wake_at(due);
        }
    }

    /// Runs a heartbeat. Returns whether another one is needed.
    fn on_heartbeat(&mut self, now: Instant) -> bool {
        let mut has_more_work = !std::mem::take(&mut self.requested_keys).is_empty();
        has_more_work |= self.report_overdue_departures(now);
        for peer in self.peers.values_mut() {
            // A busy node reads no answers, so the peer's time to answer starts again.
            if self.is_busy && peer.unanswered_since.is_some() {
                peer.unanswered_since = Some(now);
            }
            // Leaving a request unanswered is a violation. But while `is_congesting`, this node does not read
            // the peer, because its messages wait for a slower peer, so its answer may be waiting in the
            // stream. A pause for sending useless bytes is no excuse.
            if peer.unanswered_since.is_some_and(|requested_at| now >= requested_at + limits::PROMISE) {
                peer.unanswered_since = None;
                if !peer.is_congesting {
                    peer.score.on_violation(now);
                }
            }
            let is_pacing = peer.update_pace(now);
            has_more_work |= is_pacing || peer.unanswered_since.is_some();
        }
        let topics: Vec<TopicId> = self.topics.iter().map(|(topic, _)| topic).collect();
        for topic in &topics {
            self.trim_mesh(*topic, now);
            has_more_work |= self.fill_mesh(*topic, now);
        }
        let offers = self.choose_offers(&topics, now);
        has_more_work |= !offers.is_empty();
        for (peer, topics) in offers.iter() {
            self.offer(peer, topics, limits::OFFER_TIME, now);
        }
        has_more_work
    }

    /// Grafts peers if a topic's mesh is too small, has too few [`Sources`], or has too few peers that this
    /// node dialled. Peers that dial this node could otherwise take over the mesh. Returns whether the next
    /// heartbeat may have to continue.
    pub(super) fn fill_mesh(&mut self, topic: TopicId, now: Instant) -> bool {
        let [target, low, _] = self.mesh_sizes;
        let mesh_size = self.mesh(topic).count();
        let is_small = mesh_size < low;
        let missing_count = if is_small {
            target - mesh_size
        } else {
            let dialled = self.peers.values().filter(|peer| peer.is_in_mesh(topic) && peer.is_outbound);
            limits::MESH_DIALLED.saturating_sub(dialled.count())
        };
        let sources = self.sources(topic);
        let mut candidates: Vec<PeerId> = Vec::new();
        for (id, peer) in self.peers.iter_mut() {
            let is_needed_as_dialled = missing_count > 0 && peer.is_outbound;
            let is_wanted = is_small || is_needed_as_dialled || sources.would_gain(peer);
            if is_wanted && peer.is_graft_candidate(topic, now) {
                candidates.push(*id);
            }
        }
        self.rng.shuffle(&mut candidates);
        // If no peers are missing, the candidates are new sources, of which one is added at a time.
        candidates.truncate(missing_count.max(1));
        for id in &candidates {
            self.add_to_mesh(id, topic, now);
            self.send_graft(id, topic);
        }
        // A mesh of sufficient size that has gained a peer may need a further source or dialled peer.
        if !is_small && !candidates.is_empty() {
            return true;
        }
        // A mesh that is still too small can grow later if it lacks some subscribers, as during a backoff.
        let reachable_size = low.min(self.subscribers(topic).count());
        mesh_size + candidates.len() < reachable_size
    }

    /// Prunes the peers with a negative score. If the mesh is too large, also prunes random peers, idle ones
    /// first. It prefers to keep the [`Sources`], and some peers that this node dialled, because an attacker
    /// cannot choose those.
    fn trim_mesh(&mut self, topic: TopicId, now: Instant) {
        let mut to_prune = Vec::new();
        let mut unpenalised = Vec::new();
        for (id, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.is_in_mesh(topic)) {
            if peer.score.value(now) < 0.0 {
                to_prune.push(*id);
            } else {
                unpenalised.push(*id);
            }
        }
        let [target, low, high] = self.mesh_sizes;
        if unpenalised.len() > high {
            self.rng.shuffle(&mut unpenalised);
            let mut sources = Sources { networks: Vec::new(), wanted: limits::MESH_SOURCES.min(low) };
            let mut dialled_count = 0;
            let mut preferred = Vec::new();
            let mut active = Vec::new();
            let mut idle = Vec::new();
            for id in unpenalised {
                let Some(peer) = self.peers.get(&id) else { continue };
                let is_kept_as_dialled = peer.is_outbound && dialled_count < limits::MESH_DIALLED;
                if is_kept_as_dialled {
                    dialled_count += 1;
                }
                let is_source = sources.add(peer);
                if is_source || is_kept_as_dialled {
                    preferred.push(id);
                } else if peer.score.is_idle() {
                    idle.push(id);
                } else {
                    active.push(id);
                }
            }
            // Keep the first `target` peers in this order of preference.
            to_prune.extend([preferred, active, idle].iter().flatten().skip(target));
        }
        for id in &to_prune {
            self.prune(id, topic, now);
        }
        if !to_prune.is_empty() {
            // A pruned peer may have been the one that pushed an author's messages to this node.
            self.replace_parents();
        }
    }

    /// Chooses, for each topic with recent messages, some peers outside its mesh that are offered these
    /// messages.
    fn choose_offers(&mut self, topics: &[TopicId], now: Instant) -> FlatMap<PeerId, TopicSet> {
        let mut offers = FlatMap::default();
        for topic in topics {
            if !self.store.since(limits::OFFER_TIME, now).any(|entry| entry.topic == *topic) {
                continue;
            }
            let mut candidates = Vec::new();
            for (id, peer) in self.peers.iter_mut() {
                if may_send_ihave(peer, *topic, now) {
                    candidates.push(*id);
                }
            }
            self.rng.shuffle(&mut candidates);
            // A quarter is gossipsub's default gossip factor.
            let count = limits::OFFERED_PEERS.max(candidates.len() / 4);
            for id in candidates.into_iter().take(count) {
                offers.get_or_insert(id, TopicSet::default()).insert(*topic);
            }
        }
        offers
    }
}

/// Whether a peer may be sent IHAVE for a topic at this heartbeat.
fn may_send_ihave(peer: &mut Peer, topic: TopicId, now: Instant) -> bool {
    peer.is_ihave_candidate(topic)
        && !peer.mesh.contains(topic)
        && !peer.is_stalled
        && peer.score.value(now) >= Score::GOSSIP
}
