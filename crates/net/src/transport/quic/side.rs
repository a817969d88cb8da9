//! A UDP socket that carries no QUIC: a further port of a protocol that uses the sockets of QUIC, too.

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

pub struct SideSocket {
    socket: Socket,
    receiver: Receiver,
    /// Those of the last system call.
    received: VecDeque<Datagram>,
}

impl SideSocket {
    /// # Errors
    /// Those of the kernel, such as a port in use.
    pub fn bind(addr: SocketAddr) -> io::Result<Self> {
        Self::with_uplinks(addr, &UplinkTable::default())
    }

    /// The same for a socket that follows this table.
    pub(crate) fn with_uplinks(addr: SocketAddr, uplinks: &UplinkTable) -> io::Result<Self> {
        let socket = Socket::bind(addr, uplinks)?;
        Ok(SideSocket { receiver: Receiver::new(&socket), socket, received: VecDeque::new() })
    }

    /// The address to which it is bound.
    pub fn local(&self) -> SocketAddr {
        self.socket.local
    }

    /// Responds to the sender of `request`, from the address at which it arrived, if this socket has it.
    ///
    /// # Errors
    /// `WouldBlock` when the socket is full, and those of the kernel.
    pub fn respond(&self, request: &Datagram, bytes: &[u8]) -> io::Result<()> {
        self.socket.respond(request, bytes)
    }

    /// The next datagram of at most [`limits::DATAGRAM_BYTES`].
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
            // An error says that an earlier response did not arrive.
            if polled.is_pending() {
                return Poll::Pending;
            }
        }
        // There may be more datagrams, but other tasks run first.
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}
