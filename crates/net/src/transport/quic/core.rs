//! The state machine of one QUIC socket: it consumes datagrams and the time, and produces datagrams, a
//! deadline and events.
//!
//! It has no clock, socket or task; the driver (`driver.rs`) supplies those. A task that waits for a
//! connection or a stream leaves its `Waker` with the [`ConnectionState`], which is all that the core knows
//! of its environment. So everything can be tested with a simulated network and clock.
//!
//! ```text
//!   handle_datagram(now, ..) ─▶ ┌──────────────────────────┐ ─▶ poll_transmit(now, ..)
//!   handle_timeout(now)      ─▶ │ quinn_proto::Endpoint    │ ─▶ poll_timeout()
//!   connect(now, ..)         ─▶ │ connections, their timers│ ─▶ poll_incoming()
//!   with(id, |state| ..)    ◀─▶ └──────────────────────────┘ ─▶ wakers of waiting tasks
//! ```

mod connection;
mod filter;
mod silent;
mod unread;

use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Instant,
};

use bytes::BytesMut;
use quinn_proto::{
    ConnectError, ConnectionHandle, DatagramEvent, EcnCodepoint, Endpoint, Incoming, ServerConfig, Transmit,
};
use warren_base::logs;

pub(super) use self::connection::ConnectionState;
use self::{connection::Silence, filter::Filter, silent::SilentAddresses};
use super::config::{DialConfig, Keys, TokenClock, listeners_offer};
use crate::{
    shares,
    transport::{handshakes::Handshakes, limits},
};

/// Identifies a connection, and is never reused. quinn-proto does reuse its handles, so with a handle, a
/// stream that outlives its connection could refer to another connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Id(u64);

/// The metadata of a datagram.
#[derive(Clone, Copy, Debug)]
pub(super) struct Meta {
    pub(super) from: SocketAddr,
    /// The destination address, if the kernel reports it.
    pub(super) local_ip: Option<IpAddr>,
    pub(super) ecn: Option<EcnCodepoint>,
}

/// An inbound connection that is still in its handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PendingInbound {
    pub(super) id: Id,
    pub(super) remote: SocketAddr,
    pub(super) local_ip: Option<IpAddr>,
}

/// Counters of what was dropped or refused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Drops {
    /// Datagrams that cannot be for this endpoint.
    pub(super) garbage: u32,
    /// Handshakes answered with a Retry.
    pub(super) retried: u32,
    /// Handshakes refused or ignored.
    pub(super) refused: u32,
    /// Responses dropped because the queue was full.
    pub(super) replies: u32,
}

/// quinn-proto's endpoint, with its connections, their timers, and the admission of inbound handshakes.
pub(super) struct Core {
    endpoint: Endpoint,
    /// The states are boxed, because each has some kilobytes, and a hash table keeps its largest size with up
    /// to half of its slots empty.
    connections: HashMap<Id, Box<ConnectionState>>,
    /// The connections by quinn-proto's handles, until they are drained: closed, and no longer answering late
    /// packets.
    handles: HashMap<ConnectionHandle, Id>,
    next_id: u64,
    /// The next deadline of each connection that has one. The earliest is the deadline of the whole endpoint.
    timers: BTreeSet<(Instant, Id)>,
    /// Connections that may have something to send; each at most once.
    send_queue: VecDeque<Id>,
    /// Responses that belong to no connection: Retry, refusal, version negotiation, stateless reset.
    replies: VecDeque<(Transmit, Vec<u8>)>,
    /// Inbound connections that were not polled yet, limited by [`Self::admit`].
    arrivals: VecDeque<PendingInbound>,
    /// The number of inbound connections that are still in their handshake.
    half_open_count: usize,
    /// Recognises datagrams that cannot be QUIC packets for this endpoint.
    filter: Filter,
    /// Remembers the addresses at which dials went unanswered. After several such dials an address is silent,
    /// and further dials to it are under a restraint: they send very little until the address answers.
    silent: SilentAddresses,
    /// The clock for QUIC's address validation tokens. It follows the `now` of received datagrams, because
    /// the wall clock may jump.
    token_clock: Arc<TokenClock>,
    /// The rate limit for inbound handshakes, which is shared with the other sockets and with TCP.
    handshakes: Handshakes,
    drops: Drops,
}

