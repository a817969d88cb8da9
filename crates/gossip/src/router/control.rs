//! Subscriptions, and gossipsub's control messages: GRAFT, PRUNE, IHAVE, IWANT and IDONTWANT.
//!
//! This part of the [`Router`] joins and leaves topics, answers questions about subscribers and meshes, and
//! handles the control messages of peers. The handlers return how many bytes were *useful*, which means that
//! they served a joined topic. `Router::on_bytes` pauses a peer that sends too many other bytes.
//!
//! Some functions deal with our extensions of gossipsub: the notes of `tree.rs`, and the receipts of
//! `pace.rs`.

use std::time::{Duration, Instant};

use libp2p::{PeerId, swarm::ConnectionId};

use super::{Action, Event, Router, author_tag};
use crate::{
    MessageId, limits,
    message::{message_id, short_id},
    peer::Peer,
    queue::Origin,
    score::Score,
    topics::{TopicId, TopicSet},
    wire::{self, ControlMessage, Ids},
};

impl Router {
    /// Joins a topic, and returns its handle. Joining a topic again returns the same handle.
    ///
    /// Returns `None` if the [maximum number of topics](crate::Config::max_topics) is reached.
    /// [`Self::subscribers`] lists the peers that are already subscribed; later ones cause
    /// [`Event::Subscribed`].
    pub fn subscribe(&mut self, name: &str, now: Instant) -> Option<TopicId> {
        if let Some(topic) = self.topics.find(name.as_bytes()) {
            return Some(topic);
        }
        let topic = self.topics.insert(name)?;
        let hash = hash(name.as_bytes());
        // If this node has left the topic recently, the backoff that began then still applies.
        self.left_topics.retain(|(_, until)| *until > now);
        let backoff_until =
            self.left_topics.iter().find(|(other, _)| *other == hash).map(|(_, until)| *until);
        for peer in self.peers.values_mut() {
            peer.outbox.subscribe(true, name);
            // `other_topics` has the hashes of the peer's topics that this node has not joined.
            if peer.other_topics.remove(hash) {
                peer.subscribed.insert(topic);
            }
            // Peers would treat a GRAFT within the backoff as a protocol violation.
            if let Some(until) = backoff_until {
                peer.back_off(topic, until);
            }
        }
        self.fill_mesh(topic, now);
        // Heartbeats fill the mesh once the backoff is over.
        if backoff_until.is_some() {
            self.schedule_heartbeat(now);
        }
        self.needs_io_check = true;
        Some(topic)
    }

    /// Leaves a topic, and drops its cached messages and those that await validation. The handle becomes
    /// invalid.
    pub fn unsubscribe(&mut self, topic: TopicId, now: Instant) {
        let Some(left_topic) = self.topics.remove(topic) else { return };
        let hash = hash(left_topic.name.as_bytes());
        self.left_topics.push((hash, now + limits::LEAVE_BACKOFF + limits::BACKOFF_SLACK));
        for former in &mut self.former_peers {
            former.peer.on_topic_left(topic);
        }
        for peer in self.peers.values_mut() {
            if peer.mesh.contains(topic) {
                peer.outbox.add_control(|control| {
                    wire::write_prune(control, &left_topic.name, limits::LEAVE_BACKOFF)
                });
            }
            peer.outbox.subscribe(false, &left_topic.name);
            let was_subscribed = peer.on_topic_left(topic);
            if was_subscribed {
                peer.other_topics.insert_with_limit(hash, self.bounds.other_topics);
            }
        }
        self.store.forget(topic);
        self.trees.retain(|tree| tree.topic != topic);
        self.inbox.retain(|received| received.topic != topic);
        // Drop the pending events of this topic, because the next topic may get the same number.
        self.actions.retain(|action| match action {
            Action::Report(
                Event::Subscribed { topic: other, .. } | Event::Unsubscribed { topic: other, .. },
            ) => *other != topic,
            _ => true,
        });
        self.needs_io_check = true;
    }

