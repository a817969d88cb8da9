//! The broker: it owns the sessions, and decides which session gets which message.
//!
//! The server passes in the bytes from clients and the envelopes of the room. It takes out the bytes for
//! clients, and the envelopes for the room. The broker does no I/O of its own, and gets the time at the
//! beginning of each turn of the server. The submodules each add a part of `impl Broker`.
//!
//! Of two retained messages on one topic, the one with the higher rank wins. The room assigns the ranks.

mod catching_up;
mod commits;
mod connecting;
mod converting;
mod lasting;
mod mirroring;
mod publishing;
mod requests;
pub(crate) mod restoring;
mod system;
mod trimming;
mod wills;

use std::{collections::VecDeque, fmt, sync::Arc, task::Poll, time::Duration};

use libp2p::PeerId;
use warren_base::logs;
use warren_engine::{limits::PAYLOAD_PIECE_BYTES, settings::MqttUser};
use warren_model::{
    Data, Message,
    event::{Audience, WholeEnvelope},
    leaf::{self, LeafRoom},
    series::{Position, Value},
};
use warren_rooms::limits::MQTT_STALE_AGE;

pub(crate) use self::{catching_up::HistoryKind, mirroring::Mirror};
use self::{
    catching_up::LogReading, commits::Commits, publishing::Uploads, system::SystemTopics,
    trimming::MemoryAllowance,
};
use crate::{
    Uptime,
    boot::BootTime,
    connection::Connection,
    counts::{Count, Counts},
    large::Payloads,
    limits,
    losses::{Loss, Losses},
    outbox::Outbox,
    packet::{self, CONNECT, DISCONNECT, PUBLISH, Reason, SUBSCRIBE},
    publication::Publication,
    retained::{Retained, RetainedEntry, Version},
    session::{SendContext, Session, Source},
    subscriptions::SYSTEM,
    users::Users,
};
/// The rank that the room gives a message which was not published as retained. It is the highest rank, so
/// that no retained message counts as a replacement of that message.
const UNRETAINED_RANK: u64 = u64::MAX;

pub struct Broker {
    /// The sessions. Connections refer to a session by its index, which is called a slot.
    sessions: Vec<Session>,
    users: Users,
    /// The broker's copy of the room's retained messages.
    pub retained: Retained,
    /// Access to large payloads, which the node stores.
    pub payloads: Payloads,
    /// The large payloads on their way from clients to the node.
    uploads: Uploads,
    /// The broker's part of the node's memory budget.
    allowance: MemoryAllowance,
    /// The clients' messages that wait to be sent to the room.
    pub outbox: Outbox,
    /// The progress of the journal.
    pub(crate) commits: Commits,
    /// Where the node keeps the room's messages.
    pub history: HistoryKind,
    /// Whether the disk on which acknowledged messages have to be stored cannot be written.
    pub(crate) has_disk_failed: bool,
    /// How far the broker has read the log.
    log: LogReading,
    /// The sessions that get the envelope that is being handled.
    audience: Audience,
    /// Author and position of the latest envelopes with QoS 2 from other brokers, to detect duplicates. A
    /// broker sends an envelope again if it cannot tell whether it has sent it already. The flag is set if
    /// only the clean sessions have got the envelope.
    recent_qos2_envelopes: VecDeque<(Option<PeerId>, Position, bool)>,
    pub losses: Losses,
    pub(crate) room_state: RoomState,
    /// Whether the stored sessions cannot be read yet. Persistent clients are refused meanwhile.
    pub(crate) lacks_sessions: bool,
    /// Set if this node is a leaf. Clients can then publish only small payloads, under the leaf's name.
    pub leaf: Option<LeafRoom>,
    /// `--mqtt-site`: whether a leaf prefixes its clients' topics with its name.
    pub is_site: bool,
    /// Whether the end of the journal was lost to damage, so that the queues may lack messages of this node's
    /// own clients.
    pub(crate) may_lack_own_messages: bool,
    /// The [keys](WholeEnvelope::winner_key) of the retained messages that were fetched ahead of the past, in the order
    /// of their arrival. A restored session that has got one must not get it, or an older version, from the log.
    early_keys: Vec<u64>,
    /// The index in `early_keys` for the missed envelope that is being distributed.
    early_index: Option<usize>,
    /// Whether the sessions come from the journal, as after a crash.
    pub(crate) is_recovered: bool,
    /// While publishers wait for a slow subscriber, the time at which they stop waiting.
    pub(crate) congested_until: Option<Uptime>,
    /// Set after publishers have waited for a subscriber in vain. Until this time they wait neither for a
    /// slow connection nor for a new one, which may be the same client.
    no_waiting_until: Uptime,
    /// The work done in this turn, roughly in bytes that were queued or compared. It bounds the turn. If it
    /// is not zero, the server runs another turn, which may have more to do.
    pub(crate) turn_work: usize,
    /// The number of the latest connection.
    latest_connection_number: u32,
    /// The time of this turn.
    pub now: Uptime,
    /// The time of this turn in milliseconds since 1970.
    pub(crate) wall_ms: u64,
    /// When the server started.
    pub(crate) started_at: BootTime,
    /// Total time for which the machine was suspended since the server started. `now` does not include that
    /// time, but the ages of messages do.
    suspended: Duration,
    /// The earliest time at which [`Self::report`] logs another warning.
    next_warning_at: Uptime,
    /// The state behind the topics under `$SYS`.
    system: SystemTopics,
    /// Whether the node has reported a gap.
    pub has_gap: bool,
    pub counts: Counts,
    /// The peer ID of this node.
    pub local_peer: Option<PeerId>,
    /// Set while the server is stopping, and accepts no more messages.
    pub(crate) stopping: Option<Stopping>,
}