impl Core {
    /// Creates a core, which accepts connections if `server` is set. `mtu_discovery` may be true only if the
    /// socket never sends fragments.
    pub(super) fn new(keys: &Keys, server: Option<Arc<ServerConfig>>, mtu_discovery: bool) -> Self {
        Core {
            endpoint: Endpoint::new(keys.endpoint_config(), server, mtu_discovery, None),
            connections: HashMap::new(),
            handles: HashMap::new(),
            next_id: 0,
            timers: BTreeSet::new(),
            send_queue: VecDeque::new(),
            replies: VecDeque::new(),
            arrivals: VecDeque::new(),
            half_open_count: 0,
            filter: Filter::new(keys),
            silent: SilentAddresses::default(),
            token_clock: Arc::clone(&keys.token_clock),
            handshakes: Handshakes::default(),
            drops: Drops::default(),
        }
    }

    pub(super) fn set_handshakes(&mut self, handshakes: Handshakes) {
        self.handshakes = handshakes;
    }

    /// Starts or stops accepting connections. Existing ones stay.
    pub(super) fn set_server_config(&mut self, server: Option<Arc<ServerConfig>>) {
        self.endpoint.set_server_config(server);
    }

    /// Dials a connection. The caller owns it until it calls [`Self::release`].
    pub(super) fn connect(
        &mut self,
        now: Instant,
        config: DialConfig,
        remote: SocketAddr,
    ) -> Result<Id, ConnectError> {
        // libp2p sends no server name; the rustls API requires one, and the TLS configuration omits it.
        let (handle, quic) = self.endpoint.connect(now, config.quic, remote, "libp2p")?;
        // `Silence` decides what the connection sends while the peer is silent. `offer` is the keep-alive
        // schedule that this end proposes.
        let silence = Silence::new(config.offer, self.silent.restraint(remote, now));
        Ok(self.insert(ConnectionState::dialled(handle, quic, silence, now)))
    }

    /// Handles a received datagram that no other protocol has claimed.
    pub(super) fn handle_datagram(&mut self, now: Instant, meta: Meta, bytes: &[u8]) {
        // An address that counted as silent has answered, so the dials that wait for it may continue.
        if self.silent.on_datagram(meta.from) {
            for (id, dial) in &mut self.connections {
                if dial.remote() != meta.from {
                    continue;
                }
                let was_restrained = dial.end_restraint();
                if was_restrained && !dial.is_in_send_queue {
                    dial.is_in_send_queue = true;
                    self.send_queue.push_back(*id);
                }
            }
        }
        let is_sender_known = || self.connections.values().any(|connection| connection.remote() == meta.from);
        if !self.filter.is_plausible(bytes, is_sender_known) {
            self.drops.garbage = self.drops.garbage.wrapping_add(1);
            return;
        }
        self.token_clock.set(now);
        let mut response = Vec::new();
        let Meta { from, local_ip, ecn } = meta;
        match self.endpoint.handle(now, from, local_ip, ecn, BytesMut::from(bytes), &mut response) {
            Some(DatagramEvent::ConnectionEvent(handle, event)) => {
                let Some(&id) = self.handles.get(&handle) else { return };
                if let Some(connection) = self.connections.get_mut(&id) {
                    connection.handle_datagram(now, event, bytes.len());
                    // A connection that is already queued for sending gets its timer updated in
                    // `poll_transmit`. So of many datagrams in a row, only the first pays for that here.
                    if connection.is_in_send_queue && !connection.is_half_open() {
                        return connection.poll_events();
                    }
                }
                self.queue_for_sending(id);
                self.process_events(id);
            }
            Some(DatagramEvent::NewConnection(incoming)) => self.admit(now, incoming, response),
            Some(DatagramEvent::Response(transmit)) => self.reply(transmit, response),
            None => {}
        }
    }

    /// Handles expired timers, at most one for each connection, so that the loop ends.
    pub(super) fn handle_timeout(&mut self, now: Instant) {
        for _ in 0..self.timers.len() {
            let Some(&(due, id)) = self.timers.first().filter(|(due, _)| *due <= now) else { return };
            self.timers.remove(&(due, id));
            if let Some(connection) = self.connections.get_mut(&id) {
                connection.handle_timeout(now);
            }
            self.queue_for_sending(id);
            self.process_events(id);
        }
    }