    /// Returns the name of a joined topic.
    pub fn name(&self, topic: TopicId) -> Option<&str> {
        self.topics.get(topic).map(|topic| &*topic.name)
    }

    /// Returns the joined topic of this name, for tests.
    #[doc(hidden)]
    pub fn find(&self, name: &str) -> Option<TopicId> {
        self.topics.find(name.as_bytes())
    }

    /// Returns the number of messages that peers have sent in a topic, including duplicates, and their bytes
    /// of data.
    #[doc(hidden)]
    pub fn received(&self, topic: TopicId) -> (u64, u64) {
        self.topics.get(topic).map_or((0, 0), |topic| (topic.copies, topic.bytes))
    }

    /// Returns the connected peers that are subscribed to a topic.
    pub fn subscribers(&self, topic: TopicId) -> impl Iterator<Item = &PeerId> {
        self.peers.iter().filter(move |(_, peer)| peer.subscribed.contains(topic)).map(|(id, _)| id)
    }

    /// Whether none of the topic's [receivers](Self::receivers) can be sent messages. Also true if there are
    /// none.
    #[doc(hidden)]
    pub fn is_stalled(&self, topic: TopicId) -> bool {
        !self.peers.values().any(|peer| peer.receives(topic, &self.topics) && peer.is_usable())
    }

    /// Returns the peers in the mesh of a topic.
    pub fn mesh(&self, topic: TopicId) -> impl Iterator<Item = &PeerId> {
        self.peers.iter().filter(move |(_, peer)| peer.is_in_mesh(topic)).map(|(id, _)| id)
    }

    /// Whether messages still wait for a connected peer, or a peer has stalled. Useful before shutting down.
    ///
    /// Up to 8 KiB that were passed to a stream and not yet reported by [`Self::on_sent`] do not count.
    pub fn has_unsent(&self) -> bool {
        self.peers.values().any(|peer| {
            let has_waiting_bytes = !peer.queue.is_empty() || peer.has_unwritten_bytes();
            peer.active_connection_id().is_some() && (peer.is_stalled || has_waiting_bytes)
        })
    }

    /// Whether messages that this node has published still wait for a peer, in its queue or in its connection
    /// handler. No event reports the end of that state.
    #[doc(hidden)]
    pub fn has_own_unsent(&self) -> bool {
        self.peers.values().any(|peer| {
            let waits_in_queue = peer.queue.bytes(Origin::Own) > 0;
            let waits_in_handler = peer.own_in_flight_bytes > 0 && peer.has_unwritten_bytes();
            peer.is_usable() && (waits_in_queue || waits_in_handler)
        })
    }

    /// Whether a peer is stalled, which lasts from [`Event::Stalled`] until its stream has room again, or
    /// until that stream or its connection is lost or replaced.
    #[doc(hidden)]
    pub fn is_peer_stalled(&self, peer: &PeerId) -> bool {
        self.peers.get(peer).is_some_and(|peer| peer.is_stalled)
    }

    /// Whether a connection has recently carried much data in either direction, so that a ping or its answer
    /// may be queued behind more. That is so while this node still owes the peer receipts, or shortly after
    /// the peer's latest progress in reading. A peer whose stream is full may send no receipts, so it gets
    /// extra time: as much as a yamux window takes at 256 kbit/s.
    #[doc(hidden)]
    pub fn is_taking(&self, id: &PeerId, connection: ConnectionId, now: Instant) -> bool {
        let Some(peer) = self.peers.get(id) else { return false };
        if peer.active_connection_id() != Some(connection) {
            return false;
        }
        if peer.receipts_owed > 0 {
            return true;
        }
        let extra_time =
            if peer.is_stalled || peer.is_stream_full() { limits::STALLED } else { Duration::ZERO };
        now < peer.last_progress + peer.stall_timeout() + extra_time
    }

    /// Returns the peers that are in the mesh of any topic.
    #[doc(hidden)]
    pub fn all_mesh(&self) -> impl Iterator<Item = &PeerId> {
        self.peers.iter().filter(|(_, peer)| !peer.mesh.is_empty()).map(|(id, _)| id)
    }

