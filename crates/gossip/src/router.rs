//! The router, which decides which peer gets which message. It does no I/O and takes the time as an argument.
//!
//! This file has the router's state and the path of a message: publishing, receiving, forwarding and sending.
//! The submodules add the rest to the same type:
//!
//! - `connections`, `control` and `heartbeat` implement ordinary gossipsub.
//! - `pace` tells slow peers, which are waited for, from stalled ones.
//! - `tree`, `spares` and `cadence` reduce duplicates with notes, an extension of the protocol.
//! - `senders` handles subscribers that only send, and acknowledges their messages.
//! - `audience` limits a topic to certain peers.
//!
//! A full queue causes back pressure instead of loss: a publisher has to wait, and a peer whose messages
//! cannot be forwarded fast enough is no longer read. A peer loses its queue only if it has stalled or has no
//! connection with gossipsub left. Its requests are ignored while too many answers wait for it.
//!
//! Both ends must agree on subscriptions and meshes, whichever connection dies. So the router *greets* a peer
//! with that state on each new connection, when the connection in use has closed, and periodically if the
//! peer is in a mesh.

pub(crate) mod audience;
mod cadence;
mod connections;
mod control;
mod heartbeat;
mod pace;
mod senders;
mod spares;
mod tree;

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use fastrand::Rng;
use libp2p::{PeerId, swarm::ConnectionId};
use warren_base::{flat::FlatMap, protobuf::Fields};

use self::{spares::SpareBudget, tree::AuthorTree};
use super::{
    Config, ConfigError, Message, MessageId,
    config::Bounds,
    limits,
    message::{message_id, short_id},
    peer::{Connection, Peer},
    queue::Origin,
    score::Score,
    seen::Seen,
    store::{MessageCache, StoredMessage},
    topics::{TopicId, Topics},
    wire::{self, Note, RawMessage},
};

/// How long an author pushes to fewer peers after all its mesh peers were slow, which points to its own
/// uplink. See `Router::slow_uplink_until`.
const SLOW_UPLINK_TIME: Duration = Duration::from_secs(10 * 60);

/// One in this many messages is pushed in spite of a choke, in case this path has become the faster one. That
/// costs 0.06 copies for each delivery.
const PROBE_INTERVAL: u32 = 64;

/// Bytes that each RPC is charged in addition to its length, since an empty one takes time, too.
const RPC_COST: usize = 4;

/// The lowest of the random ranks in [`Router::targets`]. A peer that supports notes is ranked by its
/// `number`, which is lower than this, so it comes first.
const FIRST_RANDOM_RANK: u32 = 1 << 31;

/// Stands for no peer in place of a `Peer::number`, which is counted from 1.
const NO_PEER: u32 = 0;

/// Stands for an unknown author, or for this node, in place of an [`author_tag`], which is never 0.
const NO_AUTHOR_TAG: u64 = 0;

