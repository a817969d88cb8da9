//! Outbound TCP connections: the dials of the transport, and plain connections for other protocols.
//!
//! `uplinks` chooses the uplink or the NAT64 by which a connection leaves. `given_up` lists the connections
//! that the node considers dead, which are reset when they are dropped.

use std::{io, net::SocketAddr, time::Duration};

use futures::future::BoxFuture;
use warren_base::{delay::Delay, logs, timeout::io_timeout};

use super::{DeadConnections, Error, Stream, socket};
use crate::{address::Endpoint, transport::egress::UplinkTable};

/// Connects to `target`, from `local_port` if that is possible.
///
/// The future owns the socket: dropping it cancels the dial.
pub(super) async fn dial(
    target: Endpoint,
    local_port: Option<u16>,
    timeout: Duration,
    uplinks: UplinkTable,
    given_up: DeadConnections,
) -> Result<Stream, Error> {
    let connected = async { connect(&target, local_port, &uplinks).await.map(Some) };
    let time_out = async {
        Delay::new(timeout).await;
        Ok(None)
    };
    let addr = || target.to_string();
    match smol::future::or(connected, time_out).await {
        Ok(Some(stream)) if is_self_connected(&stream) => Err(Error::DialSelf { addr: addr() }),
        Ok(Some(stream)) => Ok(stream.reset_if_in(given_up)),
        Ok(None) => Err(Error::DialTimeout { addr: addr(), after: timeout }),
        Err(source) => Err(Error::Dial { addr: addr(), source }),
    }
}

/// Opens a TCP connection outside the transport. It uses the same uplink and the same detection of a dead
/// link as the transport's dials.
pub fn connect_plain(
    addr: SocketAddr,
    timeout: Duration,
    uplinks: &UplinkTable,
) -> BoxFuture<'static, io::Result<Stream>> {
    let uplinks = uplinks.clone();
    Box::pin(io_timeout(timeout, async move {
        Stream::new(socket::connect(addr, None, &uplinks)?)?.connected().await
    }))
}

async fn connect(target: &Endpoint, local_port: Option<u16>, uplinks: &UplinkTable) -> io::Result<Stream> {
    let addr = target.resolve()?;
    let socket = match socket::connect(addr, local_port, uplinks) {
        // Port reuse is best effort. A connection between these two ends may exist already (or linger in TIME_WAIT), or
        // another program may hold the port on another address.
        Err(error) if local_port.is_some() && is_in_use(&error) => {
            logs::debug!("dialling {target} from a new port: {error}");
            socket::connect(addr, None, uplinks)?
        }
        socket => socket?,
    };
    Stream::new(socket)?.connected().await
}

fn is_in_use(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::AddrNotAvailable | io::ErrorKind::AddrInUse)
}

/// Whether the socket is connected to itself, which TCP's simultaneous open causes if source and destination
/// are equal. This can happen when a node dials its own address from its listening port; such a connection is
/// useless.
fn is_self_connected(stream: &Stream) -> bool {
    let socket = stream.get_ref();
    // Without a peer address the connection is gone already, and the first read reports it.
    matches!((socket.local_addr(), socket.peer_addr()), (Ok(local), Ok(peer)) if local == peer)
}