    /// Unsubscribes a peer that has announced in an application message that it leaves a topic. If the peer
    /// then reconnects, its subscription is not restored.
    #[doc(hidden)]
    pub fn on_goodbye(&mut self, id: &PeerId, topic: TopicId) {
        if let Some(peer) = self.peers.get_mut(id)
            && !peer.overtaken_goodbyes.remove(topic)
        {
            peer.remove_subscription(topic);
        }
        self.replace_parents();
    }

    /// Handles a peer's subscription to a topic, or its end. Returns the number of useful bytes.
    pub(super) fn on_subscription(
        &mut self,
        from: &PeerId,
        is_subscribed: bool,
        name: &[u8],
        now: Instant,
    ) -> usize {
        let found = self.topics.find(name);
        let Some(peer) = self.peers.get_mut(from) else { return 0 };
        let Some(topic) = found else {
            let hash = hash(name);
            if is_subscribed {
                peer.other_topics.insert_with_limit(hash, self.bounds.other_topics);
            } else {
                peer.other_topics.remove(hash);
            }
            return 0;
        };
        if is_subscribed {
            self.on_subscriber(from, topic, now);
        } else if peer.remove_subscription(topic) {
            peer.overtaken_goodbyes.insert(topic);
            peer.budget(now).unsubscriptions += 1;
            self.actions.push_back(Action::Report(Event::Unsubscribed { peer: *from, topic }));
            self.replace_parents();
            self.schedule_heartbeat(now);
        }
        name.len()
    }

    /// Records that a peer is subscribed to a topic, because it has subscribed or has sent a GRAFT or IHAVE
    /// for it.
    pub(super) fn on_subscriber(&mut self, id: &PeerId, topic: TopicId, now: Instant) {
        let mesh_size = self.mesh(topic).count();
        let Some(peer) = self.peers.get_mut(id) else { return };
        if !self.topics.is_open_to(topic, id) {
            peer.barred.insert(topic);
            return;
        }
        // Each change causes an event, so ignore a peer that keeps leaving and joining. Within one heartbeat,
        // an honest peer does not leave more topics than it has.
        if peer.budget(now).unsubscriptions > self.bounds.peer_topics {
            return;
        }
        peer.subscribed_since_connect.insert(topic);
        peer.unreported_departures.remove(topic);
        if !peer.subscribed.insert(topic) {
            return;
        }
        self.actions.push_back(Action::Report(Event::Subscribed { peer: *id, topic }));
        let [_, low, _] = self.mesh_sizes;
        if mesh_size < low && peer.is_graft_candidate(topic, now) {
            peer.mesh.insert(topic);
            self.send_graft(id, topic);
        } else {
            self.schedule_heartbeat(now);
        }
    }

    /// Handles one control message. Returns the number of useful bytes.
    pub(super) fn on_control(&mut self, from: &PeerId, control: ControlMessage<'_>, now: Instant) -> usize {
        match control {
            ControlMessage::IHave(name, ids) => match self.topics.find(name) {
                Some(topic) => self.on_ihave(from, topic, ids, now),
                None => 0,
            },
            ControlMessage::Notes(note, name, ids) => {
                let Some(topic) = self.topics.find(name) else { return 0 };
                self.on_notes(from, note, topic, ids, now);
                name.len() + ids.len()
            }
            ControlMessage::Acknowledgement(name, span) => self.on_acknowledgement(name, span),
            ControlMessage::IWant(ids) => self.on_iwant(from, ids, now),
            ControlMessage::IDontWant(ids) => {
                let Some(peer) = self.peers.get_mut(from) else { return 0 };
                let mut useful_bytes = 0;
                for id in peer.charge_ids(ids, now) {
                    if let Ok(id) = id.try_into() {
                        peer.record_has_message(short_id(id));
                        useful_bytes += ENCODED_ID_BYTES;
                    }
                }
                useful_bytes
            }
            ControlMessage::Graft(name) => {
                let Some(topic) = self.topics.find(name) else { return 0 };
                self.on_graft(from, topic, now);
                name.len()
            }
            ControlMessage::Prune(name, backoff) => {
                let Some(topic) = self.topics.find(name) else { return 0 };
                let Some(peer) = self.peers.get_mut(from) else { return 0 };
                let backoff = backoff.unwrap_or(limits::PRUNE_BACKOFF).min(limits::MOST_BACKOFF);
                let was_in_mesh = peer.mesh.contains(topic);
                peer.leave_mesh(topic);
                peer.back_off(topic, now + backoff + limits::BACKOFF_SLACK);
                if was_in_mesh {
                    self.replace_parents();
                }
                self.schedule_heartbeat(now);
                name.len()
            }
        }
    }

