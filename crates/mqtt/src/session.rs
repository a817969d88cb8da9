//! A client's session: its subscriptions, its will and its queue of messages. Numbers such as 4.1, which
//! defines sessions, are sections of the MQTT 5 specification.
//!
//! The broker offers each message to each session, and the session queues it if a subscription matches. A
//! persistent session outlives its connection. When its queue is full, it defers messages, and reads them
//! from the room's log later (see `deferred.rs`).

mod changes;
mod choosing;
mod deferred;
mod record;

use std::{collections::VecDeque, sync::Arc};

use warren_engine::api::LargePayload;

pub(crate) use self::{
    changes::MessageIndices,
    choosing::SendContext,
    deferred::{Deferred, Identity, LogPosition, SeriesPosition, Source},
    record::{put, put_value},
};
use crate::{
    Uptime,
    connection::Connection,
    counts::{Count, Counts},
    device::Device,
    large::{Download, Request},
    limits,
    losses::Loss,
    packet::{self, PUBLISH, PUBREC, PUBREL},
    permissions::Permissions,
    publication::Publication,
    retained::Replays,
    subscriptions::{NO_LOCAL, QOS, RETAIN_AS_PUBLISHED, SYSTEM, Subscription, Subscriptions},
};
/// The state of one client. The default value is a free slot in the broker's table.
#[derive(Default)]
pub(crate) struct Session {
    /// The client identifier, or empty if the slot is free.
    pub(crate) client_id: String,
    /// The user name, or empty. One user cannot take over the session of another.
    pub user: String,
    /// The number of the session's latest connection.
    pub(crate) connection_number: u32,
    /// Whether the connection was paused, and has not caught up with its input. A takeover of the session by
    /// a new connection would discard the unread packets.
    pub(crate) has_input_backlog: bool,
    /// Since when the session has no connection. `None` while its client is connected.
    pub(crate) offline_since: Option<Uptime>,
    /// Seconds for which the session outlives its connection.
    pub expiry: u32,
    pub(crate) will: Option<Arc<Publication>>,
    /// Seconds between the end of the connection and the will.
    pub(crate) will_delay: u32,
    /// The state by which the broker notices that the client has moved to another broker of the room.
    pub device: Device,
    pub(crate) subscriptions: Subscriptions,
    /// Packet identifiers of the client's messages at QoS 2 for which it has not sent the PUBREL yet.
    pub(crate) unreleased: Vec<u16>,
    pub queue: Queue,
    /// Whether the session was restored after a restart. It then gets what was published since the stop.
    pub(crate) is_restored: bool,
    /// How many of the broker's `early_keys` the session had got before it was restored.
    pub(crate) early_count: usize,
    /// When its client first subscribed, if that was since the node's start. This time includes suspensions
    /// of the machine.
    pub(crate) first_subscribed_at: Option<Uptime>,
    /// How the session differs from what the journal has.
    pub(crate) journal_state: changes::JournalState,
}

/// The messages for one client, in order.
#[derive(Default)]
pub(crate) struct Queue {
    /// The client's permissions. A message that the client may not read is not queued, and is not sent if a
    /// reload has revoked the permission.
    pub permissions: Permissions,
    /// The new subscriptions that have yet to get their retained messages.
    pub(crate) replays: Replays,
    /// The messages that come after `waiting`, and are only in the room's log.
    pub(crate) deferred: Deferred,
    /// Not yet sent over the current connection.
    waiting: VecDeque<Delivery>,
    /// Sent over the current connection, and not acknowledged.
    in_flight: VecDeque<Delivery>,
    /// Total size of `waiting` and `in_flight`.
    pub bytes: usize,
    /// Number of dropped messages that are not reported yet.
    pub dropped: usize,
    /// The packet identifier that was assigned last.
    latest_id: u16,
    /// Whether the queue or the session's unreleased identifiers differ from what the journal has.
    pub is_changed: bool,
    /// The serials of the deliveries that have left the queue, but are still in the journal.
    ended_serials: Vec<u32>,
    /// The serial (see `Delivery::serial`) that was assigned last.
    latest_serial: u32,
}

/// A message in a queue, with the state of its delivery to the client.
struct Delivery {
    message: Arc<Publication>,
    options: DeliveryOptions,
    /// The packet identifier, or 0 if the message was never sent.
    id: u16,
    /// At QoS 2: whether the client has confirmed the message with a PUBREC, so that only the PUBREL is left
    /// to send.
    is_released: bool,
    /// Identifies the delivery in the journal, or is 0 if it is not there.
    serial: u32,
    /// Whether the journal has the current state of the delivery.
    is_saved: bool,
}