/// The gossipsub state of one node. It does no I/O and takes the time as an argument.
///
/// [`Behaviour`](crate::Behaviour) drives a router in a libp2p swarm. To drive one yourself:
///
/// 1. Report what the connections do, with [`on_connected`](Self::on_connected),
///    [`on_bytes`](Self::on_bytes), [`on_sent`](Self::on_sent) and
///    [`on_disconnected`](Self::on_disconnected).
/// 2. Call [`poll`](Self::poll) and carry out its [`Action`]s until it returns `None`.
/// 3. Poll again after any other call that takes `&mut self`, and at [`next_timeout`](Self::next_timeout).
pub struct Router {
    /// The limits that follow from the configuration.
    bounds: Bounds,
    topics: Topics,
    peers: FlatMap<PeerId, Peer>,
    /// Recently disconnected peers, in the order of disconnection. Their subscriptions and scores are kept:
    /// an older version sends its subscriptions only on its first connection, and may not have noticed that
    /// it has closed.
    former_peers: Vec<FormerPeer>,
    store: MessageCache,
    /// The keys of recently published and received messages, for detecting duplicates.
    seen: Seen,
    /// The short IDs of valid messages that the caller fetched from a peer's stored history before gossip
    /// brought them. See [`Self::on_overtaken`].
    overtaken: Seen,
    /// Received messages that await validation.
    inbox: VecDeque<Received>,
    /// The keys of the messages that were requested since the last heartbeat.
    requested_keys: Vec<u64>,
    /// This node's position in each author's tree, ordered by the time at which the parent was chosen.
    trees: Vec<AuthorTree>,
    /// How many more messages this node wants a second copy of, as a guard against lost packets.
    spare_budget: SpareBudget,
    /// When to send the waiting notes.
    notes_due: Option<Instant>,
    /// Until this time, this node's uplink counts as slow. Its own messages then go to receivers outside its
    /// mesh only to bring the total up to D, gossipsub's target size of a mesh.
    slow_uplink_until: Instant,
    /// Hashes of the names of topics that this node has left, each with the end of its backoff.
    left_topics: Vec<(u64, Instant)>,
    actions: VecDeque<Action>,
    /// Whether something has changed that may allow sending, or may pause or resume reading.
    needs_io_check: bool,
    /// See [`Self::set_busy`].
    is_busy: bool,
    /// Whether a publisher waits for [`Event::Writable`].
    is_publisher_waiting: bool,
    /// When the next heartbeat is due. `None` while there is no work for one.
    next_heartbeat: Option<Instant>,
    /// The target size of a mesh and its lower and upper bound: D, D_low and D_high. See [`limits::MESH`].
    mesh_sizes: [usize; 3],
    /// Whether messages have authors and signatures (StrictSign), or neither (StrictNoSign).
    is_signed: bool,
    /// When the next periodic round of greetings is due.
    next_greeting: Instant,
    /// The earliest of all timers. See [`Self::next_timeout`].
    next_timeout: Option<Instant>,
    rng: Rng,
    /// The number that the latest new peer got. Peers are numbered from 1.
    last_peer_number: u32,
}

/// A recently disconnected peer.
struct FormerPeer {
    id: PeerId,
    disconnected_at: Instant,
    peer: Peer,
}

/// A message that a peer has sent, and that awaits validation. See [`Router::next_received`].
#[derive(Debug)]
pub struct Received {
    /// The connected peer that sent the message. It need not be the author.
    pub from: PeerId,
    /// The topic of the message.
    pub topic: TopicId,
    /// The message.
    pub message: Arc<Message>,
}

/// An instruction for the code that drives a [`Router`]. See [`Router::poll`].
#[derive(Debug)]
pub enum Action {
    /// Write bytes to the outbound gossipsub stream of a connection, opening the stream if necessary. Report
    /// the progress with [`Router::on_sent`].
    Send {
        /// The peer to send to.
        peer: PeerId,
        /// The connection to use.
        connection: ConnectionId,
        /// Whole RPCs, each with its length prefix.
        bytes: Vec<u8>,
    },
    /// Pause or resume reading from the inbound stream of a connection. This is how back pressure reaches the
    /// peer.
    Read {
        /// The peer whose stream is meant.
        peer: PeerId,
        /// The connection that has the stream.
        connection: ConnectionId,
        /// Whether to read. A new connection is read until the router pauses it.
        is_on: bool,
    },
    /// Pass an event on to the application.
    Report(Event),
}

/// An event for the application.
#[derive(Debug, PartialEq, Eq)]
pub enum Event {
    /// Messages await validation. Call [`Router::next_received`] until it returns `None`: until then, the
    /// router repeats this event and sends nothing.
    Received,
    /// A connected peer has subscribed to a joined topic, or a subscriber has reconnected. The event can
    /// occur more than once for the same peer and topic.
    Subscribed {
        /// The subscriber.
        peer: PeerId,
        /// The topic.
        topic: TopicId,
    },
    /// A connected peer has left a joined topic. A peer that disconnects causes no such event.
    Unsubscribed {
        /// The former subscriber.
        peer: PeerId,
        /// The topic.
        topic: TopicId,
    },
    /// Publishing is worth another try after [`PublishError::Busy`].
    Writable,
    /// A peer has stopped reading, or reads too slowly, and its queue was dropped. The peer gets no messages
    /// until its stream accepts data again. Then it is offered the recent ones.
    Stalled {
        /// The stalled peer.
        peer: PeerId,
        /// The number of messages that were dropped from its queue.
        messages: usize,
    },
}