    /// Handles IHAVE: requests the offered messages that this node lacks.
    fn on_ihave(&mut self, from: &PeerId, topic: TopicId, ids: Ids<'_>, now: Instant) -> usize {
        self.on_subscriber(from, topic, now);
        let Some(peer) = self.peers.get_mut(from) else { return 0 };
        if peer.score.value(now) < Score::GOSSIP {
            return 0;
        }
        let mut useful_bytes = 0;
        let mut missing = Vec::new();
        for id in peer.charge_ids(ids, now) {
            useful_bytes += id.len();
            // An ID of another length than ours is foreign, and is known by its hash.
            let is_foreign = id.len() != size_of::<MessageId>();
            let short = match <&MessageId>::try_from(id) {
                Ok(id) => short_id(id),
                // The hash is inverted. Otherwise a peer could offer the data of a short message as an ID,
                // and the message itself would count as a duplicate.
                Err(_) => !hash(id),
            };
            let key = topic.key(short);
            peer.record_has_message(key);
            if self.seen.contains(key) || self.requested_keys.contains(&key) {
                continue;
            }
            let budget = peer.budget(now);
            if self.requested_keys.len() >= limits::WANTED
                || budget.requested_messages >= limits::WANTED_OF_PEER
            {
                break;
            }
            budget.requested_messages += 1;
            self.requested_keys.push(key);
            missing.push(id);
            // Other implementations use other IDs by default. Only the message itself shows whether this node
            // has it already, so mark the foreign ID as seen to request it just once.
            if is_foreign {
                self.seen.insert(key, now);
            }
        }
        if !missing.is_empty() {
            for ids in missing.chunks(limits::IDS_PER_REQUEST) {
                peer.outbox.add_control(|control| wire::write_iwant(control, ids.iter().copied()));
            }
            peer.unanswered_since.get_or_insert(now);
            self.needs_io_check = true;
            self.schedule_heartbeat(now);
        }
        useful_bytes
    }

    /// Handles IWANT: queues the requested messages that are in the cache.
    fn on_iwant(&mut self, from: &PeerId, ids: Ids<'_>, now: Instant) -> usize {
        let Some(peer) = self.peers.get_mut(from) else { return 0 };
        let max_bytes = self.bounds.answer_bytes;
        let mut queued_count = 0;
        for id in peer.charge_ids(ids, now).filter_map(|id| id.try_into().ok()) {
            if peer.queue.bytes(Origin::Answer) >= max_bytes {
                break;
            }
            if let Some(entry) = self.store.get(id)
                && self.topics.is_open_to(entry.topic, from)
                && peer.queue_requested(entry, max_bytes)
            {
                queued_count += 1;
            }
        }
        self.needs_io_check |= queued_count > 0;
        queued_count * ENCODED_ID_BYTES
    }