/// How a message is delivered to a client. It combines the options of all matching subscriptions (3.3.4).
#[derive(Default)]
pub(crate) struct DeliveryOptions {
    qos: u8,
    is_retained: bool,
    /// Whether the message need not wait for the retained messages of new subscriptions, because it is one of
    /// them or was queued before them.
    precedes_replays: bool,
    /// The pending request for the message's large payload.
    payload: Option<Request>,
    /// Whether a request for the large payload has failed. It is repeated only while the message is the
    /// retained one of its topic.
    has_payload_request_failed: bool,
    /// The subscription identifiers, encoded as properties.
    properties: Vec<u8>,
    /// Whether one of the subscriptions has the option No Local. The log does not record which client has
    /// published a message, so the messages of this node's clients are not deferred then.
    has_no_local: bool,
}

impl DeliveryOptions {
    /// Merges in the options of one more subscription that matches `message`.
    pub(crate) fn add(&mut self, subscription: &Subscription, message: &Publication) {
        self.qos = self.qos.max(message.qos.min(subscription.options & QOS));
        self.is_retained |= message.is_retained && subscription.options & RETAIN_AS_PUBLISHED != 0;
        if subscription.id != 0 {
            self.properties.push(packet::SUBSCRIPTION_ID);
            packet::write_variable(&mut self.properties, subscription.id as usize);
        }
    }
}

impl Session {
    /// Whether this entry of the broker's table holds no session.
    pub(crate) fn is_free(&self) -> bool {
        self.client_id.is_empty()
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.offline_since.is_none()
    }

    /// Queues a message if the client has subscribed to it. `is_publisher` is true if this client has
    /// published the message.
    ///
    /// A persistent session defers the message instead if it has deferred messages already, or if its queue
    /// would exceed `limit` bytes. Returns whether the message was deferred.
    pub(crate) fn offer(
        &mut self,
        message: &Arc<Publication>,
        is_publisher: bool,
        source: Source,
        limit: usize,
    ) -> bool {
        let options = self.delivery_options(message, is_publisher, None);
        self.queue_or_defer(message, options, source, limit)
    }

    /// Offers a message of this node's clients that has come back from the room, like [`Self::offer`].
    pub(crate) fn offer_returned(&mut self, message: &Arc<Publication>, source: Source, limit: usize) {
        let options = self.delivery_options(message, false, None).filter(|options| !options.has_no_local);
        self.queue_or_defer(message, options, source, limit);
    }

    /// Queues a deferred message that was read from the log at `offset`, if the client had subscribed to it
    /// by then.
    ///
    /// `is_of_own_client` is true if a client of this node has published the message. `is_stale` is true if
    /// the message has QoS 0 and is too old to be sent.
    pub(crate) fn offer_deferred(
        &mut self,
        message: &Arc<Publication>,
        offset: u64,
        is_of_own_client: bool,
        is_stale: bool,
    ) {
        let Some(mut options) = self.delivery_options(message, false, Some(offset)) else { return };
        let queue = &mut self.queue;
        // The log does not record which client has published a message, so No Local excludes all clients of
        // this node.
        let is_excluded_by_no_local = is_of_own_client && options.has_no_local;
        let is_qos0_while_offline = options.qos == 0 && !queue.deferred.was_connected_at(offset);
        if is_excluded_by_no_local || is_qos0_while_offline {
            return;
        }
        if is_stale {
            queue.dropped += 1;
            return;
        }
        options.precedes_replays = queue.deferred.precedes_subscription(offset);
        queue.deferred.on_queued(options.qos);
        queue.append(message, options);
    }

    /// Returns how a message is delivered to the client, or `None` if the client does not get it. With an
    /// `offset`, only the subscriptions that existed at that offset of the log count.
    fn delivery_options(
        &self,
        message: &Publication,
        is_publisher: bool,
        offset: Option<u64>,
    ) -> Option<DeliveryOptions> {
        let mut options = None::<DeliveryOptions>;
        let mut has_no_local = false;
        self.subscriptions.for_matching(&message.topic, &mut |subscription| {
            let filter = subscription.filter.as_str();
            if offset.is_some_and(|offset| !self.queue.deferred.had_filter_at(filter, offset)) {
                return;
            }
            let is_no_local = subscription.options & NO_LOCAL != 0;
            has_no_local |= is_no_local;
            if !is_publisher || !is_no_local {
                options.get_or_insert_default().add(subscription, message);
            }
        });
        // A message with QoS 0 is not kept for an offline client.
        let options = options.filter(|options| options.qos > 0 || self.is_connected())?;
        Some(DeliveryOptions { has_no_local, ..options })
    }