/// The progress of the server's shutdown.
#[derive(Clone, Copy)]
pub(crate) struct Stopping {
    /// When the server stops waiting for the room and for its clients.
    pub deadline: Uptime,
    /// The number of the first envelope in the outbox. The deadline is extended if the room accepts that
    /// envelope.
    pub(crate) first_envelope: u32,
}

/// Whether the room is usable, which decides how a CONNECT is handled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RoomState {
    /// The node has not answered yet, so a CONNECT waits.
    Unknown,
    Open,
    /// The node has refused the room, so a CONNECT is refused too.
    Closed,
}

/// How an envelope has reached the broker, which decides who gets its messages.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Provenance {
    /// From the room's retained messages, only to fill the broker's copy. Current subscribers do not get it.
    Loaded,
    /// As part of a series, so the later envelopes of its author will follow.
    InOrder,
    /// Without a position in a series.
    Unordered,
    /// As a change in the room's retained messages. Sessions that were restored after a restart get it later,
    /// when its envelope arrives, unless there was a gap.
    Mirrored,
    /// Published while the node was down or unreachable. Only persistent sessions that had subscribed by then
    /// get it.
    Missed,
}

impl Broker {
    /// Creates a broker without sessions. `retained_bytes` is the room's budget for retained messages, and
    /// `series` is a random ID for the envelopes that this broker sends.
    pub fn new(users: Vec<MqttUser>, retained_bytes: usize, series: u32) -> Self {
        Broker {
            sessions: Vec::new(),
            users: Users::new(users),
            retained: Retained::new(retained_bytes),
            payloads: Payloads::new(),
            uploads: Uploads::default(),
            allowance: MemoryAllowance::default(),
            outbox: Outbox::new(series),
            commits: Commits::default(),
            history: HistoryKind::default(),
            has_disk_failed: false,
            log: LogReading::default(),
            recent_qos2_envelopes: VecDeque::new(),
            losses: Losses::default(),
            room_state: RoomState::Unknown,
            lacks_sessions: false,
            leaf: None,
            is_site: false,
            may_lack_own_messages: false,
            early_keys: Vec::new(),
            early_index: None,
            is_recovered: false,
            congested_until: None,
            no_waiting_until: Uptime(0),
            turn_work: 0,
            latest_connection_number: 0,
            now: Uptime(0),
            wall_ms: 0,
            started_at: BootTime::default(),
            suspended: Duration::ZERO,
            next_warning_at: Uptime(0),
            system: SystemTopics::default(),
            has_gap: false,
            audience: Audience::All,
            counts: Counts::default(),
            local_peer: None,
            stopping: None,
        }
    }

    /// Returns a new broker without sessions, which has the users, settings and clock of this one.
    pub(crate) fn successor(&self, retained_bytes: usize, series: u32) -> Self {
        let Broker { now, wall_ms, started_at, suspended, local_peer, .. } = *self;
        let new = Broker::new(self.users.known.clone(), retained_bytes, series);
        let mut new = Broker {
            now,
            wall_ms,
            started_at,
            suspended,
            local_peer,
            payloads: self.payloads.clone(),
            ..new
        };
        new.history = self.history;
        new.is_site = self.is_site;
        new.system = self.system.successor();
        new.users.acl.clone_from(&self.users.acl);
        new
    }

    /// Returns whether the wall clock has jumped ahead since the last turn, as it does while the machine is
    /// suspended.
    pub(crate) fn may_have_been_suspended(&self, now: Uptime, wall_ms: u64) -> bool {
        let max_elapsed_ms = now.after(BootTime::RESOLUTION).0.saturating_sub(self.now.0);
        wall_ms > self.wall_ms + max_elapsed_ms
    }

    /// Measures for how long the machine has been suspended. `boot_time` counts that time, but `now` does not.
    pub(crate) fn on_wake(&mut self, now: Uptime, boot_time: BootTime) {
        let uncounted_time = boot_time.since(self.started_at.at(now));
        self.suspended = self.suspended.max(uncounted_time.saturating_sub(BootTime::RESOLUTION));
    }

    /// Returns the time since the server started, including suspensions.
    fn elapsed(&self) -> Uptime {
        self.now.after(self.suspended)
    }

