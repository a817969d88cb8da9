//! The future for the handshake of a QUIC connection, dialled or accepted.
//!
//! It waits for TLS and reads the peer's ID from its certificate. If the client asks for WebTransport, the
//! handshake of `session.rs` follows and authenticates the peer instead.

use std::{
    fmt, io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use futures::{FutureExt, future::BoxFuture};
use libp2p::PeerId;
use warren_base::timeout::io_timeout;

use super::{
    Error,
    connection::Connection,
    endpoint::ConnectionGuard,
    session, tls,
    webtransport::{self, WebTransport},
};
use crate::{features, transport::limits};

/// A handshake in progress. Dropping it aborts the handshake.
#[must_use = "dropping it aborts the handshake"]
pub struct Connecting {
    remote: SocketAddr,
    /// `None` after the handshake.
    connection: Option<ConnectionGuard>,
    /// The WebTransport server, in case the client asks for it.
    pub(super) webtransport: Option<Arc<WebTransport>>,
    /// The WebTransport handshake, which follows the TLS handshake.
    session: Option<BoxFuture<'static, io::Result<(PeerId, Connection)>>>,
}

impl Connecting {
    pub(super) fn new(remote: SocketAddr, connection: ConnectionGuard) -> Self {
        Connecting { remote, connection: Some(connection), webtransport: None, session: None }
    }
}

impl Future for Connecting {
    type Output = Result<(PeerId, Connection), Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let addr = self.remote;
        if let Some(session) = &mut self.session {
            return session.poll_unpin(cx).map_err(Error::Session);
        }
        let Some(connection) = &self.connection else { return Poll::Ready(Err(Error::Gone)) };
        // `with` gives access to the connection's state, and returns `None` if the connection no longer
        // exists.
        let connected = connection.with(|state| state.poll_connected(cx).map_ok(|()| state.peer_chain()));
        let is_connected = matches!(connected, Some(Poll::Ready(Ok(_))));
        let asks_for_webtransport =
            || connection.with(|state| state.alpn()).flatten().as_deref() == Some(webtransport::ALPN);
        if features::WEBTRANSPORT
            && is_connected
            && asks_for_webtransport()
            && let (Some(server), Some(connection)) = (self.webtransport.take(), self.connection.take())
        {
            let session = session::accept(server, Connection::new(connection, addr.ip()), addr).boxed();
            self.session = Some(io_timeout(limits::QUIC_HANDSHAKE_TIMEOUT, session).boxed());
            return self.poll(cx);
        }
        let result = match connected {
            None => Err(Error::Gone),
            Some(polled) => match ready!(polled) {
                Err(source) => Err(Error::Handshake { addr, source }),
                Ok(chain) => {
                    tls::peer_id(&chain.unwrap_or_default()).map_err(|source| Error::Peer { addr, source })
                }
            },
        };
        let connection = self.connection.take();
        let peer = result?;
        let connection = connection.ok_or(Error::Gone)?;
        Poll::Ready(Ok((peer, Connection::new(connection, addr.ip()).register_peer(peer))))
    }
}

impl fmt::Debug for Connecting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connecting").field("remote", &self.remote).finish_non_exhaustive()
    }
}