    /// Queues or defers a message, unless `options` is `None`. Returns whether the message was deferred.
    fn queue_or_defer(
        &mut self,
        message: &Arc<Publication>,
        options: Option<DeliveryOptions>,
        source: Source,
        limit: usize,
    ) -> bool {
        if let Source::Log { position, .. } = source {
            self.queue.deferred.on_offered(position.offset);
        }
        let Some(options) = options else { return false };
        // A client that keeps up gets a message of any size at once.
        let is_client_idle = self.is_connected() && self.queue.bytes == 0;
        let is_full = self.is_persistent() && !is_client_idle && self.queue.bytes + message.size() > limit;
        let queue = &mut self.queue;
        let is_behind = queue.deferred.is_behind();
        let must_defer = (is_full || is_behind) && queue.permissions.may_read(&message.topic);
        match source {
            Source::Log { position, end, identity } if must_defer => {
                if !queue.deferred.add(position, end, identity, options.qos) {
                    queue.dropped += 1;
                }
                return true;
            }
            // A client's message is not in the log yet. The session gets it when the room delivers it.
            Source::Client(position)
                if (must_defer || queue.deferred.awaits_own_clients()) && !options.has_no_local =>
            {
                queue.deferred.await_own(position);
                return true;
            }
            _ => {}
        }
        // This retained message overtakes the deferred ones, which may include an older message on its topic.
        if is_behind && message.is_retained && !message.topic.starts_with(SYSTEM) {
            queue.deferred.on_overtaken(message);
        }
        queue.push(message, options);
        false
    }

    /// Whether the client has subscribed to a topic.
    pub(crate) fn matches(&self, topic: &str) -> bool {
        let mut matches = false;
        self.subscriptions.for_matching(topic, &mut |_| matches = true);
        matches
    }

    /// Whether the client is connected, and has subscribed to the broker's statistics.
    pub(crate) fn reads_statistics(&self) -> bool {
        self.is_connected() && self.subscriptions.statistics_filters > 0
    }

    /// For an offline session, returns when its will is due, or when it expires if it has no will.
    pub(crate) fn due(&self) -> Option<Uptime> {
        let seconds = if self.will.is_some() { self.will_delay.min(self.expiry) } else { self.expiry };
        Some(Uptime(self.offline_since?.0 + 1000 * u64::from(seconds)))
    }
}

impl Queue {
    /// Queues a message that was not deferred. If the retained messages of new subscriptions are still
    /// waiting for deferred messages, this one need not wait for them.
    pub(crate) fn push(&mut self, message: &Arc<Publication>, mut options: DeliveryOptions) {
        options.precedes_replays |= self.deferred.holds_replays();
        self.append(message, options);
    }

    /// Adds a message at the end, if the client may read it. Drops the message if the queue overflows.
    fn append(&mut self, message: &Arc<Publication>, options: DeliveryOptions) {
        if !self.permissions.may_read(&message.topic) {
            return;
        }
        self.is_changed |= options.qos > 0;
        let delivery = Delivery::new(message.clone(), options);
        self.bytes += delivery.size();
        self.waiting.push_back(delivery);
        if self.bytes > limits::MQTT_QUEUE_BYTES {
            self.drop_latest();
        }
    }

