//! Polls the STUN server's alternate sockets. With them, the server can respond from other ports and IP
//! addresses, so that a client can discover how its NAT behaves (RFC 5780).

use std::task::{Context, Poll};

use crate::transport::quic::{Datagram, SideSocket};

/// Returns the next datagram from any socket. That socket moves to the end of the list, so that a flood to
/// one port does not starve the others.
pub(super) fn poll(sockets: &mut [SideSocket], cx: &mut Context<'_>) -> Poll<Datagram> {
    for i in 0..sockets.len() {
        if let Poll::Ready(datagram) = sockets[i].poll(cx) {
            sockets[i..].rotate_left(1);
            return Poll::Ready(datagram);
        }
    }
    Poll::Pending
}