/// The reason why a message was not published.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PublishError {
    /// No connected peer is subscribed to the topic, apart from peers that are excluded for misbehaving.
    #[error("no connected peer is subscribed to the topic")]
    NoPeers,
    /// Like `NoPeers`, but a subscriber has disconnected or restarted within the last 20 seconds. If it comes
    /// back, [`Event::Subscribed`] follows.
    #[error("the subscribers of the topic have just disconnected")]
    Away,
    /// A peer's queue is full, or all subscribers have stalled. Try again after [`Event::Writable`].
    #[error("a peer has to read earlier messages first")]
    Busy,
    /// A message with the same data was recently published or received in this topic.
    #[error("a message with the same data was recently published or received")]
    Duplicate,
}

impl Router {
    /// Creates a router with the default [`Config`]. `seed` determines its random choices of peers.
    pub fn new(seed: u64, now: Instant) -> Self {
        Self::from_config(&Config::default(), seed, now)
    }

    /// Creates a router from settings that are known to be valid.
    pub(crate) fn from_config(config: &Config, seed: u64, now: Instant) -> Self {
        Router {
            bounds: config.bounds(),
            topics: Topics::new(config.max_topics),
            peers: FlatMap::default(),
            former_peers: Vec::new(),
            store: MessageCache::new(config.cache_bytes),
            seen: Seen::new(now),
            overtaken: Seen::new(now),
            inbox: VecDeque::new(),
            requested_keys: Vec::new(),
            trees: Vec::new(),
            spare_budget: SpareBudget::new(now),
            notes_due: None,
            slow_uplink_until: now,
            left_topics: Vec::new(),
            actions: VecDeque::new(),
            needs_io_check: false,
            is_busy: false,
            is_publisher_waiting: false,
            next_heartbeat: None,
            mesh_sizes: config.mesh_sizes,
            is_signed: config.is_signed,
            next_greeting: now + limits::GREETING,
            next_timeout: None,
            rng: Rng::with_seed(seed),
            last_peer_number: 0,
        }
    }

    /// Returns the size of the largest RPC that [`Self::on_bytes`] accepts.
    pub(crate) fn max_rpc_bytes(&self) -> usize {
        self.bounds.rpc_bytes
    }

    /// Sets D, D_low and D_high, in this order. Unlike [`Config::mesh_sizes`], it does not validate them.
    #[doc(hidden)]
    pub fn with_mesh_sizes(self, mesh_sizes: [usize; 3]) -> Self {
        let [_, _, high] = mesh_sizes;
        Router { mesh_sizes, bounds: self.bounds.with_mesh_high(high), ..self }
    }

    /// Sets whether messages have authors and signatures. See [`Config::signed`].
    #[doc(hidden)]
    pub fn with_signatures(self, is_signed: bool) -> Self {
        Router { is_signed, ..self }
    }

    /// Queues a message for the mesh of a topic and for some further subscribers. Returns the message's ID.
    ///
    /// The message is sent as it is. `raw.topic` must be the name of `topic`, the other fields must follow
    /// the [signature policy](Config::signed), and the message must fit into the
    /// [largest RPC](Config::max_rpc_bytes). None of this is checked here: such a message is queued, and never
    /// reaches the subscribers of `topic`.
    ///
    /// # Errors
    /// See [`PublishError`]. After an error, the message is neither sent nor remembered.
    pub fn publish(
        &mut self,
        topic: TopicId,
        raw: &RawMessage<'_>,
        now: Instant,
    ) -> Result<MessageId, PublishError> {
        let targets = self.targets(topic, now);
        // Check this before hashing, since a publisher that has to wait offers the same message again.
        if self.peers.iter().any(|(id, peer)| targets.contains(id) && peer.blocks_publishers()) {
            self.is_publisher_waiting = true;
            return Err(PublishError::Busy);
        }
        let id = message_id(raw.data);
        if self.seen.contains(topic.key(short_id(&id))) {
            return Err(PublishError::Duplicate);
        }
        if targets.is_empty() {
            return Err(self.no_receiver_error(topic, now));
        }
        let entry = StoredMessage::new(topic, Arc::new(Message::new(raw, id)), now);
        self.seen.insert(entry.key(), now);
        let mut has_waiting_notes = false;
        for (id, peer) in self.peers.iter_mut() {
            let is_target = targets.contains(id);
            has_waiting_notes |= peer.push_or_announce(&entry, is_target, &self.topics);
            if is_target {
                peer.full_stream_heartbeats = 0;
            }
            peer.has_sent_since_publish = false;
        }
        self.cache_message(entry, has_waiting_notes);
        Ok(id)
    }

