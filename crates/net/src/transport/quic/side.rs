//! A UDP socket that carries no QUIC.
//!
//! It is an additional port for a protocol that otherwise shares QUIC's sockets, such as the STUN server.
//! Like those sockets, it sends by the uplink that the node's `UplinkTable` chooses, and it returns the same
//! [`Datagram`] type.

use std::{
    collections::VecDeque,
    io,
    net::SocketAddr,
    task::{Context, Poll},
};

use super::{
    socket::Datagram,
    socket::{Receiver, Socket},
};
use crate::{
    limits::STUN_TURNS,
    transport::{egress::UplinkTable, limits},
};

/// A UDP socket for receiving requests and responding to them, outside the QUIC transport.
pub struct SideSocket {
    socket: Socket,
    receiver: Receiver,
    /// The datagrams of the last system call that were not returned yet.
    received: VecDeque<Datagram>,
}

impl SideSocket {
    /// Opens a socket at `addr`.
    ///
    /// # Errors
    /// Returns the kernel's errors, such as a port in use.
    pub fn bind(addr: SocketAddr) -> io::Result<Self> {
        Self::with_uplinks(addr, &UplinkTable::default())
    }

    /// Opens a socket at `addr` that follows the given uplink table.
    pub(crate) fn with_uplinks(addr: SocketAddr, uplinks: &UplinkTable) -> io::Result<Self> {
        let socket = Socket::bind(addr, uplinks)?;
        Ok(SideSocket { receiver: Receiver::new(&socket), socket, received: VecDeque::new() })
    }

    /// Returns the address that the socket is bound to.
    pub fn local(&self) -> SocketAddr {
        self.socket.local
    }

    /// Responds to the sender of `request`. A wildcard socket sends from the address at which the request
    /// arrived.
    ///
    /// # Errors
    /// `WouldBlock` if the socket is full, and the kernel's errors.
    pub fn respond(&self, request: &Datagram, bytes: &[u8]) -> io::Result<()> {
        self.socket.respond(request, bytes)
    }

    /// Polls for the next datagram. Those of more than [`limits::DATAGRAM_BYTES`] are dropped.
    pub fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Datagram> {
        for _ in 0..STUN_TURNS {
            if let Some(datagram) = self.received.pop_front() {
                return Poll::Ready(datagram);
            }
            let SideSocket { socket, receiver, received } = self;
            let polled = receiver.poll(socket, cx, |meta, bytes| {
                if bytes.len() <= limits::DATAGRAM_BYTES {
                    received.push_back(Datagram::new(meta, socket.local, bytes));
                }
            });
            // The result is ignored: a receive error only reports that an earlier response did not arrive.
            if polled.is_pending() {
                return Poll::Pending;
            }
        }
        // There may be more datagrams, but other tasks run first.
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}
