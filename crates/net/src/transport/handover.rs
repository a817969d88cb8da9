//! Connections of member pages that arrive at the port of `--web`. That server answers the WebSocket's handshake, and the
//! transport takes the connection from there, with the same admission and limits as at its own ports.

use std::{
    net::{Ipv4Addr, SocketAddr, TcpStream},
    task::{Context, Waker},
};

use crate::limits::PENDING_INBOUND;

/// Stands for all browsers behind a proxy. It is reserved (RFC 1112, section 4), so it is never dialled, and it has none of
/// the exemptions of loopback and the local network.
pub const BEHIND_PROXY: Ipv4Addr = Ipv4Addr::new(240, 0, 0, 1);

/// The connections that the transport has yet to take, each with the address that it counts as coming from.
#[derive(Default)]
pub(super) struct Handover {
    waiting: Vec<(TcpStream, SocketAddr)>,
    /// Wakes the transport. `None`: the node has none for WebSockets.
    waker: Option<Waker>,
}

impl Handover {
    /// A connection that cannot be taken is closed.
    pub(super) fn give(&mut self, socket: TcpStream, remote: SocketAddr) {
        if let Some(waker) = self.waker.as_ref().filter(|_| self.waiting.len() < PENDING_INBOUND as usize) {
            self.waiting.push((socket, remote));
            waker.wake_by_ref();
        }
    }

    pub(super) fn take(&mut self, cx: &Context<'_>) -> Option<(TcpStream, SocketAddr)> {
        self.waker.get_or_insert_with(|| cx.waker().clone()).clone_from(cx.waker());
        self.waiting.pop()
    }
}