    /// Returns when to call [`Self::handle_timeout`].
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.timers.first().map(|(due, _)| *due)
    }

    /// Writes the next datagram into `buf`, or up to `segments` datagrams of the same size for one
    /// connection. The connections take turns.
    pub(super) fn poll_transmit(
        &mut self,
        now: Instant,
        segments: usize,
        buf: &mut Vec<u8>,
    ) -> Option<Transmit> {
        if let Some((transmit, bytes)) = self.replies.pop_front() {
            buf.extend_from_slice(&bytes);
            return Some(transmit);
        }
        while let Some(id) = self.send_queue.pop_front() {
            let Some(connection) = self.connections.get_mut(&id) else { continue };
            if let Some(transmit) = connection.poll_transmit(now, segments, buf) {
                self.send_queue.push_back(id);
                return Some(transmit);
            }
            connection.is_in_send_queue = false;
            self.process_events(id);
        }
        None
    }

    /// Whether [`Self::poll_transmit`] may return a datagram.
    pub(super) fn wants_transmit(&self) -> bool {
        !self.send_queue.is_empty() || !self.replies.is_empty()
    }

    /// Returns the next inbound connection. The caller owns it until it calls [`Self::release`].
    pub(super) fn poll_incoming(&mut self) -> Option<PendingInbound> {
        self.arrivals.pop_front()
    }

    pub(super) fn has_incoming(&self) -> bool {
        !self.arrivals.is_empty()
    }

    /// Calls `act` with a connection's state, and queues the connection if that has produced something to
    /// send. Returns `None` if the connection no longer exists.
    pub(super) fn with<R>(&mut self, id: Id, act: impl FnOnce(&mut ConnectionState) -> R) -> Option<R> {
        let connection = self.connections.get_mut(&id)?;
        let result = act(connection);
        if connection.take_new_output() {
            self.queue_for_sending(id);
        }
        Some(result)
    }

    /// Gives up the caller's ownership of a connection, and closes the connection if it is still open.
    pub(super) fn release(&mut self, id: Id) {
        if let Some(connection) = self.connections.get_mut(&id) {
            // Later dials of the same address need to know whether this one was answered.
            connection.record_end(&mut self.silent);
            connection.release();
            self.queue_for_sending(id);
            self.process_events(id);
        }
    }

    /// Handles a change of the machine's addresses. Established connections that we dialled send a packet at
    /// once, so that the peer learns the new address (RFC 9000, section 9; only the client migrates).
    pub(super) fn local_address_changed(&mut self) {
        let migrated = self.connections.iter_mut().filter_map(|(id, state)| state.migrate().then_some(*id));
        let ids: Vec<Id> = migrated.collect();
        for id in ids {
            self.queue_for_sending(id);
        }
    }

    /// Marks all connections as lost and wakes their tasks, because nothing will be sent or received any
    /// more.
    pub(super) fn end(&mut self) {
        for connection in self.connections.values_mut() {
            connection.end();
        }
        self.timers.clear();
        self.send_queue.clear();
    }

    /// Whether there is no connection left, not even one that only answers late packets after its close.
    pub(super) fn is_empty(&self) -> bool {
        self.connections.is_empty()
    }

    #[cfg(test)]
    pub(super) fn drops(&self) -> Drops {
        self.drops
    }

    /// Returns the number of connections and of timers.
    #[cfg(test)]
    pub(super) fn size(&self) -> (usize, usize) {
        assert!(
            self.handles.len() <= self.connections.len() && self.half_open_count <= self.connections.len()
        );
        (self.connections.len(), self.timers.len())
    }

    /// Accepts, retries or refuses an inbound handshake.
    ///
    /// A handshake costs memory ([`limits::QUIC_HALF_OPEN`]) and a signature. The first few are accepted at
    /// once. After that, a client has to prove that it receives packets at its address (RFC 9000, section
    /// 8.1), and only then the limits for its network apply.
    fn admit(&mut self, now: Instant, incoming: Incoming, mut response: Vec<u8>) {
        // Finished handshakes that were not polled yet count as well. `arrivals` can also hold half-open
        // ones, so a sum would count those twice.
        let pending = self.half_open_count.max(self.arrivals.len());
        let needs_retry = pending >= limits::QUIC_RETRY_ABOVE || self.handshakes.is_rate_limit_reached(now);
        if needs_retry && !incoming.remote_address_validated() {
            self.drops.retried = self.drops.retried.wrapping_add(1);
            return match self.endpoint.retry(incoming, &mut response) {
                Ok(transmit) => self.reply(transmit, response),
                Err(error) => self.endpoint.ignore(error.into_incoming()),
            };
        }
        let ip = incoming.remote_address().ip();
        // The order matters: `may_begin` charges the rate limit, and finding a slot may close another
        // handshake.
        let is_admitted = !self.handshakes.is_quic_blocked(ip)
            && self.handshakes.may_begin(ip, now)
            && self.find_handshake_slot(ip);
        if !is_admitted {
            self.drops.refused = self.drops.refused.wrapping_add(1);
            // The peer tries TCP sooner after a refusal.
            let transmit = self.endpoint.refuse(incoming, &mut response);
            return self.reply(transmit, response);
        }
        let remote = incoming.remote_address();
        let local_ip = incoming.local_ip();
        match self.endpoint.accept(incoming, now, &mut response, None) {
            Ok((handle, quic)) => {
                // Only dials have a restraint.
                let restraint = None;
                let silence = Silence::new(listeners_offer(&self.handshakes), restraint);
                let id = self.insert(ConnectionState::accepted(handle, quic, silence, now));
                self.half_open_count += 1;
                self.arrivals.push_back(PendingInbound { id, remote, local_ip });
                self.process_events(id);
            }
            Err(error) => {
                logs::trace!("cannot accept a handshake from {remote}: {}", error.cause);
                if let Some(transmit) = error.response {
                    self.reply(transmit, response);
                }
            }
        }
    }

    /// Whether there is a free slot for a handshake from `ip`, if necessary after displacing another
    /// handshake.
    fn find_handshake_slot(&mut self, ip: IpAddr) -> bool {
        if self.arrivals.len() >= limits::QUIC_HALF_OPEN {
            return false;
        }
        self.half_open_count < limits::QUIC_HALF_OPEN || self.displace(ip)
    }

    /// Closes a pending handshake of the network that has the most, to make room for a peer at `ip`. Returns
    /// `false` if no network has more than that peer's network would have.
    fn displace(&mut self, ip: IpAddr) -> bool {
        let half_open = self.connections.iter().filter(|(_, connection)| connection.is_half_open());
        let mut pending_handshakes: Vec<_> =
            half_open.map(|(id, state)| (*id, self.handshakes.origin(state.remote().ip()), 1)).collect();
        pending_handshakes.sort_unstable_by_key(|(id, ..)| *id);
        // Each handshake is listed with its origin and a size of 1, the oldest first.
        let Some(id) = shares::displaced((self.handshakes.origin(ip), 1), pending_handshakes.into_iter())
        else {
            return false;
        };
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.close();
        }
        self.queue_for_sending(id);
        self.process_events(id);
        true
    }

    /// Queues a response that belongs to no connection, or drops it if the queue is full.
    fn reply(&mut self, transmit: Transmit, mut bytes: Vec<u8>) {
        if self.replies.len() < limits::QUIC_REPLIES {
            bytes.truncate(transmit.size);
            self.replies.push_back((transmit, bytes));
        } else {
            self.drops.replies = self.drops.replies.wrapping_add(1);
        }
    }

    fn insert(&mut self, connection: ConnectionState) -> Id {
        let id = Id(self.next_id);
        self.next_id += 1;
        self.handles.insert(connection.handle, id);
        self.connections.insert(id, Box::new(connection));
        self.queue_for_sending(id);
        id
    }

    /// Queues a connection for sending.
    fn queue_for_sending(&mut self, id: Id) {
        if let Some(connection) = self.connections.get_mut(&id)
            && !connection.is_in_send_queue
        {
            connection.is_in_send_queue = true;
            self.send_queue.push_back(id);
        }
    }

    /// Exchanges events between a connection and the endpoint, wakes the tasks that wait for them, and updates the
    /// connection's timer. To be called after every input to the connection.
    fn process_events(&mut self, id: Id) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        while let Some(event) = connection.poll_endpoint_event() {
            if let Some(response) = self.endpoint.handle_event(connection.handle, event) {
                connection.handle_event(response);
            }
        }
        connection.poll_events();
        if connection.take_end_of_handshake() {
            self.half_open_count -= 1;
        }
        // By the time a drained connection is released, a new connection may have its handle.
        if connection.is_drained && self.handles.get(&connection.handle) == Some(&id) {
            self.handles.remove(&connection.handle);
        }
        let (previous_deadline, deadline) = connection.update_deadline();
        if previous_deadline != deadline {
            if let Some(due) = previous_deadline {
                self.timers.remove(&(due, id));
            }
            if let Some(due) = deadline {
                self.timers.insert((due, id));
            }
        }
        if connection.is_drained && connection.is_released {
            self.connections.remove(&id);
        }
    }
}