    /// Begins a turn: sets the clock, and handles the deadlines that have passed, such as those of wills and
    /// sessions.
    pub(crate) fn begin_turn(&mut self, now: Uptime, wall_ms: u64) {
        self.now = now;
        self.wall_ms = wall_ms;
        self.turn_work = 0;
        self.users.poll(now);
        self.outbox.begin_turn(now);
        self.retained.begin_turn(now);
        self.losses.report(now);
        for slot in 0..self.sessions.len() {
            self.report_dropped(slot);
            // A session with a will is due twice: first the will is published, and later the session expires.
            while self.sessions[slot].due().is_some_and(|due| due <= now) {
                if !self.publish_will(slot) {
                    self.end_session(slot);
                }
            }
        }
        if self.system.statistics_due <= now && self.sessions.iter().any(Session::reads_statistics) {
            self.update_statistics();
        }
    }

    /// Begins to stop the server, and publishes the wills. If the sessions are going to be stored
    /// (`is_stored`), wills with a delay stay in their sessions instead.
    pub(crate) fn begin_stop(&mut self, stopping: Stopping, is_stored: bool) {
        self.stopping = Some(stopping);
        self.turn_work += 1;
        for slot in 0..self.sessions.len() {
            let Session { will_delay, expiry, .. } = self.sessions[slot];
            if !is_stored || will_delay.min(expiry) == 0 {
                self.publish_will(slot);
            }
        }
    }

    /// Whether all envelopes, commits and uploads are finished, and connected clients have acknowledged all
    /// messages.
    pub fn is_drained(&self) -> bool {
        self.outbox.is_empty()
            && self.commits.latest_requested <= self.commits.latest_released()
            && self.uploads.is_empty()
            && self.sessions.iter().all(|session| session.offline_since.is_some() || session.queue.bytes == 0)
    }

    /// Frees spare memory before the server sleeps. Returns when [`Self::begin_turn`] next has something to do.
    pub(crate) fn prepare_sleep(&mut self) -> Option<Uptime> {
        let mut due = Uptime::earliest(self.users.blocked_until, self.losses.report(self.now));
        due = Uptime::earliest(due, self.stopping.map(|stopping| stopping.deadline));
        due = Uptime::earliest(due, self.outbox.lingers_until());
        for session in &mut self.sessions {
            session.queue.shrink();
            due = Uptime::earliest(due, session.due());
            due = Uptime::earliest(due, session.reads_statistics().then_some(self.system.statistics_due));
        }
        due
    }

    /// Whether the server should read from a connection.
    pub(crate) fn wants_input(&self, connection: &Connection) -> bool {
        // A connection is not read while it waits for a commit, since reading the end of the stream would
        // discard the output that is held back.
        let awaits_commit = connection.awaited_commit.is_some();
        if !connection.is_paused && !awaits_commit {
            return true;
        }
        // A connection without a session is read even while it is paused, if its password may not be checked
        // yet. The server thus notices if the client has gone, and spends no check on it.
        let awaits_password_check = connection.slot.is_none() && !self.users.may_try(connection.ip);
        awaits_password_check && connection.input.len() < limits::MQTT_CHUNK_BYTES
    }

    /// Handles the complete packets of a connection, up to the first one that has to wait. After an error,
    /// the caller must pass the connection to [`Self::close`].
    pub fn receive(&mut self, connection: &mut Connection) -> Result<(), Reason> {
        if connection.slot.is_some() && self.slot(connection).is_none() {
            return Err(Reason::TakenOver);
        }
        let input = std::mem::take(&mut connection.input);
        let mut rest = &input[..];
        let was_paused = std::mem::take(&mut connection.is_paused);
        while let Some(&first_byte) = rest.first() {
            if self.on_payload(&mut rest, connection)? {
                continue;
            }
            // The first packet must be a CONNECT, and no later one may be.
            if connection.slot.is_none() != (first_byte == CONNECT) {
                return Err(Reason::Protocol);
            }
            // `missing` counts the bytes of the packet that follow the first `length` ones.
            let Some((body, length, missing)) = packet::frame(rest)? else { break };
            connection.is_paused = connection.is_not_reading() || self.must_wait(first_byte, connection);
            if !connection.is_paused {
                if let Some(slot) = connection.slot {
                    self.on_client_packet(slot);
                    // The high four bits are the packet's type, and the low four are the flags of a PUBLISH.
                    if first_byte & 0xf0 == PUBLISH {
                        self.on_publish(first_byte, body, missing, slot, connection)?;
                    } else {
                        self.on_packet(first_byte, body, slot, connection)?;
                    }
                } else {
                    self.on_connect(body, connection)?;
                }
            }
            if connection.slot.is_some() && !connection.is_not_reading() {
                connection.last_packet_at = self.now;
            }
            if connection.is_paused {
                break;
            }
            self.turn_work += length;
            self.counts.on_packet(first_byte, length + missing);
            rest = &rest[length..];
        }
        if let Some(slot) = connection.slot {
            let has_handled_packets = rest.len() < input.len();
            self.update_input_backlog(slot, connection, was_paused, has_handled_packets);
        }
        connection.input = if rest.len() == input.len() { input } else { rest.to_vec() };
        if connection.awaited_commit.is_some() {
            // The connection is not read while it waits for a commit, so its silence does not count.
            connection.last_packet_at = self.now;
        }
        if connection.deadline().is_some_and(|deadline| deadline <= self.now) {
            Err(Reason::Silent)
        } else if connection.unanswered_disconnect_at.is_some_and(|until| until <= self.now) {
            Err(Reason::NotStored)
        } else {
            Ok(())
        }
    }

