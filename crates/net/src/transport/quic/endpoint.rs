//! One UDP socket with its QUIC state machine, shared by the driver, the transport, connections and streams.
//!
//! Three handles refer to an [`Endpoint`]. A [`Lease`] keeps the socket open for a listener or for dials. A
//! [`ConnectionGuard`] owns one connection, and a [`ConnectionRef`] refers to one without owning it.
//!
//! `core.rs` has the socket's state machine, and `driver.rs` the task that does the I/O and runs the timers.

pub(super) mod carrier;
pub(super) mod demux;

use std::{
    io,
    net::SocketAddr,
    ops::Deref,
    sync::{Arc, MutexGuard},
    task::{Context, Poll, Waker},
    time::Instant,
};

use quinn_proto::ConnectError;
use warren_base::{flat::FlatMap, mutex::Mutex, task::wake};

use self::demux::Sockets;
use super::{
    config::{DialConfig, Setup},
    core::{ConnectionState, Core, Id, PendingInbound},
    socket::Socket,
};
use crate::unread::Budget;

/// A socket and its connections.
///
/// The state has one lock. The node runs on one thread, so it is never contended; it is there because libp2p moves
/// connections and streams between tasks, which have to be `Send`.
pub(super) struct Endpoint {
    pub(super) socket: Arc<Socket>,
    /// The state that all sockets of the transport share.
    pub(super) sockets: Arc<Sockets>,
    /// The limit on received but unread bytes, which all connections share.
    pub(super) budget: Arc<Budget>,
    state: Mutex<EndpointState>,
}

/// The part of an [`Endpoint`] that is behind its lock.
pub(super) struct EndpointState {
    pub(super) core: Core,
    /// The driver's waker while it waits. The first caller with work for the driver takes the waker, so that
    /// several writes in a row wake the driver only once, and their data shares datagrams.
    driver_waker: Option<Waker>,
    /// The transport's waker while it waits for connections.
    transport_waker: Option<Waker>,
    /// Inbound connections that a hole punch waits for, by remote address. The swarm limits them.
    expected: FlatMap<SocketAddr, Expected>,
    /// Whether no listener or dial uses the socket any more, so that the driver may finish after the last
    /// connection.
    is_closing: bool,
    /// Whether the driver has finished or was dropped.
    has_ended: bool,
}

/// A hole punch that waits for the other peer's dial.
enum Expected {
    /// The connection has not arrived. The waker is that of the hole punch, once it has polled.
    Waiting(Option<Waker>),
    /// The connection has arrived, and the hole punch has not taken it yet.
    Arrived(Id),
}

impl Endpoint {
    /// Binds a socket. With `is_listening`, it accepts connections.
    pub(super) fn bind(
        setup: &Setup,
        addr: SocketAddr,
        is_listening: bool,
        sockets: &Arc<Sockets>,
    ) -> io::Result<Arc<Self>> {
        Ok(Self::new(setup, Socket::bind(addr, &sockets.uplinks)?, is_listening, sockets))
    }

    /// Creates an endpoint on an existing socket. With `is_listening`, it accepts connections.
    pub(super) fn new(
        setup: &Setup,
        socket: Socket,
        is_listening: bool,
        sockets: &Arc<Sockets>,
    ) -> Arc<Self> {
        let socket = Arc::new(socket);
        let server = is_listening.then(|| setup.server());
        let mut core = Core::new(&setup.keys.of_socket(socket.local), server, socket.never_fragments());
        core.set_handshakes(setup.handshakes.clone());
        if is_listening {
            sockets.add(&socket);
        }
        Arc::new(Endpoint {
            socket,
            sockets: Arc::clone(sockets),
            budget: Arc::clone(&setup.budget),
            state: Mutex::new(EndpointState {
                core,
                driver_waker: None,
                transport_waker: None,
                expected: FlatMap::default(),
                is_closing: false,
                has_ended: false,
            }),
        })
    }

    pub(super) fn local(&self) -> SocketAddr {
        self.socket.local
    }

