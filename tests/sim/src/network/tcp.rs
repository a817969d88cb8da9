//! TCP as a program sees it: the handshake, delivery in order, flow control, resets, keep-alives and timeouts.
//!
//! Segments have no sequence numbers. A segment that a cut link would lose stays first in its sender's queue, and is sent
//! again after a time that doubles.

use std::{
    collections::VecDeque,
    hash::Hash,
    net::{Ipv4Addr, SocketAddrV4},
    os::fd::{AsFd, BorrowedFd, OwnedFd},
    time::Duration,
};

use rustix::{
    buffer::spare_capacity,
    event::PollFlags,
    io::Errno,
    net::{RecvFlags, SendFlags, Shutdown, recv, send, shutdown},
};

use super::{BUFFER_BYTES, HostId, Network, Options, Packet, SocketId, SocketKind, State};

/// Linux's least and greatest times before a segment is sent again.
const FIRST_RETRY: Duration = Duration::from_millis(200);
const LONGEST_RETRY: Duration = Duration::from_secs(120);

/// The time after which Linux gives a connection up, unless the socket has a timeout of its own.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(924);

/// The bounds of the bytes in flight.
const LEAST_WINDOW: usize = 3 << 10;
const LARGEST_WINDOW: usize = 256 << 10;

/// The bytes of the IP and TCP headers of a segment.
const HEADER_BYTES: usize = 52;

pub(super) struct Connection {
    /// The machine at the peer's address, if there is one.
    remote_host: Option<HostId>,
    /// The socket at the other end, once the handshake has reached it.
    remote: Option<SocketId>,
    is_established: bool,
    /// The segments on their way, with their times of arrival.
    in_flight: VecDeque<(Duration, Segment)>,
    retry: Duration,
    /// The bytes that the peer has not acknowledged. The handshake, the end and a keep-alive each count as one.
    unacknowledged: usize,
    /// When the peer last acknowledged something, or else when the oldest unacknowledged byte was sent.
    waiting_since: Duration,
    last_heard: Duration,
    /// Bytes that have arrived, and for which the process's end has no space yet.
    unread: VecDeque<u8>,
    has_sent_end: bool,
    /// Whether the peer's end of the stream waits behind `unread`.
    has_pending_end: bool,
    /// Whether the process has closed the socket. It then only finishes sending.
    is_closed: bool,
    /// Whether its machine has lost power. Only the segments that are on the wire still arrive.
    is_dead: bool,
}

enum Segment {
    Syn,
    SynAck,
    Data(Vec<u8>),
    End,
    KeepAlive,
    Ack(usize),
}

impl Connection {
    fn new(remote_host: Option<HostId>, now: Duration) -> Self {
        Connection {
            remote_host,
            remote: None,
            is_established: false,
            in_flight: VecDeque::new(),
            retry: FIRST_RETRY,
            unacknowledged: 0,
            waiting_since: now,
            last_heard: now,
            unread: VecDeque::new(),
            has_sent_end: false,
            has_pending_end: false,
            is_closed: false,
            is_dead: false,
        }
    }

    pub(super) fn is_connecting(&self) -> bool {
        !self.is_established
    }

    pub(super) fn lose_power(&mut self) {
        self.is_dead = true;
    }

    /// Returns when a segment arrives, or a timer of the connection fires.
    pub(super) fn next_event(&self, options: &Options) -> Option<Duration> {
        let arrival = self.in_flight.front().map(|(time, _)| *time);
        if self.is_dead {
            return Some(arrival.unwrap_or(Duration::ZERO));
        }
        arrival.into_iter().chain(self.timer(options)).min()
    }

    /// Returns when the connection times out or, if it is idle, sends a keep-alive.
    fn timer(&self, options: &Options) -> Option<Duration> {
        if self.unacknowledged > 0 {
            Some(self.waiting_since + options.user_timeout.unwrap_or(DEFAULT_TIMEOUT))
        } else {
            options.keep_idle.map(|idle| self.last_heard + idle)
        }
    }
}

