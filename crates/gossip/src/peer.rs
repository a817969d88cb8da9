//! The router's state for one peer: connections, subscriptions, budgets, and the bytes that wait to be sent.
//!
//! Messages wait in a [`Queue`], and subscriptions and control messages in an [`Outbox`]. The submodules of
//! `router` add further methods to [`Peer`].

use std::time::Instant;

use libp2p::swarm::ConnectionId;
use warren_base::prefix::Prefix;

use super::{
    Message,
    branch::Branch,
    limits,
    message::short_id,
    queue::{Origin, Queue, UNKNOWN_AUTHOR},
    score::Score,
    seen::RecentIds,
    store::StoredMessage,
    topics::{Topic, TopicId, TopicSet},
    wire,
};

/// A connected or recently disconnected peer.
pub(super) struct Peer {
    /// A compact name for the peer within this router, counted from 1, so that 0 can stand for no peer. It
    /// survives a quick reconnection.
    pub(super) number: u32,
    /// The peer's connections, the oldest first.
    pub(super) connections: Vec<Connection>,
    /// Whether this node has dialled any of the peer's present or past connections.
    pub(super) is_outbound: bool,
    /// The IP network of the newest connection, if known. For a relayed connection, it is the relay's.
    pub(super) network: Option<Prefix>,
    /// The peer's chokes and announcements, and the notes that wait for it. See `router/tree.rs`.
    pub(super) branch: Branch,
    /// Whether the peer speaks gossipsub 1.2, and so understands IDONTWANT.
    pub(super) knows_idontwant: bool,
    /// The joined topics that the peer is subscribed to.
    pub(super) subscribed: TopicSet,
    /// The joined topics that the peer has subscribed to, but whose audience lacks it. They are not in
    /// `subscribed`.
    pub(super) barred: TopicSet,
    /// The subscriptions that the peer has sent or repeated since its newest connection was established.
    pub(super) subscribed_since_connect: TopicSet,
    /// The peer's subscriptions before it restarted. It will probably repeat them soon.
    pub(super) subscribed_before_restart: TopicSet,
    /// The topics that the peer has left by its restart, as far as that is not reported yet.
    pub(super) unreported_departures: TopicSet,
    /// The topics from which the peer has unsubscribed before its goodbye has arrived. Subscriptions overtake
    /// messages, so that goodbye must not end a later subscription.
    pub(super) overtaken_goodbyes: TopicSet,
    /// Hashes of the names of the peer's other topics, in case this node joins one of them.
    pub(super) other_topics: RecentIds,
    /// Hashes of the names of the topics in which the peer is a sender, whether this node has joined them or
    /// not.
    pub(super) sender_topics: Vec<u64>,
    /// Whether the peer has declared that, as a receiver, it acknowledges the messages of connected senders.
    pub(super) acknowledges: bool,
    /// The topics whose mesh includes the peer.
    pub(super) mesh: TopicSet,
    /// For each topic with a backoff, the time until which the peer must not be grafted.
    pub(super) backoff: Vec<(TopicId, Instant)>,
    pub(super) score: Score,
    /// The messages that the peer has or will have: it sent, offered or refused them, or they were written to
    /// it. An entry is a key, or a short ID if the topic is unknown.
    pub(super) known_messages: RecentIds,
    pub(super) budget: HeartbeatBudget,
    pub(super) queue: Queue,
    pub(super) outbox: Outbox,
    /// Whether the peer is up to date on subscriptions and meshes. If not, the next write greets it.
    pub(super) is_greeted: bool,
    /// Number of periodic rounds of greetings that will skip the peer.
    pub(super) greetings_to_skip: u8,
    /// Whether the peer has opened a stream since it connected.
    pub(super) has_opened_stream: bool,
    /// The time since which the peer may have missed messages. They are offered before the next write.
    pub(super) reoffer_since: Option<Instant>,
    /// Whether the peer has reconnected, and is to be offered recent messages if it turns out not to have
    /// restarted.
    pub(super) has_reconnected: bool,
    /// Whether the peer has sent anything since this node last published.
    pub(super) has_sent_since_publish: bool,
    /// A hash that identifies the peer's process. See [`super::Router::on_program`].
    pub(super) process_hash: Option<u64>,
    /// When the peer's current process first connected, as far as that is known. Older messages are not
    /// offered again.
    pub(super) first_connected_at: Instant,
    /// When the newest connection was established.
    pub(super) connected_at: Instant,
    /// Bytes that were handed to the connection, and that its stream has not accepted yet.
    pub(super) in_flight_bytes: usize,
    /// The part of `in_flight_bytes` up to the end of the last write that contains one of this node's own
    /// messages.
    pub(super) own_in_flight_bytes: usize,
    /// When the peer last showed that it is reading. This field and the following ones, up to `is_stalled`,
    /// are the measurements by which `router/pace.rs` tells a slow peer from a stalled one.
    pub(super) last_progress: Instant,
    /// Bytes that the stream has accepted towards the next update of `last_progress`, which takes
    /// [`limits::STALLED_BYTES`].
    pub(super) sent_since_progress: usize,
    /// How many bytes the peer has read beyond what [`limits::MIN_RATE`] demands. At 0, it has stalled.
    pub(super) credit_bytes: usize,
    /// Bytes that the stream has accepted since the last heartbeat.
    pub(super) sent_since_heartbeat: usize,
    /// Number of heartbeats since `lags_since` at which the peer had just shown progress. From
    /// `SLOW_HEARTBEATS` on, it counts as slow: the router waits for it instead of dropping its queue.
    pub(super) slow_heartbeats: u8,
    /// The first of the consecutive heartbeats at which the stream was full, and had accepted less than
    /// `limits::TRANSPORT_WINDOW` bytes since the heartbeat before.
    pub(super) lags_since: Option<Instant>,
    /// Number of coming heartbeats at which the peer gets a receipt.
    pub(super) receipts_owed: u8,
    /// Number of heartbeats at which the stream was full, since this node last queued a message of its own.
    pub(super) full_stream_heartbeats: u8,
    /// Whether the peer has stalled. It then counts as outside all meshes until its stream has room again.
    pub(super) is_stalled: bool,
    /// Whether this node has paused reading from the peer, because too many of the peer's messages wait in
    /// the queue of a slower peer.
    pub(super) is_congesting: bool,
    /// The time until which the peer is not read, because it has sent too many useless bytes.
    pub(super) paused_until: Option<Instant>,
    /// Whether the peer's streams are being read.
    pub(super) is_reading: bool,
    /// When messages were requested from the peer, if it has sent none since.
    pub(super) unanswered_since: Option<Instant>,
}

