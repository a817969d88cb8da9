//! A listening socket of the TCP transport.
//!
//! It applies the rate limit for handshakes, and pauses when descriptors or memory run out. On a machine with
//! several uplinks, the IPv4 wildcard listener has one more socket for each uplink.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use futures::{FutureExt, future::Ready};
use libp2p::Multiaddr;
use rustix::io::Errno;
use socket2::SockRef;
use warren_base::{backoff::Backoff, delay::Delay, descriptors::Caller, logs};

use super::{DeadConnections, Error, Stream, socket};
use crate::{
    address::tcp_multiaddr,
    transport::{
        egress::{self, Exit, UplinkTable},
        handshakes::Handshakes,
        limits,
        listeners::{Incoming, Listen},
        readiness::Polled,
    },
};

/// The pauses between failed attempts to accept.
const RETRY: Backoff = Backoff { first: limits::TCP_ACCEPT_PAUSE, most: limits::TCP_ACCEPT_PAUSE_MAX };

/// A listening socket.
pub(super) struct Listener {
    /// The address that the socket is bound to, which may be a wildcard.
    pub(super) bound: SocketAddr,
    socket: Polled<TcpListener>,
    /// Set while accepting waits until resources are free again.
    pause: Option<Delay>,
    /// How long the next pause is.
    next_pause: Duration,
    handshakes: Handshakes,
    /// The machine's uplinks as last seen, if it has several.
    uplinks: Vec<Exit>,
    /// One listener bound to each uplink, so that responses leave by the uplink at which the connection
    /// arrived.
    uplink_listeners: Vec<Listener>,
    /// The node's shared table, which has the current uplinks.
    table: UplinkTable,
    /// The connections that the node considers dead. They are reset instead of closed when they are dropped.
    given_up: DeadConnections,
}

impl Listener {
    /// Opens a listener. `is_port_shared` means that another listener of this transport has the port already.
    pub(super) fn bind(
        addr: SocketAddr,
        backlog: i32,
        is_port_shared: bool,
        handshakes: Handshakes,
        table: &UplinkTable,
        given_up: &DeadConnections,
    ) -> io::Result<Self> {
        let socket = Polled::unchanged(socket::listen(addr, backlog, is_port_shared)?)?;
        let bound = socket.get_ref().local_addr()?;
        let next_pause = RETRY.first;
        Ok(Listener {
            bound,
            socket,
            pause: None,
            next_pause,
            handshakes,
            uplinks: Vec::new(),
            uplink_listeners: Vec::new(),
            table: table.clone(),
            given_up: given_up.clone(),
        })
    }

    /// Reopens the listeners for the uplinks if the set of uplinks has changed.
    fn follow_uplinks(&mut self) {
        let Some(uplinks) = self.table.exits_if_changed(&self.uplinks) else { return };
        self.uplink_listeners.clear();
        for exit in &uplinks {
            let addr = (exit.ip, self.bound.port()).into();
            // The wildcard listener has this port already.
            let is_port_shared = true;
            let bound = Self::bind(
                addr,
                limits::TCP_LISTEN_BACKLOG,
                is_port_shared,
                self.handshakes.clone(),
                &self.table,
                &self.given_up,
            )
            .and_then(|listener| {
                SockRef::from(listener.socket.get_ref()).bind_device_by_index_v4(Some(exit.interface))?;
                Ok(listener)
            });
            match bound {
                Ok(listener) => self.uplink_listeners.push(listener),
                Err(error) => logs::debug!("no listener for the uplink of TCP {addr}: {error}"),
            }
        }
        self.uplinks = uplinks;
    }

    /// Accepts the next connection that the rate limit allows. Returns it with its local and its remote
    /// address.
    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<(Stream, SocketAddr, SocketAddr)>> {
        let mut skipped = 0;
        let mut refused = 0;
        loop {
            let accepted = ready!(self.socket.poll_read(cx, TcpListener::accept));
            if let Ok((_, remote)) = &accepted
                && !self.handshakes.may_begin(remote.ip(), Instant::now())
            {
                // The connection is dropped here, before it has cost anything.
                refused += 1;
                if refused < limits::TCP_ACCEPT_SKIPS {
                    continue;
                }
                // Yield, so that a flood of refused connections does not hold up other tasks.
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            match accepted.and_then(wrap_accepted) {
                Ok(connection) => return Poll::Ready(Ok(connection)),
                Err(error) if is_about_one_connection(&error) && skipped < limits::TCP_ACCEPT_SKIPS => {
                    logs::debug!("a connection to {} failed before it was accepted: {error}", self.bound);
                    skipped += 1;
                }
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
    }
}

impl Listen for Listener {
    type Upgrade = Ready<Result<Stream, Error>>;
    type Error = Error;

    fn bound(&self) -> SocketAddr {
        self.bound
    }

    /// Accepts one connection, or reports why none can be accepted for now.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<Incoming<Self::Upgrade>, Error>> {
        if egress::IS_BUILT && self.bound.ip() == Ipv4Addr::UNSPECIFIED {
            self.follow_uplinks();
            if let Some(ready) =
                self.uplink_listeners.iter_mut().map(|listener| listener.poll(cx)).find(Poll::is_ready)
            {
                return ready;
            }
        }
        if let Some(pause) = &mut self.pause {
            ready!(pause.poll_unpin(cx));
            self.pause = None;
        }
        match ready!(self.poll_accept(cx)) {
            Ok((stream, local, remote)) => {
                self.next_pause = RETRY.first;
                let stream = stream.reset_if_in(self.given_up.clone());
                Poll::Ready(Ok(Incoming { upgrade: futures::future::ready(Ok(stream)), local, remote }))
            }
            Err(source) => {
                // The connection stays in the backlog, so the next accept would fail at once.
                self.pause = Some(Delay::new(RETRY.advance(&mut self.next_pause)));
                Poll::Ready(Err(Error::Accept { addr: self.bound, source }))
            }
        }
    }

    fn multiaddr(addr: SocketAddr) -> Multiaddr {
        tcp_multiaddr(addr)
    }

    fn watch_error(source: io::Error) -> Error {
        Error::Watch(source)
    }
}

/// Wraps an accepted socket, and returns it with its local and its remote address. Fails if too few
/// descriptors are left.
fn wrap_accepted((socket, remote): (TcpStream, SocketAddr)) -> io::Result<(Stream, SocketAddr, SocketAddr)> {
    Caller::Network.admit(&socket)?;
    let local = socket.local_addr()?;
    Ok((Stream::new(socket)?, local, remote))
}

/// Whether an error of `accept` concerns only one connection in the backlog, or a firewall that forbids it,
/// and not the listener. See accept(2).
fn is_about_one_connection(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(
            Errno::CONNABORTED
                | Errno::CONNRESET
                | Errno::INTR
                | Errno::PERM
                | Errno::PROTO
                | Errno::NOPROTOOPT
                | Errno::OPNOTSUPP
                | Errno::NETDOWN
                | Errno::NETUNREACH
                | Errno::HOSTDOWN
                | Errno::HOSTUNREACH
                | Errno::NONET
                | Errno::TIMEDOUT
        )
    )
}