    /// Returns the error for a topic in which no receiver can be sent a message now.
    fn no_receiver_error(&mut self, topic: TopicId, now: Instant) -> PublishError {
        let topics = &self.topics;
        let has_stalled_receiver =
            self.peers.values().any(|peer| peer.receives(topic, topics) && peer.is_stalled);
        // Leave the flag set otherwise: a publisher in another topic may be waiting.
        self.is_publisher_waiting |= has_stalled_receiver;
        let has_just_disconnected = |former: &FormerPeer| {
            now < former.disconnected_at + limits::PUBLISH_PATIENCE && former.peer.receives(topic, topics)
        };
        let has_just_restarted = |peer: &Peer| {
            let was_receiver =
                peer.subscribed_before_restart.contains(topic) && !peer.is_sender(topic, topics);
            was_receiver && now < peer.connected_at + limits::PUBLISH_PATIENCE
        };
        let may_receiver_return = self.former_peers.iter().any(has_just_disconnected)
            || self.peers.values().any(has_just_restarted);
        if has_stalled_receiver {
            PublishError::Busy
        } else if may_receiver_return {
            PublishError::Away
        } else {
            PublishError::NoPeers
        }
    }

    /// Chooses the peers to which this node pushes its own message: the mesh, and further subscribers up to a
    /// limit. Peers that only send are counted separately, so that they displace no receiver.
    fn targets(&mut self, topic: TopicId, now: Instant) -> Vec<PeerId> {
        let mut targets = Vec::new();
        let mut ranked_outside_mesh = Vec::new();
        // Whether all mesh peers are slow, which suggests that this node's own uplink is the bottleneck.
        let mut is_whole_mesh_slow = true;
        let mut senders = Vec::new();
        for (id, peer) in self.peers.iter_mut() {
            let is_usable_subscriber = peer.subscribed.contains(topic) && peer.is_usable();
            if !is_usable_subscriber || peer.score.value(now) < Score::PUBLISH {
                continue;
            }
            if peer.is_sender(topic, &self.topics) {
                senders.push(*id);
            } else if peer.is_in_mesh(topic) {
                is_whole_mesh_slow &= peer.is_slow();
                targets.push(*id);
            } else {
                // Peers that support notes rely on the push, so always choose the same ones: the oldest.
                // Other peers rank behind them, in random order.
                let rank =
                    if peer.branch.supports_notes { peer.number } else { self.rng.u32(FIRST_RANDOM_RANK..) };
                let position = ranked_outside_mesh.partition_point(|(other_rank, _)| *other_rank < rank);
                ranked_outside_mesh.insert(position, (rank, *id));
            }
        }
        if is_whole_mesh_slow && targets.len() > 1 {
            self.slow_uplink_until = now + SLOW_UPLINK_TIME;
        }
        let [target_size, ..] = self.mesh_sizes;
        for (rank, id) in ranked_outside_mesh {
            // Peers that support notes fill the list up to 2 D + 2 targets, unless the uplink is slow. Other
            // peers fill it only up to D.
            let supports_notes = rank < FIRST_RANDOM_RANK;
            let is_uplink_slow = now < self.slow_uplink_until;
            let limit =
                if supports_notes && !is_uplink_slow { limits::served(target_size) } else { target_size };
            if targets.len() < limit {
                targets.push(id);
            }
        }
        targets.extend(senders.into_iter().take(limits::served(target_size)));
        targets
    }