    /// Notes whether a client's packets pile up. A new connection that takes the session over has to wait for
    /// those packets.
    fn update_input_backlog(
        &mut self,
        slot: usize,
        connection: &Connection,
        was_paused: bool,
        has_handled_packets: bool,
    ) {
        let had_input_backlog = self.sessions[slot].has_input_backlog;
        let is_catching_up = (was_paused || had_input_backlog) && has_handled_packets;
        let is_held_by_broker = connection.is_paused && !connection.is_not_reading();
        let has_input_backlog = is_catching_up || connection.awaited_commit.is_some() || is_held_by_broker;
        self.sessions[slot].has_input_backlog = has_input_backlog;
        if has_input_backlog != had_input_backlog {
            self.turn_work += 1;
        }
    }

    /// Fills a connection's output with acknowledgements and queued messages, and updates whether publishers
    /// have to wait for the connection.
    pub fn send(&mut self, connection: &mut Connection) {
        let Some(slot) = self.slot(connection) else { return };
        self.send_receipts(connection);
        // Reading a large payload counts as work too, so that other tasks get to run.
        if self.turn_work < 2 * limits::MQTT_TURN_BYTES
            && let Some(download) = connection.download.as_mut().filter(|download| download.piece.is_empty())
            && let Poll::Ready(has_more) = download.refill(&self.payloads.waker, self.now)
        {
            self.turn_work += PAYLOAD_PIECE_BYTES;
            if !has_more {
                connection.download = None;
            }
        }
        let before = connection.output.len();
        let is_journaled = self.is_journaled(slot);
        let Broker { retained, payloads, losses, turn_work, .. } = self;
        let context = SendContext { retained, payloads, losses, turn_work };
        if !self.commits.blocks_output_of(connection)
            && self.sessions[slot].queue.send(connection, self.now, &mut self.counts, context, is_journaled)
        {
            self.hold_output(slot, connection);
        }
        let queue = &self.sessions[slot].queue;
        connection.gathering.on_messages(
            before,
            connection.output.len(),
            queue.has_backlog() || connection.awaited_commit.is_some() || connection.download.is_some(),
        );
        self.update_congestion(slot, connection);
    }

    /// Updates whether publishers have to wait for a connection. They begin to wait when its queue is long,
    /// and continue when the queue is empty. If the deadline passes first, the connection counts as slow, and
    /// is not waited for.
    fn update_congestion(&mut self, slot: usize, connection: &mut Connection) {
        let queue = &self.sessions[slot].queue;
        let is_long = queue.bytes > limits::MQTT_CONGESTED_BYTES;
        connection.is_slow &= is_long || self.now < self.no_waiting_until;
        // A session that has yet to catch up with the log gets further messages from there, so nobody has to
        // wait for it.
        if queue.bytes == 0 || queue.deferred.is_behind() || queue.deferred.awaits_own_clients() {
            connection.congested_until = None;
        } else if connection.congested_until.take_if(|until| *until <= self.now).is_some() {
            connection.is_slow = true;
            self.no_waiting_until = self.now.after(limits::MQTT_IMPATIENT);
        } else if is_long && !connection.is_slow {
            // All connections share one deadline, so that they cannot take turns in holding up the
            // publishers.
            let until = self.congested_until.unwrap_or(self.now.after(limits::MQTT_CONGESTED));
            connection.congested_until = (self.now < until).then_some(until);
        }
    }

    /// Whether the broker accepts more messages from the room in this turn.
    pub fn is_ready(&self) -> bool {
        self.stopping.is_none() && self.congested_until.is_none() && self.turn_work < limits::MQTT_TURN_BYTES
    }

    pub(crate) fn has_clean_sessions(&self) -> bool {
        self.sessions.iter().any(|session| !session.is_free() && !session.is_persistent())
    }

