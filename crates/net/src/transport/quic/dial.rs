//! The futures that the QUIC transport's `dial` returns.
//!
//! [`dial`] connects as a client. In a hole punch, one peer dials in the listener's role and waits for the
//! other peer's connection instead: [`punch`] opens the NAT while it waits, and [`accept`] uses a socket
//! whose hole is open already.
//!
//! An `Endpoint` is one UDP socket with its QUIC state, and a `Lease` is a handle that keeps such a socket
//! open. `address::Endpoint` is a different type: the address and port to dial.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use futures::future::poll_fn;
use libp2p::PeerId;
use rustix::net::{AddressFamily, SocketFlags, SocketType, connect, socket_with};
use smol::future;
use warren_base::{delay::Delay, logs, timeout::timeout};

use super::{
    Connecting, Connection, Error,
    config::DialConfig,
    endpoint::{ConnectionGuard, Endpoint, Lease},
};
use crate::{
    address,
    transport::{
        egress::{Egress, UplinkTable},
        limits,
    },
};

/// The socket that a dial comes from.
pub(super) enum DialSocket {
    /// A socket that outlives this dial, such as that of a listener.
    Shared(Arc<Endpoint>),
    /// This dial's own socket, which is closed with the connection.
    Own(Lease),
}

impl DialSocket {
    fn endpoint(&self) -> &Arc<Endpoint> {
        match self {
            DialSocket::Shared(endpoint) => endpoint,
            DialSocket::Own(lease) => lease.endpoint(),
        }
    }
}

/// Connects from `source` to `target`.
pub(super) async fn dial(
    source: DialSocket,
    target: address::Endpoint,
    config: DialConfig,
) -> Result<(PeerId, Connection), Error> {
    let remote = resolve(&target, &source.endpoint().socket.uplinks)?;
    let connection = source
        .endpoint()
        .connect(config, remote)
        .map_err(|source| Error::Dial { addr: target.to_string(), source })?;
    drop(source);
    Connecting::new(remote, connection).await
}

/// Waits for an inbound connection from `target`, and opens our NAT for it in the meantime: libp2p's DCUtR
/// specification, section "The Protocol", requires random datagrams at random intervals, from the port that
/// the other peer dials.
///
/// The datagrams resemble no protocol, so that no middlebox filters them.
pub(super) async fn punch(
    endpoint: Arc<Endpoint>,
    target: address::Endpoint,
) -> Result<(PeerId, Connection), Error> {
    let remote = resolve(&target, &endpoint.socket.uplinks)?;
    if !endpoint.expect_from(remote) {
        return Err(Error::PunchUnderWay { addr: target.to_string() });
    }
    let expected = ExpectedConnection { endpoint: &endpoint, remote };
    let time_out = async {
        Delay::new(limits::PUNCH_TIMEOUT).await;
        Err(Error::Punch { addr: target.to_string(), after: limits::PUNCH_TIMEOUT })
    };
    let arrived = async { Ok(expected.arrived().await) };
    let connection = future::or(arrived, future::or(time_out, expected.send_random_datagrams())).await?;
    Connecting::new(remote, connection).await
}

/// Waits for the one inbound connection of a socket that has punched a hole to `target`. The swarm checks the
/// peer's ID.
pub(super) async fn accept(socket: Lease, target: address::Endpoint) -> Result<(PeerId, Connection), Error> {
    let after = limits::PUNCH_TIMEOUT;
    let arrived = timeout(after, poll_fn(|cx| socket.endpoint().poll_incoming(cx))).await;
    let (connection, arrival) = arrived.ok_or_else(|| Error::Punch { addr: target.to_string(), after })?;
    Connecting::new(arrival.remote, connection).await
}

/// Returns the target's socket address, or an error if there is no route to it.
///
/// Our sockets have many peers, so they are not connected and get no error for an unreachable target; a dial
/// would wait in vain. A separate connected socket reports the error at once, and sends nothing.
fn resolve(target: &address::Endpoint, uplinks: &UplinkTable) -> Result<SocketAddr, Error> {
    let check_route = |remote: SocketAddr| {
        // If this node chooses the way out itself (another uplink or a NAT64), the kernel's route is
        // irrelevant.
        if uplinks.lookup(remote.ip(), None) != Egress::Kernel {
            return Ok(remote);
        }
        let family = if remote.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let socket = socket_with(family, SocketType::DGRAM, SocketFlags::CLOEXEC, None)?;
        connect(&socket, &remote)?;
        Ok(remote)
    };
    target
        .resolve()
        .and_then(check_route)
        .map_err(|source| Error::Socket { addr: target.to_string(), source })
}

/// An inbound connection that the endpoint reserves for this dial.
struct ExpectedConnection<'a> {
    endpoint: &'a Arc<Endpoint>,
    remote: SocketAddr,
}

impl ExpectedConnection<'_> {
    async fn arrived(&self) -> ConnectionGuard {
        poll_fn(|cx| self.endpoint.poll_expected(self.remote, cx)).await
    }

    /// Sends random datagrams until the future is dropped.
    async fn send_random_datagrams<T>(&self) -> T {
        let [shortest, longest] = limits::PUNCH_INTERVAL.map(|interval| interval.as_millis() as u64);
        let mut random_bytes = [0; limits::PUNCH_BYTES];
        loop {
            fastrand::fill(&mut random_bytes);
            if let Err(error) = self.endpoint.socket.send_to(&random_bytes, self.remote, None) {
                // The next packet may find a route.
                logs::trace!("cannot send a punch packet to {}: {error}", self.remote);
            }
            Delay::new(Duration::from_millis(fastrand::u64(shortest..=longest))).await;
        }
    }
}

impl Drop for ExpectedConnection<'_> {
    fn drop(&mut self) {
        self.endpoint.cancel_expected(self.remote);
    }
}
