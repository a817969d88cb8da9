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

/// Dropping it ends the listener, but not the connections.
impl Listen for Lease {
    type Upgrade = Connecting;
    type Error = Error;

    fn bound(&self) -> SocketAddr {
        self.local()
    }

    /// An inbound connection, whose handshake is still in progress.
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

/// The address of this machine that `remote` dialled, with the zone of `remote`.
fn local_address(bound: SocketAddr, ip: Option<IpAddr>, remote: SocketAddr) -> SocketAddr {
    let mut local = bound;
    local.set_ip(ip.unwrap_or(bound.ip()));
    if let (SocketAddr::V6(local), SocketAddr::V6(remote)) = (&mut local, remote) {
        local.set_scope_id(remote.scope_id());
    }
    local
}