    /// Returns the next message to validate. Call it after [`Event::Received`] until it returns `None`.
    ///
    /// Pass a valid message to [`Self::accept`], and one that no honest peer would forward to
    /// [`Self::reject`]. Drop a message to ignore it without a penalty.
    pub fn next_received(&mut self) -> Option<Received> {
        let received = self.inbox.pop_front();
        if self.inbox.is_empty() {
            // Release the memory that a burst has left behind.
            self.inbox = VecDeque::new();
        }
        received
    }

    /// Forwards a valid message to the mesh, and caches it for peers that request it.
    ///
    /// `author` is the peer that wrote the message, if validation has established that. The author gets no
    /// copy. Only messages with an author follow a tree; all others are pushed to the whole mesh.
    pub fn accept(&mut self, received: Received, author: Option<&PeerId>, now: Instant) {
        let Received { from, topic, message } = received;
        if self.is_signed && message.raw().data.len() >= limits::IDONTWANT_BYTES {
            self.send_idontwant(&from, topic, message.id());
        }
        let peer_number = self.peers.get(&from).map_or(NO_PEER, |peer| peer.number);
        let tag = author.map_or(NO_AUTHOR_TAG, author_tag);
        let origin = Origin::Peer(peer_number);
        let mut entry = StoredMessage { author_tag: tag, origin, ..StoredMessage::new(topic, message, now) };
        // While packets get lost, this sets `entry.wants_spare_copy`, so that a second peer keeps pushing.
        self.plan_spare(&from, &mut entry, now);
        let is_from_author = author == Some(&from);
        let is_from_parent = self.choose_parent(&from, is_from_author, &entry, now);
        // This is `Some` only if the author sends at regular intervals, so that announcements can wait.
        let previous_burst_at = self.update_cadence(&entry);
        // A message that did not come from the parent shows a broken tree. Announcements have to repair that,
        // so they are not deferred.
        let previous_burst_at = if is_from_parent { previous_burst_at } else { None };
        let is_deferrable = previous_burst_at.is_some();
        if is_deferrable {
            self.wake_at(now + limits::MAX_NOTE_DEFERRAL);
        }
        let mut should_pause_source = false;
        let mut is_any_queue_at_limit = false;
        let mut has_waiting_notes = false;
        let mut has_peer_become_idle = false;
        for (peer_id, peer) in self.peers.iter_mut() {
            if *peer_id == from {
                peer.score.on_forwarded();
                continue;
            }
            if Some(peer_id) == author {
                continue;
            }
            let is_in_mesh = peer.is_in_mesh(topic);
            let is_target = is_in_mesh && peer.lacks(topic, &entry.message);
            // Choke a mesh peer that has the message already, since the parent delivers it too. Such a peer
            // has, for example, announced the message, or its copy arrived while this one was being
            // validated.
            let is_redundant_source = is_in_mesh && !is_target;
            if is_redundant_source && is_from_parent && !entry.wants_spare_copy {
                peer.queue_note(Note::Choke, topic, tag, entry.message.size(), &self.topics);
            }
            // A mesh peer that keeps forwarding nothing becomes idle, and a heartbeat may replace it. A
            // deferrable message does not count, because the peer defers its announcement just as this node
            // does.
            if is_target && !is_deferrable {
                has_peer_become_idle |= peer.score.on_silence();
            }
            let is_choked = || peer.branch.supports_notes && peer.branch.choked.contains(topic.key(tag));
            let can_peer_wait = previous_burst_at.is_some_and(|time| peer.has_needed_no_request_since(time));
            if can_peer_wait && (!is_target || is_choked()) {
                peer.defer_announcement(&entry, &self.topics);
                continue;
            }
            // If the peer has choked this author, it gets an announcement, or now and then the message itself
            // as a probe.
            let is_pushed = is_target && (!is_choked() || self.rng.u32(..PROBE_INTERVAL) == 0);
            has_waiting_notes |= peer.push_or_announce(&entry, is_pushed, &self.topics);
            if is_pushed {
                should_pause_source |= peer.queue.bytes(origin) >= limits::FORWARD_BYTES;
                is_any_queue_at_limit |= peer.queue.total_bytes() >= self.bounds.queue_bytes;
            }
        }
        if has_peer_become_idle {
            self.schedule_heartbeat(now);
        }
        if should_pause_source && let Some(peer) = self.peers.get_mut(&from) {
            peer.is_congesting = true;
        }
        if is_any_queue_at_limit {
            // The next poll then checks for stalled peers.
            self.wake_at(now);
        }
        self.cache_message(entry, has_waiting_notes);
    }