/// A connection to a peer.
pub(super) struct Connection {
    pub(super) id: ConnectionId,
    /// The earliest time of the messages that may be lost if this connection fails.
    pub(super) at_risk_since: Instant,
    /// Whether the peer does not speak gossipsub on this connection. Some connections serve a single other
    /// protocol.
    pub(super) is_unsupported: bool,
    /// Whether support for gossipsub is still unknown. Subscriptions are sent, which opens the stream, but
    /// messages wait.
    pub(super) is_on_trial: bool,
}

/// Counters that limit the work which a peer can cause within one heartbeat interval.
#[derive(Clone, Copy)]
pub(super) struct HeartbeatBudget {
    /// When the interval began.
    pub(super) started_at: Instant,
    /// Number of IDs in the peer's control messages, and of duplicates that were looked up for it.
    pub(super) charged_ids: usize,
    /// Number of messages that were requested from the peer.
    pub(super) requested_messages: usize,
    /// Number of times that the peer left a joined topic.
    pub(super) unsubscriptions: usize,
    /// Number of times that the peer switched between sender and receiver.
    pub(super) role_changes: usize,
    /// Received bytes that served no joined topic.
    pub(super) useless_bytes: usize,
    /// Received bytes that served a joined topic.
    pub(super) useful_bytes: usize,
}

