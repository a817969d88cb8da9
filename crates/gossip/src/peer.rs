//! What the router knows of a connected peer, and what it is about to send to it.

use std::time::Instant;

use libp2p::swarm::ConnectionId;
use warren_base::prefix::Prefix;

use super::{
    Message,
    branch::Branch,
    limits,
    message::short,
    queue::{Origin, Queue},
    score::Score,
    seen::Latest,
    store::StoredMessage,
    topics::{Topic, TopicId, TopicSet},
    wire,
};

pub(super) struct Peer {
    /// Distinguishes the peers of a router, also of those that reconnected.
    pub(super) number: u32,
    /// In the order in which they were established.
    pub(super) connections: Vec<Connection>,
    pub(super) is_outbound: bool,
    /// Where its latest connection comes from, if that is known: its own address, or that of its relay.
    pub(super) network: Option<Prefix>,
    pub(super) branch: Branch,
    /// It offers version 1.2, and so understands IDONTWANT.
    pub(super) knows_idontwant: bool,
    /// Topics of this node that the peer is subscribed to.
    pub(super) subscribed: TopicSet,
    /// Those of them that it named since the latest connection was established.
    pub(super) confirmed: TopicSet,
    /// Those that it was subscribed to before it restarted: it is about to name them again.
    pub(super) before: TopicSet,
    /// Hashes of the names of its other topics, in case this node joins one.
    pub(super) elsewhere: Latest,
    /// Hashes of the names of the topics in which it only sends, whether this node is in them or not.
    pub(super) sends_only: Vec<u64>,
    /// It acknowledges the lines of a neighbour that only sends.
    pub(super) acknowledges: bool,
    /// Topics whose messages go to the peer at once.
    pub(super) mesh: TopicSet,
    /// Until when not to graft it.
    pub(super) backoff: Vec<(TopicId, Instant)>,
    pub(super) score: Score,
    /// Messages that the peer has: it sent or offered them, or said that it does not want them.
    pub(super) has: Latest,
    pub(super) budget: HeartbeatBudget,
    pub(super) queue: Queue,
    pub(super) outbox: Outbox,
    /// The state of both ends is to be compared: subscriptions and the mesh.
    pub(super) is_greeted: bool,
    /// Rounds of greetings that leave it out.
    pub(super) ungreeted: u8,
    /// It has opened a stream since it is connected.
    pub(super) has_opened: bool,
    /// It may lack the messages since then, which it gets offered.
    pub(super) lacks_since: Option<Instant>,
    /// It may lack any, if it is still the program that it was.
    pub(super) is_back: bool,
    /// It has sent something since the latest message of this node.
    pub(super) is_heard: bool,
    /// A hash of what the program says of itself, see [`super::Router::on_program`].
    pub(super) program: Option<u64>,
    /// When the program, as far as that is known, connected first. Older messages are not for it.
    pub(super) since: Instant,
    /// When the latest connection was established.
    pub(super) latest: Instant,
    /// Bytes that the connection handler has and the stream has not taken yet.
    pub(super) in_flight: usize,
    /// Those of them up to the end of the last write that has a message of this node.
    pub(super) own_in_flight: usize,
    /// When the peer last showed that it takes data, and how many bytes its stream took since, up to [`limits::STALLED_BYTES`].
    pub(super) progress: Instant,
    pub(super) taken: usize,
    /// Bytes that it has taken ahead of [`limits::LEAST_RATE`].
    pub(super) credit: usize,
    /// Bytes that it has taken since the last heartbeat, and the heartbeats that count for [`limits::SLOW_HEARTBEATS`].
    pub(super) moved: usize,
    pub(super) slow: u8,
    /// The first of the heartbeats in a row at which it was waited for and had taken less than a window.
    pub(super) lags_since: Option<Instant>,
    /// Heartbeats at which it is still told that this node takes its data.
    pub(super) receipts: u8,
    /// Heartbeats that it was waited for since the latest message of this node entered its queue.
    pub(super) waited: u8,
    /// It takes next to nothing, and is in no mesh until its stream has room again.
    pub(super) is_stalled: bool,
    /// Its messages wait in the queue of a slower peer.
    pub(super) is_congesting: bool,
    /// It sent much that is of no use, and is not read until then.
    pub(super) paused: Option<Instant>,
    /// Whether its streams are read now.
    pub(super) is_read: bool,
    /// When it was asked for messages, of which none has come yet.
    pub(super) promise: Option<Instant>,
}

