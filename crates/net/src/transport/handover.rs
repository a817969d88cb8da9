//! Passes WebSocket connections from the HTTP server of `--web` to the transport.
//!
//! Browsers that run the member page can connect at that server's port. The server answers the WebSocket
//! handshake and queues the socket here, through [`Handshakes`](super::handshakes::Handshakes). The transport
//! then treats the connection like one from its own ports, with the same connection limits.

use std::{
    net::{Ipv4Addr, SocketAddr, TcpStream},
    task::{Context, Waker},
};

use crate::limits::PENDING_INBOUND;

/// The address that represents all browsers behind a proxy. It is reserved (RFC 1112, section 4), so it is
/// never dialled, and it has none of the exemptions of loopback and the local network.
pub const BEHIND_PROXY: Ipv4Addr = Ipv4Addr::new(240, 0, 0, 1);

/// The connections that wait for the transport, each with the remote address that is attributed to it.
#[derive(Default)]
pub(super) struct Handover {
    waiting: Vec<(TcpStream, SocketAddr)>,
    /// Wakes the transport. `None` if no transport for WebSockets has polled yet.
    waker: Option<Waker>,
}

impl Handover {
    /// Queues a connection. Closes it instead if the queue is full or there is no transport.
    pub(super) fn give(&mut self, socket: TcpStream, remote: SocketAddr) {
        if let Some(waker) = &self.waker
            && self.waiting.len() < PENDING_INBOUND as usize
        {
            self.waiting.push((socket, remote));
            waker.wake_by_ref();
        }
    }

    /// Removes and returns a waiting connection, and registers the task to be woken for the next one.
    pub(super) fn take(&mut self, cx: &Context<'_>) -> Option<(TcpStream, SocketAddr)> {
        self.waker.get_or_insert_with(|| cx.waker().clone()).clone_from(cx.waker());
        self.waiting.pop()
    }
}
