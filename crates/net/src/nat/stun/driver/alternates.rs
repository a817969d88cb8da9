//! The server's alternate sockets, beside those of QUIC: other ports and IP addresses to send responses from.

use std::task::{Context, Poll};

use crate::transport::quic::{Datagram, SideSocket};

/// The next datagram of any socket. Its socket is polled last the next time, so that a flood to one port does not block
/// the others.
pub(super) fn poll(sockets: &mut [SideSocket], cx: &mut Context<'_>) -> Poll<Datagram> {
    for i in 0..sockets.len() {
        if let Poll::Ready(datagram) = sockets[i].poll(cx) {
            sockets[i..].rotate_left(1);
            return Poll::Ready(datagram);
        }
    }
    Poll::Pending
}