/// A connection to a peer.
pub(super) struct Connection {
    pub(super) id: ConnectionId,
    /// It has carried no message from before, and so takes none of them along when it ends.
    pub(super) since: Instant,
    /// Its end does not speak gossipsub: some connections serve one purpose.
    pub(super) is_unsupported: bool,
    /// That is not known yet. It gets the subscriptions, which open its stream, and messages wait.
    pub(super) is_on_trial: bool,
}

/// What a peer may have this node do within a heartbeat.
#[derive(Clone, Copy)]
pub(super) struct HeartbeatBudget {
    pub(super) since: Instant,
    /// IDs that it offered or asked for.
    pub(super) ids: usize,
    /// Messages that it was asked for.
    pub(super) wanted: usize,
    /// Topics of this node that it left.
    pub(super) left: usize,
    /// How often it began or ceased to only send in one.
    pub(super) roles: usize,
    /// Bytes that served no topic of this node.
    pub(super) useless: usize,
    /// Bytes that served one.
    pub(super) read: usize,
}

impl HeartbeatBudget {
    fn new(since: Instant) -> Self {
        HeartbeatBudget { since, ids: 0, wanted: 0, left: 0, roles: 0, useless: 0, read: 0 }
    }
}

/// Subscriptions and control messages for a peer, encoded.
pub(super) struct Outbox {
    /// With receipts, which are fields of an RPC, too.
    subscriptions: Vec<u8>,
    control: Vec<u8>,
    /// Whole RPCs.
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
            before: TopicSet::default(),
            confirmed: TopicSet::default(),
            elsewhere: Latest::default(),
            sends_only: Vec::new(),
            acknowledges: false,
            mesh: TopicSet::default(),
            backoff: Vec::new(),
            score: Score::new(now),
            has: Latest::default(),
            budget: HeartbeatBudget::new(now),
            queue: Queue::default(),
            outbox: Outbox::new(max_control_bytes),
            is_greeted: false,
            ungreeted: 0,
            has_opened: false,
            lacks_since: None,
            is_back: false,
            is_heard: false,
            program: None,
            since: now,
            latest: now,
            in_flight: 0,
            own_in_flight: 0,
            progress: now,
            taken: 0,
            credit: limits::CREDIT_BYTES,
            moved: 0,
            slow: 0,
            lags_since: None,
            receipts: 0,
            waited: 0,
            is_stalled: false,
            is_congesting: false,
            paused: None,
            is_read: true,
            promise: None,
        }
    }

    /// Another stream is used from now on. What an older one has taken since a time may be lost.
    pub(super) fn restart(&mut self, lacks_since: Option<Instant>) {
        self.is_greeted = false;
        self.is_stalled = false;
        self.in_flight = 0;
        self.own_in_flight = 0;
        self.has = Latest::default();
        self.lacks_since = lacks_since;
        self.ungreeted = 0;
    }

    /// No connection is left. Subscriptions, mesh and score are kept in case that the peer comes back.
    pub(super) fn disconnect(&mut self) {
        self.queue.clear();
        self.outbox.clear();
        (self.has, self.elsewhere) = Default::default();
        self.branch = Branch { is_known: self.branch.is_known, ..Branch::default() };
        self.promise = None;
        self.is_congesting = false;
        self.receipts = 0;
        self.has_opened = false;
    }

    /// The peer has a message, and needs no copy. `id`: the beginning of its ID, with the topic if that is known. Returns
    /// whether that is news.
    pub(super) fn on_has(&mut self, id: u64) -> bool {
        self.branch.unconfirmed.retain(|(_, key)| *key != id);
        let is_new = self.has.insert(id);
        if is_new && !self.queue.is_empty() {
            self.queue.remove(id);
        }
        is_new
    }

    /// Queues a message that the peer has requested, unless `max_bytes` of answers wait. Returns whether it was queued.
    ///
    /// A message that was already sent is not sent again: a request costs the peer little, and this node much.
    pub(super) fn answer(&mut self, entry: &StoredMessage, max_bytes: usize) -> bool {
        let is_answered =
            self.queue.bytes(Origin::Answer) < max_bytes && self.lacks(entry.topic, &entry.message);
        if is_answered {
            self.queue.push(Origin::Answer, 0, entry.topic, entry.message.clone());
        }
        is_answered
    }

    /// Whether the peer may be offered the messages of a topic at a heartbeat. One that knows notes learns of each by a note.
    pub(super) fn is_offered(&self, topic: TopicId) -> bool {
        self.subscribed.contains(topic) && !self.is_in_mesh(topic) && !self.branch.is_known
    }

    /// The peer leaves a mesh. Should it come back, it may have lost its parents meanwhile.
    pub(super) fn leave_mesh(&mut self, topic: TopicId) {
        if self.mesh.remove(topic) {
            self.branch.choked = Latest::default();
        }
    }

    /// Whether the peer is not known to have a message.
    pub(super) fn lacks(&self, topic: TopicId, message: &Message) -> bool {
        let short = short(message.id());
        !self.has.contains(topic.key(short)) && !self.has.contains(short)
    }

    /// Whether a stream can carry messages to the peer, and does.
    pub(super) fn takes_messages(&self) -> bool {
        !self.is_stalled && self.connection().is_some()
    }

    /// Whether messages of the topic go to the peer at once.
    pub(super) fn is_in_mesh(&self, topic: TopicId) -> bool {
        self.mesh.contains(topic) && self.takes_messages()
    }

    /// Whether the peer may be grafted: it is subscribed, takes messages, and behaves.
    pub(super) fn is_candidate(&mut self, topic: TopicId, now: Instant) -> bool {
        self.subscribed.contains(topic)
            && !self.mesh.contains(topic)
            && self.takes_messages()
            && self.backoff_of(topic, now).is_none()
            && self.score.value(now) >= 0.0
    }

    /// Until when the peer must not be grafted.
    pub(super) fn backoff_of(&self, topic: TopicId, now: Instant) -> Option<Instant> {
        self.backoff.iter().find(|(other, until)| *other == topic && *until > now).map(|(_, until)| *until)
    }

    pub(super) fn back_off(&mut self, topic: TopicId, until: Instant) {
        self.backoff.retain(|(other, _)| *other != topic);
        self.backoff.push((topic, until));
    }

    /// The budget of the current heartbeat.
    pub(super) fn budget(&mut self, now: Instant) -> &mut HeartbeatBudget {
        if now >= self.budget.since + limits::GOSSIP_HEARTBEAT {
            self.budget = HeartbeatBudget::new(now);
        }
        &mut self.budget
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.in_flight >= limits::STREAM_WINDOW
    }

    /// The next bytes for the stream: control messages, then messages, until they are enough for one write. Empty if
    /// there is nothing to send.
    pub(super) fn next_bytes(&mut self) -> Vec<u8> {
        let mut bytes = self.outbox.take();
        while bytes.len() < limits::STREAM_WRITE
            && !self.is_on_trial()
            && let Some((topic, message)) = self.queue.pop()
        {
            // It may have got the message from another peer in the meantime.
            if self.lacks(topic, &message) {
                self.has.insert(topic.key(short(message.id())));
                bytes.extend_from_slice(message.frame());
            }
        }
        bytes
    }

    /// The connection to use: the latest one. It worked a moment ago, and an older one may have died without a word.
    pub(super) fn used(&self) -> Option<&Connection> {
        self.connections.iter().rev().find(|connection| !connection.is_unsupported)
    }

    pub(super) fn connection(&self) -> Option<ConnectionId> {
        self.used().map(|connection| connection.id)
    }

    /// Whether there is something to send and the stream has room.
    pub(super) fn is_ready(&self) -> bool {
        let is_empty = (self.queue.is_empty() || self.is_on_trial()) && self.outbox.is_empty();
        !self.is_blocked() && !is_empty
    }

    fn is_on_trial(&self) -> bool {
        self.used().is_some_and(|connection| connection.is_on_trial)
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
        self.split();
    }

    /// Repeats the subscription to a topic, with what this node is there now.
    pub(super) fn resubscribe(&mut self, topic: &Topic) {
        if !topic.sends_only {
            return self.subscribe(true, &topic.name);
        }
        wire::write_knows_notes(&mut self.subscriptions);
        wire::write_sender_subscription(&mut self.subscriptions, &topic.name);
        self.split();
    }

    /// Anything else that waits tells the peer as well that this node is alive.
    pub(super) fn receipt(&mut self, count: u8) {
        if self.subscriptions.is_empty() {
            wire::write_receipt(&mut self.subscriptions, count);
        }
    }

    /// `write` encodes one entry of a control message.
    pub(super) fn control(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        // A peer that reads nothing, and provokes responses, gets no more of them.
        if self.rpcs.len() < self.max_bytes {
            write(&mut self.control);
            self.split();
        }
    }

    /// Other implementations refuse RPCs with more than 16 KiB of control messages.
    fn split(&mut self) {
        if self.subscriptions.len() + self.control.len() >= limits::CONTROL_RPC_BYTES {
            self.close_rpc();
        }
    }

    fn close_rpc(&mut self) {
        if !(self.subscriptions.is_empty() && self.control.is_empty()) {
            wire::write_rpc(&mut self.rpcs, &self.subscriptions, &self.control);
            (self.subscriptions, self.control) = Default::default();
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