    /// Penalises the peer that sent a provably invalid message.
    ///
    /// One such message takes the peer out of all meshes for some minutes. After three in a short time,
    /// everything from the peer is ignored until its score has recovered.
    pub fn reject(&mut self, received: &Received, now: Instant) {
        if self.is_signed {
            // The ID does not cover the signature, so a forged copy must not suppress the genuine message.
            self.seen.remove(received.topic.key(short_id(received.message.id())));
        }
        self.on_invalid(&received.from, now);
    }

    fn on_invalid(&mut self, from: &PeerId, now: Instant) {
        if let Some(peer) = self.peers.get_mut(from) {
            peer.score.on_invalid(now);
        }
        self.schedule_heartbeat(now);
    }

    /// Caches a message that was published or accepted, and schedules the timers for it. `has_waiting_notes`
    /// is true if an announcement of the message is waiting.
    fn cache_message(&mut self, entry: StoredMessage, has_waiting_notes: bool) {
        if has_waiting_notes {
            self.schedule_notes(entry.cached_at);
        }
        if self.peers.values().any(|peer| peer.is_ihave_candidate(entry.topic)) {
            self.schedule_heartbeat(entry.cached_at);
        }
        self.wake_at(entry.cached_at + limits::STORE_TIME);
        self.store.insert(entry);
        self.needs_io_check = true;
    }

    /// Handles bytes from a peer's inbound stream.
    ///
    /// `bytes` must consist of whole RPCs, each prefixed with its length as an unsigned varint. The router
    /// does not buffer: at an RPC that is incomplete or [too long](Config::max_rpc_bytes), it drops the rest
    /// of `bytes`.
    pub fn on_bytes(&mut self, from: &PeerId, mut bytes: &[u8], now: Instant) {
        while let Ok(Some(rpc)) = wire::next_rpc(&mut bytes, self.bounds.rpc_bytes) {
            let Some(peer) = self.peers.get_mut(from) else { return };
            let is_ignored = peer.score.value(now) < Score::IGNORED;
            let mut useful_bytes = 0;
            if !is_ignored && let Some(fields) = Fields::read(rpc) {
                useful_bytes = self.on_rpc(from, fields, now);
                self.on_read(from, useful_bytes, wire::receipt(fields), now);
            }
            let Some(peer) = self.peers.get_mut(from) else { return };
            let budget = peer.budget(now);
            budget.useless_bytes += (RPC_COST + rpc.len()).saturating_sub(useful_bytes);
            if budget.useless_bytes > limits::USELESS_BYTES {
                let until = now + limits::GOSSIP_HEARTBEAT;
                peer.paused_until = Some(until);
                self.needs_io_check = true;
                self.wake_at(until);
            }
        }
    }

    /// Handles one RPC. Returns how many of its bytes were useful, which means that they served a joined
    /// topic.
    fn on_rpc(&mut self, from: &PeerId, rpc: Fields<'_>, now: Instant) -> usize {
        let mut useful_bytes = 0;
        let knows_notes = wire::knows_notes(rpc);
        let acknowledges = wire::acknowledges(rpc);
        for ((is_subscribed, topic), sends_only) in wire::subscriptions(rpc).zip(wire::sends_only(rpc)) {
            // The peer may have restarted as another version, so each subscription updates what it supports.
            if is_subscribed && let Some(peer) = self.peers.get_mut(from) {
                peer.branch.supports_notes = knows_notes;
                peer.acknowledges = acknowledges;
                self.update_sender_role(from, topic, sends_only, now);
            }
            useful_bytes += self.on_subscription(from, is_subscribed, topic, now);
        }
        for message in wire::messages(rpc) {
            useful_bytes += self.on_message(from, &message, now);
        }
        for control in wire::controls(rpc) {
            useful_bytes += self.on_control(from, control, now);
        }
        useful_bytes
    }