    /// Handles an envelope that the room delivers, and decides which sessions get its messages.
    pub(crate) fn on_envelope(&mut self, envelope: &WholeEnvelope) {
        // `is_earlier`: the message is from before this node joined the room, or from long ago.
        // `on_late_envelope` sets it too. `is_outdated`: it is a retained message whose replacement is in the
        // log already. `cursor_step` moves the cursor.
        let WholeEnvelope { message, rank, position: cursor_step, age, is_earlier, is_outdated, .. } =
            envelope;
        let Some(data) = message.content.data() else { return };
        if message.content.is_chat() {
            return;
        }
        self.turn_work += 1;
        if let Some(in_series) = data.position() {
            if self.is_from_this_node(message) {
                self.outbox.on_found_in_room(in_series);
                // Subscribers got the messages of the current series when the clients published them.
                let is_of_current_series = in_series.series == self.outbox.position.series;
                // Those from before a restart are usually in the stored queues. A series from
                // `MQTT_UNQUEUED_SERIES` up is an exception: it was sent while the stored sessions could not
                // be loaded.
                let is_in_stored_queues =
                    !self.may_lack_own_messages && in_series.series < limits::MQTT_UNQUEUED_SERIES;
                // The room can get a message before the journal has the queues, except at QoS 2. Its publisher had no
                // acknowledgement then, but a retained message must still be each subscriber's last.
                let may_be_uncommitted =
                    self.is_recovered && !is_of_current_series && data.values().all(|value| value.qos < 2);
                if is_in_stored_queues && may_be_uncommitted && *rank != UNRETAINED_RANK && !is_outdated {
                    return self.distribute_missed(envelope);
                }
                if is_of_current_series || is_in_stored_queues {
                    // Distributing the messages again would duplicate them, so only the retained ones matter.
                    return self.retain_and_notify_subscribers(message, *rank, *age);
                }
            } else if data.values().any(|value| value.qos == 2)
                && self.record_and_check_duplicate(message.author, in_series)
            {
                // QoS 2 promises that no subscriber gets a message twice.
                return self.retain_silently(message, *rank, *age);
            }
        }
        if *is_outdated {
            // Subscribers already have the retained message that replaced this one, and that must remain
            // their last.
            self.retain_silently(message, *rank, *age);
            return;
        }
        if !is_earlier {
            self.distribute_to_all_subscribers(message, *rank, *age);
            return;
        }
        // A message without a step is late, and the cursor does not list it as skipped, so the sessions may
        // have got it before. Such a message is dropped, unless it is retained.
        let is_known_unread = cursor_step.is_some();
        if is_known_unread || data.is_retained {
            self.distribute_missed(envelope);
        }
    }

    /// Gives an earlier message to the persistent sessions that have missed it. If it changes a retained
    /// message, the other subscribers get it too.
    fn distribute_missed(&mut self, envelope: &WholeEnvelope) {
        let &WholeEnvelope { ref message, rank, age, ref overtaken, .. } = envelope;
        let changes_retained = self.changes_retained(message, rank);
        self.retain_and_notify_subscribers(message, rank, age);
        // That call leaves out the restored sessions, except after a gap (see `Provenance::Mirrored`).
        let has_reached_all_sessions = changes_retained && self.has_gap;
        if !has_reached_all_sessions {
            self.early_index = self.early_keys.iter().position(|key| *key == envelope.winner_key);
            self.distribute_by_provenance(message, rank, Provenance::Missed, age, overtaken);
        }
    }

    /// Handles an envelope that arrives after later ones of its author.
    ///
    /// MQTT cannot mark a message as out of order, so only persistent sessions get it, and only the messages that
    /// keep the order of their author and topic. With `wants_all` (`--mqtt-late`), they get the others too. Retained
    /// messages have their own order, and this node's clients' messages are usually in the queues already.
    pub(crate) fn on_late_envelope(&mut self, envelope: &WholeEnvelope, wants_all: bool) {
        let mut envelope = WholeEnvelope { is_earlier: true, ..envelope.clone() };
        let is_retained = envelope.message.content.data().is_some_and(|data| data.is_retained);
        if wants_all || is_retained || self.is_of_own_client(&envelope.message) {
            envelope.overtaken.clear();
        }
        self.on_envelope(&envelope);
    }

    /// Distributes a message that was published after this node joined the room, and retains it as needed. A
    /// message of this broker's current series is only noted as stored, since the subscribers have it.
    pub(crate) fn distribute_to_all_subscribers(&mut self, message: &Message, rank: u64, age: Duration) {
        let Some(data) = message.content.data() else { return };
        self.turn_work += data.bytes.len();
        if let Some(own) = data.position().filter(|position| position.series == self.outbox.position.series) {
            self.on_own_stored(data, own.number, version(message, rank));
        } else {
            let provenance =
                if data.position().is_some() { Provenance::InOrder } else { Provenance::Unordered };
            self.distribute_by_provenance(message, rank, provenance, age, &[]);
        }
    }

    /// Notes that the room has stored this broker's envelope with the given number.
    fn on_own_stored(&mut self, data: &Data, number: u32, version: Version) {
        self.retained.on_stored(self.topic_of(data.subject.as_str()), number, version, &data.subject);
    }

    /// Stores a retained message of the room. If the broker has a later one for the topic, returns that
    /// instead.
    fn retain(
        &mut self,
        message: &Arc<Publication>,
        data: &Data,
        version: Version,
        is_from_this_node: bool,
    ) -> Option<RetainedEntry> {
        // A leaf publishes the messages that it gets from its hub under its own peer ID.
        let is_from_hub = self.leaf.is_some() && leaf::is_downward(data.subject.as_str());
        let newer_retained = self.retained.insert(message, version, is_from_this_node && !is_from_hub);
        if newer_retained.is_none() {
            self.retained.set_subject(&message.topic, &data.subject);
        }
        newer_retained
    }