impl Network {
    pub(crate) fn listen(&mut self, id: SocketId) -> Result<(), Errno> {
        self.source_address(id, SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0))?;
        let socket = self.socket(id);
        if matches!(socket.state, State::Unconnected) {
            socket.state = State::Listening(VecDeque::new());
        }
        Ok(())
    }

    /// Takes a waiting connection. `file` is the process's end of the listener, which has one byte for each.
    pub(crate) fn accept(
        &mut self,
        id: SocketId,
        file: BorrowedFd<'_>,
    ) -> Result<(OwnedFd, SocketAddrV4), Errno> {
        let State::Listening(waiting) = &mut self.socket(id).state else { return Err(Errno::INVAL) };
        let connection = waiting.pop_front().ok_or(Errno::AGAIN)?;
        recv(file, &mut [0], RecvFlags::DONTWAIT)?;
        Ok(connection)
    }

    /// Connects the simulation itself to a port of a machine's loopback, and returns its end of the connection.
    pub(crate) fn connect_locally(&mut self, host: HostId, port: u16) -> Option<OwnedFd> {
        let listener = self.listener_at(host, SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))?;
        let file = self.open(host, SocketKind::Tcp);
        let id = self.socket_of(&rustix::fs::fstat(&file).ok()?)?;
        self.connect(id, SocketAddrV4::new(Ipv4Addr::LOCALHOST, port), file.as_fd()).ok()?;
        // The handshake takes no time, so that the caller can write at once.
        self.connection(id).in_flight.clear();
        let remote = self.add_accepted(listener, id);
        self.establish(id, remote);
        Some(file)
    }

    pub(super) fn begin_handshake(&mut self, id: SocketId, file: BorrowedFd<'_>) -> Result<(), Errno> {
        // A socket is not writable during its handshake. These bytes fill its buffer until `establish` removes them.
        send(file, &[0; BUFFER_BYTES], SendFlags::DONTWAIT)?;
        let socket = &self.sockets[&id];
        let remote_host = socket.peer.and_then(|peer| self.host_at(socket.host, *peer.ip()));
        self.socket(id).state = State::Connected(Connection::new(remote_host, self.now));
        self.transmit(id, Segment::Syn);
        Ok(())
    }

    /// Returns the events of the simulation's end of a connection for which there is something to do.
    pub(super) fn tcp_interest(&self, id: SocketId, connection: &Connection) -> Option<PollFlags> {
        if connection.is_closed || connection.is_dead {
            return None;
        }
        let mut events = PollFlags::empty();
        let has_space = connection.unacknowledged < self.window(id, connection);
        events.set(PollFlags::IN, connection.is_established && !connection.has_sent_end && has_space);
        events.set(PollFlags::OUT, !connection.unread.is_empty());
        Some(events)
    }

    /// Sends what the process has written, and passes on what has arrived for it.
    pub(super) fn on_tcp_ready(&mut self, id: SocketId, events: PollFlags) {
        let is_closed = events.contains(PollFlags::HUP);
        let is_aborted = self.sockets[&id].options.resets_on_close || self.connection(id).is_connecting();
        if is_closed && is_aborted {
            return self.reset(id);
        }
        while let Some(count) = self.sendable_bytes(id) {
            let mut bytes = Vec::with_capacity(count);
            match recv(&self.sockets[&id].file, spare_capacity(&mut bytes), RecvFlags::DONTWAIT) {
                Ok((0, _)) => {
                    self.connection(id).has_sent_end = true;
                    self.transmit(id, Segment::End);
                }
                Ok(_) => self.transmit(id, Segment::Data(bytes)),
                Err(Errno::AGAIN) => break,
                // The process has closed the socket without reading all that had arrived.
                Err(_) => return self.reset(id),
            }
        }
        let connection = self.connection(id);
        connection.is_closed = is_closed && connection.has_sent_end;
        self.pass_on(id);
    }

    /// Delivers the next segment of a connection, or handles its timer.
    pub(super) fn on_tcp_due(&mut self, id: SocketId) {
        let now = self.now;
        let options = self.sockets[&id].options;
        let connection = self.connection(id);
        if connection.in_flight.front().is_some_and(|(arrival, _)| *arrival <= now) {
            self.deliver_segment(id);
        } else if connection.is_dead {
            self.remove(id);
        } else if connection.unacknowledged > 0 {
            self.fail(id, Errno::TIMEDOUT);
        } else if let Some(idle) = options.keep_idle {
            self.transmit(id, Segment::KeepAlive);
            // The timeout counts from the last sign of life.
            self.connection(id).waiting_since = now.saturating_sub(idle);
        }
    }

    pub(super) fn on_reset(&mut self, id: SocketId) {
        if let Some(State::Connected(connection)) = self.sockets.get(&id).map(|socket| &socket.state)
            && !connection.is_dead
        {
            self.fail(id, if connection.is_established { Errno::CONNRESET } else { Errno::CONNREFUSED });
        }
    }

    fn deliver_segment(&mut self, id: SocketId) {
        let now = self.now;
        let host = self.sockets[&id].host;
        let Some(remote_host) = self.connection(id).remote_host.filter(|remote| self.carries(host, *remote))
        else {
            let connection = self.connection(id);
            if connection.is_dead {
                connection.in_flight.clear();
            } else {
                connection.in_flight[0].0 = now + connection.retry;
                connection.retry = LONGEST_RETRY.min(2 * connection.retry);
            }
            return;
        };
        let connection = self.connection(id);
        connection.retry = FIRST_RETRY;
        let remote = connection.remote;
        let Some((_, segment)) = connection.in_flight.pop_front() else { return };
        match (segment, remote.filter(|remote| self.is_alive(*remote))) {
            (Segment::Syn, _) => self.on_syn(id, remote_host),
            (segment, Some(remote)) => self.on_segment(remote, id, segment),
            (Segment::Ack(_), None) => {}
            (_, None) => self.send_packet(remote_host, host, HEADER_BYTES, Packet::Reset(id)),
        }
    }

    fn on_syn(&mut self, id: SocketId, host: HostId) {
        let socket = &self.sockets[&id];
        let source_host = socket.host;
        let source = socket.local;
        let Some(destination) = socket.peer else { return };
        if let Some(existing) = self.connection_at(host, destination, source) {
            if self.connection(existing).is_connecting() {
                // Both ends have dialled each other from their listening ports, and get one connection.
                self.connection(id).remote = Some(existing);
                self.establish(existing, id);
                return self.transmit(existing, Segment::SynAck);
            }
            if self.connection(existing).remote == Some(id) {
                return;
            }
            // The peer has forgotten this connection, and resets it when it learns of it (RFC 9293, section 3.5.1).
            self.fail(existing, Errno::CONNRESET);
        }
        match self.listener_at(host, destination) {
            Some(listener) => {
                let accepted = self.add_accepted(listener, id);
                self.transmit(accepted, Segment::SynAck);
            }
            None => self.send_packet(host, source_host, HEADER_BYTES, Packet::Reset(id)),
        }
    }

    fn on_segment(&mut self, id: SocketId, sender: SocketId, segment: Segment) {
        let now = self.now;
        let connection = self.connection(id);
        connection.last_heard = now;
        match segment {
            Segment::Syn => {}
            Segment::SynAck => self.establish(id, sender),
            Segment::KeepAlive => self.transmit(id, Segment::Ack(1)),
            Segment::Data(bytes) => connection.unread.extend(bytes),
            Segment::End => connection.has_pending_end = true,
            Segment::Ack(count) => {
                connection.unacknowledged -= count;
                connection.waiting_since = now;
            }
        }
        self.hosts[self.sockets[&id].host.0].has_activity = true;
        self.pass_on(id);
    }

    /// Creates the accepting end of a connection, and queues it at its listener.
    fn add_accepted(&mut self, listener: SocketId, dialler: SocketId) -> SocketId {
        let host = self.sockets[&listener].host;
        let options = self.sockets[&listener].options;
        let dialling = &self.sockets[&dialler];
        let source = dialling.local;
        let destination = dialling.peer.expect("a socket that dials has a peer");
        let mut connection = Connection::new(Some(dialling.host), self.now);
        connection.remote = Some(dialler);
        connection.is_established = true;
        let (id, file) = self.add_socket(host, SocketKind::Tcp);
        let socket = self.socket(id);
        socket.local = destination;
        socket.peer = Some(source);
        socket.options = options;
        socket.state = State::Connected(connection);
        let listener = self.socket(listener);
        if let State::Listening(waiting) = &mut listener.state
            && send(&listener.file, &[0], SendFlags::DONTWAIT | SendFlags::NOSIGNAL).is_ok()
        {
            waiting.push_back((file, source));
        }
        self.hosts[host.0].has_activity = true;
        id
    }

    fn establish(&mut self, id: SocketId, remote: SocketId) {
        let connection = self.connection(id);
        if connection.is_established {
            return;
        }
        connection.is_established = true;
        connection.remote = Some(remote);
        connection.unacknowledged = 0;
        connection.in_flight.retain(|(_, segment)| !matches!(segment, Segment::Syn));
        let socket = &self.sockets[&id];
        // This fails if the process has closed the socket, which the next poll shows.
        let _ = recv(&socket.file, &mut [0; BUFFER_BYTES], RecvFlags::DONTWAIT);
        self.hosts[socket.host.0].has_activity = true;
    }

    /// Writes what has arrived into the process's end, and acknowledges what that has taken.
    fn pass_on(&mut self, id: SocketId) {
        let socket = self.socket(id);
        let State::Connected(connection) = &mut socket.state else { return };
        let mut count = 0;
        while !connection.unread.is_empty() {
            match send(
                &socket.file,
                connection.unread.as_slices().0,
                SendFlags::DONTWAIT | SendFlags::NOSIGNAL,
            ) {
                Ok(taken) => count += connection.unread.drain(..taken).len(),
                Err(Errno::AGAIN) => break,
                Err(_) => return self.reset(id),
            }
        }
        if connection.unread.is_empty() && connection.has_pending_end {
            connection.has_pending_end = false;
            count += 1;
            // This fails only if the process has closed the socket anyway.
            let _ = shutdown(&socket.file, Shutdown::Write);
        }
        if count > 0 {
            self.transmit(id, Segment::Ack(count));
        }
        let connection = self.connection(id);
        if connection.is_closed && connection.unacknowledged == 0 {
            // Its last acknowledgements still have to arrive.
            connection.is_dead = true;
        }
    }

    fn transmit(&mut self, id: SocketId, segment: Segment) {
        let now = self.now;
        let host = self.sockets[&id].host;
        let count = match &segment {
            Segment::Data(bytes) => {
                (now, id, bytes).hash(&mut self.hasher);
                bytes.len()
            }
            Segment::Syn | Segment::End | Segment::KeepAlive => 1,
            Segment::SynAck | Segment::Ack(_) => 0,
        };
        let arrival = match self.connection(id).remote_host {
            Some(remote_host) => self.wire(host, remote_host).send(HEADER_BYTES + count, now),
            None => now,
        };
        let connection = self.connection(id);
        if connection.unacknowledged == 0 {
            connection.waiting_since = now;
        }
        connection.unacknowledged += count;
        connection.in_flight.push_back((arrival, segment));
    }

    /// Aborts a connection, and notifies its other end after the segments that are on the wire.
    fn reset(&mut self, id: SocketId) {
        let host = self.sockets[&id].host;
        let connection = self.connection(id);
        connection.is_dead = true;
        if let (Some(remote_host), Some(remote)) = (connection.remote_host, connection.remote) {
            self.send_packet(host, remote_host, HEADER_BYTES, Packet::Reset(remote));
        }
    }

    /// Ends a connection with an error for the next call of its process.
    fn fail(&mut self, id: SocketId, error: Errno) {
        let socket = self.socket(id);
        // The error takes the place of the bytes that filled the buffer, or that the process still wanted to send.
        while recv(&socket.file, &mut [0; BUFFER_BYTES], RecvFlags::DONTWAIT)
            .is_ok_and(|(count, _)| count > 0)
        {}
        // This fails only if the process has closed the socket anyway.
        let _ = shutdown(&socket.file, Shutdown::Both);
        socket.state = State::Failed(Some(error));
        let host = socket.host;
        self.hosts[host.0].has_activity = true;
    }

    /// Returns the size of the next segment, unless the connection may not send one.
    fn sendable_bytes(&self, id: SocketId) -> Option<usize> {
        let State::Connected(connection) = &self.sockets[&id].state else { return None };
        let events = self.tcp_interest(id, connection)?;
        events.contains(PollFlags::IN).then(|| self.window(id, connection) / 2)
    }

    fn window(&self, id: SocketId, connection: &Connection) -> usize {
        let wire =
            connection.remote_host.and_then(|remote| self.wires.get(&(self.sockets[&id].host, remote)));
        wire.map_or(0, |wire| wire.window()).clamp(LEAST_WINDOW, LARGEST_WINDOW)
    }

    /// Finds the connection of a machine between two addresses.
    pub(super) fn connection_at(
        &self,
        host: HostId,
        local: SocketAddrV4,
        peer: SocketAddrV4,
    ) -> Option<SocketId> {
        let mut sockets = self.sockets_at(host);
        let found = sockets
            .find(|(id, socket)| socket.local == local && socket.peer == Some(peer) && self.is_alive(*id));
        found.map(|(id, _)| id)
    }

    fn listener_at(&self, host: HostId, address: SocketAddrV4) -> Option<SocketId> {
        let mut sockets = self.sockets_at(host);
        let found = sockets
            .find(|(_, socket)| matches!(socket.state, State::Listening(_)) && socket.is_bound_to(address));
        found.map(|(id, _)| id)
    }

    fn is_alive(&self, id: SocketId) -> bool {
        let state = self.sockets.get(&id).map(|socket| &socket.state);
        matches!(state, Some(State::Connected(connection)) if !connection.is_dead)
    }

    fn connection(&mut self, id: SocketId) -> &mut Connection {
        match &mut self.socket(id).state {
            State::Connected(connection) => connection,
            _ => panic!("{id:?} has no connection"),
        }
    }
}