    /// Locks the state, even after a panic under this lock. Such a panic came from quinn-proto, and may
    /// happen again.
    pub(super) fn lock(&self) -> MutexGuard<'_, EndpointState> {
        self.state.lock()
    }

    /// Dials a connection.
    pub(super) fn connect(
        self: &Arc<Self>,
        config: DialConfig,
        remote: SocketAddr,
    ) -> Result<ConnectionGuard, ConnectError> {
        let mut state = self.lock();
        if state.has_ended {
            // The listener was removed between the call of `dial` and the first poll of its future.
            return Err(ConnectError::EndpointStopping);
        }
        let id = state.core.connect(Instant::now(), config, remote)?;
        state.wake_driver();
        drop(state);
        Ok(self.guard(id))
    }

    /// Polls for an inbound connection that no caller of [`Self::expect_from`] waits for.
    pub(super) fn poll_incoming(
        self: &Arc<Self>,
        cx: &mut Context<'_>,
    ) -> Poll<(ConnectionGuard, PendingInbound)> {
        let mut state = self.lock();
        match state.next_arrival() {
            Some(arrival) => {
                drop(state);
                Poll::Ready((self.guard(arrival.id), arrival))
            }
            None => {
                state.transport_waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    /// Reserves the next connection from `remote` for [`Self::poll_expected`]. Returns `false` if it is
    /// reserved already.
    pub(super) fn expect_from(&self, remote: SocketAddr) -> bool {
        let mut state = self.lock();
        let is_free = !state.expected.contains_key(&remote);
        if is_free {
            state.expected.insert(remote, Expected::Waiting(None));
        }
        is_free
    }

    /// Polls for the connection that [`Self::expect_from`] has reserved.
    pub(super) fn poll_expected(
        self: &Arc<Self>,
        remote: SocketAddr,
        cx: &mut Context<'_>,
    ) -> Poll<ConnectionGuard> {
        let mut state = self.lock();
        match state.expected.get_mut(&remote) {
            Some(Expected::Arrived(id)) => {
                let id = *id;
                state.expected.remove(&remote);
                drop(state);
                Poll::Ready(self.guard(id))
            }
            Some(Expected::Waiting(waker)) => {
                *waker = Some(cx.waker().clone());
                Poll::Pending
            }
            None => Poll::Pending,
        }
    }

    /// Undoes [`Self::expect_from`].
    pub(super) fn cancel_expected(&self, remote: SocketAddr) {
        let mut state = self.lock();
        if let Some(Expected::Arrived(id)) = state.expected.remove(&remote) {
            state.core.release(id);
            state.wake_driver();
        }
    }

    /// Listens again on a socket that connections of an earlier listener keep open.
    pub(super) fn resume_listening(self: &Arc<Self>, setup: &Setup) -> Option<Lease> {
        let mut state = self.lock();
        if !state.is_closing || state.has_ended {
            return None;
        }
        state.core.set_server_config(Some(setup.server()));
        state.is_closing = false;
        drop(state);
        self.sockets.add(&self.socket);
        Some(Lease::new(Arc::clone(self)))
    }

    /// Stops accepting connections, because the socket's lease was dropped. Existing connections continue,
    /// and the socket closes with the last one.
    fn close(&self) {
        let mut state = self.lock();
        state.core.set_server_config(None);
        state.is_closing = true;
        while let Some(arrival) = state.next_arrival() {
            state.core.release(arrival.id);
        }
        state.wake_driver();
    }

    pub(super) fn local_address_changed(&self) {
        let mut state = self.lock();
        state.core.local_address_changed();
        state.wake_driver();
    }

    fn guard(self: &Arc<Self>, id: Id) -> ConnectionGuard {
        ConnectionGuard { endpoint: Arc::clone(self), id }
    }
}

impl EndpointState {
    /// Whether the driver has nothing left to do.
    pub(super) fn is_done(&self) -> bool {
        self.is_closing && self.core.is_empty() && !self.core.wants_transmit()
    }

    /// Records that the driver has finished or was dropped, and fails all connections.
    pub(super) fn end(&mut self) {
        self.has_ended = true;
        self.core.end();
    }

    /// Stores the driver's waker for [`Self::wake_driver`].
    pub(super) fn park_driver(&mut self, cx: &Context<'_>) {
        match &mut self.driver_waker {
            Some(waker) => waker.clone_from(cx.waker()),
            None => self.driver_waker = Some(cx.waker().clone()),
        }
    }

    /// Wakes the transport if there are inbound connections.
    pub(super) fn wake_transport(&mut self) {
        if self.core.has_incoming()
            && let Some(waker) = self.transport_waker.take()
        {
            waker.wake();
        }
    }

    fn wake_driver(&mut self) {
        wake(&mut self.driver_waker);
    }

    /// Returns the next inbound connection that is not reserved. Reserved ones are passed to their hole
    /// punches on the way.
    fn next_arrival(&mut self) -> Option<PendingInbound> {
        loop {
            let arrival = self.core.poll_incoming()?;
            match self.expected.get_mut(&arrival.remote) {
                Some(expected @ Expected::Waiting(_)) => {
                    let previous = std::mem::replace(expected, Expected::Arrived(arrival.id));
                    if let Expected::Waiting(Some(waker)) = previous {
                        waker.wake();
                    }
                }
                _ => return Some(arrival),
            }
        }
    }
}

/// Keeps a socket open for a listener or for dials. After the lease is dropped, the socket closes with its
/// last connection.
pub(super) struct Lease(Arc<Endpoint>);

impl Lease {
    pub(super) fn new(endpoint: Arc<Endpoint>) -> Self {
        Lease(endpoint)
    }

    pub(super) fn endpoint(&self) -> &Arc<Endpoint> {
        &self.0
    }
}

impl Deref for Lease {
    type Target = Endpoint;

    fn deref(&self) -> &Endpoint {
        &self.0
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.0.sockets.remove(&self.0.socket);
        self.0.close();
    }
}

/// An owned connection. Dropping it closes the connection.
pub(super) struct ConnectionGuard {
    endpoint: Arc<Endpoint>,
    id: Id,
}

impl ConnectionGuard {
    /// Calls `act` with the connection's state. Returns `None` if the connection no longer exists.
    pub(super) fn with<R>(&self, act: impl FnOnce(&mut ConnectionState) -> R) -> Option<R> {
        self.reference().with(act)
    }

    pub(super) fn budget(&self) -> &Arc<Budget> {
        &self.endpoint.budget
    }

    /// Returns the registry through which forwarded UDP flows find a connection for their datagrams.
    pub(super) fn carriers(&self) -> &Arc<super::Carriers> {
        &self.endpoint.sockets.carriers
    }

    /// Starts reporting symptoms of a poor path for this connection.
    pub(super) fn monitor_path(&self, peer: libp2p::PeerId) {
        self.with(|state| state.monitor_path(peer, self.endpoint.sockets.path_reports.clone()));
    }

    /// Returns a reference that does not own the connection, for streams, which may outlive it.
    pub(super) fn reference(&self) -> ConnectionRef {
        ConnectionRef { endpoint: Arc::clone(&self.endpoint), id: self.id }
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        let mut state = self.endpoint.lock();
        state.core.release(self.id);
        state.wake_driver();
    }
}

/// A reference to a connection that may be gone.
#[derive(Clone)]
pub(super) struct ConnectionRef {
    endpoint: Arc<Endpoint>,
    id: Id,
}

impl ConnectionRef {
    /// Calls `act` with the connection's state, and wakes the driver if there is something to send. Returns
    /// `None` if the connection no longer exists.
    pub(super) fn with<R>(&self, act: impl FnOnce(&mut ConnectionState) -> R) -> Option<R> {
        let mut state = self.endpoint.lock();
        let result = state.core.with(self.id, act);
        if state.core.wants_transmit() {
            state.wake_driver();
        }
        result
    }
}