    /// Handles GRAFT: adds the peer to the mesh, or answers with PRUNE.
    fn on_graft(&mut self, from: &PeerId, topic: TopicId, now: Instant) {
        self.on_subscriber(from, topic, now);
        let mesh_size = self.mesh(topic).count();
        let [_, _, high] = self.mesh_sizes;
        let sources = self.sources(topic);
        let Some(peer) = self.peers.get_mut(from) else { return };
        // A barred peer gets no PRUNE, whose backoff would outlast its admission to the audience.
        if peer.mesh.contains(topic) || peer.barred.contains(topic) {
            return;
        }
        // A mesh is full at `high` peers, gossipsub's D_high. It then still accepts a peer that this node
        // dialled. At exactly `high`, it also accepts a further source of messages that it needs: a peer that
        // is not idle, and that is in another IP network than the present sources. See `Sources` in
        // `heartbeat.rs`.
        let is_needed_source = mesh_size == high && sources.would_gain(peer);
        let has_space = mesh_size < high || peer.is_outbound || is_needed_source;
        let is_within_backoff = peer.backoff_of(topic, now).is_some();
        if is_within_backoff {
            peer.score.on_violation(now);
        }
        let is_misbehaving = is_within_backoff || peer.score.value(now) < 0.0;
        if is_misbehaving || !has_space {
            self.prune(from, topic, now);
        } else {
            self.add_to_mesh(from, topic, now);
            // The mesh may be too large now.
            self.schedule_heartbeat(now);
        }
    }

    /// Adds an earlier subscriber to the mesh, and makes the next heartbeat's offer to it. Heartbeats skip
    /// the mesh, so the peer would never learn of the messages that were forwarded since the last one.
    pub(super) fn add_to_mesh(&mut self, id: &PeerId, topic: TopicId, now: Instant) {
        let Some(peer) = self.peers.get_mut(id) else { return };
        let needs_offer = peer.is_ihave_candidate(topic);
        // A peer that has restarted would show older messages twice. After a lost connection, `reoffer` has them.
        let age = now.duration_since(peer.connected_at).min(limits::OFFER_TIME);
        peer.mesh.insert(topic);
        if needs_offer {
            let mut topics = TopicSet::default();
            topics.insert(topic);
            self.offer(id, &topics, age, now);
        }
    }

    /// Tells a peer that this node has added it to the mesh.
    pub(super) fn send_graft(&mut self, id: &PeerId, topic: TopicId) {
        let Some(name) = self.topics.get(topic).map(|topic| &topic.name) else { return };
        if let Some(peer) = self.peers.get_mut(id) {
            peer.score.on_grafted();
            peer.outbox.add_control(|control| wire::write_graft(control, name));
            self.needs_io_check = true;
        }
    }

    /// Removes a peer from the mesh or keeps it out, and sends it a PRUNE.
    pub(super) fn prune(&mut self, id: &PeerId, topic: TopicId, now: Instant) {
        let Some(name) = self.topics.get(topic).map(|topic| &topic.name) else { return };
        if let Some(peer) = self.peers.get_mut(id) {
            peer.leave_mesh(topic);
            peer.back_off(topic, now + limits::PRUNE_BACKOFF);
            peer.outbox.add_control(|control| wire::write_prune(control, name, limits::PRUNE_BACKOFF));
            self.needs_io_check = true;
        }
    }

    /// Sends a peer all state that both ends must agree on: each subscription, and a GRAFT for each mesh that
    /// has the peer. That happens periodically for a mesh peer, and on a new connection, since the peer may
    /// not know that an older one has died.
    pub(super) fn greet(&mut self, id: &PeerId) {
        let Some(peer) = self.peers.get_mut(id) else { return };
        peer.is_greeted = true;
        for (topic, state) in self.topics.iter() {
            peer.outbox.resubscribe(state);
            if peer.mesh.contains(topic) {
                peer.outbox.add_control(|control| wire::write_graft(control, &state.name));
            }
        }
    }