    fn is_from_this_node(&self, envelope: &Message) -> bool {
        self.local_peer.is_some() && envelope.author == self.local_peer
    }

    /// Whether an envelope has messages of this node's MQTT clients.
    fn is_of_own_client(&self, envelope: &Message) -> bool {
        let has_position = envelope.content.data().is_some_and(|data| data.position().is_some());
        has_position && self.is_from_this_node(envelope)
    }

    /// Returns whether an envelope has been seen before, and records it as seen.
    fn record_and_check_duplicate(&mut self, author: Option<PeerId>, position: Position) -> bool {
        let is_ahead = self.audience == Audience::Clean;
        let is_known = self.recent_qos2_envelopes.contains(&(author, position, false))
            || self.recent_qos2_envelopes.contains(&(author, position, is_ahead));
        if !is_known {
            self.recent_qos2_envelopes.truncate(limits::MQTT_KNOWN_ENVELOPES - 1);
            self.recent_qos2_envelopes.push_front((author, position, is_ahead));
        }
        is_known
    }

    /// Logs a warning, or logs at info level if there was a warning recently.
    pub fn report(&mut self, text: fmt::Arguments<'_>) {
        let mut level = log::Level::Info;
        if self.may_warn() {
            level = log::Level::Warn;
            self.next_warning_at = self.now.after(limits::MQTT_REPORT);
        }
        logs::at!(level, "MQTT: {text}");
    }

    /// Whether the next [`Self::report`] is logged as a warning.
    pub(crate) fn may_warn(&self) -> bool {
        self.next_warning_at <= self.now
    }

    /// Lets CONNECT packets wait for another attempt to use a closed room, which may have been opened since.
    pub(crate) fn check_room_again(&mut self) {
        if self.room_state == RoomState::Closed {
            self.room_state = RoomState::Unknown;
        }
    }

    /// Whether the packet that begins with `first_byte` cannot be handled yet.
    fn must_wait(&self, first_byte: u8, connection: &Connection) -> bool {
        let is_turn_used_up = self.turn_work >= limits::MQTT_TURN_BYTES;
        match first_byte {
            _ if self.commits.blocks_output_of(connection) => true,
            DISCONNECT => connection.awaited_commit.is_some(),
            _ if self.stopping.is_some() => matches!(first_byte & 0xf0, CONNECT | PUBLISH),
            // A CONNECT may bring a will, which cannot wait for space in the outbox when it is due.
            CONNECT if self.room_state == RoomState::Open => {
                self.outbox.is_full() || !self.users.may_try(connection.ip)
            }
            CONNECT => self.room_state == RoomState::Unknown,
            SUBSCRIBE => is_turn_used_up,
            _ if first_byte & 0xf0 == PUBLISH => {
                // A congested client is not paused, because its acknowledgements may be behind this packet.
                let is_held = self.congested_until.is_some() && connection.congested_until.is_none();
                is_turn_used_up
                    || is_held
                    || self.outbox.is_full()
                    || connection.receipts.len() >= limits::MQTT_IN_FLIGHT
            }
            _ => false,
        }
    }

    /// Returns the slot of a connection's session, unless another connection has taken the session over.
    fn slot(&self, connection: &Connection) -> Option<usize> {
        connection.slot.filter(|slot| self.sessions[*slot].connection_number == connection.number)
    }

    /// Retains the messages of an envelope as needed, and distributes them to the sessions that
    /// `provenance` selects. No session gets the messages at the indices `overtaken`.
    fn distribute_by_provenance(
        &mut self,
        envelope: &Message,
        rank: u64,
        provenance: Provenance,
        age: Duration,
        overtaken: &[usize],
    ) {
        let Some(data) = envelope.content.data() else { return };
        if let Some(author) = envelope.author
            && let Some(nick) = &envelope.nick
            && data.position().is_some()
        {
            // Only a broker sends a series. The envelope may be old, so it does not show that its author is
            // online.
            let is_online = false;
            self.on_other_broker(author, nick, is_online);
        }
        for (at, value) in data.values().enumerate() {
            let Some(message) = self.publication_of(envelope, at, &value, age) else {
                self.report(format_args!("a message of a member is not valid in MQTT"));
                continue;
            };
            if overtaken.contains(&at) {
                self.withhold(&message.topic);
                continue;
            }
            // The link to the hub drops stale commands, but the leaf cannot tell the age of one that it
            // stored before a restart. `taken_ms` is set if the message has crossed between a hub and a leaf,
            // and `is_downward` is whether it is addressed to leaves.
            let is_old_command = provenance == Provenance::Missed
                && envelope.taken_ms.is_some()
                && leaf::is_downward(value.subject);
            let is_old = age >= MQTT_STALE_AGE || is_old_command;
            if value.qos == 0 && !data.is_retained && is_old {
                // A missed message does not count as lost: MQTT does not promise to keep messages with QoS 0
                // for a subscriber that is away.
                if provenance != Provenance::Missed {
                    self.losses.add(Loss::Stale, 1, value.subject);
                }
                continue;
            }
            let topic = message.topic.as_str();
            if topic.starts_with(SYSTEM) {
                continue;
            }
            let version = version(envelope, rank);
            let is_from_this_node = self.is_from_this_node(envelope);
            let newer_retained = match provenance {
                _ if data.is_retained => self.retain(&message, data, version, is_from_this_node),
                // A missed message has lost its retain flag if the topic has a later retained message.
                Provenance::Missed => {
                    self.retained.get(topic).filter(|known| known.version.rank() > rank).cloned()
                }
                _ => None,
            };
            if provenance == Provenance::Loaded {
                continue;
            }
            if !is_from_this_node {
                // The will of a device is stale if the device has moved from another broker to this one.
                let is_superseded = newer_retained.is_some();
                let is_stale_will = self.update_device_and_check_will(&message, age, is_superseded);
                if is_stale_will {
                    continue;
                }
            }
            self.distribute_from_room(&message, at, provenance, version, age, newer_retained);
        }
    }