impl HeartbeatBudget {
    fn new(started_at: Instant) -> Self {
        HeartbeatBudget {
            started_at,
            charged_ids: 0,
            requested_messages: 0,
            unsubscriptions: 0,
            role_changes: 0,
            useless_bytes: 0,
            useful_bytes: 0,
        }
    }
}

/// The encoded subscriptions and control messages that wait for a peer.
pub(super) struct Outbox {
    /// The top-level fields of the unfinished RPC: subscriptions and receipts.
    subscriptions: Vec<u8>,
    /// The entries of the unfinished RPC's control message.
    control: Vec<u8>,
    /// Finished RPCs, each with its length prefix.
    rpcs: Vec<u8>,
    /// Size of `rpcs` at which further control messages are dropped.
    max_bytes: usize,
}

impl Peer {
    pub(super) fn new(number: u32, max_control_bytes: usize, now: Instant) -> Self {
        Peer {
            number,
            connections: Vec::new(),
            is_outbound: false,
            network: None,
            branch: Branch::default(),
            knows_idontwant: false,
            subscribed: TopicSet::default(),
            barred: TopicSet::default(),
            subscribed_before_restart: TopicSet::default(),
            unreported_departures: TopicSet::default(),
            overtaken_goodbyes: TopicSet::default(),
            subscribed_since_connect: TopicSet::default(),
            other_topics: RecentIds::default(),
            sender_topics: Vec::new(),
            acknowledges: false,
            mesh: TopicSet::default(),
            backoff: Vec::new(),
            score: Score::new(now),
            known_messages: RecentIds::default(),
            budget: HeartbeatBudget::new(now),
            queue: Queue::default(),
            outbox: Outbox::new(max_control_bytes),
            is_greeted: false,
            greetings_to_skip: 0,
            has_opened_stream: false,
            reoffer_since: None,
            has_reconnected: false,
            has_sent_since_publish: false,
            process_hash: None,
            first_connected_at: now,
            connected_at: now,
            in_flight_bytes: 0,
            own_in_flight_bytes: 0,
            last_progress: now,
            sent_since_progress: 0,
            credit_bytes: limits::CREDIT_BYTES,
            sent_since_heartbeat: 0,
            slow_heartbeats: 0,
            lags_since: None,
            receipts_owed: 0,
            full_stream_heartbeats: 0,
            is_stalled: false,
            is_congesting: false,
            paused_until: None,
            is_reading: true,
            unanswered_since: None,
        }
    }

    /// Resets the sending state for a new stream. The messages since `reoffer_since` may have been lost with
    /// the old one.
    pub(super) fn reset_sending(&mut self, reoffer_since: Option<Instant>) {
        self.is_greeted = false;
        self.is_stalled = false;
        self.in_flight_bytes = 0;
        self.own_in_flight_bytes = 0;
        self.known_messages = RecentIds::default();
        self.reoffer_since = reoffer_since;
        self.greetings_to_skip = 0;
    }

    /// Frees what is useless without a connection. Subscriptions, meshes and the score stay, in case the peer
    /// returns.
    pub(super) fn disconnect(&mut self) {
        self.unreported_departures = TopicSet::default();
        self.overtaken_goodbyes = TopicSet::default();
        self.barred = TopicSet::default();
        self.queue.clear();
        self.outbox.clear();
        self.known_messages = RecentIds::default();
        self.other_topics = RecentIds::default();
        self.branch = Branch { supports_notes: self.branch.supports_notes, ..Branch::default() };
        self.unanswered_since = None;
        self.is_congesting = false;
        self.receipts_owed = 0;
        self.has_opened_stream = false;
    }

    /// Records that the peer has a message, and drops the message from its queue. `id` is the message's key,
    /// or its short ID if the topic is unknown. Returns whether this is new information.
    pub(super) fn record_has_message(&mut self, id: u64) -> bool {
        self.branch.unconfirmed.retain(|(_, key)| *key != id);
        let is_new = self.known_messages.insert(id);
        if is_new && !self.queue.is_empty() {
            self.queue.remove(id);
        }
        is_new
    }