    /// Queues a new message for validation, or handles a duplicate. Returns the number of useful bytes.
    fn on_message(&mut self, from: &PeerId, raw: &RawMessage<'_>, now: Instant) -> usize {
        let Some(topic) = self.topics.find(raw.topic) else { return 0 };
        // Without signatures, a message must have only data and a topic. The ID covers no other field, so
        // accepting a copy with more fields would suppress the genuine message.
        if !self.is_signed && !raw.is_bare() {
            self.on_invalid(from, now);
            return 0;
        }
        if let Some(topic) = self.topics.get_mut(topic) {
            topic.copies += 1;
            topic.bytes += raw.data.len() as u64;
        }
        let id = message_id(raw.data);
        let key = topic.key(short_id(&id));
        if let Some(peer) = self.peers.get_mut(from) {
            let is_new = peer.record_has_message(key);
            if is_new && self.seen.contains(key) {
                peer.score.on_forwarded();
            }
            peer.unanswered_since = None;
        }
        // The key includes the topic, so that a copy under another topic does not suppress the message.
        if self.seen.insert(key, now) {
            // A signed message may turn out to be forged, so its IDONTWANT waits until `accept`.
            if raw.data.len() >= limits::IDONTWANT_BYTES && !self.is_signed {
                self.send_idontwant(from, topic, &id);
            }
            let message = Arc::new(Message::new(raw, id));
            self.inbox.push_back(Received { from: *from, topic, message });
        } else {
            self.on_duplicate(from, key, now);
        }
        // The addend allows for the protobuf tag and length that enclose the message in the RPC.
        raw.length() + 2 * RPC_COST
    }

    /// Sends IDONTWANT for a message to the mesh peers that understand it.
    fn send_idontwant(&mut self, from: &PeerId, topic: TopicId, id: &MessageId) {
        for (peer_id, peer) in self.peers.iter_mut() {
            // A peer that supports notes is choked instead, which covers all messages of the author.
            let needs_idontwant = peer.knows_idontwant && !peer.branch.supports_notes;
            if needs_idontwant && peer_id != from && peer.is_in_mesh(topic) {
                peer.outbox.add_control(|control| wire::write_idontwant(control, id));
                self.needs_io_check = true;
            }
        }
    }

    /// Removes a message from the cache, so that it is neither offered to peers nor sent on request.
    #[doc(hidden)]
    pub fn withdraw(&mut self, id: &MessageId) {
        self.store.remove(id);
        self.overtaken.remove(short_id(id));
    }

    /// Limits the message cache to `bytes`, or to its configured size if that is less. It shrinks at the next
    /// message.
    #[doc(hidden)]
    pub fn limit_cache(&mut self, bytes: usize) {
        self.store.set_limit(bytes);
    }

    /// Pauses or resumes reading from all peers. While the node is busy, senders wait as they do for a slow
    /// link.
    #[doc(hidden)]
    pub fn set_busy(&mut self, is_busy: bool) {
        if self.is_busy != is_busy {
            self.is_busy = is_busy;
            self.needs_io_check = true;
        }
    }

    /// Handles expired timers, and returns the next action.
    ///
    /// After `None`, there is nothing to do until the router is changed or [`Self::next_timeout`] is reached.
    pub fn poll(&mut self, now: Instant) -> Option<Action> {
        if self.next_timeout.is_some_and(|due| due <= now) {
            self.on_timeout(now);
        }
        if !self.inbox.is_empty() {
            return Some(Action::Report(Event::Received));
        }
        if self.needs_io_check && self.actions.is_empty() {
            self.update_reading(now);
        }
        if let Some(action) = self.actions.pop_front() {
            return Some(action);
        }
        if !self.needs_io_check {
            return None;
        }
        if let Some(action) = self.next_send(now) {
            return Some(action);
        }
        self.needs_io_check = false;
        self.report_writable()
    }

    /// Returns the time at which [`Self::poll`] has to be called again, if there is one.
    pub fn next_timeout(&self) -> Option<Instant> {
        self.next_timeout
    }