    /// Distributes the message at `index` of an envelope to the sessions that its provenance selects.
    ///
    /// A subscriber's last message on a topic must be the retained one, so it must not get a message that a
    /// newer retained message (`newer_retained`) has replaced. The exception is an ordered message whose
    /// replacement, by the same author, is still to come.
    fn distribute_from_room(
        &mut self,
        message: &Arc<Publication>,
        index: usize,
        provenance: Provenance,
        version: Version,
        age: Duration,
        newer_retained: Option<RetainedEntry>,
    ) {
        let topic = message.topic.as_str();
        let has_gap = self.has_gap;
        let audience = self.audience;
        let early_index = self.early_index;
        let now = self.elapsed();
        // A missed message that was published as retained goes only to restored sessions here. The others get
        // the change as `Provenance::Mirrored`.
        let is_missed_and_unretained = provenance == Provenance::Missed && version.rank() == UNRETAINED_RANK;
        let was_subscribed_then =
            |session: &Session| session.first_subscribed_at.is_some_and(|since| since.after(age) <= now);
        // A session that is not persistent gets no missed messages, which counts as a loss.
        let loses_message = |session: &Session| {
            was_subscribed_then(session) && !session.is_persistent() && session.matches(topic)
        };
        if is_missed_and_unretained && self.sessions.iter().any(loses_message) {
            self.losses.add(Loss::Late, 1, topic);
        }
        let is_for = &|session: &Session| match provenance {
            // A restored session gets the change when its envelope arrives, unless a gap may hide that
            // envelope.
            Provenance::Mirrored => has_gap || !session.is_restored,
            Provenance::Missed if session.is_restored => {
                early_index.is_none_or(|at| at >= session.early_count)
            }
            Provenance::Missed => {
                is_missed_and_unretained && was_subscribed_then(session) && session.is_persistent()
            }
            _ => audience == Audience::All || session.is_persistent() == (audience == Audience::Persistent),
        };
        let is_ordered = matches!(provenance, Provenance::InOrder | Provenance::Missed);
        let will_follow = |entry: &RetainedEntry| is_ordered && entry.version.has_author_of(version);
        let Some(replacement) = newer_retained.filter(|entry| !will_follow(entry)) else {
            return self.distribute_to(is_for, message, None, self.log.source(index));
        };
        if provenance != Provenance::Missed {
            return;
        }
        if !self.sessions.iter().any(|session| !session.is_free() && is_for(session)) {
            return;
        }
        // A restored session may not have the replacement yet. If its payload was freed to save memory, it is
        // scheduled to be fetched, and is sent then.
        let is_scheduled = self.retained.schedule_for_restored_sessions(topic);
        if !is_scheduled {
            self.distribute_to(is_for, &replacement.message, None, Source::Unlogged);
        }
    }

    /// Publishes a message that cannot be refused, because it gets no acknowledgement: a will, or a message
    /// with QoS 0. If there is no space to retain it, it is only delivered. For `added_retained_bytes`, see
    /// [`Retained::admits`].
    fn publish_unacknowledged(
        &mut self,
        mut message: Arc<Publication>,
        slot: usize,
        added_retained_bytes: &mut usize,
    ) {
        if !self.is_small_enough(&message) {
            return;
        }
        if !self.has_space_for(&message, added_retained_bytes) {
            self.retained.may_lack_delivered_messages = true;
            message = Publication::new(&message.value(), false, Duration::ZERO, self.now);
        }
        self.publish(&message, slot);
    }

    /// Whether a client's message fits into an envelope. Counts a loss otherwise.
    fn is_small_enough(&mut self, message: &Publication) -> bool {
        let fits = message.topic.starts_with(SYSTEM) || self.fits_envelope(&message.value());
        if !fits {
            self.losses.add(Loss::TooLarge, 1, &message.topic);
        }
        fits
    }