    /// Queues a message that the peer has requested, unless `max_bytes` of requested messages are queued
    /// already. Returns whether it was queued.
    ///
    /// A message that was already sent is not sent again: a request costs the peer little, and this node
    /// much.
    pub(super) fn queue_requested(&mut self, entry: &StoredMessage, max_bytes: usize) -> bool {
        let should_queue =
            self.queue.bytes(Origin::Answer) < max_bytes && self.lacks(entry.topic, &entry.message);
        if should_queue {
            // A requested message need not keep its order among its author's messages.
            self.queue.push(Origin::Answer, UNKNOWN_AUTHOR, entry.topic, entry.message.clone());
        }
        should_queue
    }

    /// Whether the peer is a candidate for IHAVE at a heartbeat. A peer that supports notes (see the field
    /// `branch`) gets announcements instead.
    pub(super) fn is_ihave_candidate(&self, topic: TopicId) -> bool {
        self.subscribed.contains(topic) && !self.is_in_mesh(topic) && !self.branch.supports_notes
    }

    /// Removes the peer from a mesh, and forgets which authors it has choked, in all topics. If it returns,
    /// it may have lost its parents meanwhile, and then needs their messages from this node.
    pub(super) fn leave_mesh(&mut self, topic: TopicId) {
        if self.mesh.remove(topic) {
            self.branch.choked = RecentIds::default();
        }
    }

    /// Whether the peer is not known to have a message.
    pub(super) fn lacks(&self, topic: TopicId, message: &Message) -> bool {
        let short = short_id(message.id());
        !self.known_messages.contains(topic.key(short)) && !self.known_messages.contains(short)
    }

    /// Whether the peer has a connection with gossipsub, and has not stalled.
    pub(super) fn is_usable(&self) -> bool {
        !self.is_stalled && self.active_connection_id().is_some()
    }

    /// Whether the peer is in the topic's mesh and can be sent messages.
    pub(super) fn is_in_mesh(&self, topic: TopicId) -> bool {
        self.mesh.contains(topic) && self.is_usable()
    }

    /// Whether the peer may be grafted: it is a usable subscriber outside the mesh, with no backoff and no
    /// penalty.
    pub(super) fn is_graft_candidate(&mut self, topic: TopicId, now: Instant) -> bool {
        self.subscribed.contains(topic)
            && !self.mesh.contains(topic)
            && self.is_usable()
            && self.backoff_of(topic, now).is_none()
            && self.score.value(now) >= 0.0
    }

    /// Returns the end of the peer's backoff in a topic, if that is still in the future.
    pub(super) fn backoff_of(&self, topic: TopicId, now: Instant) -> Option<Instant> {
        self.backoff.iter().find(|(other, until)| *other == topic && *until > now).map(|(_, until)| *until)
    }

    pub(super) fn back_off(&mut self, topic: TopicId, until: Instant) {
        self.backoff.retain(|(other, _)| *other != topic);
        self.backoff.push((topic, until));
    }

    /// Returns the budget of the current heartbeat interval, starting a new one if necessary.
    pub(super) fn budget(&mut self, now: Instant) -> &mut HeartbeatBudget {
        if now >= self.budget.started_at + limits::GOSSIP_HEARTBEAT {
            self.budget = HeartbeatBudget::new(now);
        }
        &mut self.budget
    }

    /// Whether the peer's stream is full, so that nothing more is handed to it.
    pub(super) fn is_stream_full(&self) -> bool {
        self.in_flight_bytes >= limits::STREAM_WINDOW
    }

