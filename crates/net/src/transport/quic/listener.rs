//! Makes a QUIC socket a listener, for the bookkeeping in `listeners.rs` that QUIC shares with TCP.
//!
//! The trait is implemented for `Lease`, the handle that keeps a UDP socket open for as long as it exists.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    task::{Context, Poll, ready},
};

use libp2p::Multiaddr;

use super::{Connecting, Error, endpoint::Lease};
use crate::{
    address::quic_multiaddr,
    transport::listeners::{Incoming, Listen},
};

/// Dropping the lease closes the listener, but not its connections.
impl Listen for Lease {
    type Upgrade = Connecting;
    type Error = Error;

    fn bound(&self) -> SocketAddr {
        self.local()
    }

    /// Polls for an inbound connection, whose handshake is still in progress.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<Incoming<Connecting>, Error>> {
        let (connection, arrival) = ready!(self.endpoint().poll_incoming(cx));
        Poll::Ready(Ok(Incoming {
            upgrade: Connecting::new(arrival.remote, connection),
            local: local_address(self.local(), arrival.local_ip, arrival.remote),
            remote: arrival.remote,
        }))
    }

    fn multiaddr(addr: SocketAddr) -> Multiaddr {
        quic_multiaddr(addr)
    }

    fn watch_error(source: io::Error) -> Error {
        Error::Watch(source)
    }
}

/// Returns the address of this machine that `remote` dialled, with the IPv6 zone of `remote`. `ip` is the
/// destination of its datagram, if the kernel has reported it.
fn local_address(bound: SocketAddr, ip: Option<IpAddr>, remote: SocketAddr) -> SocketAddr {
    let mut local = bound;
    local.set_ip(ip.unwrap_or(bound.ip()));
    if let (SocketAddr::V6(local), SocketAddr::V6(remote)) = (&mut local, remote) {
        local.set_scope_id(remote.scope_id());
    }
    local
}