    /// Offers a peer the messages since `since`, which may have been lost with a connection. It goes back at
    /// most `limits::OFFER_AGAIN`, and not beyond the first connection of the peer's current process.
    ///
    /// A peer without support for notes gets the latest messages themselves. rust-libp2p requests a message
    /// only once, perhaps over the dead connection, and then counts it as a broken promise.
    pub(super) fn reoffer(&mut self, id: &PeerId, since: Instant, now: Instant) {
        let Some(peer) = self.peers.get_mut(id) else { return };
        let topics = peer.subscribed.clone();
        let age = now.duration_since(since.max(peer.first_connected_at)).min(limits::OFFER_AGAIN);
        if peer.branch.supports_notes {
            return self.offer(id, &topics, age, now);
        }
        let tag = author_tag(id);
        let mut to_resend = Vec::new();
        let mut bytes = peer.queue.bytes(Origin::Answer);
        for entry in self.store.since(age, now) {
            // The peer would treat its own message as a forgery.
            let came_from_peer = entry.author_tag == tag || entry.origin == Origin::Peer(peer.number);
            if topics.contains(entry.topic) && !came_from_peer && peer.lacks(entry.topic, &entry.message) {
                bytes += entry.message.size();
                if bytes > self.bounds.answer_bytes {
                    break;
                }
                to_resend.push(entry);
            }
        }
        // `to_resend` has the newest message first, so this queues the oldest first.
        while let Some(entry) = to_resend.pop() {
            peer.queue_requested(entry, self.bounds.answer_bytes);
        }
    }

    /// Sends a peer IHAVE for the messages of these topics that are at most `age` old, and that it may lack.
    pub(super) fn offer(&mut self, id: &PeerId, topics: &TopicSet, age: Duration, now: Instant) {
        let Some(peer) = self.peers.get_mut(id) else { return };
        for (topic, state) in self.topics.iter().filter(|(topic, _)| topics.contains(*topic)) {
            let recent = self.store.since(age, now).filter(|entry| entry.topic == topic);
            let missing = recent.filter(|entry| peer.lacks(topic, &entry.message));
            let mut ids: Vec<&MessageId> =
                missing.take(limits::OFFERED).map(|entry| entry.message.id()).collect();
            // Put the oldest first: the peer requests the messages in this order, and receives them in it.
            ids.reverse();
            for ids in ids.chunks(limits::IDS_PER_RPC) {
                peer.outbox
                    .add_control(|control| wire::write_ihave(control, &state.name, ids.iter().copied()));
                self.needs_io_check = true;
            }
        }
    }
}

/// Size of one of our message IDs in a control message, with its key and length.
const ENCODED_ID_BYTES: usize = 34;

/// Hashes a topic's name or a foreign message ID to 64 bits.
pub(super) fn hash(bytes: &[u8]) -> u64 {
    short_id(&message_id(bytes))
}

impl Peer {
    /// Whether the connection handler has bytes left to write, or a report of them is on its way. Once it has
    /// written everything, a handler leaves less than half of `limits::STREAM_WRITE` unreported, so a smaller
    /// amount in flight proves nothing.
    fn has_unwritten_bytes(&self) -> bool {
        self.in_flight_bytes >= limits::STREAM_WRITE / 2
    }

    /// Removes the peer from a topic. Returns whether it was subscribed. The backoff stays, because the peer
    /// may come back before its PRUNE allows a GRAFT.
    pub(super) fn remove_subscription(&mut self, topic: TopicId) -> bool {
        self.barred.remove(topic);
        self.leave_mesh(topic);
        self.subscribed_since_connect.remove(topic);
        self.subscribed_before_restart.remove(topic);
        self.unreported_departures.remove(topic);
        self.subscribed.remove(topic)
    }

    /// Drops the state of a topic that this node has left, because the next topic may get its number. Returns
    /// whether the peer was subscribed.
    fn on_topic_left(&mut self, topic: TopicId) -> bool {
        self.backoff.retain(|(other, _)| *other != topic);
        self.branch.on_topic_left(topic);
        self.overtaken_goodbyes.remove(topic);
        let was_barred = self.barred.contains(topic);
        self.remove_subscription(topic) || was_barred
    }

    /// Charges message IDs to the peer's budget for this heartbeat, and returns those that fit. Skips
    /// overlong IDs.
    fn charge_ids<'a>(&mut self, ids: Ids<'a>, now: Instant) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let ids = ids.filter(|id| id.len() <= limits::ID_BYTES);
        let budget = self.budget(now);
        let admitted = ids.clone().count().min(limits::PEER_ID_BUDGET.saturating_sub(budget.charged_ids));
        budget.charged_ids += admitted;
        ids.take(admitted)
    }
}