    /// Takes the bytes of the next write: the whole outbox, and then messages until the write is large
    /// enough. The result is empty if there is nothing to send.
    pub(super) fn next_bytes(&mut self) -> Vec<u8> {
        let mut bytes = self.outbox.take();
        while bytes.len() < limits::STREAM_WRITE
            && !self.is_on_trial()
            && let Some((topic, message)) = self.queue.pop()
        {
            // The peer may have got the message elsewhere in the meantime.
            if self.lacks(topic, &message) {
                self.known_messages.insert(topic.key(short_id(message.id())));
                bytes.extend_from_slice(message.frame());
            }
        }
        bytes
    }

    /// Returns the connection to send on: the newest one that may support gossipsub. An older one may have
    /// died unnoticed.
    pub(super) fn active_connection(&self) -> Option<&Connection> {
        self.connections.iter().rev().find(|connection| !connection.is_unsupported)
    }

    pub(super) fn active_connection_id(&self) -> Option<ConnectionId> {
        self.active_connection().map(|connection| connection.id)
    }

    /// Whether there is something to send and the stream has room.
    pub(super) fn is_ready_to_send(&self) -> bool {
        let has_sendable_messages = !self.queue.is_empty() && !self.is_on_trial();
        let has_sendable_bytes = has_sendable_messages || !self.outbox.is_empty();
        has_sendable_bytes && !self.is_stream_full()
    }

    /// Whether messages have to wait until the active connection has shown that it supports gossipsub.
    fn is_on_trial(&self) -> bool {
        self.active_connection().is_some_and(|connection| connection.is_on_trial)
    }
}

impl Outbox {
    fn new(max_bytes: usize) -> Self {
        Outbox { subscriptions: Vec::new(), control: Vec::new(), rpcs: Vec::new(), max_bytes }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.subscriptions.is_empty() && self.control.is_empty() && self.rpcs.is_empty()
    }

    pub(super) fn subscribe(&mut self, is_subscribed: bool, topic: &str) {
        if is_subscribed {
            wire::write_knows_notes(&mut self.subscriptions);
        }
        wire::write_subscription(&mut self.subscriptions, is_subscribed, topic);
        self.close_rpc_if_large();
    }

    /// Repeats the subscription to a topic, including whether this node only sends there.
    pub(super) fn resubscribe(&mut self, topic: &Topic) {
        if !topic.sends_only {
            return self.subscribe(true, &topic.name);
        }
        wire::write_knows_notes(&mut self.subscriptions);
        wire::write_sender_subscription(&mut self.subscriptions, &topic.name);
        self.close_rpc_if_large();
    }

    /// Adds a receipt, unless a subscription or receipt is waiting already, which also shows that this node
    /// is alive. `count` limits how far the receipt is passed on. See `router/pace.rs`.
    pub(super) fn add_receipt(&mut self, count: u8) {
        if self.subscriptions.is_empty() {
            wire::write_receipt(&mut self.subscriptions, count);
        }
    }

    /// Adds one entry to the control message. `encode` encodes the entry.
    pub(super) fn add_control(&mut self, encode: impl FnOnce(&mut Vec<u8>)) {
        // A peer that provokes responses without reading them gets no further ones.
        if self.rpcs.len() < self.max_bytes {
            encode(&mut self.control);
            self.close_rpc_if_large();
        }
    }

    /// Finishes the current RPC if it is large. Other implementations reject more than 16 KiB of control
    /// messages in one.
    fn close_rpc_if_large(&mut self) {
        if self.subscriptions.len() + self.control.len() >= limits::CONTROL_RPC_BYTES {
            self.close_rpc();
        }
    }

    /// Moves the unfinished RPC to `rpcs`, unless it is empty.
    fn close_rpc(&mut self) {
        if !self.subscriptions.is_empty() || !self.control.is_empty() {
            wire::write_rpc(&mut self.rpcs, &self.subscriptions, &self.control);
            self.subscriptions = Vec::new();
            self.control = Vec::new();
        }
    }

    fn take(&mut self) -> Vec<u8> {
        self.close_rpc();
        std::mem::take(&mut self.rpcs)
    }

    pub(super) fn clear(&mut self) {
        *self = Self::new(self.max_bytes);
    }
}