    /// Whether a client's message needs no space among the retained messages, or gets it, if need be by the
    /// deletion of expired ones. Counts a loss otherwise.
    fn has_space_for(&mut self, message: &Publication, added_retained_bytes: &mut usize) -> bool {
        if !message.is_retained || message.topic.starts_with(SYSTEM) {
            return true;
        }
        loop {
            let is_within_quota = self.leaf.is_none() || self.retained.is_within_leaf_quota(message);
            if is_within_quota && self.retained.admits(message, added_retained_bytes) {
                return true;
            }
            let Some(expired) = self.retained.expired(self.now) else {
                self.losses.add(Loss::NotRetained, 1, &message.topic);
                return false;
            };
            self.delete_retained(&expired.topic);
        }
    }

    /// Sends a client's message, which has passed the checks above, to the local subscribers and to the room.
    fn publish(&mut self, message: &Arc<Publication>, slot: usize) {
        self.counts.add(Count::MessagesIn, 1);
        self.counts.add(Count::PayloadIn, message.payload_bytes());
        if message.topic.starts_with(SYSTEM) {
            // Only a bridge (another broker that connects as a client) may publish under `$SYS`, and only its
            // own state, which is one digit. The last argument is the QoS.
            return self.set_system(&message.topic, message.payload.get(..1).unwrap_or_default(), 1);
        }
        self.queue_for_room(message);
        self.distribute(message, Some(slot), Source::Client(self.outbox.latest_position()));
    }

    /// Adds a message to the outbox, and to the retained messages if it has the retain flag.
    fn queue_for_room(&mut self, message: &Arc<Publication>) {
        self.send_to_room(message);
        if message.is_retained {
            self.retained.insert(message, Version::Pending(self.outbox.latest_number()), true);
        }
    }

    /// Deletes a topic's retained message, here and in the room. The deletion expires at once, so no client
    /// gets it as a message.
    fn delete_retained(&mut self, subject: &str) {
        if self.retained.may_have(subject) {
            // A deletion has an empty payload. Its only property is an expiry of 0 seconds, in four bytes.
            let deletion =
                Value { subject, properties: &[packet::MESSAGE_EXPIRY, 0, 0, 0, 0], ..Value::default() };
            let message = Publication::new(&deletion, true, Duration::ZERO, self.now);
            if self.fits_envelope(&deletion) {
                self.queue_for_room(&message);
            } else if let Some(known) = self.retained.get(subject) {
                // A leaf has received this topic under `all/`, which addresses all leaves. With the leaf's
                // name it is too long for an envelope, so it is deleted only in the broker's copy.
                self.retained.insert(&message, known.version, true);
            }
        }
    }

    fn distribute(&mut self, message: &Arc<Publication>, publisher: Option<usize>, source: Source) {
        self.distribute_to(&|_| true, message, publisher, source);
    }

    /// Offers a message to each session for which `is_for` is true. `publisher` is the slot of the session
    /// that published the message, if that is a client of this broker.
    fn distribute_to(
        &mut self,
        is_for: &dyn Fn(&Session) -> bool,
        message: &Arc<Publication>,
        publisher: Option<usize>,
        source: Source,
    ) {
        let limit = self.queue_limit(message.size());
        for (slot, session) in self.sessions.iter_mut().enumerate().filter(|(_, session)| is_for(session)) {
            let before = session.queue.bytes;
            let is_deferred = session.offer(message, publisher == Some(slot), source, limit);
            // The acknowledgement promises the publisher that persistent sessions have the message, so it
            // needs a commit.
            let is_queued = session.queue.bytes > before && session.queue.is_changed;
            let needs_acknowledgement = publisher.is_some() && message.qos > 0;
            if needs_acknowledgement && session.is_persistent() && (is_queued || is_deferred) {
                self.commits.request();
            }
            self.turn_work += 1 + session.subscriptions.wildcards() + session.queue.bytes - before;
        }
        self.trim();
    }

    /// Publishes a session's will, and frees its slot.
    fn end_session(&mut self, slot: usize) {
        self.publish_will(slot);
        self.report_dropped(slot);
        self.sessions[slot] = Session::default();
    }

    fn report_dropped(&mut self, slot: usize) {
        let dropped = std::mem::take(&mut self.sessions[slot].queue.dropped);
        if dropped > 0 {
            self.counts.add(Count::Dropped, dropped);
            self.losses.add(Loss::QueueFull, dropped, &self.sessions[slot].client_id);
        }
    }
}

/// Returns the version of a retained message that the room has stored with this rank. The last four bytes of
/// the peer ID stand for the author.
fn version(message: &Message, rank: u64) -> Version {
    let author = message.author.map(|author| author.to_bytes()).unwrap_or_default();
    Version::Stored(rank, author.last_chunk().map_or(0, |end| u32::from_be_bytes(*end)))
}