    /// Returns the next write for the first peer that has something to send and room in its stream.
    fn next_send(&mut self, now: Instant) -> Option<Action> {
        for index in 0..self.peers.len() {
            let (id, peer) = self.peers.iter_mut().nth(index)?;
            let id = *id;
            let Some(connection) = peer.active_connection_id() else {
                // None of the peer's connections supports gossipsub.
                peer.queue.clear();
                peer.outbox.clear();
                continue;
            };
            let reoffer_since = if peer.is_stalled { None } else { peer.reoffer_since.take() };
            if !peer.is_greeted {
                self.greet(&id);
            }
            if let Some(since) = reoffer_since {
                self.reoffer(&id, since, now);
            }
            let peer = self.peers.get_mut(&id)?;
            peer.attach_notes(&self.topics);
            while peer.is_ready_to_send() {
                let own_bytes_before = peer.queue.bytes(Origin::Own);
                let bytes = peer.next_bytes();
                if bytes.is_empty() {
                    continue;
                }
                peer.in_flight_bytes += bytes.len();
                peer.branch.last_write = Some(now);
                if peer.queue.bytes(Origin::Own) < own_bytes_before {
                    peer.own_in_flight_bytes = peer.in_flight_bytes;
                }
                if peer.is_stream_full() {
                    // The wait for the peer begins, so its stall timeout counts from here.
                    peer.last_progress = now;
                    peer.sent_since_progress = 0;
                    self.schedule_heartbeat(now);
                }
                return Some(Action::Send { peer: id, connection, bytes });
            }
        }
        None
    }

    /// Notifies a waiting publisher once no queue is full.
    fn report_writable(&mut self) -> Option<Action> {
        if !self.is_publisher_waiting || self.peers.values().any(Peer::blocks_publishers) {
            return None;
        }
        self.is_publisher_waiting = false;
        Some(Action::Report(Event::Writable))
    }

    /// Pauses or resumes reading from each peer. A peer is paused if its messages cannot be forwarded as fast
    /// as they arrive, if it sends too many useless bytes, or while this node is busy. The peer's own queue
    /// then fills up, which slows its publishers down.
    fn update_reading(&mut self, now: Instant) {
        let fills_any_queue = |number: u32| {
            let origin = Origin::Peer(number);
            self.peers.values().any(|peer| peer.queue.bytes(origin) >= limits::FORWARD_BYTES)
        };
        let is_still_congesting = |peer: &&Peer| peer.is_congesting && fills_any_queue(peer.number);
        let still_congesting: Vec<u32> =
            self.peers.values().filter(is_still_congesting).map(|peer| peer.number).collect();
        for (id, peer) in self.peers.iter_mut() {
            peer.is_congesting &= still_congesting.contains(&peer.number);
            peer.paused_until = peer.paused_until.filter(|until| *until > now);
            let is_peer_paused = peer.is_congesting || peer.paused_until.is_some();
            let is_on = !self.is_busy && !is_peer_paused;
            if peer.is_reading != is_on {
                peer.is_reading = is_on;
                let read = |other: &Connection| Action::Read { peer: *id, connection: other.id, is_on };
                self.actions.extend(peer.connections.iter().map(read));
            }
        }
    }

    /// Makes sure that the router is polled at `at` or earlier.
    fn wake_at(&mut self, at: Instant) {
        self.next_timeout = Some(self.next_timeout.map_or(at, |due| due.min(at)));
    }
}

/// Returns the tag that identifies an author in notes: the last 8 bytes of its peer ID, which are part of a
/// public key or of its hash. The highest bit is set, so a tag is never 0.
fn author_tag(author: &PeerId) -> u64 {
    // Each byte shifts the earlier ones up, so only the last eight remain.
    let last_bytes: u64 = author.as_ref().digest().iter().fold(0, |tag, byte| tag << 8 | u64::from(*byte));
    last_bytes | 1 << 63
}

impl Config {
    /// Builds a router without I/O. `seed` determines its random choices of peers.
    ///
    /// # Errors
    /// A setting is out of range.
    pub fn build_router(&self, seed: u64, now: Instant) -> Result<Router, ConfigError> {
        self.validate()?;
        Ok(Router::from_config(self, seed, now))
    }
}

#[cfg(test)]
mod tests;