    pub(crate) fn has_backlog(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Drops the newest message, and returns the bytes that this frees.
    pub(crate) fn drop_latest(&mut self) -> usize {
        let Some(latest) = self.waiting.pop_back().or_else(|| self.in_flight.pop_back()) else { return 0 };
        self.on_removed(&latest);
        self.dropped += 1;
        latest.size()
    }

    /// Prepares the queue for the next connection. Unacknowledged messages will be sent again (4.4). Messages
    /// with QoS 0 are dropped, since the client may be back much later.
    pub(crate) fn rewind(&mut self) {
        for delivery in &mut self.waiting {
            delivery.options.payload = None;
        }
        while let Some(delivery) = self.in_flight.pop_back() {
            self.waiting.push_front(delivery);
        }
        self.waiting.retain(|delivery| {
            if delivery.options.qos == 0 {
                self.bytes -= delivery.size();
            }
            delivery.options.qos > 0
        });
    }

    /// Handles a PUBACK, PUBREC or PUBCOMP.
    pub(crate) fn acknowledge(&mut self, kind: u8, id: u16) {
        let Some(at) = self.in_flight.iter().position(|delivery| delivery.id == id) else { return };
        if kind == PUBREC {
            let delivery = &mut self.in_flight[at];
            delivery.is_released = true;
            delivery.is_saved = false;
        } else if let Some(done) = self.in_flight.remove(at) {
            self.on_removed(&done);
        }
    }

    /// Writes as many messages to the connection's output as it has space for.
    ///
    /// Returns whether the output has to wait for a journal commit, as messages with QoS 2 do if the session
    /// `is_journaled`. More messages are written then, so that they share the commit.
    pub(crate) fn send(
        &mut self,
        connection: &mut Connection,
        now: Uptime,
        counts: &mut Counts,
        mut context: SendContext<'_>,
        is_journaled: bool,
    ) -> bool {
        let mut needs_commit = false;
        let max_output_bytes = |needs_commit: bool| {
            if needs_commit { limits::MQTT_CONGESTED_BYTES } else { limits::MQTT_CHUNK_BYTES }
        };
        while connection.output.len() < max_output_bytes(needs_commit)
            && connection.download.is_none()
            && let Some((at, payload)) = self.choose(connection, &mut context)
            && let Some(next) = self.waiting.get(at)
        {
            let id = self.latest_id.checked_add(1).unwrap_or(1);
            // Identifiers are assigned in order, so only the oldest message in flight can still have the next
            // one.
            let is_id_in_use = next.id == 0 && self.in_flight.front().is_some_and(|oldest| oldest.id == id);
            if next.options.qos > 0 && is_id_in_use {
                break;
            }
            let Some(mut next) = self.waiting.remove(at) else { break };
            let is_repeated = next.id != 0;
            if !is_repeated && next.options.qos > 0 {
                next.id = id;
                self.latest_id = id;
                next.is_saved = false;
                self.is_changed = true;
            }
            let is_allowed = next.is_released || self.permissions.may_read(&next.message.topic);
            let has_expired_unsent = !is_repeated && next.message.is_expired(now);
            if !is_allowed || has_expired_unsent {
                self.on_removed(&next);
                continue;
            }
            if let Err(loss) = payload.and_then(|large| next.write(is_repeated, large, connection, now)) {
                context.losses.add(loss, 1, &next.message.topic);
                self.on_removed(&next);
                continue;
            }
            needs_commit |= is_journaled && next.options.qos == 2;
            counts.add(Count::PacketsOut, 1);
            counts.add(Count::MessagesOut, 1);
            counts.add(Count::PayloadOut, next.message.payload_bytes());
            if next.options.qos > 0 {
                self.in_flight.push_back(next);
            } else {
                self.on_removed(&next);
            }
        }
        needs_commit
    }

    /// Accounts for a delivery that has left the queue.
    fn on_removed(&mut self, delivery: &Delivery) {
        self.bytes -= delivery.size();
        if delivery.serial != 0 {
            self.ended_serials.push(delivery.serial);
            self.is_changed = true;
        }
    }

    /// Releases the memory that a burst needed.
    pub(crate) fn shrink(&mut self) {
        if self.bytes == 0 {
            self.waiting = VecDeque::new();
            self.in_flight = VecDeque::new();
        } else if self.waiting.capacity() / 4 > self.waiting.len() {
            // Less than a quarter of the capacity is in use.
            self.waiting.shrink_to_fit();
        }
    }
}

impl Delivery {
    fn new(message: Arc<Publication>, options: DeliveryOptions) -> Self {
        Delivery { message, options, id: 0, is_released: false, serial: 0, is_saved: false }
    }

    fn size(&self) -> usize {
        self.message.size() + self.options.properties.len()
    }

    /// Writes the PUBLISH, or the PUBREL if the message is released. Fails if the packet exceeds the client's
    /// Maximum Packet Size (3.1.2.11.4).
    fn write(
        &self,
        is_repeated: bool,
        large: Option<LargePayload>,
        connection: &mut Connection,
        now: Uptime,
    ) -> Result<(), Loss> {
        let Delivery { message, options, .. } = self;
        if self.is_released {
            connection.reply(PUBREL, self.id);
            return Ok(());
        }
        let mut properties = Vec::new();
        let mut properties_length = Vec::new();
        if connection.is_v5 {
            properties.extend_from_slice(&options.properties);
            message.write_properties(&mut properties, now);
            packet::write_variable(&mut properties_length, properties.len());
        }
        // The flags in the packet's first byte are DUP (bit 3), QoS (bits 2 and 1) and RETAIN (bit 0).
        let first_byte =
            PUBLISH | u8::from(is_repeated) << 3 | options.qos << 1 | u8::from(options.is_retained);
        let id = &self.id.to_be_bytes()[..if options.qos > 0 { 2 } else { 0 }];
        let topic = message.topic.as_bytes();
        let before = connection.output.len();
        // A large payload is not written here. `missing` is its length, and `connection.download` sends it
        // after the head.
        let (payload, missing) = large.as_ref().map_or((&message.payload[..], 0), |large| (&[], large.len()));
        let parts =
            [&(topic.len() as u16).to_be_bytes(), topic, id, &properties_length, &properties, payload];
        packet::write_head(&mut connection.output, first_byte, &parts, missing);
        if connection.output.len() - before + missing > connection.max_packet_bytes {
            connection.output.truncate(before);
            return Err(Loss::TooLarge);
        }
        connection.download =
            large.map(|large| Download::new(std::mem::take(&mut connection.output), large, now));
        Ok(())
    }
}
